//! The files of a repository, at the other end of a tunnel.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use pontoon_model::Digest;
use pontoon_proto::blobs::PART_BYTES;
use pontoon_proto::volumes::{FileKind, RepositoryFile, RepositoryMessage, StoreRequest, parse_listing};
use rustic_core::{BytesList, ErrorKind, FileType, Id, ReadBackend, RusticError, RusticResult, WriteBackend};

use crate::data::volumes::pipe::Pipe;

/// For a smaller chunk its whole pack is fetched, since the next small files are probably there too, and each request takes a round trip.
const SMALL: u32 = 128 * 1024;
/// How many of these packs are kept, in temporary files.
const KEPT_PACKS: usize = 48;

pub(super) struct Remote {
    pipe: Mutex<Option<Pipe>>,
    /// The first failure of the tunnel, the store or this host's disk. It says nothing about the repository.
    failure: OnceLock<String>,
    /// What a job that reads has found to be wrong with the repository.
    damage: OnceLock<String>,
    /// Packs are only kept if there is one.
    pack_folder: OnceLock<PathBuf>,
    /// The one that was used last comes first.
    packs: Mutex<VecDeque<(Id, File)>>,
}

impl Remote {
    pub(super) fn new(pipe: Pipe) -> Self {
        Self {
            pipe: Mutex::new(Some(pipe)),
            failure: OnceLock::new(),
            damage: OnceLock::new(),
            pack_folder: OnceLock::new(),
            packs: Mutex::default(),
        }
    }

    pub(super) fn keep_packs_in(&self, folder: &Path) {
        self.pack_folder.get_or_init(|| folder.to_owned());
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.get().is_some()
    }

    pub(super) fn damaged(&self, why: &str) -> io::Error {
        self.damage.get_or_init(|| why.to_owned());
        io::Error::other(format!("the snapshot is damaged: {why}"))
    }

    /// Tells the controller of any damage, unless a failure may be its cause.
    pub(super) fn report_damage(&self) -> io::Result<()> {
        let damage = self.damage.get().filter(|_| !self.has_failed());
        damage.map_or(Ok(()), |why| self.send(&RepositoryMessage::Damaged { why: why.clone() }, &[]))
    }

    /// For errors of this host's disk or of the tunnel.
    fn fail(&self, error: &io::Error) {
        self.failure.get_or_init(|| error.to_string());
    }

    pub(super) fn close(&self) -> (Option<Pipe>, Option<io::Error>) {
        (locked(&self.pipe).take(), self.failure.get().map(|why| io::Error::other(why.clone())))
    }

    fn with<T>(&self, work: impl FnOnce(&mut Pipe) -> io::Result<T>) -> io::Result<T> {
        let mut pipe = locked(&self.pipe);
        let pipe = pipe.as_mut().filter(|_| !self.has_failed()).ok_or(io::ErrorKind::BrokenPipe)?;
        work(pipe).inspect_err(|error| self.fail(error))
    }

    /// Sends a message that gets no answer.
    pub(super) fn send(&self, message: &RepositoryMessage, body: &[Bytes]) -> io::Result<()> {
        self.with(|pipe| pipe.send_message(message, body))
    }

    pub(super) fn output(&self) -> impl Write {
        BufWriter::with_capacity(PART_BYTES, Output(self))
    }

    pub(super) fn ask(&self, request: StoreRequest, body: &[Bytes]) -> io::Result<Bytes> {
        let answer = self.with(|pipe| {
            pipe.send_message(&RepositoryMessage::Request(request), body)?;
            pipe.message()?.ok_or_else(|| io::Error::other("the controller has ended the transfer"))
        })?;
        let name = request.file().map(|file| file.to_string()).unwrap_or_default();
        match answer {
            (RepositoryMessage::Done, body) => Ok(body.concat().into()),
            (RepositoryMessage::Missing, _) => Err(io::Error::other(format!("its file {name} is missing"))),
            _ => Err(io::Error::other(format!("its file {name} is damaged"))),
        }
    }

    pub(super) fn files(&self, kind: FileKind) -> io::Result<Vec<(Digest, u64)>> {
        Ok(parse_listing(&self.ask(StoreRequest::List(kind), &[])?).collect())
    }

    fn read_from_kept(&self, id: &Id, offset: u32, length: u32) -> io::Result<Option<Bytes>> {
        let Some(folder) = self.pack_folder.get().filter(|_| length < SMALL) else { return Ok(None) };
        let mut packs = locked(&self.packs);
        let known = packs.iter().position(|(known, _)| known == id).and_then(|index| packs.remove(index));
        let pack = match known {
            Some((_, pack)) => pack,
            None => {
                let content = self.ask(StoreRequest::Read(file(FileType::Pack, id), None), &[])?;
                let kept = tempfile::tempfile_in(folder).and_then(|mut pack| pack.write_all(&content).map(|()| pack));
                kept.inspect_err(|error| self.fail(error))?
            }
        };
        let mut bytes = vec![0; length as usize];
        pack.read_exact_at(&mut bytes, offset.into())?;
        packs.push_front((*id, pack));
        packs.truncate(KEPT_PACKS);
        Ok(Some(bytes.into()))
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) fn digest(id: &Id) -> Digest {
    id.to_hex().as_str().parse().expect("both are 32 bytes in hexadecimal")
}

fn kind(file_type: FileType) -> FileKind {
    match file_type {
        FileType::Config => FileKind::Config,
        FileType::Key => FileKind::Key,
        FileType::Snapshot => FileKind::Snapshot,
        FileType::Index => FileKind::Index,
        FileType::Pack => FileKind::Pack,
    }
}

fn file(file_type: FileType, id: &Id) -> RepositoryFile {
    RepositoryFile { kind: kind(file_type), id: digest(id) }
}

pub(super) fn failed(error: io::Error) -> Box<RusticError> {
    RusticError::new(ErrorKind::Backend, "{why}").attach_context("why", error.to_string())
}

impl ReadBackend for Remote {
    fn location(&self) -> String {
        "the snapshots".to_owned()
    }

    fn list_with_size(&self, file_type: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let files = self.files(kind(file_type)).map_err(failed)?.into_iter();
        Ok(files.map(|(id, size)| (Id::new(id.0), size.try_into().unwrap_or(u32::MAX))).collect())
    }

    fn read_full(&self, file_type: FileType, id: &Id) -> RusticResult<Bytes> {
        self.ask(StoreRequest::Read(file(file_type, id), None), &[]).map_err(failed)
    }

    fn read_partial(&self, file_type: FileType, id: &Id, _: bool, offset: u32, length: u32) -> RusticResult<Bytes> {
        let range = StoreRequest::Read(file(file_type, id), Some((offset.into(), length.into())));
        self.read_from_kept(id, offset, length).transpose().unwrap_or_else(|| self.ask(range, &[])).map_err(failed)
    }

    fn warmup_path(&self, file_type: FileType, id: &Id) -> String {
        file(file_type, id).to_string()
    }
}

impl WriteBackend for Remote {
    fn write_bytes(&self, file_type: FileType, id: &Id, _: bool, content: BytesList) -> RusticResult<()> {
        self.ask(StoreRequest::Write(file(file_type, id)), content.slice()).map(drop).map_err(failed)
    }

    fn remove(&self, file_type: FileType, id: &Id, _: bool) -> RusticResult<()> {
        self.ask(StoreRequest::Remove(file(file_type, id)), &[]).map(drop).map_err(failed)
    }
}

struct Output<'a>(&'a Remote);

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send(&RepositoryMessage::Output, &[Bytes::copy_from_slice(bytes)]).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
