//! Three controllers in this process: real gRPC with mTLS on loopback, and real logs on disk.

use std::collections::BTreeMap;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::network::{NetStreamAppend, NetTransferLeader, NetVote, RPCOption};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use openraft::vote::{RaftLeaderId, RaftVote};
use pontoon_core::command::RaiseFeatureLevel;
use pontoon_core::command::{ChangeEnv, ChangeLabels, CreateApp, DestroyApp};
use pontoon_core::level;
use pontoon_core::{Command, KeyedCommand, RejectedKind, Reply};
use pontoon_kit::{Authority, Credentials, Role, rpc, tls};
use pontoon_model::{AppName, ControllerId, IdempotencyKey, Secret};
use pontoon_proto::backups::{ProbeReply, ProbeRequest};
use pontoon_proto::network::{NetworkReply, NetworkRequest};
use pontoon_proto::services::{self, PeersServer, RaftClient, RaftServer};
use pontoon_proto::{
    AdminTokenReply, AdminTokenRequest, AuditReply, AuditRequest, BlobPart, BlobPresence, BlobRequest, BlobStored,
    ConnectedReply, ConnectedRequest, DescribeRequest, Described, EdgeProgress, EdgeProgressRequest, HistoryReply,
    HistoryRequest, InspectRequest, Inspected, LogChunk, LogRequest, MeasureRequest, MeasuredReply, MembershipReply,
    MembershipRequest, ProposeReply, ProposeRequest, RaftMessage, ReadIndexReply, ReadIndexRequest, RejoinReply,
    RejoinRequest, RelayBatch, Relayed, RequestStatsReply, RequestStatsRequest, ScalingReply, ScalingRequest,
    SealingKeysReply, SealingKeysRequest, TailChunk, TailRequest, TerminalPart, TunnelPart, UsageReply, UsageRequest,
};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Response, Status, Streaming};

mod membership;
mod moving;
mod older_disks;
mod timing;

use super::network::Network;
use super::timing::TimingState;
use super::types::Vote;
use super::*;
use crate::joining::{hint, members, rejoin};

/// An election and a commit take a second, on a busy machine longer.
const BOUND: Duration = Duration::from_secs(30);

/// The part of the `Peers` service that proposals need; the rest belongs to the controller.
struct PeersStub {
    proposer: Proposer,
    membership: MembershipQueue,
    reads: Reads,
    timing: TimingState,
    fakes: FakeReports,
}

/// Values that the controllers report although they are not true. Shared by all of a cluster.
#[derive(Clone)]
struct FakeReports {
    /// The highest feature level that each one supports.
    readable: Arc<AtomicU32>,
    /// Milliseconds added to each answer to a measurement.
    delay: Arc<AtomicU32>,
}

type Stub<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn not_here<T>() -> Result<Response<T>, Status> {
    Err(Status::unimplemented("not part of these tests"))
}

impl services::Peers for PeersStub {
    type GetBlobStream = Stub<BlobPart>;
    type OpenLogStream = Stub<LogChunk>;
    type OpenTailStream = Stub<TailChunk>;
    type OpenTerminalStream = Stub<TerminalPart>;
    type TunnelStream = Stub<TunnelPart>;

    async fn propose(&self, request: Request<ProposeRequest>) -> Result<Response<ProposeReply>, Status> {
        rpc::caller(&request, Role::Controller)?;
        let reply = self.proposer.answer(request.into_inner()).await;
        reply.map(Response::new).map_err(|error| Status::invalid_argument(error.to_string()))
    }
    async fn describe(&self, _: Request<DescribeRequest>) -> Result<Response<Described>, Status> {
        let feature_level = self.fakes.readable.load(Ordering::Relaxed);
        Ok(Response::new(Described { feature_level, version: "test".to_owned() }))
    }
    async fn read_index(&self, _: Request<ReadIndexRequest>) -> Result<Response<ReadIndexReply>, Status> {
        let reply = self.reads.here().await;
        reply.map(Response::new).map_err(|error| Status::unavailable(error.to_string()))
    }
    async fn change_members(&self, request: Request<MembershipRequest>) -> Result<Response<MembershipReply>, Status> {
        let name = rpc::caller(&request, Role::Controller)?.id.parse().unwrap();
        members::note_address(&self.membership, &name, &request);
        let reply = members::answer(&self.membership, &name, request.into_inner());
        Ok(hint::with_leader(reply, self.membership.leader_address()))
    }
    async fn inspect(&self, _: Request<InspectRequest>) -> Result<Response<Inspected>, Status> {
        not_here()
    }
    async fn measure(&self, _: Request<MeasureRequest>) -> Result<Response<MeasuredReply>, Status> {
        tokio::time::sleep(Duration::from_millis(self.fakes.delay.load(Ordering::Relaxed).into())).await;
        Ok(Response::new(self.timing.now().into()))
    }
    async fn connected(&self, _: Request<ConnectedRequest>) -> Result<Response<ConnectedReply>, Status> {
        not_here()
    }
    async fn probe_target(&self, _: Request<ProbeRequest>) -> Result<Response<ProbeReply>, Status> {
        not_here()
    }
    async fn network(&self, _: Request<NetworkRequest>) -> Result<Response<NetworkReply>, Status> {
        not_here()
    }
    async fn edge_progress(&self, _: Request<EdgeProgressRequest>) -> Result<Response<EdgeProgress>, Status> {
        not_here()
    }
    async fn sealing_keys(&self, _: Request<SealingKeysRequest>) -> Result<Response<SealingKeysReply>, Status> {
        not_here()
    }
    async fn relay(&self, _: Request<RelayBatch>) -> Result<Response<Relayed>, Status> {
        not_here()
    }
    async fn rejoin(&self, request: Request<RejoinRequest>) -> Result<Response<RejoinReply>, Status> {
        let name = rpc::caller(&request, Role::Controller)?.id.parse().unwrap();
        Ok(rejoin::answer(&self.membership, &name, request.into_inner()).await)
    }
    async fn has_blob(&self, _: Request<BlobRequest>) -> Result<Response<BlobPresence>, Status> {
        not_here()
    }
    async fn get_blob(&self, _: Request<BlobRequest>) -> Result<Response<Self::GetBlobStream>, Status> {
        not_here()
    }
    async fn put_blob(&self, _: Request<Streaming<BlobPart>>) -> Result<Response<BlobStored>, Status> {
        not_here()
    }
    async fn open_log(&self, _: Request<LogRequest>) -> Result<Response<Self::OpenLogStream>, Status> {
        not_here()
    }
    async fn requests(&self, _: Request<RequestStatsRequest>) -> Result<Response<RequestStatsReply>, Status> {
        not_here()
    }
    async fn history(&self, _: Request<HistoryRequest>) -> Result<Response<HistoryReply>, Status> {
        not_here()
    }
    async fn scaling(&self, _: Request<ScalingRequest>) -> Result<Response<ScalingReply>, Status> {
        not_here()
    }
    async fn usage(&self, _: Request<UsageRequest>) -> Result<Response<UsageReply>, Status> {
        not_here()
    }
    async fn open_tail(&self, _: Request<TailRequest>) -> Result<Response<Self::OpenTailStream>, Status> {
        not_here()
    }
    async fn open_terminal(
        &self,
        _: Request<Streaming<TerminalPart>>,
    ) -> Result<Response<Self::OpenTerminalStream>, Status> {
        not_here()
    }
    async fn tunnel(&self, _: Request<Streaming<TunnelPart>>) -> Result<Response<Self::TunnelStream>, Status> {
        not_here()
    }
    async fn create_admin_token(&self, _: Request<AdminTokenRequest>) -> Result<Response<AdminTokenReply>, Status> {
        not_here()
    }
    async fn purge(&self, _: Request<pontoon_proto::PurgeRequest>) -> Result<Response<pontoon_proto::Purged>, Status> {
        not_here()
    }
    async fn audit(&self, _: Request<AuditRequest>) -> Result<Response<AuditReply>, Status> {
        not_here()
    }
}

/// One controller's consensus and its gRPC server.
struct Node {
    consensus: Consensus,
    serving: JoinHandle<()>,
    stop: CancellationToken,
}

impl Node {
    async fn start(config: ConsensusConfig, listener: TcpListener, fakes: FakeReports) -> Self {
        let credentials = config.credentials.clone();
        let started = Consensus::start(config).await.unwrap();
        Self::serve(credentials, started, listener, fakes)
    }

    fn serve(
        credentials: Credentials,
        (consensus, service): (Consensus, RaftServer<RaftService>),
        listener: TcpListener,
        fakes: FakeReports,
    ) -> Self {
        let forwarded = PeersStub {
            proposer: consensus.proposer(),
            membership: consensus.membership(),
            reads: consensus.reads(),
            timing: consensus.timing.clone(),
            fakes,
        };
        let peers = PeersServer::new(forwarded);
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        let router = rpc::server(pontoon_enrol::needs).add_service(service).add_service(peers);
        let serving = pontoon_kit::spawn(async move {
            let mut sockets = Vec::new();
            let incoming = tls::incoming(listener, credentials).inspect(|accepted| {
                let copy = |stream: &tls::Stream| stream.socket().as_fd().try_clone_to_owned().unwrap();
                sockets.extend(accepted.as_ref().map(copy).map(std::net::TcpStream::from));
            });
            // Do not wait for open streams: those of the other controllers never end by themselves.
            tokio::select! {
                served = router.serve_with_incoming(incoming) => served.unwrap(),
                () = stopped => {}
            }
            // As the end of a process would. Their tasks outlive the server, and would answer for a restarted one.
            for socket in sockets {
                let _ = socket.shutdown(Shutdown::Both);
            }
        });
        Self { consensus, serving, stop }
    }

    /// Stops like on SIGTERM.
    async fn shut_down(self) {
        self.consensus.shutdown().await;
        self.cut_off().await;
    }

    /// Disappears without telling the others.
    async fn vanish(self) {
        let (raft, log) = (self.consensus.raft.clone(), self.consensus.log.clone());
        self.cut_off().await;
        raft.shutdown().await.unwrap();
        log.close().await;
    }

    async fn cut_off(self) {
        self.stop.cancel();
        self.serving.await.unwrap();
    }
}

struct Cluster {
    folder: tempfile::TempDir,
    authority: Authority,
    members: Vec<Member>,
    /// Number of controllers that created the cluster; the others joined.
    first: usize,
    nodes: Vec<Option<Node>>,
    fakes: FakeReports,
    auto_timing: bool,
}

impl Cluster {
    async fn start() -> Self {
        Self::start_reading(level::NEWEST).await
    }

    /// Starts controllers that report `level` as the highest feature level they support.
    async fn start_reading(level: u32) -> Self {
        Self::start_with(3, level).await
    }

    async fn start_with(count: u64, level: u32) -> Self {
        let mut listeners = Vec::new();
        let mut members = Vec::new();
        for id in 1..=count {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let name = format!("controller-{id}").parse().unwrap();
            members.push(Member { id: ControllerId(id * 1_000), name, grpc: listener.local_addr().unwrap() });
            listeners.push(listener);
        }
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::create().unwrap();
        let fakes = FakeReports { readable: Arc::new(AtomicU32::new(level)), delay: Arc::default() };
        let first = members.len();
        let mut cluster = Self { folder, authority, members, first, nodes: Vec::new(), fakes, auto_timing: true };
        for (at, listener) in listeners.into_iter().enumerate() {
            let node = Node::start(cluster.config(at), listener, cluster.fakes.clone()).await;
            cluster.nodes.push(Some(node));
        }
        cluster
    }

    fn credentials(&self, at: usize) -> Credentials {
        let identity = self.authority.issue(Role::Controller, self.members[at].name.as_str()).unwrap();
        Credentials::new(identity).unwrap()
    }

    fn data_dir(&self, at: usize) -> PathBuf {
        self.folder.path().join(at.to_string())
    }

    fn config(&self, at: usize) -> ConsensusConfig {
        ConsensusConfig {
            id: self.members[at].id,
            name: self.members[at].name.clone(),
            data_dir: self.data_dir(at),
            members: match at < self.first {
                true => self.members[..self.first].to_vec(),
                false => self.running().into_iter().chain([at]).map(|at| self.members[at].clone()).collect(),
            },
            credentials: self.credentials(at),
            timing: Timing::lan(),
            auto_timing: self.auto_timing,
            joins: at >= self.first,
            fixed_addresses: false,
            remembered: Vec::new(),
            was_member: false,
            compaction: Compaction::default(),
        }
    }

    async fn restart(&mut self, at: usize) {
        let address: SocketAddr = self.members[at].grpc;
        let listener = wait_for_port(address).await;
        self.nodes[at] = Some(Node::start(self.config(at), listener, self.fakes.clone()).await);
    }

    fn consensus(&self, at: usize) -> &Consensus {
        &self.nodes[at].as_ref().expect("this node is stopped").consensus
    }

    fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].is_some()).collect()
    }

    /// Waits until all running nodes name the same leader, and it leads.
    async fn leader(&self) -> usize {
        let agreed = || {
            let named = self.running().into_iter().map(|at| self.consensus(at).leadership().borrow().leader);
            let named: Vec<_> = named.collect();
            let first = named.first().copied().flatten()?;
            let at = self.running().into_iter().find(|at| self.consensus(*at).id() == first)?;
            let leads = self.consensus(at).leadership().borrow().leading;
            (leads && named.iter().all(|leader| *leader == Some(first))).then_some(at)
        };
        wait_for("a leader all agree on", agreed).await
    }

    /// Waits until the states of all running nodes contain `apps`.
    async fn all_have(&self, apps: &[&str]) {
        for at in self.running() {
            let mut feed = self.consensus(at).feed();
            let has = async {
                while apps.iter().any(|app| feed.snapshot().app(&name(app)).is_none()) {
                    feed.changed().await;
                }
            };
            timeout(BOUND, has).await.unwrap_or_else(|_| panic!("node {at} never saw {apps:?}"));
        }
    }

    async fn shut_down(mut self) {
        for node in self.nodes.drain(..).flatten() {
            node.shut_down().await;
        }
    }
}

/// The socket of the old server may stay open for a moment.
async fn wait_for_port(address: SocketAddr) -> TcpListener {
    let deadline = Instant::now() + BOUND;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => return listener,
            Err(error) => assert!(Instant::now() < deadline, "{address} is not free: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn wait_for<T>(what: &str, mut found: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + BOUND;
    loop {
        if let Some(value) = found() {
            return value;
        }
        assert!(Instant::now() < deadline, "{what}: not within {BOUND:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn name(app: &str) -> AppName {
    app.parse().unwrap()
}

fn create(app: &str) -> Command {
    CreateApp { name: name(app) }.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_controller_takes_commands_and_all_see_them() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    for (at, app) in ["a", "b", "c"].into_iter().enumerate() {
        let (reply, index) = cluster.consensus(at).proposer().propose(create(app)).await.unwrap();
        assert_eq!(reply, Reply::Done);
        assert!(index > 0);
    }
    cluster.all_have(&["a", "b", "c"]).await;
    let refused = cluster.consensus((leader + 1) % 3).proposer().propose(create("a")).await.unwrap_err();
    assert!(
        matches!(&refused, ProposeError::Rejected(rejected) if rejected.kind == RejectedKind::Conflict),
        "{refused}"
    );

    // A client whose write is acknowledged finds it in the leader's state.
    let (_, index) = cluster.consensus(leader).proposer().propose(create("d")).await.unwrap();
    assert!(cluster.consensus(leader).feed().snapshot().index() >= index);

    let members = cluster.consensus(leader).members();
    let leaders: Vec<_> = members.iter().filter(|member| member.role == "leader").map(|member| member.id).collect();
    assert_eq!(leaders, [cluster.members[leader].id]);
    assert!(members.iter().all(|member| member.matched.is_some()), "{members:?}");
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_or_vanishes_is_replaced_and_nothing_is_lost() {
    let mut cluster = Cluster::start().await;
    let first = cluster.leader().await;
    cluster.consensus(first).proposer().propose(create("before")).await.unwrap();
    let follower = (first + 1) % 3;
    let proposer = cluster.consensus(follower).proposer();

    cluster.nodes[first].take().unwrap().shut_down().await;
    // At once: the proposer finds the new leader by itself.
    proposer.propose(create("after-a-stop")).await.unwrap();
    cluster.restart(first).await;
    cluster.all_have(&["before", "after-a-stop"]).await;

    let second = cluster.leader().await;
    let proposer = cluster.consensus((second + 1) % 3).proposer();
    let term = cluster.consensus(second).leadership().borrow().term;
    cluster.nodes[second].take().unwrap().vanish().await;
    proposer.propose(create("after-a-crash")).await.unwrap();
    let third = cluster.leader().await;
    assert!(cluster.consensus(third).leadership().borrow().term > term);
    cluster.restart(second).await;
    cluster.all_have(&["before", "after-a-stop", "after-a-crash"]).await;
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_with_the_same_key_is_applied_once() {
    let cluster = Cluster::start().await;
    let command = KeyedCommand { key: IdempotencyKey(42), command: create("once") };
    let first = cluster.consensus(0).proposer().propose_stamped(vec![command.clone()]).await.unwrap();
    let second = cluster.consensus(1).proposer().propose_stamped(vec![command]).await.unwrap();
    assert_eq!(first.0, second.0);
    assert!(first.0[0].is_ok() && second.1 > first.1);
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_commands_share_entries() {
    const COMMANDS: u64 = 600;
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let (_, before) = cluster.consensus(leader).proposer().propose(create("first")).await.unwrap();
    let asked = (0..COMMANDS).map(|at| {
        let proposer = cluster.consensus(leader).proposer();
        async move { proposer.propose(create(&format!("app-{at}"))).await.unwrap().1 }
    });
    let last = futures_util::future::join_all(asked).await.into_iter().max().unwrap();
    assert!(last - before < COMMANDS / 10, "{COMMANDS} commands took {} entries", last - before);
    assert_eq!(cluster.consensus(leader).feed().snapshot().apps().count() as u64, COMMANDS + 1);
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_much_for_an_entry_is_refused_with_its_size() {
    let cluster = Cluster::start().await;
    let stamped = |key| KeyedCommand { key: IdempotencyKey(key), command: create("a") };
    let most = MAX_COMMANDS as u128;
    let proposer = cluster.consensus(0).proposer();
    let refused = proposer.propose_stamped((0..=most).map(stamped).collect()).await.unwrap_err();
    assert!(matches!(refused, ProposeError::TooLarge { commands: 1_025, .. }), "{refused}");
    let (outcomes, _) = proposer.propose_stamped((0..most).map(stamped).collect()).await.unwrap();
    assert_eq!(outcomes.len(), MAX_COMMANDS);
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_than_may_wait_is_refused_at_once_and_the_rest_is_applied() {
    // Requests of 300 kB each, in total more than twice as much as may wait. They are few and large because a leader flooded with
    // a quarter of a million small ones loses its leadership here, where three controllers share a process and nothing
    // is optimized. The release binary keeps it.
    const REQUESTS: usize = 32;
    const COMMANDS: usize = 10;
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let proposer = cluster.consensus(leader).proposer();
    proposer.propose(create("a")).await.unwrap();
    let set = BTreeMap::from([("FILL".to_owned(), Secret("x".repeat(30_000)))]);
    let fill = ChangeEnv { app: name("a"), set, unset: Vec::new() };
    let filled = |_| KeyedCommand { key: proposer.fresh_key(), command: fill.clone().into() };
    let asked = (0..REQUESTS).map(|_| proposer.propose_locally((0..COMMANDS).map(filled).collect()));
    let answers = timeout(BOUND, futures_util::future::join_all(asked)).await.expect("an answer to each");
    let busy = answers.iter().filter(|answer| matches!(answer, Err(LocalProposeError::Busy))).count();
    let applied = answers.iter().filter(|answer| answer.is_ok()).count();
    assert!(busy > 0 && applied > 0 && busy + applied == REQUESTS, "{busy} refused, {applied} applied of {REQUESTS}");
    proposer.propose(create("afterwards")).await.unwrap();
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_stopped_and_started_again_know_everything() {
    let mut cluster = Cluster::start().await;
    for app in ["a", "b", "c"] {
        cluster.consensus(0).proposer().propose(create(app)).await.unwrap();
    }
    cluster.all_have(&["a", "b", "c"]).await;
    let term = cluster.consensus(0).leadership().borrow().term;
    for node in &mut cluster.nodes[..3] {
        node.take().unwrap().shut_down().await;
    }
    for at in 0..3 {
        cluster.restart(at).await;
    }
    cluster.all_have(&["a", "b", "c"]).await;
    let leader = cluster.leader().await;
    assert!(cluster.consensus(leader).leadership().borrow().term > term);
    cluster.consensus(leader).proposer().propose(create("d")).await.unwrap();
    cluster.all_have(&["d"]).await;
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_that_was_away_too_long_gets_a_snapshot() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.nodes[away].take().unwrap().shut_down().await;
    for at in 0..40 {
        cluster.consensus(leader).proposer().propose(create(&format!("app-{at}"))).await.unwrap();
    }
    let raft = cluster.consensus(leader).raft.clone();
    let applied = raft.metrics().borrow_watched().last_applied.map(|id| id.index());
    cluster.make_snapshot(leader).await;
    raft.trigger().purge_log(applied.unwrap()).await.unwrap();
    wait_for("a purge", || raft.metrics().borrow_watched().purged.filter(|id| Some(id.index()) >= applied)).await;

    cluster.restart(away).await;
    cluster.all_have(&["app-0", "app-39"]).await;
    let current = cluster.data_dir(away).join("raft/snapshots/current.snapshot");
    assert!(current.exists(), "it caught up without a snapshot");
    let left: Vec<_> = std::fs::read_dir(current.parent().unwrap()).unwrap().collect();
    assert_eq!(left.len(), 1, "{left:?}");

    // It also starts from the snapshot.
    cluster.nodes[away].take().unwrap().shut_down().await;
    cluster.restart(away).await;
    assert!(cluster.consensus(away).feed().snapshot().app(&name("app-39")).is_some());
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pre_vote_against_a_living_leader_is_refused_and_changes_no_term() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let (asked, asker) = ((leader + 1) % 3, (leader + 2) % 3);
    let term = cluster.consensus(asked).leadership().borrow().term;
    let network = Network::new(cluster.members[asker].id.0, cluster.credentials(asker), Default::default());
    let peer = types::Peer { name: cluster.members[asked].name.clone(), grpc: cluster.members[asked].grpc };
    let mut network_of = network.clone();
    let mut connection =
        openraft::RaftNetworkFactory::new_client(&mut network_of, cluster.members[asked].id.0, &peer).await;
    let last = cluster.consensus(asker).raft.metrics().borrow_watched().last_applied;
    let ballot = || {
        let leader_id = RaftLeaderId::new(term + 5, cluster.members[asker].id.0);
        VoteRequest::new(Vote::from_leader_id(leader_id, false), last)
    };
    let voted = connection.pre_vote(ballot(), RPCOption::new(BOUND)).await.unwrap();
    assert!(!voted.vote_granted);
    assert_eq!(cluster.consensus(asked).raft.metrics().borrow_watched().current_term, term);

    // A controller that cannot be reached has not granted the pre-vote.
    let nobody = types::Peer { name: "nobody".parse().unwrap(), grpc: ([127, 0, 0, 1], 1).into() };
    let mut connection = openraft::RaftNetworkFactory::new_client(&mut network_of, 77, &nobody).await;
    assert!(connection.pre_vote(ballot(), RPCOption::new(BOUND)).await.is_err());

    // A message for another controller is refused: addresses may be taken over.
    let mut connection = openraft::RaftNetworkFactory::new_client(&mut network_of, 77, &peer).await;
    let error = connection.vote(ballot(), RPCOption::new(BOUND)).await.unwrap_err();
    assert!(error.to_string().contains("the message is for c77"), "{error}");
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_controllers_may_speak_raft() {
    let cluster = Cluster::start().await;
    let agent = Credentials::new(cluster.authority.issue(Role::Agent, "host-1").unwrap()).unwrap();
    let channel = rpc::channel(cluster.members[0].grpc, Role::Controller, &agent).unwrap();
    let mut client = RaftClient::new(channel);
    let message = || RaftMessage { body: Default::default() };
    let refusals = [
        client.vote(message()).await.unwrap_err(),
        client.pre_vote(message()).await.unwrap_err(),
        client.transfer_leader(message()).await.unwrap_err(),
        client.append(tokio_stream::iter([message()])).await.unwrap_err(),
        client.snapshot(tokio_stream::iter([message()])).await.unwrap_err(),
    ];
    assert!(refusals.iter().all(|status| status.code() == Code::PermissionDenied), "{refusals:?}");
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_get_their_own_answers_also_after_a_refusal_and_after_one_that_was_given_up() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    cluster.consensus(leader).proposer().propose(create("shop")).await.unwrap();
    cluster.all_have(&["shop"]).await;
    let peer = types::Peer { name: cluster.members[follower].name.clone(), grpc: cluster.members[follower].grpc };
    let metrics = cluster.consensus(follower).raft.metrics().borrow_watched().clone();
    let mut network = Network::new(cluster.members[leader].id.0, cluster.credentials(leader), Default::default());
    let target = cluster.members[follower].id.0;
    let mut connection = openraft::RaftNetworkFactory::new_heartbeat_client(&mut network, target, &peer).await;
    let outdated = Vote::from_leader_id(RaftLeaderId::new(0, cluster.members[leader].id.0), true);
    let mut is_accepted = async |vote| {
        let request = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let answers = connection.stream_append(futures_util::stream::iter([request]), RPCOption::new(BOUND)).await;
        let answers: Vec<_> = timeout(BOUND, answers.unwrap().collect()).await.unwrap();
        let [Ok(answer)] = answers.as_slice() else { panic!("{answers:?}") };
        answer.is_ok()
    };
    assert!(is_accepted(metrics.vote).await);
    assert!(is_accepted(metrics.vote).await);
    assert!(!is_accepted(outdated).await);
    assert!(is_accepted(metrics.vote).await);
    // The answer can come within the first poll, if this thread loses the processor.
    assert!((0..100).any(|_| futures_util::FutureExt::now_or_never(is_accepted(metrics.vote)).is_none()));
    assert!(!is_accepted(outdated).await, "this is the answer to the heartbeat before");
    cluster.shut_down().await;
}

/// The key of one controller gives access to that controller only, not to all of them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_cannot_vote_or_lead_with_the_id_of_another() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let (asked, imposter) = ((leader + 1) % 3, (leader + 2) % 3);
    let of = |at: usize| cluster.members[at].id.0;
    let peer = types::Peer { name: cluster.members[asked].name.clone(), grpc: cluster.members[asked].grpc };
    let metrics = cluster.consensus(asked).raft.metrics();
    let (term, last) = (metrics.borrow_watched().current_term, metrics.borrow_watched().last_applied);
    let vote = |node, committed| Vote::from_leader_id(RaftLeaderId::new(term + 5, node), committed);
    let option = || RPCOption::new(BOUND);
    // As the leader, and under its own id with a message of the leader's.
    for says in [of(leader), of(imposter)] {
        let mut network = Network::new(says, cluster.credentials(imposter), Default::default());
        let mut connection = openraft::RaftNetworkFactory::new_client(&mut network, of(asked), &peer).await;
        let ballot = || VoteRequest::new(vote(of(leader), false), last);
        let mut refusals = vec![
            connection.pre_vote(ballot(), option()).await.unwrap_err().to_string(),
            connection.vote(ballot(), option()).await.unwrap_err().to_string(),
        ];
        let transfer = TransferLeaderRequest::new(vote(of(leader), true), of(asked), last);
        refusals.push(connection.transfer_leader(transfer, option()).await.unwrap_err().to_string());
        let entries = AppendEntriesRequest {
            vote: vote(of(leader), true),
            prev_log_id: last,
            entries: Vec::new(),
            leader_commit: last,
        };
        let entries = futures_util::stream::iter([entries]);
        let answers = connection.stream_append(entries, option()).await.unwrap();
        let answers: Vec<_> = timeout(BOUND, answers.collect()).await.expect("the stream ends");
        assert_eq!(answers.len(), 1, "{answers:?}");
        refusals.push(answers[0].as_ref().unwrap_err().to_string());
        for refusal in refusals {
            assert!(refusal.contains("may only use its own id"), "{refusal}");
        }
    }
    assert_eq!(metrics.borrow_watched().current_term, term, "nobody has heard of another term");
    assert_eq!(cluster.leader().await, leader);
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_nobody_leads() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    for at in [(leader + 1) % 3, (leader + 2) % 3] {
        cluster.nodes[at].take().unwrap().vanish().await;
    }
    let leadership = cluster.consensus(leader).leadership();
    wait_for("the leader notices", || leadership.borrow().leader.is_none().then_some(())).await;
    assert!(!leadership.borrow().leading);
    cluster.shut_down().await;
}

/// Loses the database of a store.
fn lose_database(data_dir: &Path) {
    std::fs::remove_file(data_dir.join("raft/log/db")).unwrap();
}

/// The log is intact, but nobody can say whose it is.
fn damage_identity(data_dir: &Path) {
    std::fs::write(data_dir.join("raft/identity"), b"nonsense").unwrap();
}

/// Changes one byte in the middle of the snapshot.
fn damage_snapshot(data_dir: &Path) {
    let path = data_dir.join("raft/snapshots/current.snapshot");
    let mut bytes = std::fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&path, bytes).unwrap();
}

/// The names and ids of the voters, as `at` knows them.
fn voters(cluster: &Cluster, at: usize) -> Vec<(String, ControllerId)> {
    let members = cluster.consensus(at).members();
    let voters = members.into_iter().filter(|member| member.role != "learner");
    voters.map(|member| (member.name.to_string(), member.id)).collect()
}

impl Cluster {
    /// Makes `at` write a snapshot of everything that it has applied, and waits until it is in place.
    async fn make_snapshot(&self, at: usize) {
        let raft = self.consensus(at).raft.clone();
        let applied = raft.metrics().borrow_watched().last_applied.map(|id| id.index());
        raft.trigger().snapshot().await.unwrap();
        wait_for("a snapshot", || raft.metrics().borrow_watched().snapshot.filter(|id| Some(id.index()) >= applied))
            .await;
    }

    /// Starts `at`, whose store is lost, with an empty store and a new id, and waits until that id is a member.
    async fn come_back(&mut self, at: usize, config: ConsensusConfig) {
        let grpc = self.members[at].grpc;
        let loss = Consensus::start(config.clone()).await.err().expect("a lost store does not start");
        assert!(loss.is_data_loss(), "{loss}");
        let started = timeout(BOUND, rejoin::start_with_new_id(config.clone(), grpc, loss));
        let started = started.await.expect("the others allow it").unwrap();
        let listener = wait_for_port(grpc).await;
        self.nodes[at] = Some(Node::serve(config.credentials, started, listener, self.fakes.clone()));
        assert!(self.consensus(at).is_replacement());
        timeout(BOUND, rejoin::replace_old_id(self.consensus(at), grpc)).await.expect("in time").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_whose_store_is_lost_votes_again_under_a_new_id() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    cluster.consensus(leader).proposer().propose(create("before")).await.unwrap();
    let losses: [fn(&Path); 4] = [lose_database, lose_database, damage_identity, damage_snapshot];
    for (round, lose) in losses.into_iter().enumerate() {
        // First a follower, then the leader.
        let leader = cluster.leader().await;
        let lost = if round == 0 { (leader + 1) % 3 } else { leader };
        let before = voters(&cluster, leader);
        cluster.make_snapshot(lost).await;
        cluster.nodes[lost].take().unwrap().vanish().await;
        lose(&cluster.data_dir(lost));

        cluster.come_back(lost, cluster.config(lost)).await;
        wait_until_voters(&cluster, lost, &before).await;

        let new = cluster.consensus(lost).id();
        assert!(before.iter().all(|(_, id)| *id != new), "an id is never used again");
        let app = format!("after-{round}");
        cluster.consensus(lost).proposer().propose(create(&app)).await.unwrap();
        cluster.all_have(&["before", &app]).await;
    }
    // The new ids count for a majority: one more controller may vanish.
    let leader = cluster.leader().await;
    cluster.nodes[leader].take().unwrap().vanish().await;
    let next = cluster.leader().await;
    cluster.consensus(next).proposer().propose(create("one-less")).await.unwrap();
    cluster.shut_down().await;
}

/// Waits until all controllers see three voters, with the new id of `at` and without its old one.
async fn wait_until_voters(cluster: &Cluster, at: usize, before: &[(String, ControllerId)]) {
    let (name, new) = (cluster.members[at].name.to_string(), cluster.consensus(at).id());
    let old = before.iter().find(|(of, _)| *of == name).map(|(_, id)| *id);
    let replaced = || {
        let seen: Vec<_> = cluster.running().into_iter().map(|node| voters(cluster, node)).collect();
        let right = |voters: &Vec<(String, ControllerId)>| {
            let has = |id| voters.iter().any(|(_, voter)| *voter == id);
            voters.len() == 3 && has(new) && old.is_none_or(|old| !has(old))
        };
        seen.iter().all(right).then_some(())
    };
    wait_for("the new id to vote in the place of the old", replaced).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_does_not_give_up_its_stores() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    cluster.consensus(leader).proposer().propose(create("kept")).await.unwrap();
    let lost = [leader, (leader + 1) % 3];
    for at in lost {
        cluster.nodes[at].take().unwrap().vanish().await;
        lose_database(&cluster.data_dir(at));
    }
    for at in lost {
        let config = cluster.config(at);
        let loss = Consensus::start(config.clone()).await.err().expect("a lost store does not start");
        // Long enough for several rounds of asking the remaining controller.
        let waiting =
            timeout(Duration::from_secs(3), rejoin::start_with_new_id(config.clone(), config.members[at].grpc, loss));
        assert!(waiting.await.is_err(), "it must wait for a person");
        assert!(cluster.data_dir(at).join("raft/identity").exists(), "nothing is set aside");
    }
    cluster.shut_down().await;
}

/// As after a power failure that neither disk survived: each was heard a moment ago, so each would count as alive for
/// the other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_that_lose_their_stores_at_once_do_not_both_set_them_aside() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    cluster.consensus(leader).proposer().propose(create("kept")).await.unwrap();
    let lost = [(leader + 1) % 3, (leader + 2) % 3];
    for at in lost {
        cluster.nodes[at].take().unwrap().vanish().await;
    }
    let queue = cluster.consensus(leader).membership();
    for at in lost {
        let reply = rejoin::answer(&queue, &cluster.members[at].name, RejoinRequest::May).await.into_inner();
        assert!(!matches!(reply, RejoinReply::Yes), "nobody would be left who has a majority: {reply:?}");
    }
    cluster.shut_down().await;
}

fn label(value: &str) -> Command {
    let set = [("l".into(), value.into())].into_iter().collect();
    ChangeLabels { app: name("a"), set, unset: Vec::new() }.into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_linearizable_read_of_any_controller_sees_what_was_written_through_another() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    cluster.consensus(0).proposer().propose(create("a")).await.unwrap();
    for round in 0..10_usize {
        let (writer, reader) = (round % 3, (round + 1) % 3);
        let (_, written) = cluster.consensus(writer).proposer().propose(label(&round.to_string())).await.unwrap();
        let index = cluster.consensus(reader).reads().index().await.unwrap();
        assert!(index >= written, "{index} is before {written}");
    }
    // Alone it must not claim to lead.
    for at in (0..3).filter(|at| *at != leader) {
        cluster.nodes[at].take().unwrap().vanish().await;
    }
    let refused = cluster.consensus(leader).reads().index().await.unwrap_err();
    assert!(refused.to_string().contains("consistency=stale"), "{refused}");
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_accepts_no_command_while_a_member_is_older_than_the_previous_version() {
    let cluster = Cluster::start_reading(level::OLDEST - 1).await;
    let leader = cluster.leader().await;
    let follower = cluster.consensus((leader + 1) % 3).proposer();
    let refused = follower.propose(create("a")).await.unwrap_err().to_string();
    assert!(refused.contains("older than the previous version"), "{refused}");
    assert_eq!(cluster.consensus(leader).feed().snapshot().feature_level(), level::FIRST);
    cluster.fakes.readable.store(level::NEWEST, Ordering::Relaxed);
    let (_, index) = follower.propose(create("a")).await.unwrap();
    assert_eq!(cluster.consensus(leader).feed().at(index).await.feature_level(), level::NEWEST);
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_an_older_version_is_migrated_once_no_older_machine_runs() {
    let cluster = Cluster::start_reading(level::OLDEST - 1).await;
    let leader = cluster.consensus(cluster.leader().await);
    let (_, index) = leader.proposer().propose(RaiseFeatureLevel { to: 2 }.into()).await.unwrap();
    let mut feed = leader.feed();
    feed.at(index).await;
    let older_member = leader.levels().check_older_members().await.unwrap_err();
    assert!(older_member.contains("Stop Pontoon on all machines"), "{older_member}");
    assert!(!older_member.contains(pontoon_model::version::VERSION), "{older_member}");

    cluster.fakes.readable.store(level::NEWEST, Ordering::Relaxed);
    let refusal = async || leader.proposer().propose(create("a")).await.unwrap_err().to_string();
    let named = async { while !refusal().await.contains("host attic runs a Pontoon older than") {} };
    let connecting = async {
        loop {
            (0..3).for_each(|at| cluster.consensus(at).levels().note_older_machine("host attic".into()));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        named = tokio::time::timeout(2 * BOUND, named) => named.expect("the host is named"),
        never = connecting => never,
    }
    assert_eq!(feed.snapshot().feature_level(), 2);

    let migrated = async { while feed.changed().await.feature_level() < level::OLDEST {} };
    tokio::time::timeout(2 * BOUND, migrated).await.expect("the migration");
    leader.proposer().propose(create("a")).await.unwrap();
    assert_eq!(feed.snapshot().feature_level(), level::OLDEST);
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_upgrade_the_feature_level_stays_until_it_is_raised_by_hand() {
    let cluster = Cluster::start_reading(level::OLDEST).await;
    let leader = cluster.leader().await;
    let follower = cluster.consensus((leader + 1) % 3);
    follower.proposer().propose(create("a")).await.unwrap();
    let (_, index) = follower.proposer().propose(label("x")).await.unwrap();
    assert_eq!(follower.feed().at(index).await.feature_level(), level::OLDEST);
    let refused = follower.levels().raise_now().await.unwrap_err().to_string();
    assert!(refused.contains("stays 7: held back by controller"), "{refused}");

    cluster.fakes.readable.store(level::NEWEST, Ordering::Relaxed);
    // It waits for longer than the leader does between two checks.
    let newer = pontoon_core::command::AwaitDomain { app: name("a"), domain: "a.example".parse().unwrap() };
    let refused = follower.proposer().propose(newer.into()).await.unwrap_err().to_string();
    assert!(refused.contains("the cluster is at 7") && refused.contains("upgrade --finalize"), "{refused}");
    for _ in 0..2 {
        let index = follower.levels().raise_now().await.unwrap();
        assert_eq!(follower.feed().at(index).await.feature_level(), level::NEWEST);
    }

    // Only the others are upgraded once more.
    cluster.fakes.readable.store(level::NEWEST + 1, Ordering::Relaxed);
    let refused = follower.levels().raise_now().await.unwrap_err().to_string();
    assert!(refused.contains(&format!("supports level {})", level::NEWEST)), "{refused}");
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_was_slow_on_its_way_gets_a_new_key_and_is_applied() {
    let cluster = Cluster::start().await;
    let leader = cluster.leader().await;
    let proposer = cluster.consensus(leader).proposer();
    // Enough entries that old answers are forgotten.
    let entries = pontoon_core::state::KEPT / MAX_COMMANDS + 2;
    for _ in 0..entries {
        let refused = |_| KeyedCommand { key: proposer.fresh_key(), command: DestroyApp { name: name("none") }.into() };
        proposer.propose_stamped((0..MAX_COMMANDS).map(refused).collect()).await.unwrap();
    }
    assert!(cluster.consensus(leader).feed().snapshot().answers_forgotten_upto() > 1);
    for at in 0..3 {
        let old = KeyedCommand { key: IdempotencyKey::born(0, at as u64), command: create(&format!("late-{at}")) };
        let (outcomes, _) = cluster.consensus(at).proposer().propose_stamped(vec![old]).await.unwrap();
        assert_eq!(outcomes, [Ok(Reply::Done)]);
    }
    cluster.shut_down().await;
}
