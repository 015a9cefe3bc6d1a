//! Folders that appear whole or not at all.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use pontoon_kit::file;

use crate::disk;

/// A folder that is being filled under a temporary name. It is deleted unless it is committed.
pub(crate) struct NewFolder {
    temporary: PathBuf,
    target: PathBuf,
}

impl NewFolder {
    pub(crate) fn create(target: &Path) -> io::Result<Self> {
        if target.exists() {
            return Err(io::Error::other(format!("{} already exists", target.display())));
        }
        let temporary = temporary(target);
        remove(&temporary)?;
        // Other users of the host cannot pass through the parents. Containers need not: their mounts begin at the folder.
        DirBuilder::new().recursive(true).mode(0o700).create(target.parent().unwrap_or(target))?;
        fs::create_dir(&temporary)?;
        Ok(Self { temporary, target: target.to_owned() })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.temporary
    }

    /// Flushes its files to the disk, which may take long.
    pub(super) fn sync(&self) -> io::Result<()> {
        Ok(rustix::fs::syncfs(File::open(&self.temporary)?)?)
    }

    pub(crate) fn commit(self) -> io::Result<()> {
        fs::rename(&self.temporary, &self.target)?;
        self.target.ancestors().skip(1).take(2).try_for_each(file::sync_folder)
    }
}

impl Drop for NewFolder {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.temporary) {
            tracing::warn!(%error, folder = %self.temporary.display(), "cannot remove an unfinished copy");
        }
    }
}

fn temporary(folder: &Path) -> PathBuf {
    folder.with_added_extension("new")
}

/// Deletes a folder, and what a crash has left of its creation.
pub(super) fn delete(folder: &Path) -> io::Result<()> {
    remove(&temporary(folder))?;
    remove(folder)
}

/// Removes whatever is at `path`, without following links.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Passes bytes on until the disk of `folder` is nearly full.
pub(super) struct SpaceGuard<T> {
    inner: T,
    folder: PathBuf,
    unchecked: usize,
}

impl<T> SpaceGuard<T> {
    const CHECK_EVERY: usize = 1024 * 1024;

    pub(super) fn new(inner: T, folder: &Path) -> Self {
        Self { inner, folder: folder.to_owned(), unchecked: 0 }
    }

    fn count(&mut self, bytes: usize) -> io::Result<usize> {
        self.unchecked += bytes;
        if self.unchecked >= Self::CHECK_EVERY {
            self.unchecked = 0;
            disk::check_room(&self.folder, 0)?;
        }
        Ok(bytes)
    }
}

impl<T: Read> Read for SpaceGuard<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read(buffer).and_then(|count| self.count(count))
    }
}

impl<T: Write> Write for SpaceGuard<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write(bytes).and_then(|count| self.count(count))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
