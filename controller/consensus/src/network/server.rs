//! The server side: passes other controllers' requests to openraft.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use futures_util::{Stream, StreamExt, stream};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use openraft::storage::Snapshot;
use pontoon_model::ControllerId;
use pontoon_model::wire::Wire;
use pontoon_proto::RaftMessage;
use pontoon_proto::services;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use super::super::snapshot::SnapshotStore;
use super::super::timing::Pace;
use super::super::types::{Raft, TypeConfig};
use super::compare::Comparer;
use super::message::{
    self, Append, Appended, Ballot, CompareLogs, MessageError, SnapshotArrived, SnapshotOffer, SnapshotTaken, Transfer,
    Transferred, Voted,
};
use super::sender::{MemberNames, Sender};
use super::{link, transfer};

/// When the leader was last heard. openraft only remembers whom it voted for, and with pre-vote an isolated follower
/// would name its old leader for ever.
#[derive(Debug, Clone, Default)]
pub struct LastHeard(Arc<Mutex<Option<Instant>>>);

impl LastHeard {
    /// When a leader's message was last accepted.
    pub fn last(&self) -> Option<Instant> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }
}

/// The `Raft` service of this controller. Only controllers may call it.
#[derive(Clone)]
pub struct RaftService {
    id: u64,
    raft: Raft,
    comparer: Comparer,
    names: MemberNames,
    snapshots: Arc<SnapshotStore>,
    heard: LastHeard,
    pace: Pace,
    admission: Admission,
}

/// Whether this controller takes part in Raft. One that joins with an empty store does so only after a leader has
/// agreed: it may have had another store with the same id, and have forgotten its votes and what it had acknowledged.
#[derive(Debug, Clone, Default)]
pub struct Admission(Arc<AtomicBool>);

impl Admission {
    pub fn grant(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl RaftService {
    pub(in super::super) fn new(
        id: u64,
        comparer: Comparer,
        names: MemberNames,
        snapshots: Arc<SnapshotStore>,
        heard: LastHeard,
        pace: Pace,
        admission: Admission,
    ) -> Self {
        Self { id, raft: comparer.raft.clone(), comparer, names, snapshots, heard, pace, admission }
    }

    /// Refuses callers that are not controllers, and all callers once this controller has stopped: a stopped openraft
    /// would end a stream of entries without an error, and the sender would retry on the same connection for ever.
    fn admit<T>(&self, request: &Request<T>) -> Result<Sender, Status> {
        let sender = Sender::new(self.names.clone(), link::check_caller(request)?);
        if !self.admission.0.load(Ordering::Relaxed) {
            return Err(Status::unavailable("this controller has not joined the cluster yet"));
        }
        self.raft.metrics().borrow_watched().running_state.clone().map_err(stopped)?;
        Ok(sender)
    }

    /// Decodes a request for a vote, and refuses a candidate that is known to lack committed entries.
    fn ballot(&self, request: &Request<RaftMessage>) -> Result<(u64, VoteRequest<TypeConfig>), Status> {
        let (mut sender, from, ballot): (_, _, Ballot) = self.decode(request)?;
        sender.check_vote(from, &ballot.vote)?;
        self.comparer.check_history_of(from)?;
        let ballot = ballot.into_request(self.raft.metrics().borrow_watched().vote);
        if !self.comparer.continuity().may_elect(ballot.last_log_id.map_or(0, |last| last.index())) {
            return Err(Status::aborted("another controller may have committed entries that the candidate lacks"));
        }
        Ok((from, ballot))
    }

    fn decode<T: Wire>(&self, request: &Request<RaftMessage>) -> Result<(Sender, u64, T), Status> {
        let sender = self.admit(request)?;
        let (from, message) = message::decode_from(self.id, request.get_ref()).map_err(refused)?;
        Ok((sender, from, message))
    }
}

fn refused(error: MessageError) -> Status {
    match error {
        MessageError::Misdirected { .. } => Status::failed_precondition(error.to_string()),
        MessageError::Wire(_) => Status::invalid_argument(error.to_string()),
    }
}

fn encode<T: Wire>(from: u64, to: u64, message: T) -> Result<RaftMessage, Status> {
    message::encode(from, to, message).map_err(|error| Status::internal(error.to_string()))
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("this controller's Raft has stopped: {error}"))
}

impl services::Raft for RaftService {
    type AppendStream = Pin<Box<dyn Stream<Item = Result<RaftMessage, Status>> + Send>>;

    async fn append(&self, request: Request<Streaming<RaftMessage>>) -> Result<Response<Self::AppendStream>, Status> {
        let mut sender = self.admit(&request)?;
        let (id, heard, comparer) = (self.id, self.heard.clone(), self.comparer.clone());
        let caller = Arc::new(AtomicU64::new(0));
        let answers_to = caller.clone();
        let requests = request.into_inner().map(move |message| {
            let (from, append): (u64, Append) = message::decode_from(id, &message?).map_err(refused)?;
            sender.check_vote(from, &append.vote)?;
            let is_first = answers_to.swap(from, Ordering::Relaxed) != from;
            if is_first {
                comparer.check_history_of(from)?;
            }
            append.into_request().map_err(|error| Status::invalid_argument(error.to_string()))
        });
        // The first invalid message ends the stream; the last answer says why, and the caller starts a new stream.
        let unusable = Arc::new(OnceLock::new());
        let why = unusable.clone();
        let requests = requests.map(move |request: Result<_, Status>| {
            let noting = |status: &Status| {
                tracing::warn!(%status, "refused entries from another controller");
                // It is set only once.
                let _ = unusable.set(status.clone());
            };
            request.inspect_err(noting).ok()
        });
        let requests =
            requests.take_while(|request| std::future::ready(request.is_some())).filter_map(std::future::ready);
        let results = self.raft.stream_append(requests).map(move |result| {
            let result = result.map_err(stopped)?;
            if !matches!(result, Err(openraft::raft::AppendError::HigherVote(_))) {
                heard.update();
            }
            encode(id, caller.load(Ordering::Relaxed), Appended::from(&result))
        });
        let last = stream::once(async move { why.get().cloned().map(Err) }).filter_map(std::future::ready);
        Ok(Response::new(Box::pin(results.chain(last))))
    }

    async fn vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let (from, ballot) = self.ballot(&request)?;
        let voted = self.raft.vote(ballot).await.map_err(stopped)?;
        encode(self.id, from, Voted::from(&voted)).map(Response::new)
    }

    async fn pre_vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let (from, ballot) = self.ballot(&request)?;
        let voted = self.raft.pre_vote(ballot).await.map_err(stopped)?;
        encode(self.id, from, Voted::from(&voted)).map(Response::new)
    }

    async fn compare_logs(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let (mut sender, from, request): (_, _, CompareLogs) = self.decode(&request)?;
        sender.check_id(from)?;
        encode(self.id, from, self.comparer.answer(from, request).await?).map(Response::new)
    }

    async fn snapshot_offer(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let (mut sender, from, offer): (_, _, SnapshotOffer) = self.decode(&request)?;
        sender.check_id(from)?;
        let bytes = self.snapshots.arrived(offer.id, offer.len);
        encode(self.id, from, SnapshotArrived { bytes }).map(Response::new)
    }

    async fn snapshot(&self, request: Request<Streaming<RaftMessage>>) -> Result<Response<RaftMessage>, Status> {
        let sender = self.admit(&request)?;
        let received = transfer::receive(self.id, sender, self.snapshots.clone(), request.into_inner()).await?;
        self.comparer.check_history_of(received.from)?;
        let snapshot = Snapshot { meta: received.meta, snapshot: received.file };
        let last = snapshot.meta.last_log_id.map(|id| id.index());
        let taken = self.raft.install_full_snapshot(received.vote, snapshot).await.map_err(stopped)?;
        tracing::info!(last, from = %ControllerId(received.from), "a snapshot of the leader was installed");
        self.heard.update();
        encode(self.id, received.from, SnapshotTaken { vote: (&taken.vote).into() }).map(Response::new)
    }

    async fn transfer_leader(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let (mut sender, from, transfer): (_, _, Transfer) = self.decode(&request)?;
        sender.check_vote(from, &transfer.from)?;
        // Waits for the log up to openraft's shortest election timeout.
        let handling = self.raft.handle_transfer_leader(transfer.into());
        let transferred = self.pace.scope(handling).await.map_err(stopped)?;
        encode(self.id, from, Transferred::from(&transferred)).map(Response::new)
    }
}
