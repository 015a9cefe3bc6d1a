//! Walks a volume while its app changes it. Everything is opened relative to its folder and without following links: the agent is root,
//! and an app could otherwise swap a folder for a link and get files of the host into its snapshot.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Dir, Mode, OFlags, openat, readlinkat};
use rustix::io::Errno;

/// Each level takes a stack frame and two file descriptors.
const MAX_DEPTH: usize = 200;

/// A file, folder or link. It stays the same one even if it is renamed or deleted.
pub(super) struct Item {
    handle: File,
    pub(super) path: PathBuf,
    pub(super) metadata: Metadata,
}

impl Item {
    pub(super) fn open(&self) -> io::Result<File> {
        File::open(format!("/proc/self/fd/{}", self.handle.as_raw_fd()))
    }

    pub(super) fn link_target(&self) -> io::Result<PathBuf> {
        Ok(OsStr::from_bytes(readlinkat(&self.handle, "", Vec::new())?.as_bytes()).into())
    }
}

type Visit<'a> = dyn FnMut(&Item) -> io::Result<()> + 'a;

/// Visits `folder` under the path `name`, and everything in it, parents first. Leaves out sockets, pipes and devices.
pub(super) fn walk(folder: &Path, name: &str, visit: &mut Visit<'_>) -> io::Result<()> {
    let named = |error: io::Error| io::Error::new(error.kind(), format!("cannot open {}: {error}", folder.display()));
    descend(File::open(folder).map_err(named)?, name.into(), 0, visit)
}

fn descend(handle: File, path: PathBuf, depth: usize, visit: &mut Visit<'_>) -> io::Result<()> {
    let item = Item { metadata: handle.metadata()?, handle, path };
    if item.metadata.is_file() || item.metadata.is_symlink() {
        return visit(&item);
    }
    if !item.metadata.is_dir() {
        return Ok(());
    }
    if depth > MAX_DEPTH {
        return Err(io::Error::other(format!("a volume has more than {MAX_DEPTH} levels of folders")));
    }
    visit(&item)?;
    for entry in Dir::new(item.open()?)? {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name == "." || name == ".." {
            continue;
        }
        match openat(&item.handle, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
            Err(Errno::NOENT) => {}
            child => descend(child?.into(), item.path.join(name), depth + 1, visit)?,
        }
    }
    Ok(())
}
