//! Moves files between two folders on one disk. A rename cannot do that if a mirror is mounted over one of them.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, XattrFlags, chmod, fsetxattr, linkat, mknodat};

use super::extended_attributes::extended_attributes;
use super::folder::{Folder, copy_rights, path_of};
use super::new_folder::remove;

/// Has what is being copied. It is replaced by the next attempt after a crash.
const INCOMING: &str = ".pontoon-incoming";

/// Like a rename, it appears whole or not at all. After a crash it may be in both folders. A copy loses
/// setuid, and its hard links to files outside the entry.
pub(crate) fn move_entry(from: &Folder, old: &OsStr, to: &Folder, new: &OsStr) -> io::Result<()> {
    match fs::rename(from.entry(old), to.entry(new)) {
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        renamed => return renamed,
    }
    remove(&to.entry(INCOMING))?;
    let mut copy = Copy { root: to, linked: HashMap::new() };
    copy.entry(from, old, to, INCOMING.as_ref()).inspect_err(|_| drop(remove(&to.entry(INCOMING))))?;
    fs::rename(to.entry(INCOMING), to.entry(new))?;
    to.sync()?;
    remove(&from.entry(old))
}

struct Copy<'a> {
    root: &'a Folder,
    /// The first path below `root` of each file with hard links, by the original's inode.
    linked: HashMap<u64, PathBuf>,
}

impl Copy<'_> {
    /// `path` leads from the root to the new entry in `to`.
    fn entry(&mut self, from: &Folder, old: &OsStr, to: &Folder, path: &Path) -> io::Result<()> {
        let (original, new) = (from.entry(old), path.file_name().unwrap_or_default());
        let found = fs::symlink_metadata(&original)?;
        if found.is_symlink() {
            symlink(fs::read_link(original)?, to.entry(new))?;
            return lchown(to.entry(new), Some(found.uid()), Some(found.gid()));
        }
        if found.is_dir() {
            fs::create_dir(to.entry(new))?;
            let (from, to) = (from.below(old)?, to.below(new)?);
            for entry in from.entries()? {
                let (name, _) = entry?;
                self.entry(&from, &name, &to, &path.join(&name))?;
            }
            return finish(&File::open(to.entry("."))?, &original, &found);
        }
        if !found.is_file() {
            return copy_special(to, new, &found);
        }
        if let Some(first) = self.linked.get(&found.ino()) {
            let first = self.root.file(first)?;
            return Ok(linkat(CWD, path_of(&first), CWD, to.entry(new), AtFlags::SYMLINK_FOLLOW)?);
        }
        self.linked.extend((found.nlink() > 1).then(|| (found.ino(), path.to_owned())));
        let mut file = File::create_new(to.entry(new))?;
        io::copy(&mut from.file(old.as_ref())?, &mut file)?;
        finish(&file, &original, &found)
    }
}

fn finish(copy: &File, original: &Path, found: &Metadata) -> io::Result<()> {
    copy_rights(found, copy)?;
    for (name, value) in extended_attributes(original)? {
        fsetxattr(copy, name.0.as_bytes(), value.0.as_bytes(), XattrFlags::empty())?;
    }
    copy.set_modified(found.modified()?)?;
    copy.sync_all()
}

/// A socket, pipe or device.
fn copy_special(to: &Folder, new: &OsStr, found: &Metadata) -> io::Result<()> {
    mknodat(CWD, to.entry(new), FileType::from_raw_mode(found.mode()), Mode::empty(), found.rdev())?;
    lchown(to.entry(new), Some(found.uid()), Some(found.gid()))?;
    Ok(chmod(path_of(&to.handle(new.as_ref())?), Mode::from_raw_mode(found.mode() & 0o777))?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileTypeExt;
    use std::os::unix::net::UnixListener;

    use rustix::fs::setxattr;

    use super::*;

    #[test]
    fn a_copy_keeps_what_a_rename_would() -> io::Result<()> {
        let place = tempfile::tempdir()?;
        let (old, new) = (place.path().join("old"), place.path().join("new"));
        fs::create_dir_all(old.join("below"))?;
        fs::write(old.join("file"), "text")?;
        fs::hard_link(old.join("file"), old.join("below/link"))?;
        UnixListener::bind(old.join("socket"))?;
        for name in ["file", "below"] {
            setxattr(old.join(name), "user.tag", b"\xff", XattrFlags::empty())?;
        }

        let root = Folder::open(place.path())?;
        Copy { root: &root, linked: HashMap::new() }.entry(&root, "old".as_ref(), &root, "new".as_ref())?;

        assert_eq!(fs::read_to_string(new.join("below/link"))?, "text");
        assert_eq!(new.join("below/link").metadata()?.ino(), new.join("file").metadata()?.ino());
        assert!(new.join("socket").metadata()?.file_type().is_socket());
        assert_eq!(new.join("socket").metadata()?.mode(), old.join("socket").metadata()?.mode());
        for name in ["file", "below"] {
            assert_eq!(extended_attributes(&new.join(name))?, extended_attributes(&old.join(name))?);
            assert_eq!(new.join(name).metadata()?.modified()?, old.join(name).metadata()?.modified()?);
        }
        Ok(())
    }
}
