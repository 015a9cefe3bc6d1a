//! Restores, exports, lists and checks a snapshot. The library's own restore only logs what it could not do.

use std::collections::{HashMap, HashSet};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use pontoon_model::{Digest, FileType, SnapshotFile, Timestamp};
use pontoon_proto::volumes::{Attributes, FileKind, RepositoryFile};
use rustic_core::repofile::{BlobType, IndexFile, Node, NodeType};
use rustic_core::{Credentials, DataId, IndexedFullStatus, Repository, TreeId};
use tempfile::TempDir;

use super::remote::{Remote, digest};
use super::{brief, nodes, repository};
use crate::data::volumes::Roots;
use crate::data::volumes::archive::Archive;
use crate::data::volumes::capture::Kind;
use crate::data::volumes::tree::Tree;

/// A longer list is refused, as the controller and the client keep all of it in memory.
const MOST_LISTED: usize = 50_000;
/// As in a walk.
const MAX_DEPTH: usize = 202;

pub(super) struct Snapshot {
    repository: Repository<IndexedFullStatus>,
    root: TreeId,
    remote: Arc<Remote>,
    _cache: TempDir,
}

type Visit<'a> = dyn FnMut(&Path, &Kind, Attributes, &mut dyn Read) -> io::Result<()> + 'a;

impl Snapshot {
    /// `scratch` is a folder for temporary files.
    pub(super) fn open(remote: &Arc<Remote>, password: &str, id: Digest, scratch: &Path) -> io::Result<Self> {
        let cache = tempfile::tempdir_in(scratch)?;
        remote.keep_packs_in(cache.path());
        let open = repository(remote, cache.path()).and_then(|closed| closed.open(&Credentials::password(password)));
        let open = open.map_err(damaged(remote, "the key for its password"))?;
        let root =
            open.get_snapshot_from_str(&id.to_string(), |_| true).map_err(damaged(remote, "its description"))?.tree;
        let repository = open.to_indexed().map_err(damaged(remote, "its index"))?;
        Ok(Self { repository, root, remote: Arc::clone(remote), _cache: cache })
    }

    fn children(&self, tree: TreeId) -> io::Result<Vec<Node>> {
        Ok(self.repository.get_tree(&tree).map_err(damaged(&self.remote, "a list of files"))?.nodes)
    }

    /// The node at `path`; `None` for the top, which has the volumes.
    fn find(&self, path: &str) -> io::Result<Option<Node>> {
        let mut found: Option<Node> = None;
        for name in path.split('/').filter(|name| !matches!(*name, "" | ".")) {
            let tree = found.as_ref().map_or(Some(self.root), |node| node.subtree);
            let children = tree.map(|tree| self.children(tree)).transpose()?.unwrap_or_default();
            found = Some(children.into_iter().find(|node| *node.name() == *name).ok_or_else(|| {
                io::Error::other(format!("the snapshot has no {path:?}; paths begin with the name of a volume"))
            })?);
        }
        Ok(found)
    }

    fn walk(
        &self,
        nodes: Vec<Node>,
        parent: &Path,
        linked: &mut HashMap<(u64, u64), PathBuf>,
        visit: &mut Visit<'_>,
    ) -> io::Result<()> {
        if parent.iter().count() > MAX_DEPTH {
            return Err(io::Error::other("the snapshot has too many levels of folders"));
        }
        for node in nodes {
            let (path, meta) = (parent.join(node.name()), &node.meta);
            let kind = match &node.node_type {
                NodeType::Dir => Kind::Folder,
                link @ NodeType::Symlink { .. } => Kind::Symlink(link.to_link().into()),
                NodeType::File => {
                    let first = (meta.links > 1)
                        .then(|| &*linked.entry((meta.device_id, meta.inode)).or_insert_with(|| path.clone()));
                    Kind::File {
                        size: meta.size,
                        links: meta.links,
                        first: first.filter(|first| **first != path).map(Into::into),
                        copy: None,
                    }
                }
                _ => return Err(io::Error::other(format!("{path:?} is a device, a pipe or a socket"))),
            };
            let chunks = node.content.as_deref().unwrap_or_default().iter();
            let mut content = Chunks { snapshot: self, chunks, unread: Bytes::new(), left: meta.size };
            let visited = visit(&path, &kind, nodes::attributes(&node), &mut content);
            visited.map_err(|error| io::Error::other(format!("{path:?}: {error}")))?;
            if let Some(tree) = node.subtree {
                self.walk(self.children(tree)?, &path, linked, visit)?;
            }
        }
        Ok(())
    }

    /// Into empty folders.
    pub(super) fn restore(&self, roots: Roots) -> io::Result<()> {
        let volumes = roots.keys().filter_map(|name| self.find(name).transpose()).collect::<io::Result<_>>()?;
        let mut tree = Tree::new(roots);
        self.walk(volumes, Path::new(""), &mut HashMap::new(), &mut |path, kind, attributes, content| match kind {
            Kind::Folder => tree.folder(path, attributes),
            Kind::Symlink(target) => tree.symlink(path, target.path(), &attributes),
            Kind::File { first: Some(first), .. } => tree.hard_link(path, first.path()),
            Kind::File { .. } => tree.file(path, content, &attributes).map(drop),
        })?;
        tree.finish()
    }

    /// A folder is `.` in the archive, and a file has its own name.
    pub(super) fn export(&self, path: &str, to: impl Write) -> io::Result<()> {
        let (mut archive, found) = (Archive::new(to)?, self.find(path)?);
        let nodes = match found {
            None => self.children(self.root)?,
            Some(ref folder @ Node { subtree: Some(tree), .. }) => {
                archive.add(".".as_ref(), &Kind::Folder, &nodes::attributes(folder), io::empty())?;
                self.children(tree)?
            }
            Some(file) => vec![file],
        };
        self.walk(nodes, Path::new(""), &mut HashMap::new(), &mut |path, kind, attributes, content| {
            archive.add(path, kind, &attributes, content)
        })?;
        archive.finish()
    }

    /// Reads the index and the lists of files, but no file's content.
    pub(super) fn check(&self) -> io::Result<()> {
        let mut needed = Vec::new();
        for index in self.repository.stream_files::<IndexFile>().map_err(brief)? {
            needed.extend(index.map_err(brief)?.1.packs.iter().map(|pack| (digest(&pack.id), pack.pack_size().into())));
        }
        // After the index, which never names a pack that is not stored yet.
        let stored = HashSet::<(Digest, u64)>::from_iter(self.remote.files(FileKind::Pack)?);
        if let Some(&(id, _)) = needed.iter().find(|pack| !stored.contains(pack)) {
            let file = RepositoryFile { kind: FileKind::Pack, id };
            return Err(self.remote.damaged(&format!("its file {file} is missing or cut off")));
        }
        let mut trees = vec![self.root];
        while let Some(tree) = trees.pop() {
            for node in self.children(tree)? {
                trees.extend(node.subtree);
                for chunk in node.content.iter().flatten() {
                    self.repository.get_index_entry(chunk).map_err(damaged(&self.remote, "its index"))?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn list(&self, path: &str, mut to: impl Write) -> io::Result<()> {
        let found = self.find(path)?;
        let nodes = match found.as_ref().map_or(Some(self.root), |node| node.subtree) {
            Some(tree) => self.children(tree)?,
            None => found.into_iter().collect(),
        };
        if nodes.len() > MOST_LISTED {
            return Err(io::Error::other(format!(
                "{path:?} has more than {MOST_LISTED} entries; name one, or export it"
            )));
        }
        let file = |node: &Node| SnapshotFile {
            name: node.name().to_string_lossy().into_owned(),
            kind: match node.node_type {
                NodeType::Dir => FileType::Folder,
                NodeType::Symlink { .. } => FileType::Symlink,
                _ => FileType::File,
            },
            size: node.meta.size,
            modified: Timestamp(node.meta.mtime.unwrap_or_default().as_millisecond().try_into().unwrap_or_default()),
        };
        serde_json::to_writer(&mut to, &nodes.iter().map(file).collect::<Vec<_>>())?;
        to.flush()
    }
}

fn damaged(remote: &Remote, what: &str) -> impl FnOnce(Box<rustic_core::RusticError>) -> io::Error {
    move |error| {
        tracing::warn!(error = %brief(error), "cannot read {what} from a snapshot");
        remote.damaged(&format!("{what} is missing or has been changed"))
    }
}

/// The content of a file. Fails unless it has the expected size.
struct Chunks<'a> {
    snapshot: &'a Snapshot,
    chunks: std::slice::Iter<'a, DataId>,
    unread: Bytes,
    left: u64,
}

impl Read for Chunks<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Snapshot { repository, remote, .. } = self.snapshot;
        let wrong_size = || remote.damaged("a file does not have its size");
        while self.unread.is_empty() {
            let Some(id) = self.chunks.next() else { return if self.left == 0 { Ok(0) } else { Err(wrong_size()) } };
            self.unread = repository
                .cat_blob(BlobType::Data, id.to_hex().as_str())
                .map_err(damaged(remote, "a part of a file"))?;
            self.left = self.left.checked_sub(self.unread.len() as u64).ok_or_else(wrong_size)?;
        }
        (&mut self.unread).reader().read(buffer)
    }
}
