//! Linearizable reads: a read sees every change that was acknowledged before the read began.
//!
//! The leader confirms with a round of heartbeats that it still leads (ReadIndex); one round serves all reads that
//! wait. openraft also offers reads by the leader's lease (`ReadPolicy::LeaseRead`), which are not safe here. A lease
//! relies on followers not voting for another leader for a while, and they remember that only in memory: a follower
//! that is killed and restarted within the lease votes again, and a new leader writes while the old one, cut off, still
//! trusts its lease. In addition, a planned handover (`transfer_leader`) asks followers to ignore the lease, and the
//! monotonic clock that measures it stands still while a virtual machine is suspended.

use std::time::Duration;

use openraft::errors::{LinearizableReadError, RaftError};
use openraft::raft::ReadPolicy;
use pontoon_model::ControllerId;
use pontoon_proto::{ReadIndexReply, ReadIndexRequest};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::leadership::{Leadership, wait_for_some};
use super::peers::Peers;
use super::runtime;
use super::types::Raft;

/// Maximum number of reads that wait for the next round; further ones are refused.
const MAX_WAITING: usize = 4_096;

/// Timeout for finding and asking a leader: longer than an election, shorter than a client waits.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of one request to the leader; a leader that takes longer is cut off.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Pause between attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Why a linearizable read is not possible now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No controller leads, or the leader cannot be reached.
    #[error(
        "the cluster has no leader, or it cannot be reached ({last}); see `pontoon status`. A read over the API still works with `?consistency=stale`"
    )]
    NoLeader {
        /// Result of the last attempt.
        last: String,
    },
    #[error("too many linearizable reads are waiting; try again in a moment, or read with `?consistency=stale`")]
    Busy,
}

type Responder = oneshot::Sender<ReadIndexReply>;

/// Finds the index that a linearizable read must see. Clones share everything.
#[derive(Debug, Clone)]
pub struct Reads {
    id: ControllerId,
    queue: mpsc::Sender<Responder>,
    leadership: watch::Receiver<Leadership>,
    peers: Peers,
}

impl Reads {
    /// Starts the task that confirms leadership; it stops when all handles are dropped.
    pub(super) fn start(id: ControllerId, raft: Raft, leadership: watch::Receiver<Leadership>, peers: Peers) -> Self {
        let (queue, requests) = mpsc::channel(MAX_WAITING);
        runtime::spawn(confirm(raft, requests));
        Self { id, queue, leadership, peers }
    }

    /// The index that a read must see if it begins now.
    pub async fn index(&self) -> Result<u64, ReadError> {
        let deadline = Instant::now() + READ_TIMEOUT;
        let mut last = "none was found".to_owned();
        loop {
            let mut leadership = self.leadership.clone();
            let Ok(Some(leader)) = timeout_at(deadline, wait_for_some(&mut leadership, |now| now.leader)).await else {
                return Err(ReadError::NoLeader { last });
            };
            let reply = if leader == self.id { self.here().await } else { self.ask_leader(leader).await };
            last = match reply {
                Ok(ReadIndexReply::Index(index)) => return Ok(index),
                Ok(ReadIndexReply::NotLeader { .. }) => "the controller that was asked is not the leader".to_owned(),
                Ok(ReadIndexReply::Unavailable { reason }) => reason,
                Err(error) => return Err(error),
            };
            if timeout_at(deadline, tokio::time::sleep(RETRY_PAUSE)).await.is_err() {
                return Err(ReadError::NoLeader { last });
            }
        }
    }

    /// Asks this controller's own consensus; also the `Peers.ReadIndex` handler.
    pub async fn here(&self) -> Result<ReadIndexReply, ReadError> {
        let (answer, reply) = oneshot::channel();
        self.queue.try_send(answer).map_err(|_| ReadError::Busy)?;
        let ended = ReadIndexReply::Unavailable { reason: "this controller is stopping".to_owned() };
        Ok(reply.await.unwrap_or(ended))
    }

    async fn ask_leader(&self, leader: ControllerId) -> Result<ReadIndexReply, ReadError> {
        let unavailable = |reason| Ok(ReadIndexReply::Unavailable { reason });
        let mut client = match self.peers.reach(leader) {
            Ok(peer) => peer.client(),
            Err(why) => return unavailable(why),
        };
        match timeout(ATTEMPT_TIMEOUT, client.read_index(ReadIndexRequest { from: self.id })).await {
            Ok(Ok(reply)) => Ok(reply.into_inner()),
            Ok(Err(status)) => unavailable(format!("{leader}: {}", status.message())),
            Err(_) => {
                self.peers.forget(leader);
                unavailable(format!("{leader} does not answer"))
            }
        }
    }
}

/// Runs one round of heartbeats after the other, each for all reads that were requested before it began.
async fn confirm(raft: Raft, mut requests: mpsc::Receiver<Responder>) {
    let mut waiting = Vec::new();
    while requests.recv_many(&mut waiting, MAX_WAITING).await > 0 {
        let reply = match raft.get_read_linearizer(ReadPolicy::ReadIndex).await {
            Ok(linearizer) => ReadIndexReply::Index(linearizer.read_log_id().index()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(to))) => {
                ReadIndexReply::NotLeader { leader: to.leader_id.map(ControllerId) }
            }
            Err(error) => ReadIndexReply::Unavailable { reason: error.to_string() },
        };
        for answer in waiting.drain(..) {
            // The caller may have stopped waiting.
            let _ = answer.send(reply.clone());
        }
    }
}
