//! The files that the kernel knows, with their names. A node has the number of its inode on the disk.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustix::io::Errno;

use super::table::Table;
use crate::disk;

/// FUSE gives the root this number, which no file has on a disk.
pub const ROOT: u64 = 1;
/// Files that stay open for the next request.
const MOST_OPEN: usize = 512;

pub struct Nodes {
    pub root: Arc<File>,
    known: Table,
    open: HashMap<u64, Arc<File>>,
    /// Those without a name, which an app may still have open. That also keeps their numbers from being used again.
    nameless: HashMap<u64, Arc<File>>,
}

impl Nodes {
    pub fn new(root: Arc<File>) -> Self {
        Self { root, known: Table::default(), open: HashMap::new(), nameless: HashMap::new() }
    }

    /// Its path in the volume; `None` if it has no name.
    pub fn path(&self, mut node: u64) -> Option<PathBuf> {
        let mut names = Vec::new();
        while node != ROOT {
            let (parent, name) = self.known.get(node)?.names.first()?;
            names.push(&**name);
            node = *parent;
        }
        Some(names.into_iter().rev().collect())
    }

    pub fn file(&mut self, node: u64) -> io::Result<Arc<File>> {
        if let Some(file) = self.open.get(&node).or_else(|| self.nameless.get(&node)) {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(disk::open(&self.root, &self.path(node).ok_or(Errno::STALE)?)?);
        if self.open.len() >= MOST_OPEN {
            self.open.clear();
        }
        self.open.insert(node, Arc::clone(&file));
        Ok(file)
    }

    /// Counts an answer that tells the kernel of a node.
    pub fn remember(&mut self, node: u64, parent: u64, name: &OsStr) {
        self.known.get_or_add(node).references += 1;
        self.add_name(node, parent, name);
    }

    pub fn forget(&mut self, node: u64, count: u64) {
        let mut released = vec![(node, count)];
        while let Some((node, count)) = released.pop() {
            let Some(known) = self.known.get_mut(node) else { continue };
            known.references = known.references.saturating_sub(count);
            if known.references == 0 {
                released.extend(known.names.iter().map(|(parent, _)| (*parent, 1)));
                self.known.remove(node);
                self.open.remove(&node);
                self.nameless.remove(&node);
            }
        }
    }

    /// Does nothing for a node that the kernel does not know.
    pub fn add_name(&mut self, node: u64, parent: u64, name: &OsStr) {
        let Some(known) = self.known.get_mut(node) else { return };
        if known.names.iter().any(|(folder, own)| *folder == parent && **own == *name) {
            return;
        }
        known.names.push((parent, OsString::from(name).into_boxed_os_str()));
        self.nameless.remove(&node);
        if let Some(folder) = self.known.get_mut(parent) {
            folder.references += 1;
        }
    }

    /// `file` is that node, opened while it had the name.
    pub fn remove_name(&mut self, node: u64, parent: u64, name: &OsStr, file: &Arc<File>) {
        let Some(known) = self.known.get_mut(node) else { return };
        let Some(at) = known.names.iter().position(|(folder, own)| *folder == parent && **own == *name) else { return };
        known.names.swap_remove(at);
        if known.names.is_empty() {
            self.nameless.insert(node, Arc::clone(file));
        }
        self.forget(parent, 1);
    }
}
