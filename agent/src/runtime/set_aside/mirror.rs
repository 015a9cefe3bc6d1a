//! Makes a folder a copy of places in a container. A later pass only writes what has changed since the one before.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use pontoon_model::{MemoryBytes, Written};
use rayon::ThreadPoolBuilder;
use rayon::iter::{IntoParallelIterator, ParallelIterator};
use rustix::fs::{SeekFrom as Sparse, seek};

use crate::host::disk;
use crate::host::folder::{Folder, MOST_DEPTH, copy_rights};
use crate::host::new_folder::remove;
use crate::runtime::written::{Writable, changed_at, with_journals};

/// A copy of this size is made however full the disk is. Removing its container may be what frees the disk.
const ALWAYS_COPIED: u64 = 64 << 20;
/// In bytes, between two looks at the free space.
const CHECK_EVERY: u64 = 1 << 20;
const BLOCK: usize = 64 << 10;
/// In milliseconds. The times of files lag behind the clock, and some file systems keep only seconds.
const CLOCK_MARGIN: u64 = 1_100;
/// The kernel's work for each file takes most of the time. More threads would take it from the host's apps.
const THREADS: usize = 4;
/// In bytes. A thread that waits for one folder takes on another, so it goes deeper than the folders do.
const STACK: usize = 64 << 20;

pub(super) struct Mirror<'a> {
    writable: &'a Writable,
    copy: Folder,
    /// When the pass before began, in Unix milliseconds.
    since: u64,
    /// The container has stopped, so a file that changes or goes away is an error.
    is_last: bool,
    written: AtomicU64,
    /// They are copied one at a time, so that no two count on the same free space.
    large_file: Mutex<()>,
    /// Of the current place.
    files: AtomicU64,
    size: AtomicU64,
}

impl<'a> Mirror<'a> {
    pub(super) fn new(writable: &'a Writable, copy: Folder, since: u64, is_last: bool) -> Self {
        let (written, large_file, files, size) = Default::default();
        Self { writable, copy, since, is_last, written, large_file, files, size }
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.copy.sync_disk()
    }

    /// Removes a place of an earlier pass.
    pub(super) fn forget(&self, path: &Path) -> io::Result<()> {
        let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(()) };
        let Ok(parent) = self.copy.below(parent) else { return Ok(()) };
        with_journals(name).try_for_each(|name| remove(&parent.entry(name)))
    }

    /// Also counts their files.
    pub(super) fn copy_places(&self, places: &mut BTreeMap<PathBuf, Written>) -> io::Result<()> {
        let threads = ThreadPoolBuilder::new().num_threads(THREADS).stack_size(STACK).build();
        let copy_all = || places.iter_mut().try_for_each(|(path, place)| self.copy_place(path, place));
        threads.map_err(io::Error::other)?.install(copy_all)
    }

    fn copy_place(&self, path: &Path, place: &mut Written) -> io::Result<()> {
        let copied = if place.is_loose { self.loose_file(path) } else { self.whole_folder(path) };
        (place.files, place.size) = (self.files.swap(0, Relaxed), MemoryBytes(self.size.swap(0, Relaxed)));
        self.unless_changed(copied).map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", place.path)))
    }

    fn whole_folder(&self, path: &Path) -> io::Result<()> {
        let (from, to) = (self.writable.folder(path)?, self.provide(path)?);
        self.children(&from, &to, path.iter().count())
    }

    fn loose_file(&self, path: &Path) -> io::Result<()> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(ErrorKind::InvalidInput)?;
        let (from, to) = (self.writable.folder(parent)?, self.provide(parent)?);
        for name in with_journals(name) {
            match from.describe(&name).filter(Metadata::is_file) {
                Some(found) => self.entry((&from, &to), &name, &found, to.describe(&name), 0)?,
                None => remove(&to.entry(name))?,
            }
        }
        Ok(())
    }

    /// Creates a folder and those above it, as the container has them.
    fn provide(&self, path: &Path) -> io::Result<Folder> {
        self.copy.create_below(path, &|path| self.writable.folder(path).ok()?.metadata().ok())
    }

    fn children(&self, from: &Folder, to: &Folder, depth: usize) -> io::Result<()> {
        if depth > MOST_DEPTH {
            return Err(io::Error::other(format!("it has folders that are nested more than {MOST_DEPTH} deep")));
        }
        let mut known = to.entries()?.collect::<io::Result<BTreeMap<OsString, Metadata>>>()?;
        let entries = from.entries()?.map(|entry| entry.map(|(name, found)| (known.remove(&name), name, found)));
        entries.collect::<io::Result<Vec<_>>>()?.into_par_iter().try_for_each(|(known, name, found)| {
            self.unless_changed(self.entry((from, to), &name, &found, known, depth))
        })?;
        known.keys().try_for_each(|gone| remove(&to.entry(gone)))
    }

    /// A running app may remove or replace what has just been listed. The last pass makes up for that.
    fn unless_changed(&self, result: io::Result<()>) -> io::Result<()> {
        let is_change = |kind| matches!(kind, ErrorKind::NotFound | ErrorKind::InvalidInput | ErrorKind::NotADirectory);
        result.or_else(|error| if !self.is_last && is_change(error.kind()) { Ok(()) } else { Err(error) })
    }

    /// Leaves out pipes, sockets, and the devices with which a layer marks deleted files.
    fn entry(
        &self,
        (from, to): (&Folder, &Folder),
        name: &OsStr,
        found: &Metadata,
        mut known: Option<Metadata>,
        depth: usize,
    ) -> io::Result<()> {
        if known.take_if(|known| known.file_type() != found.file_type() || found.is_symlink()).is_some() {
            remove(&to.entry(name))?;
        }
        if found.is_dir() {
            if known.is_none() {
                fs::create_dir(to.entry(name))?;
            }
            let inner = to.below(name)?;
            inner.copy_rights_from(found)?;
            return self.children(&from.below(name)?, &inner, depth + 1);
        }
        if found.is_symlink() {
            symlink(fs::read_link(from.entry(name))?, to.entry(name))?;
            return lchown(to.entry(name), Some(found.uid()), Some(found.gid()));
        }
        if !found.is_file() {
            return Ok(());
        }
        self.files.fetch_add(1, Relaxed);
        self.size.update(Relaxed, Relaxed, |size| size.saturating_add(found.len()));
        let is_settled = changed_at(found) + CLOCK_MARGIN < self.since;
        if is_settled && known.as_ref().is_some_and(|known| is_alike(known, found)) {
            return Ok(());
        }
        let growth = allocated(found).saturating_sub(known.as_ref().map_or(0, allocated));
        let _alone = (growth >= CHECK_EVERY).then(|| self.large_file.lock());
        self.take_room(growth, to)?;
        self.file(&from.file(name.as_ref())?, &to.open_to_write(name)?, found, known.is_some())
    }

    /// The copy gets the time from before it was read, so a write meanwhile shows in the next pass.
    fn file(&self, from: &File, to: &File, found: &Metadata, is_update: bool) -> io::Result<()> {
        let length = match (is_update, allocated(found) < found.len()) {
            (true, _) => update(from, to)?,
            (false, true) => copy_sparse(from, to)?,
            (false, false) => io::copy(&mut { from }, &mut { to })?,
        };
        if self.is_last && length != found.len() {
            return Err(io::Error::other(format!("a copy has {length} bytes instead of {}", found.len())));
        }
        copy_rights(found, to)?;
        to.set_modified(found.modified()?)
    }

    fn take_room(&self, bytes: u64, folder: &Folder) -> io::Result<()> {
        let before = self.written.fetch_add(bytes, Relaxed);
        let is_check_due = before / CHECK_EVERY != (before + bytes) / CHECK_EVERY;
        if before + bytes <= ALWAYS_COPIED || !is_check_due {
            return Ok(());
        }
        disk::check_room(&folder.entry(""), bytes)
    }
}

fn is_alike(copy: &Metadata, original: &Metadata) -> bool {
    (copy.len(), copy.mtime(), copy.mtime_nsec()) == (original.len(), original.mtime(), original.mtime_nsec())
}

fn allocated(file: &Metadata) -> u64 {
    file.blocks() * 512
}

/// Writes only the blocks that differ, so that a large database is read but not written again. Returns its length.
fn update(from: &File, to: &File) -> io::Result<u64> {
    let (mut new, mut old, mut offset) = (Vec::new(), Vec::new(), 0);
    to.set_len(from.metadata()?.len())?;
    loop {
        for (file, block) in [(from, &mut new), (to, &mut old)] {
            block.clear();
            block.reserve(BLOCK);
            file.take(BLOCK as u64).read_to_end(block)?;
        }
        if new.is_empty() {
            return Ok(offset);
        }
        if new != old {
            to.write_all_at(&new, offset)?;
        }
        offset += new.len() as u64;
    }
}

/// Keeps its holes. Returns its length.
fn copy_sparse(mut from: &File, mut to: &File) -> io::Result<u64> {
    let (length, mut offset) = (from.metadata()?.len(), 0);
    to.set_len(length)?;
    while offset < length {
        let start = match seek(from, Sparse::Data(offset)) {
            Err(rustix::io::Errno::NXIO) => break,
            start => start?,
        };
        offset = seek(from, Sparse::Hole(start))?;
        from.seek(SeekFrom::Start(start))?;
        to.seek(SeekFrom::Start(start))?;
        io::copy(&mut from.take(offset - start), &mut to)?;
    }
    Ok(length)
}
