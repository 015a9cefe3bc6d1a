//! The files that a compose file refers to: on the user's disk, or in an upload.

use std::ffi::OsString;
use std::io::{self, Read};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, ensure};
use pontoon_api::builds::source::MAX_TEXT;

use super::Repository;

/// In one path, as in Linux.
const MOST_LINKS: usize = 40;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    File,
    Folder,
    Link(PathBuf),
}

#[derive(Debug, Clone)]
pub struct Entry {
    pub kind: Kind,
    pub size: u64,
    pub is_executable: bool,
    /// The numbers of its user and group.
    pub owner: (u32, u32),
    /// It has a generated password, so it must not become part of an image.
    pub is_secret: bool,
}

impl Entry {
    pub fn of(kind: Kind) -> Self {
        Self { kind, size: 0, is_executable: false, owner: (0, 0), is_secret: false }
    }
}

/// Which files of a folder are meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Selection {
    All,
    /// Without those that ignore files leave out of a build.
    Context,
}

/// All paths are absolute, and have no links before their last part.
pub trait Tree {
    /// Does not follow a link.
    fn entry(&self, path: &Path) -> Option<Entry>;

    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>>;

    /// What is in a folder and in its folders, sorted.
    fn below(&self, folder: &Path, selection: Selection) -> anyhow::Result<Vec<PathBuf>>;

    /// The folder with the files of a repository, if it was fetched.
    fn checkout(&self, _repository: &Repository) -> Option<PathBuf> {
        None
    }
}

impl dyn Tree + '_ {
    /// Without links and `..`, also if its last parts do not exist.
    pub fn resolve(&self, path: &Path) -> PathBuf {
        let parts =
            |path: &Path| path.components().rev().map(|part| part.as_os_str().to_owned()).collect::<Vec<OsString>>();
        let (mut done, mut rest, mut links) = (PathBuf::new(), parts(path), 0);
        while let Some(part) = rest.pop() {
            match Path::new(&part).components().next() {
                Some(Component::ParentDir) => drop(done.pop()),
                Some(Component::CurDir) | None => {}
                Some(_) => done.push(part),
            }
            if let Some(Kind::Link(target)) = done.parent().and_then(|_| self.entry(&done)).map(|entry| entry.kind)
                && links < MOST_LINKS
            {
                links += 1;
                done.pop();
                rest.extend(parts(&target));
            }
        }
        done
    }

    /// Follows links.
    pub fn find(&self, path: &Path) -> Option<Entry> {
        self.entry(&self.resolve(path))
    }

    pub fn is_file(&self, path: &Path) -> bool {
        self.find(path).is_some_and(|entry| entry.kind == Kind::File)
    }

    pub fn read(&self, path: &Path) -> anyhow::Result<String> {
        let reading = || {
            let path = self.resolve(path);
            let entry = self.entry(&path).context("it does not exist")?;
            ensure!(entry.kind == Kind::File, "it is not a file");
            ensure!(
                entry.size <= MAX_TEXT.0,
                "it has {} bytes; the limit is {}: is it the right file?",
                entry.size,
                MAX_TEXT.0
            );
            let mut bytes = Vec::new();
            self.open(&path)?.take(MAX_TEXT.0).read_to_end(&mut bytes)?;
            Ok(pontoon_kit::text::decode(&bytes)?.trim_start_matches('\u{feff}').to_owned())
        };
        reading().with_context(|| format!("cannot read {}", super::shown(path)))
    }
}
