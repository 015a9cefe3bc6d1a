//! Reads, writes and lists files in an SFTP session.

use std::ops::Range;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, ListResult, ObjectMeta, PutPayload, Result};
use russh_sftp::client::error::Error as SftpError;
use russh_sftp::protocol::{File, FileAttributes, OpenFlags, Packet, SftpHandle, StatusCode};

use super::connection::Connection;
use super::{Sftp, refused, unavailable};

/// Every server accepts requests of this size.
const CHUNK: usize = 32 * 1024;
/// Requests that are on their way at once, as with OpenSSH's own client.
const IN_FLIGHT: usize = 64;
/// In the name of a file that is not complete. No other name has it.
const UNFINISHED: char = '#';

impl Sftp {
    pub(super) async fn meta(&self, path: &Path) -> Result<ObjectMeta> {
        let name = self.name(path);
        let found = self.connect().await?.session.stat(&name).await.map_err(|error| of_file(&name, error))?;
        Ok(meta(path.clone(), &found.attrs))
    }

    pub(super) async fn read(&self, path: &Path, range: Range<u64>) -> Result<Bytes> {
        let (connection, name) = (self.connect().await?, self.name(path));
        let (session, failed) = (&connection.session, |error| of_file(&name, error));
        let handle = session.open(&name, OpenFlags::READ, FileAttributes::empty()).await.map_err(failed)?.handle;
        let (file, end) = (&handle, range.end);
        let chunk = |from: u64| async move {
            let (length, mut bytes) = ((end - from).min(CHUNK as u64) as usize, Vec::new());
            // A server may send less than it was asked for.
            while bytes.len() < length {
                let data = session.read(file, from + bytes.len() as u64, (length - bytes.len()) as u32).await?.data;
                if data.is_empty() {
                    return Err(SftpError::UnexpectedPacket);
                }
                bytes.extend(data);
            }
            Ok(bytes)
        };
        let read = stream::iter(range.step_by(CHUNK)).map(chunk).buffered(IN_FLIGHT).try_concat().await;
        let closed = session.close(file).await;
        read.and_then(|bytes| closed.map(|_| bytes.into())).map_err(failed)
    }

    /// Without hidden and unfinished files.
    pub(super) async fn entries(&self, folder: &Path) -> Result<ListResult> {
        let mut found = ListResult { common_prefixes: Vec::new(), objects: Vec::new(), extensions: Default::default() };
        for file in self.read_folder(folder).await?.iter().filter(|file| !file.filename.contains(UNFINISHED)) {
            let path = folder.clone().join(file.filename.as_str());
            match file.attrs.is_dir() {
                true => found.common_prefixes.push(path),
                false => found.objects.push(meta(path, &file.attrs)),
            }
        }
        Ok(found)
    }

    /// Without hidden files. A folder that does not exist is empty, as in a bucket.
    pub(in crate::data::backup) async fn read_folder(&self, folder: &Path) -> Result<Vec<File>> {
        let (connection, name, mut found) = (self.connect().await?, self.name(folder), Vec::new());
        let handle = match connection.session.opendir(&name).await {
            Err(error) if has_status(&error, StatusCode::NoSuchFile) => return Ok(found),
            opened => opened.map_err(|error| of_file(&name, error))?.handle,
        };
        loop {
            let files = match connection.session.readdir(&handle).await {
                Err(error) if has_status(&error, StatusCode::Eof) => break,
                read => read.map_err(|error| of_file(&name, error))?.files,
            };
            found.extend(files.into_iter().filter(|file| !file.filename.starts_with('.')));
        }
        connection.session.close(handle).await.map_err(|error| of_file(&name, error))?;
        Ok(found)
    }

    pub(in crate::data::backup) async fn remove(&self, path: &Path) -> Result<()> {
        let (connection, name) = (self.connect().await?, self.name(path));
        connection.session.remove(&name).await.map_err(|error| of_file(&name, error))?;
        for folder in self.folders_of(path).into_iter().rev() {
            if connection.session.rmdir(folder).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// The folders between the target's and the file, outermost first.
    fn folders_of(&self, path: &Path) -> Vec<String> {
        (1..path.parts().count()).map(|depth| self.name(&path.parts().take(depth).collect())).collect()
    }

    pub(super) async fn create(&self, path: &Path) -> Result<NewFile> {
        /// A folder is removed with its last file, which may happen just after it was found to exist.
        const ATTEMPTS: usize = 3;
        let (connection, name) = (self.connect().await?, self.name(path));
        let temporary = format!("{name}{UNFINISHED}{:016x}", rand::random::<u64>());
        let flags = OpenFlags::WRITE | OpenFlags::CREATE | OpenFlags::EXCLUDE;
        let mut opened = connection.session.open(&temporary, flags, FileAttributes::empty()).await;
        for _ in 0..ATTEMPTS {
            if !opened.as_ref().is_err_and(|error| has_status(error, StatusCode::NoSuchFile)) {
                break;
            }
            for folder in self.folders_of(path) {
                // SFTP has no status for a folder that exists.
                let _ = connection.session.mkdir(folder, FileAttributes::empty()).await;
            }
            opened = connection.session.open(&temporary, flags, FileAttributes::empty()).await;
        }
        let handle = opened.map_err(|error| refused_write(&name, error))?.handle;
        Ok(NewFile { connection, handle, temporary, name })
    }
}

/// A file that gets its name when it is complete.
pub(super) struct NewFile {
    connection: Arc<Connection>,
    handle: SftpHandle,
    temporary: String,
    name: String,
}

impl NewFile {
    pub(super) async fn write(&self, mut offset: u64, payload: PutPayload) -> Result<()> {
        let mut chunks = Vec::new();
        for bytes in payload {
            for from in (0..bytes.len()).step_by(CHUNK) {
                chunks.push((offset + from as u64, bytes.slice(from..bytes.len().min(from + CHUNK))));
            }
            offset += bytes.len() as u64;
        }
        let write =
            |(offset, bytes): (u64, Bytes)| self.connection.session.write(self.handle.clone(), offset, bytes.to_vec());
        let written = stream::iter(chunks).map(write).buffer_unordered(IN_FLIGHT).map_ok(drop).try_collect().await;
        written.map_err(|error| refused_write(&self.name, error))
    }

    pub(super) async fn finish(&self) -> Result<()> {
        let Connection { session, can_sync, can_replace, .. } = &*self.connection;
        let finishing = async {
            if *can_sync {
                session.fsync(&self.handle).await?;
            }
            session.close(&self.handle).await?;
            if !can_replace {
                // SFTP's own rename does not replace a file. Mostly there is none.
                let _ = session.remove(&self.name).await;
                return session.rename(&self.temporary, &self.name).await.map(drop);
            }
            let mut names = Vec::new();
            for name in [&self.temporary, &self.name] {
                names.put_u32(name.len() as u32);
                names.put_slice(name.as_bytes());
            }
            match session.extended(Connection::REPLACE, names).await? {
                Packet::Status(status) if status.status_code == StatusCode::Ok => Ok(()),
                Packet::Status(status) => Err(status.into()),
                _ => Err(SftpError::UnexpectedPacket),
            }
        };
        finishing.await.map_err(|error| refused_write(&self.name, error))
    }

    pub(super) async fn discard(&self) -> Result<()> {
        // It may be closed already.
        let _ = self.connection.session.close(&self.handle).await;
        self.connection.session.remove(&self.temporary).await.map(drop).map_err(|error| of_file(&self.name, error))
    }
}

fn meta(location: Path, attributes: &FileAttributes) -> ObjectMeta {
    ObjectMeta { location, last_modified: Default::default(), size: attributes.len(), e_tag: None, version: None }
}

fn has_status(error: &SftpError, code: StatusCode) -> bool {
    matches!(error, SftpError::Status(status) if status.status_code == code)
}

fn of_file(name: &str, error: SftpError) -> Error {
    match &error {
        _ if has_status(&error, StatusCode::NoSuchFile) => {
            Error::NotFound { path: name.to_owned(), source: error.into() }
        }
        SftpError::Status(status) => refused(format!("{name}: {}", status.error_message)),
        _ => unavailable(format!("the connection has broken: {error}")),
    }
}

/// SFTP has no status for a full disk.
fn refused_write(name: &str, error: SftpError) -> Error {
    match &error {
        SftpError::Status(status) => refused(format!(
            "{name} cannot be written ({}); check the free space there, and the user's rights",
            status.error_message
        )),
        _ => of_file(name, error),
    }
}
