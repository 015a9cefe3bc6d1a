//! What a tree of files is, for comparisons.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A description of each path.
pub type Tree = BTreeMap<PathBuf, String>;

#[derive(Clone, Copy, PartialEq)]
pub enum Detail {
    /// With pipes, which no replica gets.
    Local,
    Streamed,
    WithTimes,
}

pub fn tree(parent: &Path, detail: Detail) -> Tree {
    let (mut tree, mut folders) = (Tree::new(), vec![parent.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let found = fs::symlink_metadata(&path).unwrap();
            let content = if found.is_file() {
                format!("{} bytes, {:x}", found.len(), hash(&fs::read(&path).unwrap()))
            } else if found.is_symlink() {
                format!("{:?}", fs::read_link(&path).unwrap())
            } else if found.is_dir() || detail == Detail::Local {
                String::new()
            } else {
                continue;
            };
            let name = path.strip_prefix(parent).unwrap().to_owned();
            // The volumes themselves were made one after the other.
            let time =
                (detail == Detail::WithTimes && folder_has_changed(&name, &path)).then(|| found.modified().unwrap());
            let (mode, uid, gid, links) = (found.mode(), found.uid(), found.gid(), found.nlink());
            tree.insert(name, format!("{mode:o} {uid}:{gid} {links} {content} {:?} {time:?}", attributes(&path)));
            folders.extend(found.is_dir().then_some(path));
        }
    }
    tree
}

fn folder_has_changed(name: &Path, path: &Path) -> bool {
    name.components().count() > 1 || fs::read_dir(path).unwrap().next().is_some()
}

fn hash(bytes: &[u8]) -> u64 {
    std::hash::BuildHasher::hash_one(&std::hash::BuildHasherDefault::<std::hash::DefaultHasher>::default(), bytes)
}

fn attributes(path: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut names = [0; 1024];
    let length = rustix::fs::llistxattr(path, &mut names).unwrap();
    let value = |name: &str| {
        let mut value = [0; 1024];
        let length = rustix::fs::lgetxattr(path, name, &mut value).unwrap();
        (name.to_owned(), value[..length].to_vec())
    };
    str::from_utf8(&names[..length]).unwrap().split_terminator('\0').map(value).collect()
}
