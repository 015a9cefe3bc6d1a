//! The client side: openraft's requests to one other controller.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{OptionalSend, RPCTypes};
use pontoon_model::wire::Wire;
use pontoon_proto::RaftMessage;
use pontoon_proto::services::RaftClient;
use tokio::time::{Instant, timeout};
use tonic::{Code, Response, Status, Streaming};

use super::super::snapshot::SnapshotFile;
use super::super::timing::real;
use super::super::types::{TypeConfig, Vote};
use super::heartbeats::HeartbeatStream;
use super::link::Link;
use super::message::{self, Append, Appended, Ballot, Transfer, Transferred, Voted};
use super::throttle::throttled;
use super::{Network, Purpose, transfer};

type RpcError = RPCError<TypeConfig>;
type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotFile>;
type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>;

/// A follower that does not answer entries for this long is disconnected and connected again. Long enough for a slow
/// disk's flush and 1 MiB over a slow link; a leader's lease does not depend on it.
const APPEND_SILENCE: Duration = Duration::from_secs(5);

/// Pause between attempts to reach an unreachable controller: short enough to have it back within a second.
const RECONNECT: Duration = Duration::from_millis(200);

/// A connection to one controller for one purpose.
pub struct Connection {
    network: Network,
    pub(super) target: u64,
    /// The address that was tried last.
    address: Mutex<SocketAddr>,
    purpose: Purpose,
    /// Only locked to make this type `Sync`.
    heartbeats: Mutex<Option<HeartbeatStream>>,
}

impl Connection {
    /// `address` is used until another one is known.
    pub(super) fn new(network: Network, target: u64, address: SocketAddr, purpose: Purpose) -> Self {
        Self { network, target, address: Mutex::new(address), purpose, heartbeats: Mutex::default() }
    }

    pub(super) fn id(&self) -> u64 {
        self.network.shared.id
    }

    fn key(&self) -> (u64, SocketAddr, Purpose) {
        (self.target, *self.address.lock().unwrap_or_else(PoisonError::into_inner), self.purpose)
    }

    /// Makes the next attempt use another address, if one is known.
    pub(super) fn give_up_address(&self) {
        self.network.shared.addresses.mark_failed(self.target, self.key().1);
    }

    pub(super) fn client(&self) -> Result<RaftClient<Link>, RpcError> {
        // openraft keeps a connection when the membership changes.
        if let Some(address) = self.network.shared.addresses.get(self.target) {
            *self.address.lock().unwrap_or_else(PoisonError::into_inner) = address;
        }
        self.network.client(self.key()).map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    pub(super) fn message<T: Wire>(&self, message: T) -> Result<RaftMessage, RpcError> {
        message::encode(self.id(), self.target, message).map_err(unusable)
    }

    pub(super) fn failed(&self, status: &Status) -> RpcError {
        tracing::debug!(target_id = self.target, address = %self.key().1, %status, "a Raft request failed");
        match status.code() {
            Code::Unavailable | Code::FailedPrecondition => {
                self.network.forget(self.key());
                RPCError::Unreachable(Unreachable::new(status))
            }
            _ => RPCError::Network(NetworkError::new(status)),
        }
    }

    pub(super) fn timed_out(&self, action: RPCTypes, after: Duration) -> RpcError {
        self.network.forget(self.key());
        RPCError::Timeout(Timeout { action, id: self.id(), target: self.target, timeout: after })
    }

    fn check_continuity(&self) -> Result<(), RpcError> {
        if self.network.continuity().may_send_to(self.target) {
            return Ok(());
        }
        Err(RPCError::Unreachable(Unreachable::new(&Status::aborted("it may have commits that this log lacks"))))
    }

    /// Sends one heartbeat. openraft bounds the wait.
    async fn heartbeat(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let kept = || self.heartbeats.lock().unwrap_or_else(PoisonError::into_inner);
        let client = self.client()?;
        let address = self.key().1;
        let request = self.message(Append::from_request(request).map_err(unusable)?)?;
        let open = kept().take().filter(|stream| stream.address == address);
        let answered = match open {
            Some(stream) => stream.ask(request).await,
            None => HeartbeatStream::open(client, address, request).await,
        };
        let (stream, answer) = answered.map_err(|status| self.failed(&status))?;
        let result = AppendResult::from(message::decode::<Appended>(self.id(), &answer).map_err(unusable)?);
        // After a refusal the follower ends the stream.
        *kept() = result.is_ok().then_some(stream);
        Ok(result)
    }

    /// Waits for a unary answer, no longer than openraft would.
    async fn answer<T: Wire>(
        &self,
        action: RPCTypes,
        option: &RPCOption,
        request: impl Future<Output = Result<Response<RaftMessage>, Status>>,
    ) -> Result<T, RpcError> {
        let deadline = real(option.soft_ttl());
        match timeout(deadline, request).await {
            Ok(Ok(response)) => message::decode(self.id(), response.get_ref()).map_err(unusable),
            Ok(Err(status)) => Err(self.failed(&status)),
            Err(_) => Err(self.timed_out(action, deadline)),
        }
    }
}

fn unusable(error: impl std::error::Error + 'static) -> RpcError {
    RPCError::Network(NetworkError::new(&error))
}

/// Number of requests on a stream of entries that are not answered yet.
#[derive(Default)]
struct Unanswered(AtomicU64);

impl NetStreamAppend<TypeConfig> for Connection {
    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // Wait for the first request before connecting: this is where openraft pauses after a failure. A controller
            // whose process is gone would otherwise refuse a thousand connections per second.
            let Some(first) = input.next().await else { return Ok(Box::pin(stream::empty()) as AppendResults<'s>) };
            self.check_continuity()?;
            let input = stream::once(std::future::ready(first)).chain(input);
            if self.purpose == Purpose::Heartbeats {
                let connection = &*self;
                let results = input.then(move |request| async move { connection.heartbeat(&request).await });
                return Ok(Box::pin(results) as AppendResults<'s>);
            }
            let mut client = self.client()?;
            let unanswered = Arc::new(Unanswered::default());
            let requests = encode_requests(Box::pin(throttled(input)), self.id(), self.target, unanswered.clone());
            // The response headers come at once, but a new connection may take longer than a heartbeat.
            let deadline = real(option.soft_ttl()).max(pontoon_kit::rpc::CONNECT_TIMEOUT);
            let answers = match timeout(deadline, client.append(requests)).await {
                Ok(Ok(response)) => response.into_inner(),
                Ok(Err(status)) => return Err(self.failed(&status)),
                Err(_) => return Err(self.timed_out(RPCTypes::AppendEntries, deadline)),
            };
            let results = stream::unfold(Some((&*self, answers)), move |state| {
                let unanswered = unanswered.clone();
                async move {
                    let (connection, mut answers) = state?;
                    let result = next_result(connection, &mut answers, &unanswered).await?;
                    let more = matches!(result, Ok(Ok(_)));
                    Some((result, more.then_some((connection, answers))))
                }
            });
            Ok(Box::pin(results) as AppendResults<'s>)
        })
    }
}

/// Encodes the requests. One that cannot be encoded ends the stream; that should not happen, since the size of entries
/// is limited when they are proposed.
fn encode_requests(
    input: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    from: u64,
    to: u64,
    unanswered: Arc<Unanswered>,
) -> impl Stream<Item = RaftMessage> + Send + 'static {
    let messages = input.map(move |request| {
        let encoded = Append::from_request(&request).and_then(|append| message::encode(from, to, append));
        unanswered.0.fetch_add(1, Ordering::Relaxed);
        encoded.inspect_err(|error| tracing::error!(%error, to, "could not encode entries for a follower")).ok()
    });
    messages.take_while(|message| std::future::ready(message.is_some())).filter_map(std::future::ready)
}

async fn next_result(
    connection: &Connection,
    answers: &mut Streaming<RaftMessage>,
    unanswered: &Unanswered,
) -> Option<Result<AppendResult<TypeConfig>, RpcError>> {
    let mut waiting_since = None;
    let message = loop {
        match timeout(APPEND_SILENCE / 5, answers.message()).await {
            Ok(Ok(message)) => break message?,
            Ok(Err(status)) => return Some(Err(connection.failed(&status))),
            Err(_) if unanswered.0.load(Ordering::Relaxed) == 0 => waiting_since = None,
            Err(_) => {
                let since = *waiting_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= APPEND_SILENCE {
                    return Some(Err(connection.timed_out(RPCTypes::AppendEntries, APPEND_SILENCE)));
                }
            }
        }
    };
    unanswered.0.fetch_sub(1, Ordering::Relaxed);
    let appended = message::decode::<Appended>(connection.id(), &message);
    Some(appended.map(Into::into).map_err(unusable))
}

impl NetVote<TypeConfig> for Connection {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client()?;
        let message = self.message(Ballot::from(&request))?;
        let voted: Voted = self.answer(RPCTypes::Vote, &option, client.vote(message)).await?;
        Ok(voted.into())
    }

    // openraft's default implementation grants the pre-vote without asking, so an isolated controller would elect
    // itself.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let mut client = self.client()?;
        let message = self.message(Ballot::from(&request))?;
        let voted: Voted = self.answer(RPCTypes::Vote, &option, client.pre_vote(message)).await?;
        Ok(voted.into())
    }
}

impl NetTransferLeader<TypeConfig> for Connection {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        let mut client = self.client()?;
        let message = self.message(Transfer::from(&request))?;
        let transferred: Transferred =
            self.answer(RPCTypes::TransferLeader, &option, client.transfer_leader(message)).await?;
        Ok(transferred.into())
    }
}

impl NetSnapshot<TypeConfig> for Connection {
    type SnapshotData = SnapshotFile;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.check_continuity()?;
        transfer::send(self, vote, snapshot, cancel).await
    }
}

impl NetBackoff<TypeConfig> for Connection {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RECONNECT)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use pontoon_kit::{Authority, Credentials, Role};

    use super::super::super::addresses::Addresses;
    use super::*;

    #[tokio::test]
    async fn an_unreachable_controller_is_retried_only_after_openrafts_pause() {
        let identity = Authority::create().unwrap().issue(Role::Controller, "north").unwrap();
        let credentials = Credentials::new(identity).unwrap();
        // Bound and released: nobody listens there.
        let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut connection =
            Connection::new(Network::new(1, credentials, Addresses::default()), 2, nobody, Purpose::Entries);
        let waited = Arc::new(AtomicBool::new(false));
        let waiting = waited.clone();
        let request =
            AppendEntriesRequest { vote: Vote::new(1, 1), prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let input = stream::once(Box::pin(async move {
            waiting.store(true, Ordering::Relaxed);
            request
        }));
        let failed = connection.stream_append(input, RPCOption::new(Duration::from_secs(1))).await.err();
        assert!(matches!(failed, Some(RPCError::Unreachable(_))), "{failed:?}");
        assert!(waited.load(Ordering::Relaxed), "it was tried before openraft had waited");
    }
}
