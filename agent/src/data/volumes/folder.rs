//! Folders that appear whole or not at all.

use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::Roots;
use crate::host::disk;
use crate::host::new_folder::{NewFolder, remove, temporary};
use crate::runtime::mirrors::is_mirrored;

/// Runs `fill` on new folders, which get their names when it has succeeded and they are on the disk.
pub(super) fn create_all(roots: &Roots, fill: impl FnOnce(Roots) -> io::Result<()>) -> io::Result<()> {
    let new = roots.values().map(|folder| NewFolder::create(folder)).collect::<io::Result<Vec<_>>>()?;
    fill(roots.keys().cloned().zip(new.iter().map(|folder| folder.path().to_owned())).collect())?;
    new.into_iter().try_for_each(|folder| sync(folder.path()).and_then(|()| folder.commit()))
}

/// Flushes all files in a folder to the disk, which may take long.
pub(super) fn sync(folder: &Path) -> io::Result<()> {
    rustix::fs::syncfs(File::open(folder)?)?;
    match folder.parent().filter(|_| is_mirrored(folder)) {
        Some(on_disk) => sync(on_disk),
        None => Ok(()),
    }
}

/// Passes what apps have written through `mmap` on to their mirror, which sees it only then.
pub(super) fn flush_mapped(roots: &Roots) -> io::Result<()> {
    roots.values().filter(|root| is_mirrored(root)).try_for_each(|root| Ok(rustix::fs::syncfs(File::open(root)?)?))
}

/// The ending of a folder in which the agent keeps what it knows about volumes.
pub(super) const STATE: &str = "state";
/// For a transfer that has lost its caller to notice that, and finish what it has begun.
const LOCK_TIMEOUT: Duration = Duration::from_secs(20 * 60);
/// For the mirror of a folder that is no longer in use.
const UNMOUNT_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_RETRY: Duration = Duration::from_millis(100);

/// That folder for these volumes. It is beside the first one, and is deleted with it.
pub(super) fn state_of(roots: &Roots) -> io::Result<PathBuf> {
    let first = roots.iter().find(|(name, _)| *name != pontoon_model::Dump::FOLDER).map(|(_, folder)| folder);
    let first = first.ok_or_else(|| io::Error::other("there are no volumes"))?;
    Ok(first.with_added_extension(STATE))
}

/// Creates a folder, and waits until no other transfer uses it. The lock ends with the file.
pub(super) fn lock(folder: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let (file, began) = (File::open(folder)?, Instant::now());
    loop {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) if began.elapsed() < LOCK_TIMEOUT => std::thread::sleep(LOCK_RETRY),
            Err(TryLockError::WouldBlock) => return Err(io::Error::other("an earlier copy has not ended; try again")),
            locked => return Ok(locked.map(|()| file)?),
        }
    }
}

/// The highest number that follows `prefix` in the name of a file in `folder`.
pub(super) fn number_after(folder: &Path, prefix: &str) -> io::Result<Option<u64>> {
    let names = std::fs::read_dir(folder)?.map(|found| Ok(found?.file_name())).collect::<io::Result<Vec<_>>>()?;
    Ok(names.iter().filter_map(|name| name.to_str()?.strip_prefix(prefix)?.parse().ok()).max())
}

/// Empties a folder, or creates it.
pub(super) fn renew(folder: &Path) -> io::Result<()> {
    remove(folder)?;
    DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Deletes a folder, its state, and what a crash has left of its creation.
pub(super) fn delete(folder: &Path) -> io::Result<()> {
    let began = Instant::now();
    while is_mirrored(folder) {
        if began.elapsed() > UNMOUNT_TIMEOUT {
            return Err(io::Error::other("a servo still has this folder"));
        }
        std::thread::sleep(LOCK_RETRY);
    }
    remove(&temporary(folder))?;
    remove(folder)?;
    remove(&folder.with_added_extension(STATE))
}

/// Counts what is written to a disk, and fails before that is nearly full.
pub(super) struct Space {
    folder: PathBuf,
    unchecked: usize,
}

impl Space {
    const CHECK_EVERY: usize = 1024 * 1024;

    pub(super) fn of(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), unchecked: 0 }
    }

    pub(super) fn take(&mut self, bytes: usize) -> io::Result<()> {
        self.unchecked += bytes;
        if self.unchecked >= Self::CHECK_EVERY {
            disk::check_room(&self.folder, std::mem::take(&mut self.unchecked) as u64)?;
        }
        Ok(())
    }

    /// Counts all that is read `from` there.
    pub(super) fn guard<R: Read>(self, from: R) -> impl Read + use<R> {
        Guarded(from, self)
    }
}

struct Guarded<R>(R, Space);

impl<R: Read> Read for Guarded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.take(count).map(|()| count)
    }
}
