//! Tunnels: streams of bytes to an agent, for internal connections and for the data of volumes.
//!
//! The caller sends a request, and the agent accepts it or fails. Then each side sends data and ends with `End`; a stream that stops
//! without it is broken. Each tunnel has a connection of its own, so a slow one blocks nothing else.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use pontoon_model::{AppName, HostName, MemberUse, ServoId, wire};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::volumes::{Folders, RepositoryJob, StreamQuestion, Update};

/// Parts that wait in each direction.
const QUEUE: usize = 4;
/// For the first part of a call, and for the answer to it, which may take a callback of the agent.
const OPEN_TIMEOUT: Duration = Duration::from_secs(8);
/// For the other side to read the last parts.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a transfer may make no progress. Flushing gigabytes to an SD card takes minutes; dead peers are found by keep-alive pings.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(30 * 60);

#[wire(kind = 334, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TunnelPart {
    /// The first part from a caller.
    Request(TunnelRequest),
    /// The first part from an agent that answers [`crate::AgentDirective::TunnelWanted`].
    Callback {
        stream: u64,
    },
    Accepted,
    Data(Bytes),
    End,
    Failed {
        why: String,
    },
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TunnelRequest {
    pub host: HostName,
    #[legacy_json]
    pub purpose: Purpose,
}

impl TunnelRequest {
    /// Agents may only ask for connections, leases and streams, in their own name. Everything else is for controllers.
    pub fn check_agent(&self, caller: &str) -> Result<(), Status> {
        match &self.purpose {
            Purpose::Connect { from, .. } | Purpose::AskLease { from, .. } | Purpose::Stream { from, .. }
                if from.as_str() == caller =>
            {
                Ok(())
            }
            _ => Err(Status::permission_denied("an agent may only open connections, and only for its own host")),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Purpose {
    /// A TCP connection to a servo.
    Connect {
        from: HostName,
        servo: ServoId,
        port: u16,
        /// As in [`pontoon_model::InternalTarget`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        member: Option<MemberUse>,
    },
    Transfer(Transfer),
    /// From the leader to the host of an app's volumes, which then asks for its lease with empty data. Each answer grants one.
    GrantLeases {
        app: AppName,
    },
    /// From the host of an app's volumes to that of their replica, which grants the lease by accepting.
    AskLease {
        from: HostName,
        folders: Folders,
    },
    /// The caller sends a file or nothing, and the agent answers with JSON.
    Upgrade(pontoon_model::UpgradeStep),
    /// Dumps a servo's database into a folder, tests that, and answers with a [`pontoon_model::Dump`] as JSON.
    Dump(DumpOrder),
    /// Answers with an [`crate::observed::Inspection`] as JSON. Needs feature level 8, but no root.
    Inspect(ServoId),
    /// From the host of an app's volumes to that of their replica. That answers with a [`crate::mirror::Resume`], gets
    /// [`crate::mirror::Change`]s, and sends each position that is on its disk in eight bytes. Needs feature level 8,
    /// like the following.
    Stream {
        from: HostName,
        folders: Folders,
        id: u64,
    },
    /// Answers with a [`crate::volumes::StreamAnswer`].
    AskStream {
        app: AppName,
        id: u64,
        question: StreamQuestion,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DumpOrder {
    pub app: AppName,
    pub servo: ServoId,
    pub database: pontoon_model::Database,
    /// As in [`Transfer`].
    pub folder: String,
}

/// Folders are relative to the agent's `volumes/`, and maps have the folder for each volume. Streams are compressed with zstd. Only
/// `MergeWritten` writes into a volume that an app has used.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Transfer {
    /// Sends an archive of volumes. With `stopped`, first waits until no servo of the app runs.
    Pack {
        app: AppName,
        folders: Folders,
        stopped: bool,
    },
    /// Sends the output of a command.
    Dump {
        servo: ServoId,
        command: String,
    },
    /// Sends what `Store` has stored.
    Read {
        folder: String,
    },
    /// Receives an archive. Refused unless there is room for `bytes`.
    Unpack {
        folders: Folders,
        bytes: u64,
    },
    /// Receives one file.
    Store {
        folder: String,
        decompress: bool,
    },
    Delete {
        folder: String,
    },
    /// Works on a repository that the caller stores.
    UseRepository {
        password: String,
        job: RepositoryJob,
    },
    /// Answers the requests for the files of a repository.
    StoreRepository {
        folder: String,
    },
    /// Sends a stream of [`crate::volumes::Change`]s.
    SendUpdate(Box<Update>),
    /// Answers with its [`crate::volumes::CopyState`], and receives changes. A new copy is refused unless there is room for `bytes`.
    ReceiveUpdate {
        folders: Folders,
        id: u64,
        from: HostName,
        bytes: u64,
        /// A sealed copy takes the update only if this is the number of its newest seal.
        #[since(6)]
        seal: Option<u64>,
    },
    /// Makes a copy ready for use: it has a whole update, and neither takes another nor grants a lease. Sends empty data as soon as
    /// the latter holds.
    Seal {
        folders: Folders,
        /// Lets the caller still send updates, until somebody seals the copy with a higher number or with none.
        #[since(6)]
        number: Option<u64>,
    },
    /// Receives a user's tar archive, which may be compressed.
    Import {
        folder: String,
        /// Gives all files to the user of servos, unlike with an app's own image.
        to_servo_user: bool,
        outside_links: bool,
    },
    /// Flushes what a servo has written into these folders to the disk.
    Sync {
        folders: Folders,
    },
    /// Answers with a [`crate::volumes::FoundSerial`]. Unless that is below `known`, servos may use the folders, and
    /// their serial becomes at least `raise_to`. Needs feature level 7, like the following.
    VolumeSerial {
        folders: Folders,
        known: u64,
        raise_to: u64,
    },
    /// The same for the serial that the cluster with this [`pontoon_model::BackupWriter::since`] keeps on the host.
    PlaceSerial {
        writer: u64,
        raise_to: u64,
    },
    /// Sends the paths of the snapshots and WAL of an app, and of the files of its repositories, one in each line.
    ListCopies {
        app: AppName,
    },
    /// Answers with a [`pontoon_model::WrittenOnHost`] as JSON. With `copies`, it first copies the data of the servos
    /// while they run, and fails if there is no room. Needs an agent of feature level 8, like the following.
    FindWritten {
        app: pontoon_model::AppId,
        disposable: Vec<String>,
        copies: bool,
    },
    /// Moves files into volumes. The versions that they displace become the copy `replaced`.
    MergeWritten {
        moves: Vec<pontoon_model::Move>,
        replaced: Box<pontoon_model::SetAside>,
    },
}

/// The answer of a gRPC method that serves a tunnel.
pub type TunnelAnswer = BoxStream<'static, Result<TunnelPart, Status>>;

/// One end of a tunnel.
pub struct Tunnel {
    pub sender: TunnelSender,
    pub receiver: TunnelReceiver,
}

#[derive(Clone)]
pub struct TunnelSender(mpsc::Sender<TunnelPart>);

pub struct TunnelReceiver(TunnelAnswer);

impl Tunnel {
    fn new(sender: mpsc::Sender<TunnelPart>, parts: TunnelAnswer) -> Self {
        Self { sender: TunnelSender(sender), receiver: TunnelReceiver(parts.fuse().boxed()) }
    }

    /// Both ends of a tunnel within this process.
    pub fn pair() -> (Self, Self) {
        let ((to_one, of_one), (to_other, of_other)) = (mpsc::channel(QUEUE), mpsc::channel(QUEUE));
        (Self::new(to_other, answer(of_one)), Self::new(to_one, answer(of_other)))
    }

    /// An end on another transport than gRPC, which yields the `parts` of the other end, and must send those of the returned queue.
    pub fn over(parts: impl FnOnce(mpsc::Receiver<TunnelPart>) -> TunnelAnswer) -> Self {
        let (sender, queue) = mpsc::channel(QUEUE);
        Self::new(sender, parts(queue))
    }

    /// The client's end: calls a gRPC `method`, and sends `first`.
    pub async fn call<F>(
        first: TunnelPart,
        method: impl FnOnce(ReceiverStream<TunnelPart>) -> F,
    ) -> Result<Self, Status>
    where
        F: Future<Output = Result<Response<Streaming<TunnelPart>>, Status>>,
    {
        let (sender, parts) = mpsc::channel(QUEUE);
        sender.try_send(first).expect("the queue is empty");
        let answer = timeout(OPEN_TIMEOUT, method(ReceiverStream::new(parts))).await;
        let answer = answer.map_err(|_| Status::deadline_exceeded("no answer in time"))??;
        Ok(Self::new(sender, answer.into_inner().boxed()))
    }

    /// The server's end, with the client's first part and the answer that the method must return.
    pub async fn serve(
        mut inbound: Streaming<TunnelPart>,
    ) -> Result<(TunnelPart, Self, Response<TunnelAnswer>), Status> {
        let first = timeout(OPEN_TIMEOUT, inbound.message()).await.unwrap_or(Ok(None))?;
        let first = first.ok_or_else(|| Status::invalid_argument("the call sent nothing"))?;
        let (sender, parts) = mpsc::channel(QUEUE);
        Ok((first, Self::new(sender, inbound.boxed()), Response::new(answer(parts))))
    }

    /// Waits until the agent has accepted the request.
    pub async fn accepted(mut self) -> io::Result<Self> {
        match timeout(OPEN_TIMEOUT, self.receiver.part()).await?? {
            TunnelPart::Accepted => Ok(self),
            _ => Err(broken()),
        }
    }

    /// Forwards everything between two tunnels until both directions have ended.
    pub async fn join(self, other: Self) {
        async fn forward(TunnelReceiver(mut from): TunnelReceiver, to: TunnelSender) {
            while let Some(Ok(part)) = from.next().await
                && to.send(part).await.is_ok()
            {}
        }
        tokio::join!(forward(self.receiver, other.sender), forward(other.receiver, self.sender));
    }

    /// Reports an error, and waits for the other side to close: dropping a tunnel discards the parts that are on their way.
    pub async fn close(self, result: io::Result<()>) {
        let Self { sender, mut receiver } = self;
        let closing = async {
            if let Err(error) = result {
                // Fails only if the other side is gone.
                let _ = sender.send(TunnelPart::Failed { why: error.to_string() }).await;
            }
            drop(sender);
            while let Some(Ok(_)) = receiver.0.next().await {}
        };
        let _ = timeout(CLOSE_TIMEOUT, closing).await;
    }

    /// The data of a transfer.
    pub fn into_bytes(self) -> BoxStream<'static, io::Result<Bytes>> {
        let next = |mut tunnel: Self| async move {
            let data = timeout(STALL_TIMEOUT, tunnel.receiver.data()).await??;
            Ok(data.map(|data| (data, tunnel)))
        };
        stream::try_unfold(self, next).boxed()
    }
}

impl TunnelSender {
    pub async fn send(&self, part: TunnelPart) -> io::Result<()> {
        self.0.send(part).await.map_err(|_| broken())
    }
}

impl TunnelReceiver {
    /// `None` at the regular end.
    pub async fn data(&mut self) -> io::Result<Option<Bytes>> {
        match self.part().await? {
            TunnelPart::Data(data) => Ok(Some(data)),
            TunnelPart::End => Ok(None),
            _ => Err(broken()),
        }
    }

    async fn part(&mut self) -> io::Result<TunnelPart> {
        match self.0.next().await {
            Some(Ok(TunnelPart::Failed { why })) => Err(io::Error::other(why)),
            Some(Ok(part)) => Ok(part),
            _ => Err(broken()),
        }
    }
}

fn answer(parts: mpsc::Receiver<TunnelPart>) -> TunnelAnswer {
    ReceiverStream::new(parts).map(Ok).boxed()
}

fn broken() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the connection to the host was lost")
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    #[tokio::test]
    async fn data_without_an_end_is_an_error() {
        for (last, is_whole) in [(Some(TunnelPart::End), true), (None, false)] {
            let (agent, caller) = Tunnel::pair();
            for part in [TunnelPart::Data("half".into())].into_iter().chain(last) {
                agent.sender.send(part).await.unwrap();
            }
            drop(agent);
            assert_eq!(caller.into_bytes().try_collect::<Vec<_>>().await.is_ok(), is_whole);
        }
    }

    #[test]
    fn an_agent_can_neither_read_volumes_nor_speak_for_another_host() {
        let request = |purpose| TunnelRequest { host: "b".parse().unwrap(), purpose };
        let connect =
            request(Purpose::Connect { from: "a".parse().unwrap(), servo: ServoId(1), port: 80, member: None });
        assert!(connect.check_agent("a").is_ok() && connect.check_agent("c").is_err());
        assert!(
            request(Purpose::Transfer(Transfer::Read { folder: "shop/_snapshot.1".into() })).check_agent("a").is_err()
        );
    }
}
