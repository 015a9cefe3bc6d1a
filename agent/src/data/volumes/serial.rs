//! The serials beside volumes, by which the leader sees that this host has gone back in time (docs/decisions/0060).
//!
//! A serial is the name of an empty file, so raising it needs no free space.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_kit::file;
use pontoon_proto::volumes::FoundSerial;
use tokio::time::Instant;

use super::{Roots, folder};

/// Followed by the serial.
const SERIAL: &str = "serial.";
/// A servo has got the folder although its serial was not confirmed.
const UNCONFIRMED: &str = "used-unconfirmed";
/// How long after the agent's start servos wait for the leader. Then they start without it.
pub(super) const WAIT: Duration = Duration::from_secs(30);

/// Clones share it.
#[derive(Clone)]
pub(crate) struct Serials {
    root: PathBuf,
    started: Instant,
    /// The state folders whose serial the leader has confirmed since. Its lock also orders all changes of serials.
    confirmed: Arc<Mutex<BTreeSet<PathBuf>>>,
    /// Servos that wait ask several times a second.
    has_warned: Arc<AtomicBool>,
}

impl Serials {
    pub(super) fn new(root: PathBuf) -> Self {
        Self { root, started: Instant::now(), confirmed: Arc::default(), has_warned: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.confirmed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a servo may start with this folder now. Older files give way to a newer copy only if nothing used them.
    pub(crate) fn admit(&self, folder: &str) -> bool {
        let (state, confirmed) = (state_of(&self.root.join(folder)), self.lock());
        if confirmed.contains(&state) || matches!(read(&state), Ok(None)) {
            return true;
        }
        if self.started.elapsed() < WAIT {
            return false;
        }
        // Without the marker, a newer copy could replace what the servo writes.
        let marked = File::create(state.join(UNCONFIRMED)).and_then(|_| file::sync_folder(&state));
        if let Err(error) = &marked
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(%error, folder, "cannot record that a volume is used, so its servos wait for a controller");
        }
        marked.is_ok()
    }

    /// See [`pontoon_proto::Transfer::VolumeSerial`].
    pub(super) fn confirm(&self, roots: &Roots, known: u64, raise_to: u64) -> io::Result<FoundSerial> {
        let states = Vec::from_iter(roots.values().filter(|root| root.is_dir()).map(|root| state_of(root)));
        let (mut confirmed, mut serial) = (self.lock(), None);
        for state in &states {
            serial = serial.max(Some(read(state)?.unwrap_or(0)));
        }
        if serial.is_some_and(|serial| serial < known) {
            // An image may include the memory, and so an earlier confirmation.
            let was_used = |state: &PathBuf| confirmed.contains(state) || state.join(UNCONFIRMED).exists();
            return Ok(FoundSerial { serial, may_have_changed: states.iter().any(was_used) });
        }
        for state in &states {
            raise(state, raise_to)?;
            if state.join(UNCONFIRMED).exists() {
                fs::remove_file(state.join(UNCONFIRMED))?;
            }
            confirmed.insert(state.clone());
        }
        // A sync may take seconds, for which servos must not wait.
        drop(confirmed);
        states.iter().try_for_each(|state| sync(state))?;
        Ok(FoundSerial { serial, may_have_changed: false })
    }

    /// See [`pontoon_proto::Transfer::PlaceSerial`]. No app has a name like its folder's.
    pub(super) fn of_place(&self, name: &str, raise_to: u64) -> io::Result<FoundSerial> {
        let (state, lock) = (state_of(&self.root.join("_place").join(name)), self.lock());
        let serial = read(&state)?.unwrap_or(0);
        if serial < raise_to {
            raise(&state, raise_to)?;
            drop(lock);
            sync(&state)?;
        }
        Ok(FoundSerial { serial: Some(serial), may_have_changed: false })
    }
}

fn state_of(volume: &Path) -> PathBuf {
    volume.with_added_extension(folder::STATE)
}

fn read(state: &Path) -> io::Result<Option<u64>> {
    if state.try_exists()? { folder::number_after(state, SERIAL) } else { Ok(None) }
}

fn raise(state: &Path, to: u64) -> io::Result<()> {
    let path = |serial| state.join(format!("{SERIAL}{serial}"));
    match read(state)? {
        Some(serial) if serial >= to => Ok(()),
        Some(serial) => fs::rename(path(serial), path(to)),
        None => {
            DirBuilder::new().recursive(true).mode(0o700).create(state)?;
            File::create(path(to)).map(drop)
        }
    }
}

/// With the folder above it, since it may be new.
fn sync(state: &Path) -> io::Result<()> {
    state.ancestors().take(2).try_for_each(file::sync_folder)
}
