//! Adds a snapshot to a repository.

use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use pontoon_model::Digest;
use pontoon_proto::volumes::{Backup, FileKind, Reading, RepositoryFile, RepositoryMessage, StoreRequest};
use rustic_core::repofile::SnapshotFile;
use rustic_core::{
    BackupOptions, Credentials, OpenStatus, ReadSource, ReadSourceEntry, ReadSourceOpen, Repository, RusticResult,
};

use super::remote::{Remote, digest, failed};
use super::{brief, care, nodes, repository};
use crate::volumes::Volumes;
use crate::volumes::capture::{Content, Entry, View};

/// Returns the message that ends the job.
pub(super) fn run(
    volumes: &Volumes,
    password: &str,
    job: &Backup,
    remote: &Arc<Remote>,
) -> io::Result<RepositoryMessage> {
    let roots = volumes.paths(&job.folders)?;
    let work = volumes.work_folder(&roots, "snapshots")?;
    let cache = work.path.join("cache");
    let key = match care::prepare(remote, password, job, &cache) {
        Err(error) if !remote.has_failed() => return Ok(RepositoryMessage::Damaged { why: error.to_string() }),
        key => Credentials::Masterkey(key?),
    };
    let (mut made, mut size, mut added) = (Vec::<Digest>::new(), 0, 0);
    let mut read = |reading| {
        volumes.read(&job.app, &roots, &work, reading, |view| {
            let parent = made.last().copied().or(job.parent.map(|(id, _)| id));
            let open = repository(remote, &cache).and_then(|closed| closed.open(&key)).map_err(brief)?;
            let snapshot = store(open, job, parent, view, remote)?;
            let summary = snapshot.summary.unwrap_or_default();
            (size, added) = (summary.total_bytes_processed, added + summary.data_added_packed);
            made.push(digest(&snapshot.id));
            Ok(())
        })
    };
    if job.parent.is_none() {
        // The first one takes long, and the files that change meanwhile would all need room on this host.
        read(Reading::Rough)?;
    }
    read(Reading::Instant)?;
    let id = made.pop().ok_or_else(|| io::Error::other("nothing was stored"))?;
    for rough in made {
        remote.ask(StoreRequest::Remove(RepositoryFile { kind: FileKind::Snapshot, id: rough }), &[])?;
    }
    Ok(RepositoryMessage::Stored { id, size, added })
}

fn store(
    repository: Repository<OpenStatus>,
    job: &Backup,
    parent: Option<Digest>,
    view: View,
    remote: &Arc<Remote>,
) -> io::Result<SnapshotFile> {
    let mut options = BackupOptions::default().no_scan(true);
    options.parent_opts.force = parent.is_none();
    options.parent_opts.parents.extend(parent.map(|id| id.to_string()));
    let snapshot =
        SnapshotFile { hostname: job.app.to_string(), program_version: "pontoon".into(), ..SnapshotFile::default() };
    let (entries, content) = view.open();
    let shared =
        Arc::new(Shared { content, remote: Arc::clone(remote), failure: OnceLock::new(), files: AtomicU64::new(0) });
    let source = Source { entries: Mutex::new(Some(Box::new(entries))), shared: Arc::clone(&shared) };
    let stored =
        repository.to_indexed_ids().and_then(|indexed| indexed.archive(&options, &source, snapshot, &["/".into()]));
    // The library leaves out what it cannot read or store, and reports success.
    if let Some(why) = shared.failure.get() {
        return Err(io::Error::other(why.clone()));
    }
    let stored = stored.map_err(brief)?;
    let count = stored.summary.as_ref().map(|summary| summary.total_files_processed);
    match count == Some(shared.files.load(Ordering::Relaxed)) && !remote.has_failed() {
        true => Ok(stored),
        false => Err(io::Error::other("some files could not be stored")),
    }
}

struct Shared {
    content: Content,
    remote: Arc<Remote>,
    failure: OnceLock<String>,
    /// How many files and links the snapshot must have.
    files: AtomicU64,
}

impl Shared {
    fn noted<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|error| drop(self.failure.set(error.to_string())))
    }
}

type Entries = Box<dyn Iterator<Item = io::Result<Entry>> + Send>;

struct Source {
    entries: Mutex<Option<Entries>>,
    shared: Arc<Shared>,
}

impl ReadSource for Source {
    type Open = Unopened;
    type Iter = Box<dyn Iterator<Item = RusticResult<ReadSourceEntry<Unopened>>> + Send>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(None)
    }

    fn entries(&self) -> Self::Iter {
        let entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner).take();
        let (shared, mut volume) = (Arc::clone(&self.shared), 0);
        Box::new(entries.into_iter().flatten().map_while(move |entry| {
            let entry =
                shared.noted(entry).ok().filter(|_| shared.failure.get().is_none() && !shared.remote.has_failed())?;
            let path = entry.path.path().to_owned();
            volume += u64::from(path.iter().count() == 1);
            let node = shared.noted(nodes::node(&entry, volume)).ok()?;
            shared.files.fetch_add((!node.is_dir()).into(), Ordering::Relaxed);
            Some(Ok(ReadSourceEntry { path, node, open: Some(Unopened { entry, shared: Arc::clone(&shared) }) }))
        }))
    }
}

struct Unopened {
    entry: Entry,
    shared: Arc<Shared>,
}

impl ReadSourceOpen for Unopened {
    type Reader = Opened;

    fn open(self) -> RusticResult<Opened> {
        let Self { entry, shared } = self;
        let Some(reader) = shared.noted(shared.content.read(&entry)).map_err(failed)? else {
            shared.files.fetch_sub(1, Ordering::Relaxed);
            return Err(failed(io::Error::other("it has just been removed")));
        };
        Ok(Opened { reader: Box::new(reader), shared })
    }
}

struct Opened {
    reader: Box<dyn Read + Send>,
    shared: Arc<Shared>,
}

impl Read for Opened {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.shared.noted(self.reader.read(buffer))
    }
}
