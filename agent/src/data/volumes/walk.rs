//! Walks a volume while its app changes it. Everything is opened relative to its folder and without following links: the agent is root,
//! and an app could otherwise swap a folder for a link and get files of the host into its snapshot.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use pontoon_proto::volumes::{Attributes, Raw};
use rustix::fs::{Mode, OFlags, openat, readlinkat};
use rustix::io::Errno;

use crate::host::extended_attributes::extended_attributes;
pub(super) use crate::host::folder::path_of;

/// Each level takes a stack frame and a file descriptor.
const MAX_DEPTH: usize = 200;

/// A file, folder or link. Its methods return `None` if it has been removed or replaced meanwhile.
pub(super) struct Item<'a> {
    pub(super) parent: &'a File,
    pub(super) name: &'a OsStr,
    pub(super) path: &'a Path,
    pub(super) metadata: Metadata,
}

impl Item<'_> {
    pub(super) fn open(&self) -> io::Result<Option<File>> {
        open_file(self.parent, self.name, self.metadata.ino())
    }

    pub(super) fn link_target(&self) -> io::Result<Option<Raw>> {
        match readlinkat(self.parent, self.name, Vec::new()) {
            Err(Errno::NOENT | Errno::INVAL) => Ok(None),
            target => Ok(Some(Raw(OsString::from_vec(target?.into_bytes())))),
        }
    }

    pub(super) fn attributes(&self) -> io::Result<Option<Attributes>> {
        let found = &self.metadata;
        let (mode, modified) = (found.mode() & 0o7777, (found.mtime(), found.mtime_nsec() as u32));
        match extended_attributes(&path_of(self.parent).join(self.name)) {
            Err(Errno::NOENT | Errno::NODATA | Errno::RANGE) => Ok(None),
            extended => {
                Ok(Some(Attributes { mode, uid: found.uid(), gid: found.gid(), modified, extended: extended? }))
            }
        }
    }
}

/// A handle that cannot read. Opening a device or a pipe for reading would have effects.
pub(super) fn handle(parent: &File, name: &OsStr) -> io::Result<Option<File>> {
    match openat(parent, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()) {
        Err(Errno::NOENT | Errno::NOTDIR) => Ok(None),
        opened => Ok(Some(opened?.into())),
    }
}

fn open_file(parent: &File, name: &OsStr, inode: u64) -> io::Result<Option<File>> {
    let Some(handle) = handle(parent, name)? else { return Ok(None) };
    let found = handle.metadata()?;
    (found.is_file() && found.ino() == inode).then(|| File::open(path_of(&handle))).transpose()
}

/// Opens the file at `path` below `root`, if that is still this inode.
pub(super) fn open_below(root: &Path, path: &Path, inode: u64) -> io::Result<Option<File>> {
    let mut parent = File::open(root)?;
    for name in path.parent().into_iter().flatten() {
        let Some(next) = handle(&parent, name)? else { return Ok(None) };
        parent = next;
    }
    open_file(&parent, path.file_name().unwrap_or_default(), inode)
}

type Visit<'a> = dyn FnMut(Item<'_>) -> io::Result<()> + 'a;

/// Visits `folder` under the path `name`, and everything in it, in the order of the paths. Leaves out sockets, pipes and devices. Returns
/// false if something was removed in the middle.
pub(super) fn walk(folder: &Path, name: &str, visit: &mut Visit<'_>) -> io::Result<bool> {
    let named = |error: io::Error| io::Error::new(error.kind(), format!("cannot open {}: {error}", folder.display()));
    descend(&File::open(folder).map_err(named)?, name.as_ref(), 0, visit)
}

fn descend(folder: &File, path: &Path, depth: usize, visit: &mut Visit<'_>) -> io::Result<bool> {
    if depth > MAX_DEPTH {
        return Err(io::Error::other(format!("a volume has more than {MAX_DEPTH} levels of folders")));
    }
    let mut children = match fs::read_dir(path_of(folder)).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        children => children?,
    };
    children.sort_by_cached_key(fs::DirEntry::file_name);
    // After the names, so that its time shows if one was missed.
    visit(Item { parent: folder, name: ".".as_ref(), path, metadata: folder.metadata()? })?;
    let mut is_whole = true;
    for child in children {
        let name = child.file_name();
        let path = path.join(&name);
        match child.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => is_whole = false,
            Err(error) => return Err(error),
            Ok(metadata) if metadata.is_dir() => match handle(folder, &name)? {
                Some(inner) if inner.metadata()?.is_dir() => is_whole &= descend(&inner, &path, depth + 1, visit)?,
                _ => is_whole = false,
            },
            Ok(metadata) if metadata.is_file() || metadata.is_symlink() => {
                visit(Item { parent: folder, name: &name, path: &path, metadata })?;
            }
            Ok(_) => {}
        }
    }
    Ok(is_whole)
}
