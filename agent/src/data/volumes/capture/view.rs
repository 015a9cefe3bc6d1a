//! A list of all files in some volumes, with the way to their content.

use std::fs::{File, Metadata};
use std::io::{self, Read, Seek, Take};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use pontoon_proto::volumes::{Attributes, Raw};
use serde::{Deserialize, Serialize};

use super::staging::Staging;
use crate::data::volumes::walk::open_below;
use crate::data::volumes::{Roots, records};

/// The inode of a file, and the time of its last change in seconds and nanoseconds. Equal stamps mean equal content and attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::data::volumes) struct Stamp(pub u64, pub i64, pub i64);

impl Stamp {
    pub(super) fn of(metadata: &Metadata) -> Self {
        Self(metadata.ino(), metadata.ctime(), metadata.ctime_nsec())
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::data::volumes) struct Entry {
    /// Begins with the name of its volume.
    pub path: Raw,
    pub kind: Kind,
    pub attributes: Attributes,
    pub inode: u64,
    /// `None` if it must be read again the next time.
    pub stamp: Option<Stamp>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in crate::data::volumes) enum Kind {
    Folder,
    Symlink(Raw),
    File {
        size: u64,
        links: u64,
        /// An earlier path of the same file.
        first: Option<Raw>,
        /// Its number in the staging folder.
        copy: Option<u64>,
    },
}

/// Whether a view has turned out to lack something.
#[derive(Clone)]
pub(super) struct Notes(Arc<AtomicBool>);

impl Notes {
    pub(super) fn is_exact(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

pub(in crate::data::volumes) struct View {
    entries: File,
    content: Content,
}

impl View {
    pub(super) fn new(roots: Roots, entries: File, is_exact: bool) -> Self {
        Self {
            entries,
            content: Content { roots, is_final: false, staging: None, notes: Notes(Arc::new(is_exact.into())) },
        }
    }

    /// From now on, a file that has changed is an error.
    pub(super) fn exact(self, staging: Option<Staging>) -> Self {
        Self { content: Content { is_final: true, staging, ..self.content }, ..self }
    }

    /// Whether no other view of this capture can follow.
    pub(in crate::data::volumes) fn is_final(&self) -> bool {
        self.content.is_final
    }

    pub(super) fn notes(&self) -> Notes {
        self.content.notes.clone()
    }

    /// The entries are in the order of their paths.
    pub(in crate::data::volumes) fn open(mut self) -> (impl Iterator<Item = io::Result<Entry>> + Send, Content) {
        let failure = self.entries.rewind().err().map(Err);
        (failure.into_iter().chain(records::read(self.entries)), self.content)
    }
}

pub(in crate::data::volumes) struct Content {
    roots: Roots,
    is_final: bool,
    staging: Option<Staging>,
    notes: Notes,
}

impl Content {
    /// `None` if the view is rough, and the file is gone.
    pub(in crate::data::volumes) fn read(&self, entry: &Entry) -> io::Result<Option<Reader>> {
        let Kind::File { size, copy, .. } = entry.kind else { return Ok(None) };
        if let Some((staging, copy)) = self.staging.as_ref().zip(copy) {
            return Ok(Some(Reader { file: File::open(staging.path(copy))?.take(size), expected: None }));
        }
        let mut parts = entry.path.path().iter();
        let root = parts.next().and_then(|name| self.roots.get(name.to_str()?)).ok_or(io::ErrorKind::NotFound)?;
        let expected = self.is_final.then(|| (entry.stamp, entry.path.path().to_owned()));
        match (open_below(root, parts.as_path(), entry.inode)?, expected) {
            (Some(file), expected) => Ok(Some(Reader { file: file.take(size), expected })),
            (None, Some((_, path))) => Err(changed(&path)),
            (None, None) => {
                self.notes.0.store(false, Ordering::Relaxed);
                Ok(None)
            }
        }
    }
}

/// Has at most the size of its entry. In a rough view, it may have less.
pub(in crate::data::volumes) struct Reader {
    file: Take<File>,
    /// For an exact view. The rough one lacks a file whose folder was renamed meanwhile, so that is read from the volume.
    expected: Option<(Option<Stamp>, PathBuf)>,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        if let Some((stamp, path)) = self.expected.as_ref().filter(|_| count == 0 || self.file.limit() == 0)
            && *stamp != Some(Stamp::of(&self.file.get_ref().metadata()?))
        {
            return Err(changed(path));
        }
        Ok(count)
    }
}

/// The kind of the error for a file that has changed since the final view, and that no earlier one had.
pub(in crate::data::volumes) const CHANGED: io::ErrorKind = io::ErrorKind::ResourceBusy;

fn changed(path: &std::path::Path) -> io::Error {
    io::Error::new(CHANGED, format!("{path:?} was moved and then changed during the copy; try again"))
}
