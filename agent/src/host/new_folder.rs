//! Folders that get their name only when they are complete.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use pontoon_kit::file;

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

pub(crate) fn temporary(folder: &Path) -> PathBuf {
    folder.with_added_extension("new")
}

/// Removes whatever is at `path`, without following links.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}
