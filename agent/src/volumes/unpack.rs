//! Unpacks archives of volumes, with owners, modes and times.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, utimensat};
use tar::{Archive, Entry, EntryType, Header};

use super::REMOVED;
use super::folder::remove;

/// Unpacks each volume into its empty folder in `roots`. Reads `from` to its end, where a decompressor verifies its checksum.
pub(super) fn unpack(from: impl Read, roots: &BTreeMap<&str, &Path>) -> io::Result<()> {
    let mut tree = Tree { roots, folders: BTreeMap::new() };
    let mut archive = Archive::new(from);
    archive.set_ignore_zeros(true);
    for entry in archive.entries()? {
        let entry = entry?;
        if entry.path()? != Path::new(REMOVED) {
            tree.add(entry)?;
            continue;
        }
        for path in BufReader::new(entry).split(0) {
            // Its parent may be gone, too.
            if let Ok(path) = tree.resolve(Path::new(OsStr::from_bytes(&path?))) {
                tree.remove(&path)?;
            }
        }
    }
    if let Some((name, _)) = roots.iter().find(|(_, root)| !tree.folders.contains_key(**root)) {
        return Err(io::Error::other(format!("the archive lacks the volume {name}")));
    }
    // Last, because new files change the time of their folder.
    tree.folders.iter().rev().try_for_each(|(path, attributes)| attributes.apply(path))
}

struct Tree<'a> {
    roots: &'a BTreeMap<&'a str, &'a Path>,
    /// Only these get entries, so nothing is ever written through a link.
    folders: BTreeMap<PathBuf, Attributes>,
}

impl Tree<'_> {
    fn resolve(&self, name: &Path) -> io::Result<PathBuf> {
        let outside = || io::Error::other(format!("the archive has {name:?}, which is outside its volumes"));
        let mut parts = name.components();
        let root = parts.next().and_then(|first| self.roots.get(first.as_os_str().to_str()?)).ok_or_else(outside)?;
        let path: PathBuf = root.components().chain(parts.clone()).collect();
        let has_parent = path == *root || path.parent().is_some_and(|parent| self.folders.contains_key(parent));
        (has_parent && parts.all(|part| matches!(part, Component::Normal(_)))).then_some(path).ok_or_else(outside)
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        let below = self.folders.range(path.to_owned()..).map(|(folder, _)| folder.clone());
        for folder in below.take_while(|folder| folder.starts_with(path)).collect::<Vec<_>>() {
            self.folders.remove(&folder);
        }
        remove(path)
    }

    fn add(&mut self, mut entry: Entry<'_, impl Read>) -> io::Result<()> {
        let (path, kind) = (self.resolve(&entry.path()?)?, entry.header().entry_type());
        let (attributes, target) =
            (Attributes::of(entry.header())?, entry.link_name()?.unwrap_or_default().into_owned());
        if kind == EntryType::Directory {
            if !self.folders.contains_key(&path) {
                remove(&path)?;
                fs::create_dir(&path)?;
            }
            self.folders.insert(path, attributes);
            return Ok(());
        }
        self.remove(&path)?;
        match kind {
            EntryType::Link => return fs::hard_link(self.resolve(&target)?, path),
            EntryType::Symlink => symlink(target, &path)?,
            _ => drop(io::copy(&mut entry, &mut File::create_new(&path)?)?),
        }
        attributes.apply(&path)
    }
}

struct Attributes {
    uid: u32,
    gid: u32,
    /// Links have none.
    mode: Option<u32>,
    modified: Timespec,
}

impl Attributes {
    fn of(header: &Header) -> io::Result<Self> {
        Ok(Self {
            uid: header.uid()?.try_into().map_err(io::Error::other)?,
            gid: header.gid()?.try_into().map_err(io::Error::other)?,
            mode: (header.entry_type() != EntryType::Symlink).then_some(header.mode()? & 0o7777),
            modified: Timespec { tv_sec: header.mtime()?.cast_signed(), tv_nsec: 0 },
        })
    }

    fn apply(&self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.uid), Some(self.gid))?;
        // After the owner, whose change clears setuid and setgid.
        self.mode.map_or(Ok(()), |mode| set_mode(path, mode))?;
        let times = Timestamps { last_access: self.modified, last_modification: self.modified };
        Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }
}

/// The systemd unit of earlier versions forbids setuid and setgid, and an upgrade of only the binary keeps that unit.
fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    const SET_ID: u32 = 0o6000;
    match fs::set_permissions(path, Permissions::from_mode(mode)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied && mode & SET_ID != 0 => {
            tracing::warn!(path = %path.display(), "cannot restore setuid or setgid; remove RestrictSUIDSGID from the agent's systemd unit");
            fs::set_permissions(path, Permissions::from_mode(mode & !SET_ID))
        }
        result => result,
    }
}
