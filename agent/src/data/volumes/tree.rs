//! Writes files into volumes that no servo uses. Nothing is ever written through a link, whatever the paths say.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Component, Path, PathBuf};

use pontoon_proto::volumes::Attributes;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, XattrFlags, lremovexattr, lsetxattr, utimensat};

use super::Roots;
use super::folder::Space;
use crate::host::extended_attributes::extended_attributes;
use crate::host::new_folder::remove;

/// Zeros of this size are left as a hole.
const PAGE: usize = 4096;
const COPY_BYTES: usize = 256 * 1024;

/// Its paths begin with the name of a volume. One that leads nowhere is an error of the kind [`io::ErrorKind::NotFound`].
pub(super) struct Tree {
    roots: Roots,
    /// Known to be a folder, like all above it.
    checked: PathBuf,
    /// Applied last, because new files change the time of their folder.
    folders: BTreeMap<PathBuf, Attributes>,
    space: Space,
    buffer: Vec<u8>,
}

impl Tree {
    pub(super) fn new(roots: Roots) -> Self {
        let space = Space::of(roots.values().next().map_or(Path::new("."), PathBuf::as_path));
        Self { roots, checked: PathBuf::new(), folders: BTreeMap::new(), space, buffer: Vec::new() }
    }

    /// The folder of the volume, and the real path.
    fn resolve(&mut self, name: &Path) -> io::Result<(PathBuf, PathBuf)> {
        let outside = || io::Error::new(io::ErrorKind::NotFound, format!("{name:?} is outside the volumes"));
        let mut parts = name.components();
        let root = parts.next().and_then(|first| self.roots.get(first.as_os_str().to_str()?)).ok_or_else(outside)?;
        parts.clone().all(|part| matches!(part, Component::Normal(_))).then_some(()).ok_or_else(outside)?;
        let path: PathBuf = root.components().chain(parts).collect();
        if let Some(parent) = path.parent().filter(|parent| parent.starts_with(root) && *parent != self.checked) {
            let mut between = parent.ancestors().take_while(|folder| folder != root);
            let is_folder = |folder: &Path| fs::symlink_metadata(folder).is_ok_and(|found| found.is_dir());
            between.all(is_folder).then_some(()).ok_or_else(outside)?;
            self.checked = parent.to_owned();
        }
        Ok((root.clone(), path))
    }

    /// Makes room for something that is no folder, and returns its real path.
    fn vacate(&mut self, name: &Path) -> io::Result<PathBuf> {
        let (root, path) = self.resolve(name)?;
        if path == root {
            return Err(io::Error::other(format!("{name:?} must be a folder")));
        }
        if self.checked.starts_with(&path) {
            self.checked.clear();
        }
        let below = self.folders.range(path.clone()..).map(|(folder, _)| folder.clone());
        for folder in below.take_while(|folder| folder.starts_with(&path)).collect::<Vec<_>>() {
            self.folders.remove(&folder);
        }
        remove(&path).map(|()| path)
    }

    /// The folder of a volume is only emptied.
    pub(super) fn remove(&mut self, name: &Path) -> io::Result<()> {
        let (root, path) = self.resolve(name)?;
        if path != root {
            return self.vacate(name).map(drop);
        }
        fs::read_dir(root)?.try_for_each(|child| self.vacate(&name.join(child?.file_name())).map(drop))
    }

    /// Whether there is anything at `name`.
    pub(super) fn has(&mut self, name: &Path) -> bool {
        self.resolve(name).is_ok_and(|(_, path)| fs::symlink_metadata(path).is_ok())
    }

    pub(super) fn folder(&mut self, name: &Path, attributes: Attributes) -> io::Result<()> {
        let (root, path) = self.resolve(name)?;
        if path != root && !fs::symlink_metadata(&path).is_ok_and(|found| found.is_dir()) {
            self.space.take(PAGE)?;
            fs::create_dir(self.vacate(name)?)?;
        }
        self.folders.insert(path, attributes);
        Ok(())
    }

    pub(super) fn symlink(&mut self, name: &Path, target: &Path, attributes: &Attributes) -> io::Result<()> {
        let path = self.vacate(name)?;
        symlink(target, &path)?;
        apply(&path, attributes, false)
    }

    pub(super) fn hard_link(&mut self, name: &Path, first: &Path) -> io::Result<()> {
        let (_, first) = self.resolve(first)?;
        if !fs::symlink_metadata(&first)?.is_file() {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("the hard link {name:?} leads to no file")));
        }
        fs::hard_link(first, self.vacate(name)?)
    }

    pub(super) fn create(&mut self, name: &Path) -> io::Result<OpenFile> {
        self.space.take(PAGE)?;
        let path = self.vacate(name)?;
        Ok(OpenFile { file: File::create_new(&path)?, path })
    }

    /// Opens a file that has no other name.
    pub(super) fn reopen(&mut self, name: &Path) -> io::Result<OpenFile> {
        let (_, path) = self.resolve(name)?;
        if !fs::symlink_metadata(&path).is_ok_and(|found| found.is_file() && found.nlink() == 1) {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("the file {name:?} is missing")));
        }
        Ok(OpenFile { file: File::options().write(true).open(&path)?, path })
    }

    /// Writes a whole file, and returns its size.
    pub(super) fn file(&mut self, name: &Path, mut content: impl Read, attributes: &Attributes) -> io::Result<u64> {
        let (open, mut size) = (self.create(name)?, 0);
        loop {
            self.buffer.clear();
            if (&mut content).take(COPY_BYTES as u64).read_to_end(&mut self.buffer)? == 0 {
                return open.close(size, attributes).map(|()| size);
            }
            self.space.take(self.buffer.len())?;
            write_sparse(&open.file, size, &self.buffer)?;
            size += self.buffer.len() as u64;
        }
    }

    /// The volumes that have got no attributes, and so no entry of their own.
    pub(super) fn untouched(&self) -> impl Iterator<Item = &String> {
        self.roots.iter().filter(|(_, root)| !self.folders.contains_key(*root)).map(|(name, _)| name)
    }

    pub(super) fn finish(self) -> io::Result<()> {
        self.folders.iter().rev().try_for_each(|(path, attributes)| apply(path, attributes, true))
    }
}

pub(super) struct OpenFile {
    pub(super) file: File,
    path: PathBuf,
}

impl OpenFile {
    pub(super) fn close(self, size: u64, attributes: &Attributes) -> io::Result<()> {
        self.file.set_len(size)?;
        apply(&self.path, attributes, true)
    }
}

/// For a part of a file that was never written. The caller sets the file's length.
pub(super) fn write_sparse(file: &File, offset: u64, mut bytes: &[u8]) -> io::Result<()> {
    let end = offset + bytes.len() as u64;
    while !bytes.is_empty() {
        let is_hole = is_zero(&bytes[..bytes.len().min(PAGE)]);
        let run = bytes.chunks(PAGE).take_while(|page| is_zero(page) == is_hole).map(<[u8]>::len).sum();
        if !is_hole {
            file.write_all_at(&bytes[..run], end - bytes.len() as u64)?;
        }
        bytes = &bytes[run..];
    }
    Ok(())
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(PAGE).all(|page| *page == [0; PAGE][..page.len()])
}

/// Links have no mode.
fn apply(path: &Path, attributes: &Attributes, has_mode: bool) -> io::Result<()> {
    let Attributes { mode, uid, gid, modified: (tv_sec, nanoseconds), extended } = attributes;
    lchown(path, Some(*uid), Some(*gid))?;
    // After the owner, whose change clears setuid, setgid and capabilities.
    let failed = |error| io::Error::other(format!("cannot set the extended attributes of {}: {error}", path.display()));
    let before = extended_attributes(path).map_err(failed)?;
    for (name, _) in before.iter().filter(|attribute| !extended.contains(attribute)) {
        lremovexattr(path, name.0.as_bytes()).map_err(failed)?;
    }
    for (name, value) in extended.iter().filter(|attribute| !before.contains(attribute)) {
        lsetxattr(path, name.0.as_bytes(), value.0.as_bytes(), XattrFlags::empty()).map_err(failed)?;
    }
    if has_mode {
        set_mode(path, *mode)?;
    }
    let time = Timespec { tv_sec: *tv_sec, tv_nsec: (*nanoseconds).into() };
    Ok(utimensat(CWD, path, &Timestamps { last_access: time, last_modification: time }, AtFlags::SYMLINK_NOFOLLOW)?)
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
