//! Keeps the repository of another host's volumes. It needs no key.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::Path;

use bytes::Bytes;
use pontoon_kit::file;
use pontoon_model::Digest;
use pontoon_proto::volumes::{FileKind, RepositoryFile, RepositoryMessage, StoreRequest, listing};

use crate::data::volumes::pipe::Pipe;
use crate::host::disk;
use crate::host::new_folder::remove;

/// Answers requests until they end. `disk` is an existing folder on the same disk.
pub(in crate::data::volumes) fn serve(repository: &Path, disk: &Path, pipe: &mut Pipe) -> io::Result<()> {
    while let Some((message, body)) = pipe.message()? {
        let RepositoryMessage::Request(request) = message else { return Err(io::Error::other("that is no request")) };
        if let StoreRequest::Write(_) = request {
            disk::check_room(disk, body.iter().map(|part| part.len() as u64).sum())?;
        }
        match answer(repository, request, &body) {
            Ok(Some(body)) => pipe.send_message(&RepositoryMessage::Done, &[body])?,
            Ok(None) => pipe.send_message(&RepositoryMessage::Corrupt, &[])?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                pipe.send_message(&RepositoryMessage::Missing, &[])?
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// `None` if the file is damaged.
fn answer(repository: &Path, request: StoreRequest, body: &[Bytes]) -> io::Result<Option<Bytes>> {
    let path = |file: RepositoryFile| repository.join(file.to_string());
    let whole = |file: RepositoryFile| {
        let content = [Bytes::from(fs::read(path(file))?)];
        io::Result::Ok(file.matches(&content).then(|| content[0].clone()))
    };
    match request {
        StoreRequest::List(FileKind::Config) => {
            let size = fs::metadata(path(RepositoryFile::CONFIG)).map(|found| found.len());
            Ok(Some(listing(unless_missing(size)?.map(|size| (RepositoryFile::CONFIG.id, size)))))
        }
        StoreRequest::List(kind) => {
            let mut files = Vec::new();
            list(&repository.join(kind.name()), &mut files)?;
            Ok(Some(listing(files)))
        }
        StoreRequest::Read(file, None) => Ok(Some(fs::read(path(file))?.into())),
        StoreRequest::Read(file, Some((offset, length))) => {
            let file = File::open(path(file))?;
            if offset.saturating_add(length) > file.metadata()?.len() {
                return Ok(None);
            }
            let mut bytes = vec![0; length as usize];
            file.read_exact_at(&mut bytes, offset).map(|()| Some(bytes.into()))
        }
        StoreRequest::Write(file) => {
            let parent = path(file).parent().unwrap_or(repository).to_owned();
            if !parent.is_dir() {
                DirBuilder::new().recursive(true).mode(0o700).create(&parent)?;
                parent.ancestors().skip(1).take(4).try_for_each(file::sync_folder)?;
            }
            file::replace_with(&path(file), 0o600, |to| body.iter().try_for_each(|part| to.write_all(part)))?;
            whole(file)?
                .map(|_| Some(Bytes::new()))
                .ok_or_else(|| io::Error::other("its disk returns other data than was stored"))
        }
        StoreRequest::Remove(file) => remove(&path(file)).map(|()| Some(Bytes::new())),
        StoreRequest::Verify(file) => Ok(whole(file)?.map(|_| Bytes::new())),
    }
}

fn list(folder: &Path, files: &mut Vec<(Digest, u64)>) -> io::Result<()> {
    for found in unless_missing(fs::read_dir(folder))?.into_iter().flatten() {
        let found = found?;
        if found.file_type()?.is_dir() {
            list(&found.path(), files)?;
        } else if let Some(id) = found.file_name().to_str().and_then(|name| name.parse().ok()) {
            files.extend(unless_missing(found.metadata())?.map(|found| (id, found.len())));
        }
    }
    Ok(())
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
