//! Adds a snapshot to a repository.

use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use pontoon_archiver::{Entries, Opener, Reader};
use pontoon_model::Digest;
use pontoon_proto::volumes::{Backup, FileKind, Reading, RepositoryFile, RepositoryMessage, StoreRequest};
use rustic_core::jiff::{Timestamp, Zoned};
use rustic_core::repofile::SnapshotFile;
use rustic_core::{BackupOptions, Credentials, OpenStatus, ReadSourceEntry, Repository, RusticResult};

use super::remote::{Remote, digest, failed};
use super::{brief, care, nodes, repository};
use crate::data::volumes::capture::{CHANGED, Content, Entry, Kind, View};
use crate::data::volumes::transfer::WorkFolder;
use crate::data::volumes::{Roots, Volumes};

use crate::host::new_folder::remove;

/// Some file systems round times down by this much.
const COARSE_SECONDS: i64 = 2;
const CACHE: &str = "cache";

/// Returns the message that ends the job.
pub(super) fn run(
    volumes: &Volumes,
    password: &str,
    job: &Backup,
    remote: &Arc<Remote>,
) -> io::Result<RepositoryMessage> {
    let roots = volumes.paths(&job.folders)?;
    let work = volumes.work_folder(&roots, "snapshots")?;
    let attempt = || attempt(volumes, password, job, remote, (&roots, &work));
    let ended = attempt();
    if remote.has_failed() || matches!(ended, Ok(RepositoryMessage::Stored { .. })) {
        return ended;
    }
    // The library does not sync its cache, so a power loss can tear that. Only the repository itself shows damage.
    remove(&work.path.join(CACHE))?;
    ended.and_then(|_| attempt())
}

fn attempt(
    volumes: &Volumes,
    password: &str,
    job: &Backup,
    remote: &Arc<Remote>,
    (roots, work): (&Roots, &WorkFolder),
) -> io::Result<RepositoryMessage> {
    let cache = work.path.join(CACHE);
    let key = match care::prepare(remote, password, job, &cache) {
        Err(error) if !remote.has_failed() => return Ok(RepositoryMessage::Damaged { why: error.to_string() }),
        key => Credentials::Masterkey(key?),
    };
    let mut passes = Passes { job, remote, cache: &cache, key, began: Zoned::now(), drafts: Vec::new(), added: 0 };
    let stored_until = match job.parent {
        Some((id, _)) => match passes.time_of(id) {
            Err(error) if !remote.has_failed() => return Ok(RepositoryMessage::Damaged { why: error.to_string() }),
            time => time?,
        },
        None => {
            // The first one takes long, and the files that change meanwhile would all need room on this host.
            volumes.read(&job.app, roots, work, Reading::Rough, |view| passes.draft(view))?;
            passes.began.timestamp()
        }
    };
    let mut capture = |since| {
        let mut stored = None;
        volumes.read_instant(&job.app, roots, work, Some(since), |view| match view.is_final() {
            true => passes.store(view).map(|snapshot| stored = Some(snapshot)),
            false => passes.draft(view),
        })?;
        stored.ok_or_else(|| io::Error::other("nothing was read"))
    };
    let stored = match capture(stored_until.as_second() - COARSE_SECONDS) {
        // The files of a renamed folder keep their times, so the draft lacked them.
        Err(error) if error.kind() == CHANGED => capture(i64::MIN),
        stored => stored,
    }?;
    passes.drafts.iter().try_for_each(|draft| passes.remove(*draft))?;
    let size = stored.summary.as_ref().map_or(0, |summary| summary.total_bytes_processed);
    Ok(RepositoryMessage::Stored { id: digest(&stored.id), size, added: passes.added })
}

/// The library stores a view only as a snapshot. Those of rough views are drafts, in which the next pass finds the chunks of unchanged files.
struct Passes<'a> {
    job: &'a Backup,
    remote: &'a Arc<Remote>,
    cache: &'a Path,
    key: Credentials,
    began: Zoned,
    drafts: Vec<Digest>,
    /// In bytes.
    added: u64,
}

impl Passes<'_> {
    fn open(&self) -> io::Result<Repository<OpenStatus>> {
        repository(self.remote, self.cache).and_then(|closed| closed.open(&self.key)).map_err(brief)
    }

    /// By this host's clock, unless the volumes have moved. All their files are new then.
    fn time_of(&self, snapshot: Digest) -> io::Result<Timestamp> {
        let found = self.open()?.get_snapshot_from_str(&snapshot.to_string(), |_| true);
        Ok(found.map_err(brief)?.time.timestamp())
    }

    fn remove(&self, id: Digest) -> io::Result<()> {
        self.remote.ask(StoreRequest::Remove(RepositoryFile { kind: FileKind::Snapshot, id }), &[]).map(drop)
    }

    fn draft(&mut self, view: View) -> io::Result<()> {
        let stored = self.store(view)?;
        self.drafts.push(digest(&stored.id));
        Ok(())
    }

    fn store(&mut self, view: View) -> io::Result<SnapshotFile> {
        let (mut options, is_final) = (BackupOptions::default().no_scan(true), view.is_final());
        let parents = self.drafts.iter().rev().copied().chain(self.job.parent.map(|(id, _)| id));
        options.parent_opts.parents = parents.map(|id| id.to_string()).collect();
        options.parent_opts.force = options.parent_opts.parents.is_empty();
        let snapshot = SnapshotFile {
            // A draft that a crash has left must not be the latest snapshot for restic.
            time: if is_final { self.began.clone() } else { Zoned::default() },
            hostname: self.job.app.to_string(),
            program_version: "pontoon".into(),
            ..SnapshotFile::default()
        };
        let (entries, content) = view.open();
        let (remote, failure, files) = (Arc::clone(self.remote), OnceLock::new(), AtomicU64::new(0));
        let shared = Arc::new(Shared { content, remote, failure, files });
        let entries =
            if is_final { for_archiver(entries, &shared) } else { for_archiver(only_files(entries), &shared) };
        let stored = pontoon_archiver::archive(self.open()?, &options, entries, snapshot);
        let stored = stored.map_err(|error| shared.failure().unwrap_or_else(|| brief(error)))?;
        // The library leaves out what it cannot read or store, and reports success.
        let summary = stored.summary.clone().unwrap_or_default();
        let is_whole =
            summary.total_files_processed == shared.files.load(Ordering::Relaxed) && !self.remote.has_failed();
        self.added += summary.data_added_packed;
        match shared.failure().or_else(|| (!is_whole).then(|| io::Error::other("some files could not be stored"))) {
            Some(error) => self.remove(digest(&stored.id)).and(Err(error)),
            None => Ok(stored),
        }
    }
}

/// The files, with the folders that they are in. Each entry costs the library much time.
fn only_files(entries: impl Iterator<Item = io::Result<Entry>>) -> impl Iterator<Item = io::Result<Entry>> {
    let mut folders: Vec<Entry> = Vec::new();
    entries.flat_map(move |entry| {
        let Ok(entry) = entry else { return vec![entry] };
        while folders.pop_if(|folder| !entry.path.path().starts_with(folder.path.path())).is_some() {}
        match entry.kind {
            Kind::Folder => folders.push(entry),
            Kind::File { .. } => return folders.drain(..).chain([entry]).map(Ok).collect(),
            Kind::Symlink(_) => {}
        }
        Vec::new()
    })
}

struct Shared {
    content: Content,
    remote: Arc<Remote>,
    failure: OnceLock<(io::ErrorKind, String)>,
    /// How many files and links the snapshot must have.
    files: AtomicU64,
}

impl Shared {
    fn noted<T>(&self, result: io::Result<T>) -> io::Result<T> {
        result.inspect_err(|error| drop(self.failure.set((error.kind(), error.to_string()))))
    }

    fn failure(&self) -> Option<io::Error> {
        self.failure.get().map(|(kind, why)| io::Error::new(*kind, why.clone()))
    }
}

/// Ends at the first failure, which `shared` keeps.
fn for_archiver(entries: impl Iterator<Item = io::Result<Entry>> + Send + 'static, shared: &Arc<Shared>) -> Entries {
    let (shared, mut volume) = (Arc::clone(shared), 0);
    Box::new(entries.map_while(move |entry| {
        let entry =
            shared.noted(entry).ok().filter(|_| shared.failure.get().is_none() && !shared.remote.has_failed())?;
        let path = entry.path.path().to_owned();
        volume += u64::from(path.iter().count() == 1);
        let node = shared.noted(nodes::node(&entry, volume)).ok()?;
        shared.files.fetch_add((!node.is_dir()).into(), Ordering::Relaxed);
        let shared = Arc::clone(&shared);
        Some(Ok(ReadSourceEntry { path, node, open: Some(Opener(Box::new(move || open(&entry, shared)))) }))
    }))
}

fn open(entry: &Entry, shared: Arc<Shared>) -> RusticResult<Reader> {
    let Some(reader) = shared.noted(shared.content.read(entry)).map_err(failed)? else {
        shared.files.fetch_sub(1, Ordering::Relaxed);
        return Err(failed(io::Error::other("it has just been removed")));
    };
    Ok(Box::new(Opened { reader: Box::new(reader), shared }))
}

struct Opened {
    reader: Reader,
    shared: Arc<Shared>,
}

impl Read for Opened {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.shared.noted(self.reader.read(buffer))
    }
}

#[cfg(test)]
mod tests {
    use pontoon_proto::volumes::Attributes;

    use super::*;

    #[test]
    fn a_draft_has_only_the_folders_of_its_files() {
        let entry = |path: &str| {
            let file = Kind::File { size: 0, links: 1, first: None, copy: None };
            let kind = if path.ends_with('/') { Kind::Folder } else { file };
            let attributes = Attributes { mode: 0, uid: 0, gid: 0, modified: (0, 0), extended: Vec::new() };
            Ok(Entry { path: Path::new(path).into(), kind, attributes, inode: 1, stamp: None })
        };
        let all = ["v/", "v/a/", "v/b/", "v/b/c/", "v/b/c/2", "v/b/d/", "v/b/e", "v/f/"];
        let kept: Vec<_> = only_files(all.into_iter().map(entry)).map(|entry| entry.unwrap().path.0).collect();
        assert_eq!(kept, ["v/", "v/b/", "v/b/c/", "v/b/c/2", "v/b/e"]);
    }
}
