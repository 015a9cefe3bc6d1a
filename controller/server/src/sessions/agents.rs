//! The gRPC service for agents: a session registers the host, receives heartbeats and reports, and sends the host's
//! assignment.

use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use pontoon_consensus::{Health, Leadership, Levels, Peers, Proposer, Reads, StateFeed};
use pontoon_core::view::{self, internal_names};
use pontoon_core::{KeyedCommand, State, command, level};
use pontoon_kit::{CancellationToken, Peer, Role, next_tick, rpc};
use pontoon_model::{HostName, MachineRole, Place, RuntimeKind, wire};
use pontoon_proto::services::Agents;
use pontoon_proto::{
    AgentDirective, AgentHello, AgentMessage, AppList, BalancerSources, BlobPart, BlobRequest, BlobStored, LogChunk,
    LogPushed, TerminalPart, TunnelAnswer, TunnelPart, session,
};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::agent_blobs::{self, BlobAccess};
use super::clones::Newcomer;
use super::directory::Outbox;
use super::known;
use super::reports::PendingReports;
use super::runtimes::{self, RuntimesFeed};
use super::usage::UsageReports;
use super::{
    AgentDirectory, BalancerSourcesFeed, ConnectedMachines, ControllersFeed, Heartbeats, LEAVE_GRACE, Logs,
    OUTBOX_CAPACITY, SESSION_TIMEOUT, Terminals, Tunnels, key_of, members, peering, push_trust, sources,
    wait_until_leaderless,
};
use crate::blobs::{BlobStore, Fetcher, Replicator};
use crate::sealing::SealingKeys;
use crate::trust::TrustUpdates;

const REPLACED: &str = "a newer session of this host replaces this one";
const ROOM_POLL: Duration = Duration::from_secs(1);

/// The gRPC service for agents.
#[derive(Clone)]
pub struct AgentsService {
    /// The state that assignments are made from.
    pub feed: StateFeed,
    /// Confirms that the state is up to date before a blob is refused.
    pub reads: Reads,
    /// Addresses of the controllers.
    pub controllers: ControllersFeed,
    /// Addresses that balancers connect from.
    pub balancer_sources: BalancerSourcesFeed,
    pub runtimes: RuntimesFeed,
    pub proposer: Proposer,
    pub levels: Levels,
    pub id: pontoon_model::ControllerId,
    pub peers: Peers,
    pub leadership: watch::Receiver<Leadership>,
    pub health: Health,
    pub directory: AgentDirectory,
    pub connected: ConnectedMachines,
    pub heartbeats: Heartbeats,
    pub logs: Logs,
    pub terminals: Terminals,
    pub tunnels: Tunnels,
    pub store: BlobStore,
    /// Fetches blobs that this controller lacks.
    pub fetcher: Fetcher,
    /// Stores bundles on a majority.
    pub replicator: Replicator,
    /// Receives what the hosts use.
    pub usage: UsageReports,
    /// Decrypts the values of environments.
    pub sealing: SealingKeys,
    pub shutdown: CancellationToken,
}

type RpcResult<T> = Result<Response<T>, Status>;
type BoxStream<T> = std::pin::Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Agents for AgentsService {
    type SessionStream = session::Directives<AgentDirective>;
    type GetBlobStream = BoxStream<BlobPart>;
    type TunnelStream = TunnelAnswer;
    type TerminalStream = ReceiverStream<Result<TerminalPart, Status>>;

    async fn session(&self, request: Request<Streaming<AgentMessage>>) -> RpcResult<Self::SessionStream> {
        let peer = rpc::caller(&request, Role::Agent)?;
        let trust_updates = TrustUpdates::new(MachineRole::Agent, &peer.id, key_of(&request));
        let level = super::level_of(&self.levels, "host", &peer, request.metadata())?;
        let (outbox, receiver) = mpsc::channel(OUTBOX_CAPACITY);
        let service = self.clone();
        pontoon_kit::spawn(async move {
            let ended = tokio::select! {
                ended = service.serve(&peer, trust_updates, (request, level), &outbox) => ended,
                () = service.shutdown.cancelled() => Err(Status::unavailable("this controller is stopping")),
            };
            if let Err(status) = ended {
                tracing::info!(agent = %peer.id, reason = status.message(), "the session is closing");
                // If the outbox is full or closed, nobody reads the reason.
                let _ = outbox.try_send(Err(status));
            }
        });
        Ok(session::response(receiver, level))
    }

    async fn get_blob(&self, request: Request<BlobRequest>) -> RpcResult<Self::GetBlobStream> {
        let peer = rpc::caller(&request, Role::Agent)?;
        let (headers, _, BlobRequest { digest }) = request.into_parts();
        let access = self.blob_access(&peer);
        if let Some(answer) = access.answer(&headers, &digest).await? {
            return Ok(answer);
        }
        access.check_read(&digest).await?;
        Ok(Response::new(agent_blobs::get(&self.fetcher, &self.store, &digest).await?))
    }

    async fn put_blob(&self, request: Request<Streaming<BlobPart>>) -> RpcResult<BlobStored> {
        let peer = rpc::caller(&request, Role::Agent)?;
        self.blob_access(&peer).check_write().await?;
        agent_blobs::put(&self.store, &self.replicator, request.into_inner()).await.map(Response::new)
    }

    async fn push_log(&self, request: Request<Streaming<LogChunk>>) -> RpcResult<LogPushed> {
        let peer = rpc::caller(&request, Role::Agent)?;
        let pushed = tokio::select! {
            pushed = self.logs.accept(&peer.id, request.into_inner()) => pushed?,
            () = self.shutdown.cancelled() => return Err(Status::unavailable("this controller is stopping")),
        };
        Ok(Response::new(pushed))
    }

    async fn terminal(&self, request: Request<Streaming<TerminalPart>>) -> RpcResult<Self::TerminalStream> {
        let peer = rpc::caller(&request, Role::Agent)?;
        self.terminals.accept(&peer.id, request.into_inner()).await.map(Response::new)
    }

    async fn tunnel(&self, request: Request<Streaming<TunnelPart>>) -> RpcResult<TunnelAnswer> {
        let peer = rpc::caller(&request, Role::Agent)?;
        self.tunnels.answer(&peer, request.into_inner(), self.shutdown.clone()).await
    }

    async fn deleted_apps(&self, request: Request<AppList>) -> RpcResult<AppList> {
        rpc::caller(&request, Role::Agent)?;
        let mut apps = request.into_inner().apps;
        // An app that this controller does not know yet exists.
        let state = self.newest_state().await?;
        apps.retain(|app| state.app(app).is_none());
        Ok(Response::new(AppList { apps }))
    }
}

impl AgentsService {
    /// The state with everything that has been committed.
    pub(super) async fn newest_state(&self) -> Result<Arc<State>, Status> {
        let index = self.reads.index().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let newest = timeout(SESSION_TIMEOUT, self.feed.at(index)).await;
        newest.map_err(|_| Status::unavailable("this controller is behind the others"))
    }

    fn blob_access<'a>(&'a self, peer: &'a Peer) -> BlobAccess<'a> {
        BlobAccess { host: &peer.id, feed: &self.feed, reads: &self.reads }
    }

    async fn serve(
        &self,
        peer: &Peer,
        trust_updates: TrustUpdates,
        (request, level): (Request<Streaming<AgentMessage>>, u32),
        outbox: &Outbox,
    ) -> Result<(), Status> {
        let address = rpc::anybody(&request).and_then(|caller| caller.address()).map(|ip| ip.to_canonical());
        let mut inbound = request.into_inner();
        let hello = read_hello(peer, &mut inbound).await?;
        let is_privileged = hello.facts.privileged;
        let newcomer = Newcomer {
            host: &hello.host,
            incarnation: hello.incarnation,
            instance: hello.facts.instance,
            address,
            is_known_clone: hello.is_clone,
        };
        // First, because a session replaces the one that the host has.
        tokio::select! {
            admitted = self.admit(&newcomer) => admitted?,
            () = outbox.closed() => return Ok(()),
        }
        let _connected = self.connected.register(MachineRole::Agent, &peer.id, hello.version.clone());
        let guard = self.directory.register(hello.host.clone(), outbox.clone(), is_privileged);
        let reports = Arc::new(PendingReports::default());
        let (open_ports, reported) = watch::channel(None);
        let (members, members_reported) = watch::channel(None);
        let mut receiving = std::pin::pin!(self.receive(&hello, &mut inbound, &reports, &open_ports, &members));
        if self.leads_with_full_disk() {
            // The host cannot be registered. But its logs may say what has filled the disk, and its heartbeats that it is up.
            tokio::select! {
                ended = &mut receiving => return ended,
                () = guard.replaced.cancelled() => return Err(Status::aborted(REPLACED)),
                () = async { while self.leads_with_full_disk() { next_tick(ROOM_POLL).await } } => {}
            }
        }
        let takes_orders = !self.has_newer_orders(&hello).await?;
        // Read once: the feature level can rise while the registration is being committed.
        let cluster_level = self.feed.look(State::feature_level).max(level::OLDEST);
        let index = self.register(&hello, cluster_level).await?;
        tracing::info!(host = %hello.host, site = %hello.site, incarnation = %hello.incarnation, "an agent is connected");
        let update = |state: &State, why: &Option<String>| sources::open_ports_update(state, &hello.host, why);
        tokio::select! {
            ended = receiving => ended,
            () = peering::keep_recorded(&self.feed, &self.proposer, members_reported, |state, reports| members::update(state, &hello, reports)) => Ok(()),
            ended = self.push_balancer_sources(index, level, outbox) => ended,
            () = peering::keep_recorded(&self.feed, &self.proposer, reported, update) => Ok(()),
            ended = self.push_assignments(&hello, level, index, outbox), if takes_orders => ended,
            ended = push_trust(self.feed.trust(), trust_updates, outbox, AgentDirective::Trust) => ended,
            ended = self.push_internal(&hello.host, index, outbox), if is_privileged && takes_orders => ended,
            ended = self.push_controllers(outbox) => ended,
            ended = runtimes::push(self.runtimes.clone(), outbox) => ended,
            ended = self.register_after_upgrades(&hello, cluster_level) => ended,
            ended = reports.commit_all(&hello, index, &self.proposer, &self.feed, &self.sealing) => Err(ended),
            () = guard.replaced.cancelled() => Err(Status::aborted(REPLACED)),
            () = wait_until_leaderless(self.leadership.clone()) => {
                // The session ends whether the agent reads this or not.
                let _ = outbox.try_send(Ok(AgentDirective::Reconnect));
                tokio::time::sleep(LEAVE_GRACE).await;
                Err(Status::unavailable("this controller has no leader"))
            }
        }
    }

    /// Whether the host has seen a newer state than this one. It then keeps what it runs, until a person has chosen.
    async fn has_newer_orders(&self, hello: &AgentHello) -> Result<bool, Status> {
        let place = Place::Host(hello.host.clone());
        let is_older = |state: &State| {
            let host = state.host(&hello.host).filter(|host| !host.is_shut_out());
            host.is_some_and(|host| host.generation < hello.generation)
        };
        if self.feed.look(is_older) && is_older(&*self.newest_state().await?) {
            let noted = self.proposer.propose(command::NoteNewerPlace { place }.into()).await;
            return noted.map(|_| true).map_err(|error| Status::unavailable(error.to_string()));
        }
        Ok(self.feed.look(|state| state.serial_of(&place).is_newer))
    }

    /// That lasts only if no other controller can lead, as on a single server.
    fn leads_with_full_disk(&self) -> bool {
        self.leadership.borrow().leading && self.health.disk_full().is_some()
    }

    /// Registers the host with the facts that the cluster's level has; returns the log index at which the state has this start of the
    /// agent.
    async fn register(&self, hello: &AgentHello, cluster_level: u32) -> Result<u64, Status> {
        let register = command::RegisterHost {
            name: hello.host.clone(),
            site: hello.site.clone(),
            incarnation: hello.incarnation,
            capacity: hello.capacity,
            runtime: if hello.no_memory_limits { RuntimeKind::UnlimitedDocker } else { hello.runtime },
        };
        let (host, incarnation) = (hello.host.clone(), hello.incarnation);
        let describe = command::DescribeHost { host, incarnation, facts: hello.facts.clone() };
        let describe = wire::downgrade(describe, cluster_level).map_err(internal_error)?;
        // In one entry, so that no servo is placed on the host before its architecture is known.
        let commands = [register.into(), describe.into()];
        let stamped = commands.map(|command| KeyedCommand { key: self.proposer.fresh_key(), command }).into();
        let refused = |why: String| Status::unavailable(format!("the host cannot be registered: {why}"));
        let proposed = timeout(SESSION_TIMEOUT, self.proposer.propose_stamped(stamped)).await;
        let (outcomes, index) = proposed
            .map_err(|_| refused("no leader answered in time".into()))?
            .map_err(|error| refused(error.to_string()))?;
        outcomes.into_iter().try_for_each(|outcome| outcome.map(drop)).map_err(|rejected| refused(rejected.message))?;
        Ok(index)
    }

    /// Registers the host again whenever the cluster reaches a level that has more facts about it.
    async fn register_after_upgrades(&self, hello: &AgentHello, mut registered_at: u32) -> Result<(), Status> {
        let mut feed = self.feed.clone();
        while registered_at < wire::level_of(&AgentMessage::Hello(hello.clone())) {
            let mut level = self.feed.look(State::feature_level);
            while level <= registered_at {
                level = feed.changed().await.feature_level();
            }
            self.register(hello, level).await?;
            registered_at = level;
        }
        std::future::pending().await
    }

    async fn receive(
        &self,
        hello: &AgentHello,
        inbound: &mut Streaming<AgentMessage>,
        reports: &PendingReports,
        open_ports: &watch::Sender<Option<Option<String>>>,
        members: &watch::Sender<Option<members::Reports>>,
    ) -> Result<(), Status> {
        while let Some(message) = inbound.message().await? {
            // Reports become commands, which every controller must be able to read.
            match wire::downgrade(message, self.feed.look(State::feature_level)).map_err(internal_error)? {
                AgentMessage::Heartbeat(heartbeat) => {
                    self.heartbeats.note_agent(&hello.host, hello.incarnation, heartbeat)
                }
                AgentMessage::Servos(changed) => reports.add_servos(changed).map_err(Status::resource_exhausted)?,
                AgentMessage::BuildEnded { report, facts } => {
                    reports.add_build(report, facts).map_err(Status::resource_exhausted)?
                }
                AgentMessage::OpenPorts { why } => drop(open_ports.send_replace(Some(why))),
                AgentMessage::Usage { usage } => self.usage.record(&hello.host, usage),
                AgentMessage::Members(reports) => drop(members.send_replace(Some(reports))),
                AgentMessage::Build(_) => return Err(Status::invalid_argument("a build's report without its facts")),
                AgentMessage::Hello(_) => return Err(Status::invalid_argument("a second Hello in one session")),
            }
        }
        tracing::info!(host = %hello.host, "the agent closed its session");
        Ok(())
    }

    /// Sends the controllers' addresses, at once and at every change.
    async fn push_controllers(&self, outbox: &Outbox) -> Result<(), Status> {
        let mut feed = self.controllers.clone();
        loop {
            let known = known::next_list(&mut feed).await;
            let pushed = outbox.send_timeout(Ok(AgentDirective::Controllers { known }), SESSION_TIMEOUT).await;
            pushed.map_err(|_| Status::deadline_exceeded("the agent does not read the controllers' addresses"))?;
            if feed.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Sends the addresses that balancers connect from, once the list is complete, and at every change.
    async fn push_balancer_sources(&self, index: u64, agent_level: u32, outbox: &Outbox) -> Result<(), Status> {
        // The agent may have a newer list from another controller.
        self.feed.at(index).await;
        let mut feed = self.balancer_sources.clone();
        loop {
            let newest = feed.borrow_and_update().clone();
            if let Some(sources) = newest {
                let sources = wire::downgrade(BalancerSources::clone(&sources), agent_level).map_err(internal_error)?;
                let sources = AgentDirective::Sources(sources);
                let pushed = outbox.send_timeout(Ok(sources), SESSION_TIMEOUT).await;
                pushed.map_err(|_| Status::deadline_exceeded("the agent does not read the balancers' addresses"))?;
            }
            if feed.changed().await.is_err() {
                // The controller is stopping; sessions end with it.
                return std::future::pending().await;
            }
        }
    }

    /// Sends where the host's internal names lead, at once and at every change.
    async fn push_internal(&self, host: &HostName, index: u64, outbox: &Outbox) -> Result<(), Status> {
        let (mut feed, mut sent) = (self.feed.clone(), None);
        let mut state = feed.at(index).await;
        loop {
            let (table, version) = (internal_names::table(&state, host), state.plan_version());
            if sent.as_ref() != Some(&table) {
                let pushed = outbox.send_timeout(Ok(AgentDirective::Internal(table.clone())), SESSION_TIMEOUT).await;
                pushed.map_err(|_| Status::deadline_exceeded("the agent does not read its internal names"))?;
                sent = Some(table);
            }
            // So all controllers together compute at most 1,000 tables a second.
            tokio::time::sleep(Duration::from_millis(state.host_count() as u64)).await;
            while state.plan_version() == version {
                state = feed.changed().await;
            }
        }
    }

    /// Sends the assignment at once and whenever it changes. Waits for `index` first: the agent may have that state
    /// from another controller.
    async fn push_assignments(
        &self,
        AgentHello { host, incarnation, .. }: &AgentHello,
        agent_level: u32,
        index: u64,
        outbox: &Outbox,
    ) -> Result<(), Status> {
        let mut feed = self.feed.clone();
        let (mut state, mut sent) = (feed.snapshot(), None);
        loop {
            if state.index() >= index {
                let Some(row) = state.host(host) else {
                    return Err(Status::not_found("the host was removed from the cluster"));
                };
                if row.incarnation > *incarnation {
                    return Err(Status::aborted("a later start of this host's agent has registered"));
                }
                if sent != Some(row.generation) {
                    let assignment = view::assignment(&state, host, |place, value| self.sealing.open_one(place, value));
                    // The agent keeps its assignment and connects to another controller.
                    let assignment = assignment.map_err(|error| {
                        tracing::error!(%host, "{error}");
                        Status::unavailable(error.to_string())
                    })?;
                    let level = agent_level.min(assignment.level);
                    let assignment = AgentDirective::Assignment(assignment.for_level(level).map_err(internal_error)?);
                    let pushed = outbox.send_timeout(Ok(assignment), SESSION_TIMEOUT).await;
                    pushed.map_err(|_| Status::deadline_exceeded("the agent does not read its assignment"))?;
                    sent = Some(row.generation);
                }
            }
            state = feed.changed().await;
        }
    }
}

fn internal_error(error: wire::WireError) -> Status {
    Status::internal(error.to_string())
}

async fn read_hello(peer: &Peer, inbound: &mut Streaming<AgentMessage>) -> Result<AgentHello, Status> {
    let first =
        timeout(SESSION_TIMEOUT, inbound.message()).await.map_err(|_| Status::deadline_exceeded("no Hello in time"))?;
    let Some(AgentMessage::Hello(hello)) = first? else {
        return Err(Status::invalid_argument("the first message of a session must be Hello"));
    };
    if peer.id != hello.host.as_str() {
        return Err(Status::permission_denied(format!(
            "the certificate belongs to {}, not to {}: an agent may only act for its own host",
            peer.id, hello.host
        )));
    }
    Ok(hello)
}
