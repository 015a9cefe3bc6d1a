//! The gRPC service between controllers, apart from Raft.

use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, StreamExt};
use pontoon_kit::{CancellationToken, Role, rpc};
use pontoon_model::{ControllerId, ControllerName};
use pontoon_proto::backups::{ProbeReply, ProbeRequest};
use pontoon_proto::headers::RELEASE_STORAGE;
use pontoon_proto::network::{NetworkReply, NetworkRequest};
use pontoon_proto::services::Peers as PeersRpc;
use pontoon_proto::{
    AdminTokenReply, AdminTokenRequest, AuditReply, AuditRequest, BlobPart, BlobPresence, BlobRequest, BlobStored,
    BusyServos, ConnectedReply, ConnectedRequest, DescribeRequest, Described, EdgeProgress, EdgeProgressRequest,
    HistoryReply, HistoryRequest, InspectRequest, Inspected, LogChunk, LogRequest, MeasureRequest, MeasuredReply,
    MembershipReply, MembershipRequest, ProposeReply, ProposeRequest, PurgeRequest, Purged, ReadIndexReply,
    ReadIndexRequest, RejoinReply, RejoinRequest, RelayBatch, Relayed, RequestStatsReply, RequestStatsRequest,
    ScalingReply, ScalingRequest, SealingKeysReply, SealingKeysRequest, TailChunk, TailRequest, TerminalPart,
    TunnelAnswer, TunnelPart, UsageReply, UsageRequest, headers,
};
use tokio::sync::watch;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

use crate::access::admin_token::add_admin_token;
use crate::audit::{AuditLog, Span};
use crate::blobs::{BlobStore, parts, receive};
use crate::data::backup::probe;
use crate::history::History;
use crate::leader::LeaderMemory;
use crate::machines::admission::{Admission, Requester};
use crate::network::Network;
use crate::peers::inspect;
use crate::scaling::autoscale::ScalingStatuses;
use crate::sealing::SealingKeys;
use crate::sessions::requests::RequestStats;
use crate::sessions::usage::UsageReports;
use crate::sessions::{ConnectedMachines, Heartbeats, Logs, Tails, Terminals, Tunnels};
use pontoon_consensus::joining::{hint, members, rejoin};
use pontoon_consensus::{Consensus, Leadership, MembershipQueue, Proposer, Reads, StateFeed};

/// The gRPC service between controllers, apart from Raft.
#[derive(Clone)]
pub struct PeersService {
    pub feed: StateFeed,
    pub proposer: Proposer,
    /// Confirms this controller's leadership for other controllers' reads.
    pub reads: Reads,
    pub leadership: watch::Receiver<Leadership>,
    /// Receives membership changes.
    pub membership: MembershipQueue,
    pub consensus: Arc<Consensus>,
    /// Its free disk space is reported to the others.
    pub data_dir: PathBuf,
    /// Whether it is configured as a voter.
    pub voter: bool,
    /// Receives the heartbeats that the others relay while this controller leads.
    pub memory: LeaderMemory,
    pub store: BlobStore,
    /// Opens logs of agents that are connected here.
    pub logs: Logs,
    /// Opens terminal sessions with those agents.
    pub terminals: Terminals,
    pub tunnels: Tunnels,
    pub network: Network,
    /// The agents and balancers that are connected here.
    pub connected: ConnectedMachines,
    /// The request counts that those balancers report.
    pub requests: RequestStats,
    /// What apps and hosts did and used earlier.
    pub history: History,
    /// What the hosts of those agents use.
    pub usage: UsageReports,
    pub scaling: ScalingStatuses,
    /// Live tails of their requests.
    pub tails: Tails,
    /// The edge table versions of those balancers.
    pub heartbeats: Heartbeats,
    /// This controller's audit log.
    pub audit: AuditLog,
    /// The keys for values at rest.
    pub sealing: SealingKeys,
    pub shutdown: CancellationToken,
}

type RpcResult<T> = Result<Response<T>, Status>;
type BoxStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl PeersRpc for PeersService {
    type GetBlobStream = BoxStream<BlobPart>;
    type OpenLogStream = BoxStream<LogChunk>;
    type OpenTailStream = BoxStream<TailChunk>;
    type TunnelStream = TunnelAnswer;
    type OpenTerminalStream = ReceiverStream<Result<TerminalPart, Status>>;

    async fn propose(&self, request: Request<ProposeRequest>) -> RpcResult<ProposeReply> {
        rpc::caller(&request, Role::Controller)?;
        let reply = self.proposer.answer(request.into_inner()).await;
        let reply = reply.map_err(|error| Status::invalid_argument(format!("the commands do not decode: {error}")))?;
        Ok(Response::new(reply))
    }

    async fn describe(&self, request: Request<DescribeRequest>) -> RpcResult<Described> {
        self.check_sender(&request, request.get_ref().from)?;
        let version = pontoon_model::version::with_commit();
        Ok(Response::new(Described { feature_level: pontoon_core::level::NEWEST, version }))
    }

    async fn change_members(&self, request: Request<MembershipRequest>) -> RpcResult<MembershipReply> {
        let requester = Requester::from_request(&request)?;
        members::note_address(&self.membership, &requester.name, &request);
        let admission = Admission {
            queue: self.membership.clone(),
            consensus: self.consensus.clone(),
            feed: self.feed.clone(),
            proposer: self.proposer.clone(),
        };
        let reply = admission.answer(&requester, request.into_inner()).await;
        Ok(hint::with_leader(reply, self.membership.leader_address()))
    }

    async fn inspect(&self, request: Request<InspectRequest>) -> RpcResult<Inspected> {
        self.check_sender(&request, request.get_ref().from)?;
        let mut response = Response::new(inspect(&self.consensus, &self.store, &self.data_dir, self.voter).await);
        response.metadata_mut().insert(RELEASE_STORAGE, self.store.release_storage().0.into());
        Ok(response)
    }

    async fn measure(&self, request: Request<MeasureRequest>) -> RpcResult<MeasuredReply> {
        self.check_sender(&request, request.get_ref().from)?;
        Ok(Response::new(self.consensus.timing().into()))
    }

    async fn connected(&self, request: Request<ConnectedRequest>) -> RpcResult<ConnectedReply> {
        self.check_sender(&request, request.get_ref().from)?;
        Ok(Response::new(self.connected.list()))
    }

    async fn network(&self, request: Request<NetworkRequest>) -> RpcResult<NetworkReply> {
        self.check_sender(&request, request.get_ref().from)?;
        Ok(Response::new(self.network.reply()))
    }

    async fn probe_target(&self, request: Request<ProbeRequest>) -> RpcResult<ProbeReply> {
        self.check_sender(&request, request.get_ref().from)?;
        Ok(Response::new(probe::answer(request.into_inner()).await))
    }

    async fn edge_progress(&self, request: Request<EdgeProgressRequest>) -> RpcResult<EdgeProgress> {
        self.check_sender(&request, request.get_ref().from)?;
        Ok(Response::new(EdgeProgress { balancers: self.heartbeats.edge_progress() }))
    }

    async fn sealing_keys(&self, request: Request<SealingKeysRequest>) -> RpcResult<SealingKeysReply> {
        self.check_sender(&request, request.get_ref().from)?;
        let state = self.feed.snapshot();
        let (kept, keys) = self.sealing.answer(state.trust(), request.into_inner().offered).await;
        Ok(Response::new(SealingKeysReply { kept, keys }))
    }

    async fn read_index(&self, request: Request<ReadIndexRequest>) -> RpcResult<ReadIndexReply> {
        self.check_sender(&request, request.get_ref().from)?;
        let reply = self.reads.here().await;
        Ok(Response::new(reply.unwrap_or_else(|error| ReadIndexReply::Unavailable { reason: error.to_string() })))
    }

    async fn relay(&self, request: Request<RelayBatch>) -> RpcResult<Relayed> {
        self.check_sender(&request, request.get_ref().from)?;
        let accepted = self.leadership.borrow().leading;
        if accepted {
            let busy =
                request.metadata().get(BusyServos::HEADER).and_then(|text| BusyServos::parse(text.to_str().ok()?));
            self.memory.record(request.get_ref(), &busy.unwrap_or_default(), &self.feed.snapshot(), self.feed.now());
        }
        Ok(Response::new(Relayed { accepted }))
    }

    async fn rejoin(&self, request: Request<RejoinRequest>) -> RpcResult<RejoinReply> {
        let name = controller_of(&request)?;
        if let RejoinRequest::Replace { new, .. } = request.get_ref() {
            self.consensus.check_sender(name.as_str(), *new)?;
        }
        Ok(rejoin::answer(&self.membership, &name, request.into_inner()).await)
    }

    async fn has_blob(&self, request: Request<BlobRequest>) -> RpcResult<BlobPresence> {
        rpc::caller(&request, Role::Controller)?;
        // Held, so that it is not collected: the caller relies on it.
        let present = self.store.hold(&request.get_ref().digest).await.is_some();
        Ok(Response::new(BlobPresence { present }))
    }

    async fn get_blob(&self, request: Request<BlobRequest>) -> RpcResult<Self::GetBlobStream> {
        rpc::caller(&request, Role::Controller)?;
        let stream = parts(&self.store, &request.get_ref().digest).await;
        Ok(Response::new(Box::pin(stream.map_err(|error| Status::not_found(error.to_string()))?)))
    }

    async fn put_blob(&self, request: Request<Streaming<BlobPart>>) -> RpcResult<BlobStored> {
        rpc::caller(&request, Role::Controller)?;
        let blob = receive(&self.store, request.into_inner(), None).await?;
        Ok(Response::new(BlobStored { blob, copies: 1 }))
    }

    async fn open_log(&self, request: Request<LogRequest>) -> RpcResult<Self::OpenLogStream> {
        rpc::caller(&request, Role::Controller)?;
        // Not forwarded: the caller asks every controller itself.
        let log = self.logs.open_here(request.get_ref()).await;
        let log = log.ok_or_else(|| Status::not_found("the agent is not connected to this controller"))?;
        let shutdown = self.shutdown.clone();
        Ok(Response::new(Box::pin(log.map(Ok).take_until(shutdown.cancelled_owned()))))
    }

    async fn requests(&self, request: Request<RequestStatsRequest>) -> RpcResult<RequestStatsReply> {
        self.check_sender(&request, request.get_ref().from)?;
        self.requests.forget_destroyed_apps(&self.feed.snapshot());
        Ok(Response::new(self.requests.answer(request.get_ref().app.as_ref())))
    }

    async fn history(&self, request: Request<HistoryRequest>) -> RpcResult<HistoryReply> {
        self.check_sender(&request, request.get_ref().from)?;
        let (history, HistoryRequest { hours, after, .. }) = (self.history.clone(), request.into_inner());
        let reading = pontoon_kit::spawn_blocking(move || history.answer(hours, after)).await;
        reading.map(Response::new).map_err(|error| Status::internal(error.to_string()))
    }

    async fn scaling(&self, request: Request<ScalingRequest>) -> RpcResult<ScalingReply> {
        self.check_sender(&request, request.get_ref().from)?;
        Ok(Response::new(self.scaling.answer(&request.get_ref().app)))
    }

    async fn usage(&self, request: Request<UsageRequest>) -> RpcResult<UsageReply> {
        self.check_sender(&request, request.get_ref().from)?;
        Ok(Response::new(self.usage.answer()))
    }

    async fn open_tail(&self, request: Request<TailRequest>) -> RpcResult<Self::OpenTailStream> {
        rpc::caller(&request, Role::Controller)?;
        // Not forwarded: the caller asks every controller itself.
        let tail = self.tails.open_here(request.into_inner());
        let shutdown = self.shutdown.clone();
        Ok(Response::new(Box::pin(tail.map(Ok).take_until(shutdown.cancelled_owned()))))
    }

    async fn open_terminal(&self, request: Request<Streaming<TerminalPart>>) -> RpcResult<Self::OpenTerminalStream> {
        rpc::caller(&request, Role::Controller)?;
        // Not forwarded: the caller asks every controller itself.
        self.terminals.answer(request.into_inner(), self.shutdown.clone()).await.map(Response::new)
    }

    async fn tunnel(&self, request: Request<Streaming<TunnelPart>>) -> RpcResult<TunnelAnswer> {
        let peer = rpc::caller(&request, Role::Controller)?;
        self.tunnels.answer(&peer, request.into_inner(), self.shutdown.clone()).await
    }

    async fn create_admin_token(&self, request: Request<AdminTokenRequest>) -> RpcResult<AdminTokenReply> {
        // Only with its own key, so that the audit record names the machine on which it was asked for.
        self.check_sender(&request, self.consensus.id())?;
        let id =
            add_admin_token(&self.consensus, &self.audit, &controller_of(&request)?, request.get_ref().hash).await?;
        Ok(Response::new(AdminTokenReply { id }))
    }

    async fn purge(&self, request: Request<PurgeRequest>) -> RpcResult<Purged> {
        self.check_sender(&request, self.consensus.id())?;
        crate::data::trash::purge_now(&self.consensus, &self.audit, request.get_ref().deletion)
            .await
            .map(|()| Response::new(Purged {}))
    }

    async fn audit(&self, request: Request<AuditRequest>) -> RpcResult<AuditReply> {
        rpc::caller(&request, Role::Controller)?;
        let header = |name| request.metadata().get(name).and_then(|value| value.to_str().ok());
        let until = header(headers::AUDIT_UNTIL).and_then(|until| until.parse().ok()).unwrap_or(u64::MAX);
        let oldest = header(headers::AUDIT_OLDEST).is_some();
        let AuditRequest { since, limit } = request.into_inner();
        let records = self.audit.read(Span { since: since.0, until, limit: limit as usize, oldest }).await;
        let records = records.map_err(|error| Status::internal(format!("cannot read the audit log: {error}")))?;
        let records = records.iter().filter_map(|record| serde_json::to_vec(record).ok().map(Into::into)).collect();
        let mut reply = Response::new(AuditReply { records });
        reply.metadata_mut().insert(headers::AUDIT_SPAN, MetadataValue::from_static("1"));
        Ok(reply)
    }
}

impl PeersService {
    /// Refuses callers that are not controllers, and controllers that claim another's id.
    fn check_sender<T>(&self, request: &Request<T>, from: ControllerId) -> Result<(), Status> {
        let caller = rpc::caller(request, Role::Controller)?;
        self.consensus.check_sender(&caller.id, from)
    }
}

/// The name in the caller's certificate.
fn controller_of<T>(request: &Request<T>) -> Result<ControllerName, Status> {
    let caller = rpc::caller(request, Role::Controller)?;
    caller.id.parse().map_err(|_| Status::permission_denied(format!("{caller} is not a controller's name")))
}
