//! Transfers snapshots in parts, and checks them before openraft sees them.

use std::future::Future;
use std::io::Read;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use openraft::RPCTypes;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError};
use openraft::raft::SnapshotResponse;
use pontoon_proto::RaftMessage;
use tokio::time::{Instant, timeout};
use tonic::{Status, Streaming};

use super::super::runtime;
use super::super::snapshot::{SnapshotError, SnapshotFile, SnapshotReader, SnapshotStore};
use super::super::types::{SnapshotMeta, TypeConfig, Vote};
use super::connection::Connection;
use super::message::{self, SnapshotArrived, SnapshotBegin, SnapshotOffer, SnapshotPart, SnapshotTaken};
use super::sender::Sender;
use super::throttle::with_pauses;

type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotFile>;

/// Size of a part: small enough to share a link with entries.
const PART_BYTES: usize = 256 * 1024;

/// A transfer without progress is given up after this time: the receiver may take that long to check and sync 200 MB on
/// a slow SD card.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Timeout for the question how much has already arrived; the receiver only looks up the length of a file.
const OFFER_TIMEOUT: Duration = Duration::from_secs(5);

/// Interval between checks of the progress.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sends `snapshot` to the controller of `connection`, continuing an earlier transfer if there was one; returns when it
/// is installed there.
pub(super) async fn send(
    connection: &Connection,
    vote: Vote,
    snapshot: Snapshot,
    cancel: impl Future<Output = ReplicationClosed>,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let file = &snapshot.snapshot;
    let (id, len) = (file.id(), file.len().map_err(|error| network_error(&error))?);
    let from = arrived(connection, id, len).await?;
    let begin =
        connection.message(SnapshotBegin { vote: (&vote).into(), meta: (&snapshot.meta).into(), id, len, from })?;
    tracing::info!(target_id = connection.target, bytes = len, from, "a snapshot is being sent");
    let progress = Arc::new(Mutex::new(Instant::now()));
    let parts = parts(connection, begin, file.reader_from(from), from, progress.clone());
    let mut client = connection.client()?;
    let mut answer = std::pin::pin!(client.snapshot(parts));
    let mut cancel = std::pin::pin!(cancel);
    loop {
        tokio::select! {
            biased;
            closed = &mut cancel => return Err(closed.into()),
            answer = timeout(POLL_INTERVAL, &mut answer) => match answer {
                Ok(Ok(response)) => {
                    let taken: SnapshotTaken = message::decode(connection.id(), response.get_ref())
                        .map_err(|error| network_error(&error))?;
                    return Ok(SnapshotResponse::new(taken.vote.into()));
                }
                Ok(Err(status)) => return Err(connection.failed(&status).into()),
                Err(_) => {
                    let last = *progress.lock().unwrap_or_else(PoisonError::into_inner);
                    if last.elapsed() > STALL_TIMEOUT {
                        return Err(connection.timed_out(RPCTypes::InstallSnapshot, STALL_TIMEOUT).into());
                    }
                }
            }
        }
    }
}

/// How much of the snapshot the receiver has from earlier transfers.
async fn arrived(connection: &Connection, id: u64, len: u64) -> Result<u64, StreamingError<TypeConfig>> {
    let offer = connection.message(SnapshotOffer { id, len })?;
    match timeout(OFFER_TIMEOUT, connection.client()?.snapshot_offer(offer)).await {
        Ok(Ok(response)) => {
            let arrived: SnapshotArrived =
                message::decode(connection.id(), response.get_ref()).map_err(|error| network_error(&error))?;
            Ok(arrived.bytes.min(len))
        }
        Ok(Err(status)) => Err(connection.failed(&status).into()),
        Err(_) => Err(connection.timed_out(RPCTypes::InstallSnapshot, OFFER_TIMEOUT).into()),
    }
}

fn network_error<E: std::error::Error + 'static>(error: &E) -> StreamingError<TypeConfig> {
    RPCError::Network(NetworkError::new(error)).into()
}

/// The header and the parts of the file; each part is read when the connection has room for it.
fn parts(
    connection: &Connection,
    begin: RaftMessage,
    reader: SnapshotReader,
    from_byte: u64,
    progress: Arc<Mutex<Instant>>,
) -> impl Stream<Item = RaftMessage> + Send + 'static {
    let (from, to) = (connection.id(), connection.target);
    let rest = stream::unfold((reader, from_byte), move |(mut reader, offset)| {
        let progress = progress.clone();
        async move {
            let read = runtime::blocking(move || {
                let mut bytes = Vec::with_capacity(PART_BYTES);
                let read = reader.by_ref().take(PART_BYTES as u64).read_to_end(&mut bytes);
                read.map(|_| (reader, bytes))
            });
            // If the file cannot be read, the stream ends early, which the receiver notices.
            let (reader, bytes) = read.await.ok()?.ok().filter(|(_, bytes)| !bytes.is_empty())?;
            *progress.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
            let next = offset + bytes.len() as u64;
            let part = message::encode(from, to, SnapshotPart { offset, bytes: Bytes::from(bytes) }).ok()?;
            Some((part, (reader, next)))
        }
    });
    futures_util::StreamExt::chain(stream::once(std::future::ready(begin)), with_pauses(rest))
}

/// A complete snapshot that was received.
pub(super) struct Received {
    pub(super) from: u64,
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    pub(super) file: SnapshotFile,
}

/// Receives a snapshot into the folder of `store` and checks every record. If the connection breaks, what has arrived
/// is kept for the next attempt.
pub(super) async fn receive(
    here: u64,
    mut sender: Sender,
    store: Arc<SnapshotStore>,
    mut parts: Streaming<RaftMessage>,
) -> Result<Received, Status> {
    let refuse = |error: message::MessageError| Status::invalid_argument(error.to_string());
    let first = next(&mut parts).await?.ok_or_else(cut_short)?;
    let (from, begin): (u64, SnapshotBegin) = message::decode_from(here, &first).map_err(refuse)?;
    sender.check_vote(from, &begin.vote)?;
    let (id, len, start) = (begin.id, begin.len, begin.from);
    let mut incoming = blocking(move || store.incoming(id, len, start)).await?;
    while incoming.at() < len {
        let part: SnapshotPart =
            message::decode(here, &next(&mut parts).await?.ok_or_else(cut_short)?).map_err(refuse)?;
        if part.offset != incoming.at() {
            let why = format!("part at {} where {} was expected", part.offset, incoming.at());
            return Err(Status::invalid_argument(why));
        }
        incoming = blocking(move || incoming.add(&part.bytes).map(|()| incoming)).await?;
    }
    // In the background: the receiver of a snapshot is far behind anyway, and others may serve writes on the same
    // machine.
    let (meta, file) = map_error(runtime::background(move || incoming.finish()).await)?;
    Ok(Received { from, vote: begin.vote.into(), meta, file })
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SnapshotError> + Send + 'static,
) -> Result<T, Status> {
    map_error(runtime::blocking(work).await)
}

fn map_error<T, E: std::fmt::Display>(done: Result<Result<T, SnapshotError>, E>) -> Result<T, Status> {
    let done = done.map_err(|error| Status::internal(error.to_string()))?;
    done.map_err(|error| {
        let source = std::error::Error::source(&error).map_or(String::new(), |source| format!(": {source}"));
        Status::internal(format!("the snapshot was refused: {error}{source}"))
    })
}

fn cut_short() -> Status {
    Status::invalid_argument("the snapshot was truncated")
}

async fn next(parts: &mut Streaming<RaftMessage>) -> Result<Option<RaftMessage>, Status> {
    timeout(STALL_TIMEOUT, parts.message())
        .await
        .map_err(|_| Status::deadline_exceeded("the snapshot transfer has stalled"))?
}
