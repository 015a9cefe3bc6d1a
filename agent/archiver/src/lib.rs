//! Splits files into chunks and stores them as a snapshot, through `rustic_core`.
//!
//! A crate of its own, so that the library's generic code, which loops over every byte, is compiled for speed, while
//! the agent is compiled for size.

use std::io::Read;
use std::sync::{Mutex, PoisonError};

use rustic_core::repofile::SnapshotFile;
use rustic_core::{BackupOptions, OpenStatus, ReadSource, ReadSourceEntry, ReadSourceOpen, Repository, RusticResult};

pub type Reader = Box<dyn Read + Send>;

/// Opens a file. It is not called if a parent snapshot has the file's content.
pub struct Opener(pub Box<dyn FnOnce() -> RusticResult<Reader> + Send>);

/// Files, links and folders, in the order of their paths.
pub type Entries = Box<dyn Iterator<Item = RusticResult<ReadSourceEntry<Opener>>> + Send>;

/// The library leaves out what it cannot read or store, and still succeeds. Check the summary of the result.
pub fn archive(
    repository: Repository<OpenStatus>,
    options: &BackupOptions,
    entries: Entries,
    snapshot: SnapshotFile,
) -> RusticResult<SnapshotFile> {
    repository.to_indexed_ids()?.archive(options, &Source(Mutex::new(Some(entries))), snapshot, &["/".into()])
}

/// Can be read once.
struct Source(Mutex<Option<Entries>>);

impl ReadSource for Source {
    type Open = Opener;
    type Iter = Entries;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Entries {
        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        entries.unwrap_or_else(|| Box::new(std::iter::empty()))
    }
}

impl ReadSourceOpen for Opener {
    type Reader = Reader;

    fn open(self) -> RusticResult<Reader> {
        self.0()
    }
}
