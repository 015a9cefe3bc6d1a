//! Reads volumes as they are at one instant, and pauses their app only for local work.
//!
//! A first, rough view is passed on while the app runs. The files that have changed meanwhile are copied aside. Then the app is paused while
//! those copies are brought up to date and all files are listed. That second view differs little from the first, and needs no file that the
//! app can still change.

mod flushed;
mod sqlite;
mod staging;
mod view;

use std::cell::Cell;
use std::collections::HashMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

pub(super) use view::{CHANGED, Content, Entry, Kind, Stamp, View};

use super::Roots;
use super::records::Records;
use super::walk::{Item, walk};
use flushed::Flushed;
use sqlite::Holds;
use staging::Staging;

/// The kernel's clock for files is behind by at most half of this.
pub(super) const TICK: Duration = Duration::from_millis(20);
/// A capture fails rather than pausing its app for longer.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A pause is in vain if a servo starts or stops meanwhile.
const PAUSES: u32 = 3;

/// Runs its argument while nothing writes. Fails with [`io::ErrorKind::Interrupted`] if something may have.
pub(super) type Pause<'a> = dyn Fn(&mut dyn FnMut() -> io::Result<()>) -> io::Result<()> + 'a;

pub(super) struct Capture<'a> {
    pub(super) roots: &'a Roots,
    /// For temporary files; on the disk of the volumes.
    pub(super) scratch: &'a Path,
}

impl Capture<'_> {
    /// A view that is exact if nothing writes.
    pub(super) fn rough(&self) -> io::Result<View> {
        let flushed = Flushed::now(self)?;
        self.list(None, |item| Ok((flushed.stamp(&item.metadata), None)))
    }

    /// Gives `sink` one or two views, the last of which shows one instant. With `since`, there are always two, and the first lacks
    /// the files that have not changed from that second on.
    pub(super) fn instant(
        &self,
        since: Option<i64>,
        pause: &Pause<'_>,
        mut sink: impl FnMut(View) -> io::Result<()>,
    ) -> io::Result<()> {
        let (began, mut holds, is_idle) = (Flushed::now(self)?, Holds::default(), Cell::new(true));
        let noted = |stamp: Option<Stamp>| {
            is_idle.set(is_idle.get() && stamp.is_some());
            (stamp, None)
        };
        let rough = self.list(since, |item| Ok(noted(holds.hold(item)?.or(began.stamp(&item.metadata)))))?;
        let notes = rough.notes();
        sink(rough)?;
        let stamp = |item: &Item<'_>| holds.stamp(&item.metadata).or(began.stamp(&item.metadata));
        if since.is_some() && is_idle.get() {
            let whole = self.list(None, |item| Ok(noted(stamp(item))))?;
            if is_idle.get() && whole.notes().is_exact() {
                drop(holds);
                return sink(whole.exact(None));
            }
        }

        let (mut staging, flushed) = (Staging::new(self.scratch)?, Flushed::now(self)?);
        let mut is_unchanged = since.is_none() && notes.is_exact();
        for (name, folder) in self.roots {
            let is_whole = walk(folder, name, &mut |item| {
                if stamp(&item).is_none() {
                    is_unchanged = false;
                    staging.copy(&item, flushed, None)?;
                }
                Ok(())
            })?;
            is_unchanged &= is_whole;
        }
        if is_unchanged {
            return Ok(());
        }

        let mut instant = None;
        let mut list = || {
            let began = Instant::now();
            let deadline = Some(began + LONGEST_PAUSE);
            instant = Some(self.list(None, |item| match stamp(item) {
                Some(stamp) => staging::check(deadline).map(|()| (Some(stamp), None)),
                None => Ok((None, staging.copy(item, flushed, deadline)?)),
            })?);
            // So that no later write gets the time of an earlier one.
            std::thread::sleep(TICK.saturating_sub(began.elapsed()));
            Ok(())
        };
        for left in (0..PAUSES).rev() {
            match pause(&mut list) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted && left > 0 => {}
                Err(error) => return Err(error),
                Ok(()) => break,
            }
        }
        drop(holds);
        let instant = instant.filter(|view| view.notes().is_exact());
        sink(
            instant
                .ok_or_else(|| io::Error::other("something besides the app writes to its volumes"))?
                .exact(Some(staging)),
        )
    }

    /// `prepare` returns the stamp of an item, and the number of its copy if it has one.
    fn list(
        &self,
        since: Option<i64>,
        mut prepare: impl FnMut(&mut Item<'_>) -> io::Result<(Option<Stamp>, Option<u64>)>,
    ) -> io::Result<View> {
        let (mut entries, mut is_exact) = (Records::new(tempfile::tempfile_in(self.scratch)?), true);
        for (name, folder) in self.roots {
            let mut linked = HashMap::new();
            let is_whole = walk(folder, name, &mut |mut item| {
                let (stamp, copy) = prepare(&mut item)?;
                let (found, path) = (&item.metadata, item.path);
                if !found.is_dir() && stamp.is_some_and(|Stamp(_, changed, _)| Some(changed) < since) {
                    return Ok(());
                }
                let Some(attributes) = item.attributes()? else {
                    is_exact = false;
                    // What is in a folder needs that folder.
                    return if found.is_dir() { Err(io::Error::other("a folder keeps changing")) } else { Ok(()) };
                };
                let kind = if found.is_file() {
                    let first =
                        (found.nlink() > 1).then(|| &*linked.entry(found.ino()).or_insert_with(|| path.to_owned()));
                    let first = first.filter(|first| *first != path).map(Into::into);
                    Some(Kind::File { size: found.len(), links: found.nlink(), first, copy })
                } else if found.is_dir() {
                    Some(Kind::Folder)
                } else {
                    item.link_target()?.map(Kind::Symlink)
                };
                is_exact &= kind.is_some();
                let entry = |kind| Entry { path: path.into(), kind, attributes, inode: found.ino(), stamp };
                kind.map(entry).map_or(Ok(()), |entry| entries.add(&entry))
            })?;
            is_exact &= is_whole;
        }
        Ok(View::new(self.roots.clone(), entries.finish()?, is_exact))
    }
}
