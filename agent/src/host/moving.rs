//! Moves files between two folders on one disk. A rename cannot do that if a mirror is mounted over one of them.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown, symlink};

use super::folder::{Folder, copy_rights};
use super::new_folder::remove;

/// Has what is being copied. It is replaced by the next attempt after a crash.
const INCOMING: &str = ".pontoon-incoming";

/// Like a rename, it appears whole or not at all. After a crash it may be in both folders.
pub(crate) fn move_entry(from: &Folder, old: &OsStr, to: &Folder, new: &OsStr) -> io::Result<()> {
    match fs::rename(from.entry(old), to.entry(new)) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        renamed => return renamed,
    }
    remove(&to.entry(INCOMING))?;
    copy(from, old, to, INCOMING.as_ref()).inspect_err(|_| drop(remove(&to.entry(INCOMING))))?;
    fs::rename(to.entry(INCOMING), to.entry(new))?;
    to.sync()?;
    remove(&from.entry(old))
}

fn copy(from: &Folder, old: &OsStr, to: &Folder, new: &OsStr) -> io::Result<()> {
    let found = fs::symlink_metadata(from.entry(old))?;
    if found.is_dir() {
        fs::create_dir(to.entry(new))?;
        let (from, to) = (from.below(old)?, to.below(new)?);
        from.entries()?.try_for_each(|entry| entry.and_then(|(name, _)| copy(&from, &name, &to, &name)))?;
        to.copy_rights_from(&found)?;
        to.sync()
    } else if found.is_file() {
        let mut file = fs::File::create_new(to.entry(new))?;
        io::copy(&mut from.file(old.as_ref())?, &mut file)?;
        copy_rights(&found, &file)?;
        file.set_modified(found.modified()?)?;
        file.sync_all()
    } else if found.is_symlink() {
        symlink(fs::read_link(from.entry(old))?, to.entry(new))?;
        lchown(to.entry(new), Some(found.uid()), Some(found.gid()))
    } else {
        Err(io::Error::other(format!("{} is no file, folder or link", old.display())))
    }
}
