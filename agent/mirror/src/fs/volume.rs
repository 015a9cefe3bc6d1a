//! The operations on one volume. Each makes its change in the folder and appends it to the log, under one lock.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use pontoon_proto::mirror::{Change, Edit, NewFile};
use pontoon_proto::volumes::Raw;
use rustix::fs::{self, AtFlags, Mode, OFlags, RenameFlags};
use rustix::io::Errno;

use super::cache::Cache;
use super::nodes::Nodes;
use crate::compare::{self, BLOCK_BYTES};
use crate::disk::{self, is_streamed};
use crate::log::Log;

/// Stands for the app's user where a request names none. Only root may use the disk's reserved blocks.
const NOBODY: u32 = 65_534;

/// A name in a folder.
pub type Entry<'a> = (u64, &'a OsStr);

/// Clones share it.
#[derive(Clone)]
pub struct Volume {
    name: PathBuf,
    log: Arc<Log>,
    pub cache: Cache,
    pub nodes: Arc<Mutex<Nodes>>,
}

/// The file that has an [`Entry`].
struct Named {
    node: u64,
    file: Arc<File>,
    is_streamed: bool,
}

fn describe(folder: &File, name: &OsStr) -> io::Result<Metadata> {
    File::from(fs::openat(folder, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?).metadata()
}

impl Volume {
    pub fn new(name: &str, root: Arc<File>, log: Arc<Log>, cache: Cache) -> Self {
        Self { name: name.into(), log, cache, nodes: Arc::new(Mutex::new(Nodes::new(root))) }
    }

    pub fn file(&self, node: u64) -> io::Result<Arc<File>> {
        self.nodes.lock().file(node)
    }

    pub fn look_up(&self, (parent, name): Entry<'_>) -> io::Result<Metadata> {
        let mut nodes = self.nodes.lock();
        let folder = nodes.file(parent)?;
        let found = describe(&folder, name)?;
        // The numbers of another file system could be those of ours.
        if found.is_dir() && found.dev() != folder.metadata()?.dev() {
            return Err(Errno::XDEV.into());
        }
        nodes.remember(found.ino(), parent, name);
        Ok(found)
    }

    pub fn create(&self, entry: Entry<'_>, new: NewFile) -> io::Result<Metadata> {
        self.log.await_room();
        let mut nodes = self.nodes.lock();
        disk::create(&*nodes.file(entry.0)?, entry.1, &new)?;
        self.log.append(|| Ok(Some(Change::Create { path: self.path_of(&nodes, entry)?, new })), &[]);
        self.added(&mut nodes, entry)
    }

    /// `make` creates a socket, pipe or device in the folder.
    pub fn create_special(&self, entry: Entry<'_>, make: impl FnOnce(&File) -> io::Result<()>) -> io::Result<Metadata> {
        let mut nodes = self.nodes.lock();
        make(&*nodes.file(entry.0)?)?;
        self.added(&mut nodes, entry)
    }

    pub fn link(&self, node: u64, entry: Entry<'_>) -> io::Result<Metadata> {
        self.log.await_room();
        let mut nodes = self.nodes.lock();
        let first = nodes.path(node).ok_or(Errno::NOENT)?;
        let (folder, name) = disk::parent(&nodes.root, &first)?;
        let is_streamed = is_streamed(describe(&folder, name)?.file_type());
        fs::linkat(folder, name, nodes.file(entry.0)?, entry.1, AtFlags::empty())?;
        let change =
            || Ok(Change::Link { path: self.path_of(&nodes, entry)?, first: Raw::from(&self.name.join(first)) });
        self.log.append(|| is_streamed.then(change).transpose(), &[]);
        self.added(&mut nodes, entry)
    }

    fn added(&self, nodes: &mut Nodes, (parent, name): Entry<'_>) -> io::Result<Metadata> {
        let found = describe(&*nodes.file(parent)?, name)?;
        nodes.remember(found.ino(), parent, name);
        self.record(nodes, found.ino(), Edit::Touch, &[]);
        self.record(nodes, parent, Edit::Touch, &[]);
        Ok(found)
    }

    pub fn remove(&self, entry @ (parent, name): Entry<'_>, is_folder: bool) -> io::Result<()> {
        self.log.await_room();
        let mut nodes = self.nodes.lock();
        let removed = named(&mut nodes, entry)?;
        fs::unlinkat(nodes.file(parent)?, name, if is_folder { AtFlags::REMOVEDIR } else { AtFlags::empty() })?;
        let change = || Ok(Change::Remove { path: self.path_of(&nodes, entry)?, is_folder });
        self.log.append(|| removed.is_streamed.then(change).transpose(), &[]);
        self.record(&mut nodes, parent, Edit::Touch, &[]);
        nodes.remove_name(removed.node, parent, name, &removed.file);
        Ok(())
    }

    pub fn rename(&self, from: Entry<'_>, to: Entry<'_>, flags: RenameFlags) -> io::Result<()> {
        self.log.await_room();
        let mut nodes = self.nodes.lock();
        let (moved, exchanges) = (named(&mut nodes, from)?, flags.contains(RenameFlags::EXCHANGE));
        let other = match named(&mut nodes, to) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            other => Some(other?),
        };
        fs::renameat_with(nodes.file(from.0)?, from.1, nodes.file(to.0)?, to.1, flags)?;
        if other.as_ref().is_some_and(|other| other.node == moved.node) {
            return Ok(());
        }
        let change = || {
            let (from, to) = (self.path_of(&nodes, from)?, self.path_of(&nodes, to)?);
            // The replica has only those of the two that are streamed.
            Ok(match (moved.is_streamed, other.as_ref().is_some_and(|other| other.is_streamed)) {
                (true, has_other) => Some(Change::Rename { from, to, exchanges: exchanges && has_other }),
                (false, true) if exchanges => Some(Change::Rename { from: to, to: from, exchanges: false }),
                (false, true) => Some(Change::Remove { path: to, is_folder: false }),
                (false, false) => None,
            })
        };
        self.log.append(change, &[]);
        nodes.add_name(moved.node, to.0, to.1);
        if let Some(other) = other {
            if exchanges {
                nodes.add_name(other.node, from.0, from.1);
            }
            nodes.remove_name(other.node, to.0, to.1, &other.file);
        }
        nodes.remove_name(moved.node, from.0, from.1, &moved.file);
        self.record(&mut nodes, from.0, Edit::Touch, &[]);
        if to.0 != from.0 {
            self.record(&mut nodes, to.0, Edit::Touch, &[]);
        }
        Ok(())
    }

    /// Returns how many bytes were written, which is less on a full disk.
    pub fn write(&self, node: u64, uid: Option<u32>, offset: u64, bytes: &[u8]) -> io::Result<u32> {
        self.log.await_room();
        let mut nodes = self.nodes.lock();
        let file = nodes.file(node)?;
        let written = disk::as_user(uid.unwrap_or(NOBODY), NOBODY, 0, || file.write_at(bytes, offset))?;
        self.record(&mut nodes, node, Edit::Write { offset, length: written as u32 }, &bytes[..written]);
        Ok(written as u32)
    }

    pub fn edit(&self, node: u64, uid: Option<u32>, edit: Edit) -> io::Result<()> {
        let made = edit.clone();
        self.edit_with(node, edit, |file| {
            disk::as_user(uid.unwrap_or(NOBODY), NOBODY, 0, || disk::edit(file, &made, &[]))
        })
    }

    /// For an `edit` that `make` does with more checks or detail than the replica needs.
    pub fn edit_with(&self, node: u64, edit: Edit, make: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        self.log.await_room();
        let mut nodes = self.nodes.lock();
        let file = nodes.file(node)?;
        let made = make(&file);
        match (&made, edit) {
            (Ok(()), edit) => self.record(&mut nodes, node, edit, &[]),
            // The file may have grown before the disk was full.
            (Err(_), Edit::Allocate { .. }) => self.record(&mut nodes, node, Edit::Resize(file.metadata()?.len()), &[]),
            (Err(_), _) => {}
        }
        made
    }

    /// Other requests go on meanwhile.
    pub fn sync(&self, node: u64, only_data: bool) -> io::Result<()> {
        self.log.await_room();
        let (edit, mut nodes) = (Edit::Sync { only_data }, self.nodes.lock());
        let file = nodes.file(node)?;
        self.record(&mut nodes, node, edit.clone(), &[]);
        drop(nodes);
        disk::edit(&file, &edit, &[])
    }

    /// Streams the fingerprints of all files, and calls `pace` with the bytes that each has covered. What is moved
    /// meanwhile may be left out.
    pub fn compare(&self, pace: &mut dyn FnMut(u64) -> io::Result<()>) -> io::Result<()> {
        let mut waiting = vec![(PathBuf::new(), 0)];
        while let Some((path, offset)) = waiting.pop() {
            let Some((file, found)) = self.compare_part(&path, offset)? else { continue };
            if found.is_dir() {
                compare::names(&file)?.try_for_each(|name| name.map(|name| waiting.push((path.join(name), 0))))?;
            } else if offset + BLOCK_BYTES < found.len() {
                waiting.push((path, offset + BLOCK_BYTES));
            }
            pace(found.len().saturating_sub(offset).min(BLOCK_BYTES))?;
        }
        Ok(())
    }

    /// `None` if the path no longer leads to anything that a replica has.
    fn compare_part(&self, path: &Path, offset: u64) -> io::Result<Option<(File, Metadata)>> {
        let nodes = self.nodes.lock();
        let file = match disk::open(&nodes.root, path) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            file => file?,
        };
        let found = file.metadata()?;
        if !is_streamed(found.file_type()) {
            return Ok(None);
        }
        let (path, fingerprint) = (Raw::from(&self.name.join(path)), compare::fingerprint(&file, offset)?);
        self.log.append_comparison(&Change::Compare { path, offset, fingerprint })?;
        Ok(Some((file, found)))
    }

    fn record(&self, nodes: &mut Nodes, node: u64, edit: Edit, bytes: &[u8]) {
        let Some(found) = self.note_for_sync(nodes, node, &edit).transpose() else { return };
        let change = || {
            let found = found?;
            let unknown = || io::Error::other("the app has changed a file through a hard link that it had removed");
            let path = Raw::from(&self.name.join(nodes.path(node).ok_or_else(unknown)?));
            Ok(Some(Change::Edit { path, edit, modified: (found.mtime(), found.mtime_nsec() as u32) }))
        };
        self.log.append(change, bytes);
    }

    /// `None` for a node that would not outlast a power cut.
    fn note_for_sync(&self, nodes: &mut Nodes, node: u64, edit: &Edit) -> io::Result<Option<Metadata>> {
        let file = nodes.file(node)?;
        let found = file.metadata()?;
        if !is_streamed(found.file_type()) || found.nlink() == 0 {
            return Ok(None);
        }
        self.log.syncer.note(&nodes.root, &file, &found, edit);
        Ok(Some(found))
    }

    fn path_of(&self, nodes: &Nodes, (parent, name): Entry<'_>) -> io::Result<Raw> {
        Ok(Raw::from(&self.name.join(nodes.path(parent).ok_or(Errno::STALE)?).join(name)))
    }
}

fn named(nodes: &mut Nodes, (parent, name): Entry<'_>) -> io::Result<Named> {
    let file = disk::open_in(&*nodes.file(parent)?, name)?;
    let found = file.metadata()?;
    Ok(Named { node: found.ino(), file: Arc::new(file), is_streamed: is_streamed(found.file_type()) })
}
