//! Asks a mirror, with one connection for each request.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pontoon_mirror::messages;
use pontoon_model::wire;
use pontoon_proto::mirror::{MirrorAnswer, MirrorRequest, MirrorStatus};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

use crate::host::folder::path_of;

/// More than a mirror waits for its replica.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) struct Client(pub(super) PathBuf);

impl Client {
    /// Fails with [`io::ErrorKind::ConnectionRefused`] if the mirror has died.
    pub(crate) async fn ask(&self, request: &MirrorRequest) -> io::Result<MirrorStatus> {
        self.open(request).await.map(|(status, _)| status)
    }

    /// The same, with the connection.
    pub(crate) async fn open(&self, request: &MirrorRequest) -> io::Result<(MirrorStatus, UnixStream)> {
        let asking = async {
            let connection = with_short_path(&self.0, |path| std::os::unix::net::UnixStream::connect(path))?;
            connection.set_nonblocking(true)?;
            let mut connection = UnixStream::from_std(connection)?;
            connection.write_all(&messages::encode(request)?).await?;
            let mut answer = vec![0; (connection.read_u32().await? as usize).min(wire::MAX_PAYLOAD)];
            connection.read_exact(&mut answer).await?;
            match wire::decode(&answer).map_err(io::Error::other)? {
                MirrorAnswer::Done(status) => Ok((status, connection)),
                MirrorAnswer::Failed { why } => Err(io::Error::other(why)),
            }
        };
        timeout(ANSWER_TIMEOUT, asking).await?
    }
}

/// The path of a socket has at most 107 bytes, and the names of a cluster, a host and an app may have more.
pub(super) fn with_short_path<T>(socket: &Path, use_it: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let (folder, name) = socket.parent().zip(socket.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
    let folder = File::open(folder)?;
    use_it(&path_of(&folder).join(name))
}
