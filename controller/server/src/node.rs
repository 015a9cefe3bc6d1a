//! Starts a controller: creates its parts, connects them and runs their tasks.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use pontoon_consensus::joining::members::{self, Members};
use pontoon_consensus::joining::rejoin::{self, RejoinError};
use pontoon_consensus::{Consensus, ConsensusConfig, Member, Peers, RaftService};
use pontoon_enrol::{ControllersFile, Renewal};
use pontoon_kit::rpc::Guarded;
use pontoon_kit::{CancellationToken, Credentials, FolderLock, Identity, next_tick};
use pontoon_model::{EdgeTable, RouteTable};
use pontoon_proto::network::Callee;
use pontoon_proto::services::{AgentsServer, BalancersServer, EnrolmentServer, PeersServer, RaftServer};
use pontoon_proto::{KnownControllers, MAX_MESSAGE_BYTES};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{timeout, timeout_at};
use tonic::transport::server::Router;

use crate::audit::AuditLog;
use crate::blobs::{self, BlobStore, Fetcher, Replicator};
use crate::builds;
use crate::builds::download::Downloads;
use crate::builds::git::{self, Repositories};
use crate::config::Config;
use crate::error::ControllerError;
use crate::history::{Historian, History};
use crate::leader::{LeaderMemory, Planner, Runner, WaitReasons};
use crate::machines::address::{Advertised, Advertising, announce, follow_names};
use crate::machines::enrolment::EnrolmentService;
use crate::network::Network;
use crate::observability::alerts::Alerts;
use crate::observability::problems::ProblemTimes;
use crate::peer_service::PeersService;
use crate::rest::token_uses::TokenUses;
use crate::rest::{self, Api, ApiParts, Cluster, Failures, Limits, TokenHash};
use crate::rest_tls::Tls;
use crate::router::{self, Shared};
use crate::scaling::autoscale::ScalingStatuses;
use crate::sealing::{self, SealingKeeper, SealingKeys};
use crate::sessions::requests::RequestStats;
use crate::sessions::usage::UsageReports;
use crate::sessions::{
    self, AgentDirectory, AgentsService, BalancerSourcesFeed, BalancersService, ConnectedMachines, ControllersFeed,
    Heartbeats, HostsFeed, Logs, TableFeed, Tails, Terminals, Tunnels,
};
use crate::tasks::{Tasks, never_fails, once, until};
use crate::trust::TrustKeeper;
use crate::{access, apps, data, machines, observability, scaling, traffic};

/// For in-flight requests when the controller stops. Log streams and sessions end at once.
const DRAIN: Duration = Duration::from_secs(3);
/// For the gRPC server after that: only the other controllers' Raft streams are left, which never end by themselves.
const GRPC_DRAIN: Duration = Duration::from_millis(200);
/// For transferring leadership and closing the log.
const CONSENSUS_STOP: Duration = Duration::from_secs(10);
/// For applying the entries that are known to be committed.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a controller that could not start because of a full disk tries again.
const DISK_FULL_RETRY: Duration = Duration::from_secs(5);
/// How often the relays are compared with the membership.
const CONTACTS_INTERVAL: Duration = Duration::from_secs(2);

/// Runs a controller until `shutdown`, or until one of its parts fails.
///
/// In a box, since the code of an `async fn` would be compiled in the crate that awaits it.
pub fn run(config: Config, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), ControllerError>> {
    Box::pin(serve(config, shutdown))
}

async fn serve(config: Config, shutdown: CancellationToken) -> Result<(), ControllerError> {
    config.validate()?;
    let _lock = lock(&config.data_dir).await?;
    let LocalFiles { credentials, sealing, token, rest_tls } = LocalFiles::load(&config)?;
    let rest_tls = rest_tls.map(Arc::new);
    let store = BlobStore::open(&config.data_dir)?.with_release_storage(config.release_storage);
    let audit = AuditLog::open(&config.data_dir, config.name.clone()).map_err(ControllerError::Audit)?;
    let remembered: Vec<SocketAddr> =
        ControllersFile::in_folder(&config.data_dir).load().known.into_iter().map(|known| known.grpc).collect();
    // Two independent signs: the one is in the data folder, the other beside the certificate.
    let was_member = !remembered.is_empty() || sealing.were_in_use();
    // Before consensus: a controller that has lost its store may need a relay to ask the leader.
    let (grpc_stop, mut grpc_tasks) = (CancellationToken::new(), Tasks::default());
    let (network, callbacks) = Network::new(config.name.clone(), &credentials, grpc_stop.clone());
    let contacts =
        watch::Sender::new(config.members.iter().map(|member| member.grpc).chain(remembered.clone()).collect());
    if !config.fixed_addresses {
        let (contacts, own) = (contacts.subscribe(), config.grpc_address());
        let others = move || Vec::clone(&contacts.borrow()).into_iter().filter(|address| *address != own).collect();
        grpc_tasks.spawn("the connections to relays", until(grpc_stop.clone(), network.relays.clone().run(others)));
    }
    let starting = start(&config, consensus_config(&config, &credentials, remembered, was_member));
    let (listeners, consensus, raft_service) = tokio::select! {
        started = starting => started?,
        () = shutdown.cancelled() => return Ok(()),
    };
    // Before anything is served, so that a rolling upgrade from an older version sees this controller fail, and goes back.
    let _ = timeout(REPLAY_TIMEOUT, consensus.feed().at(consensus.recovered_at())).await;
    if let Err(why) = consensus.levels().check_older_members().await {
        let _ = timeout(CONSENSUS_STOP, consensus.shutdown()).await;
        return Err(ControllerError::OlderMember(why));
    }
    let Listeners { grpc, rest } = listeners;
    tracing::info!(name = %config.name, id = %consensus.id(), grpc = %config.grpc, rest = %config.rest, "the controller has started");

    let local = LocalParts { token, store, audit, credentials: credentials.clone(), sealing, network };
    let parts = Parts::new(config, local, Arc::new(consensus));
    let membership = parts.membership();
    let mut tasks = Tasks::default();
    let api = parts.api();
    parts.spawn_leader_tasks(&mut tasks, &api);
    parts.spawn_background(&mut tasks);
    let tables = parts.spawn_tables(&mut tasks);
    let controllers = parts.spawn_controllers(&mut tasks);
    let balancer_sources = parts.spawn_balancer_sources(&mut tasks);
    let (runtimes, publishing) = sessions::publish_runtimes(parts.consensus.feed());
    tasks.spawn("runtime publishing", until(parts.stopping.clone(), publishing));
    parts.spawn_remembering(&mut tasks, controllers.clone());
    parts.spawn_network(&mut tasks, contacts);
    let hosts = parts.spawn_hosts(&mut tasks);
    let served = parts.grpc(raft_service, tables, (controllers, balancer_sources, hosts, runtimes));
    let problem_times = ProblemTimes::default();
    let alerts = Alerts { api: api.clone(), problem_times: problem_times.clone() };
    tasks.spawn("alerts", until(parts.stopping.clone(), alerts.run()));
    let shared = Shared {
        api,
        scaling: parts.scaling.clone(),
        repositories: parts.repositories.clone(),
        downloads: Downloads::new(&parts.config.source_networks).with_catalogues(&parts.config.default_catalogues),
        problem_times,
        guesses: Default::default(),
    };
    let (routes, connections) = (router::rest(shared), (tokio_util::task::TaskTracker::new(), parts.stopping.clone()));
    let incoming = parts.network.server.incoming(grpc, callbacks, credentials);
    let incoming = rest::divert_balancers(incoming, routes.clone(), connections.clone());
    grpc_tasks.spawn("the gRPC server", pontoon_kit::rpc::serve(served, Box::pin(incoming), grpc_stop.clone()));
    tasks.spawn("the REST server", rest::serve(rest, routes, rest_tls.clone(), connections));

    if let Some(tls) = rest_tls {
        tasks.spawn("the certificate of the REST port", until(parts.stopping.clone(), tls.watch()));
    }

    let ended = tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        ended = tasks.first_end() => Err(ended),
        ended = grpc_tasks.first_end() => Err(ended),
        out = membership => Err(out),
        () = parts.credentials.until_revoked() => Err(ControllerError::ShutOut { name: parts.config.name.clone() }),
        why = parts.consensus.failed() => Err(ControllerError::TaskEnded { task: "consensus", why }),
    };
    // Requests and sessions end first. Then leadership is transferred, for which the gRPC server is still needed.
    tracing::info!("the controller is stopping");
    parts.stopping.cancel();
    tasks.end(DRAIN).await;
    if timeout(CONSENSUS_STOP, parts.consensus.shutdown()).await.is_err() {
        tracing::warn!("consensus did not stop in time; continuing without it");
    }
    grpc_stop.cancel();
    grpc_tasks.end(GRPC_DRAIN).await;
    parts.audit.flush().await;
    ended
}

/// Checks that the files named in `config` can be used. Changes nothing, and listens on nothing.
pub fn check(config: &Config) -> Result<(), ControllerError> {
    LocalFiles::load(config).map(drop)
}

/// The files that are read before anything is started.
struct LocalFiles {
    credentials: Credentials,
    sealing: SealingKeys,
    token: Option<TokenHash>,
    rest_tls: Option<Tls>,
}

impl LocalFiles {
    fn load(config: &Config) -> Result<Self, ControllerError> {
        Ok(Self {
            credentials: Credentials::new(Identity::load(&config.tls_dir)?)?,
            sealing: SealingKeys::open(&config.tls_dir)?,
            token: config.token_file.as_deref().map(TokenHash::load).transpose()?,
            rest_tls: config.rest_tls_files().map(|files| Tls::load(files, config.cluster_tls_files())).transpose()?,
        })
    }
}

/// Creates the data folder if necessary and locks it: two controllers that write to one log would destroy it.
async fn lock(folder: &Path) -> Result<FolderLock, ControllerError> {
    std::fs::create_dir_all(folder)
        .map_err(|source| ControllerError::DataFolder { path: folder.to_owned(), source })?;
    Ok(FolderLock::take(folder).await?)
}

/// Starts consensus. Waits while the disk is full. If the store is lost, starts with an empty one after the other
/// controllers have allowed it.
async fn start(
    config: &Config,
    mut consensus: ConsensusConfig,
) -> Result<(Listeners, Consensus, RaftServer<RaftService>), ControllerError> {
    let other = |address: &SocketAddr| *address != config.grpc_address();
    let knows_others = config.members.len() > 1 || consensus.remembered.iter().any(other);
    loop {
        let listeners = Listeners::bind(config).await?;
        let error = match Consensus::start(consensus.clone()).await {
            Ok((consensus, service)) => return Ok((listeners, consensus, service)),
            Err(error) => error,
        };
        // Close the ports while waiting, so that clients connect to another controller.
        drop(listeners);
        if error.is_disk_full() {
            tracing::error!("{error}; this controller starts when there is free space");
            tokio::time::sleep(DISK_FULL_RETRY).await;
        } else if error.is_data_loss() && knows_others {
            match rejoin::start_with_new_id(consensus.clone(), config.grpc_address(), error).await {
                Ok((consensus, service)) => return Ok((Listeners::bind(config).await?, consensus, service)),
                // It was removed, and its folder was emptied so that it can join again. Start normally: joining checks
                // whether it may.
                Err(RejoinError::Refused { .. }) if config.join && consensus.was_member => {
                    consensus.was_member = false;
                }
                Err(error) => return Err(error.into()),
            }
        } else if error.is_data_loss() {
            return Err(ControllerError::OnlyCopy(error));
        } else {
            return Err(error.into());
        }
    }
}

/// The ports, bound before anything is changed, so that a port in use is reported first.
struct Listeners {
    grpc: TcpListener,
    rest: TcpListener,
}

impl Listeners {
    async fn bind(config: &Config) -> Result<Self, ControllerError> {
        Ok(Self { grpc: listen(config.grpc, "gRPC").await?, rest: listen(config.rest, "REST").await? })
    }
}

async fn listen(address: SocketAddr, purpose: &'static str) -> Result<TcpListener, ControllerError> {
    TcpListener::bind(address).await.map_err(|source| ControllerError::Listen { address, purpose, source })
}

fn consensus_config(
    config: &Config,
    credentials: &Credentials,
    remembered: Vec<SocketAddr>,
    was_member: bool,
) -> ConsensusConfig {
    let member =
        |member: &crate::config::MemberConfig| Member { id: member.id, name: member.name.clone(), grpc: member.grpc };
    ConsensusConfig {
        id: config.id,
        name: config.name.clone(),
        data_dir: config.data_dir.clone(),
        members: config.members.iter().map(member).collect(),
        joins: config.join,
        fixed_addresses: config.fixed_addresses,
        remembered,
        was_member,
        credentials: credentials.clone(),
        timing: config.timing.times(),
        auto_timing: config.timing.is_auto(),
        compaction: config.store,
    }
}

/// What a controller has on its own machine, apart from consensus.
struct LocalParts {
    token: Option<TokenHash>,
    store: BlobStore,
    audit: AuditLog,
    credentials: Credentials,
    sealing: SealingKeys,
    network: Network,
}

/// All parts of a running controller.
struct Parts {
    config: Config,
    token: Option<TokenHash>,
    audit: AuditLog,
    uses: TokenUses,
    store: BlobStore,
    credentials: Credentials,
    sealing: SealingKeys,
    peers: Peers,
    network: Network,
    consensus: Arc<Consensus>,
    /// The addresses that this controller announces.
    advertised: watch::Sender<Advertised>,
    fetcher: Fetcher,
    replicator: Replicator,
    memory: LeaderMemory,
    wait_reasons: WaitReasons,
    heartbeats: Heartbeats,
    directory: AgentDirectory,
    connected: ConnectedMachines,
    requests: RequestStats,
    usage: UsageReports,
    scaling: ScalingStatuses,
    history: History,
    tails: Tails,
    logs: Logs,
    terminals: Terminals,
    tunnels: Tunnels,
    repositories: Repositories,
    /// Stops everything but consensus and the gRPC server, which are needed to transfer leadership.
    stopping: CancellationToken,
}

impl Parts {
    fn new(config: Config, local: LocalParts, consensus: Arc<Consensus>) -> Self {
        let LocalParts { token, store, audit, credentials, sealing, network } = local;
        let peers = consensus.peers();
        let directory = AgentDirectory::default();
        let advertised = Advertising::new(&config).find(&consensus.addresses());
        Self {
            fetcher: Fetcher::new(store.clone(), peers.clone()),
            replicator: Replicator::new(store.clone(), peers.clone()),
            logs: Logs::new(directory.clone(), peers.clone()),
            terminals: Terminals::new(directory.clone(), peers.clone()),
            tunnels: Tunnels::new(directory.clone(), consensus.feed(), credentials.clone()),
            tails: Tails::new(peers.clone()),
            requests: RequestStats::default(),
            usage: UsageReports::default(),
            scaling: ScalingStatuses::default(),
            history: History::new(&config.data_dir),
            memory: LeaderMemory::default(),
            wait_reasons: WaitReasons::default(),
            heartbeats: Heartbeats::default(),
            repositories: Repositories::new(&config.data_dir, config.program.clone()),
            stopping: CancellationToken::new(),
            config,
            token,
            audit,
            uses: TokenUses::default(),
            store,
            credentials,
            sealing,
            peers,
            network,
            consensus,
            advertised: watch::Sender::new(advertised),
            directory,
            connected: ConnectedMachines::default(),
        }
    }

    fn spawn_leader_tasks(&self, tasks: &mut Tasks, api: &Api) {
        let (feed, leadership) = (self.consensus.feed(), self.consensus.leadership());
        let runner = &mut Runner { tasks, feed, leadership, stopping: self.stopping.clone() };
        runner.add(Planner {
            feed: self.consensus.feed(),
            proposer: self.consensus.proposer(),
            memory: self.memory.clone(),
            wait_reasons: self.wait_reasons.clone(),
        });
        access::add_leader_tasks(runner, api, &self.config);
        machines::add_leader_tasks(runner, api, &self.config);
        apps::add_leader_tasks(runner, api);
        scaling::add_leader_tasks(runner, api, &self.config, self.scaling.clone());
        builds::add_leader_tasks(runner, api);
        traffic::add_leader_tasks(runner, api, &self.config, self.memory.clone());
        let copier = data::volumes::Copier::of(api);
        data::add_leader_tasks(runner, api, copier.clone());
        runner.add(crate::operations::Operator { api: api.clone(), builder: builds::start::Builder::of(api), copier });
        let (downloads, repositories) = (Downloads::new(&self.config.source_networks), self.repositories.clone());
        runner.add(crate::git_sync::GitSync { api: api.clone(), downloads, repositories });
        runner.add(crate::projects::disk::DiskMeter(api.clone()));
        observability::add_leader_tasks(runner, api, self.memory.clone());
    }

    /// The tasks that followers run, too.
    fn spawn_background(&self, tasks: &mut Tasks) {
        let stopping = || self.stopping.clone();
        let (feed, leadership) = (self.consensus.feed(), self.consensus.leadership());
        let relay = sessions::Relay {
            own: self.consensus.id(),
            heartbeats: self.heartbeats.clone(),
            memory: self.memory.clone(),
            peers: self.peers.clone(),
            feed: feed.clone(),
            leadership: leadership.clone(),
        };
        tasks.spawn("the heartbeat relay", never_fails(relay.run(stopping())));
        let historian = Historian {
            own: self.consensus.id(),
            history: self.history.clone(),
            feed: feed.clone(),
            peers: self.peers.clone(),
            requests: self.requests.clone(),
            usage: self.usage.clone(),
        };
        tasks.spawn("the history", until(stopping(), historian.run()));
        let fetching = blobs::fetch_missing(self.fetcher.clone(), self.store.clone(), feed.clone(), stopping());
        tasks.spawn("blob fetching", never_fails(fetching));
        let collecting = blobs::collect_garbage(self.store.clone(), feed.clone(), leadership.clone(), stopping());
        tasks.spawn("blob garbage collection", never_fails(collecting));
        let removing = git::remove_unused(self.repositories.clone(), feed.clone(), stopping());
        tasks.spawn("the removal of unused repositories", never_fails(removing));
        let keeper = TrustKeeper {
            name: self.config.name.to_string(),
            credentials: self.credentials.clone(),
            folder: self.config.tls_dir.clone(),
            feed: feed.clone(),
            proposer: self.consensus.proposer(),
            sealing: self.sealing.clone(),
            reads: self.consensus.reads(),
            leadership: leadership.clone(),
        };
        tasks.spawn("the trust update", never_fails(keeper.run(stopping())));
        tasks.spawn("the sealing keys", never_fails(self.sealing_keeper().run(stopping())));
        // A controller that was down while the authority changed is refused by the others, and renews its certificate
        // from them as any machine does.
        let renewing = Renewal {
            credentials: self.credentials.clone(),
            folder: self.config.tls_dir.clone(),
            asked: watch::channel(0).1,
        };
        let (consensus, advertised) = (self.consensus.clone(), self.advertised.subscribe());
        let known = move || {
            let own = advertised.borrow().grpc;
            consensus.addresses().into_iter().filter(|address| *address != own).collect()
        };
        tasks.spawn("the renewal of a refused certificate", until(stopping(), renewing.renew_when_refused(known)));
        let noting = self.uses.clone().run(self.consensus.proposer());
        tasks.spawn("token usage recording", until(stopping(), noting));
        let (config, id, advertised) = (self.config.clone(), self.consensus.id(), self.advertised.subscribe());
        let announcing = announce(config, id, self.consensus.proposer(), feed, leadership, advertised);
        tasks.spawn("the announcement of this controller", once(stopping(), announcing));
        let consensus = self.consensus.clone();
        let watching = Advertising::new(&self.config).watch(self.advertised.clone(), move || consensus.addresses());
        tasks.spawn("the address watcher", until(stopping(), watching));
    }

    fn sealing_keeper(&self) -> SealingKeeper {
        SealingKeeper {
            own: self.consensus.id(),
            keys: self.sealing.clone(),
            feed: self.consensus.feed(),
            proposer: self.consensus.proposer(),
            reads: self.consensus.reads(),
            leadership: self.consensus.leadership(),
            peers: self.peers.clone(),
        }
    }

    /// Makes this controller a member if it is none yet. Returns when it was removed or could not become one.
    fn membership(&self) -> impl Future<Output = ControllerError> + use<> {
        let (consensus, name, network) = (self.consensus.clone(), self.config.name.clone(), self.network.clone());
        let mut advertised = self.advertised.subscribe();
        let (joins, voter) = (self.config.join && !consensus.is_settled(), self.config.voter);
        let bundles = blobs::complete(self.store.clone(), self.consensus.feed(), self.consensus.reads());
        let keys = sealing::complete(self.sealing.clone(), self.consensus.feed(), self.consensus.reads());
        let has_all_data = async move {
            bundles.await;
            keys.await;
        };
        async move {
            let own = advertised.borrow().grpc;
            let entered = if consensus.is_replacement() {
                network.report_if_slow(rejoin::replace_old_id(&consensus, own)).await
            } else if joins {
                network.report_if_slow(members::join(&consensus, own, voter, has_all_data)).await
            } else {
                Ok(())
            };
            if let Err(why) = entered {
                return ControllerError::Join { name, why };
            }
            loop {
                let own = advertised.borrow_and_update().grpc;
                consensus.membership().announce(&name, consensus.id(), own);
                tokio::select! {
                    why = members::removed(&consensus, own) => return ControllerError::Removed { name, why },
                    Ok(()) = advertised.changed() => {}
                }
            }
        }
    }

    fn spawn_tables(&self, tasks: &mut Tasks) -> (TableFeed<RouteTable>, TableFeed<EdgeTable>) {
        let (routes, publishing) = sessions::publish_tables(self.consensus.feed(), self.stopping.clone());
        tasks.spawn("route publishing", never_fails(publishing));
        let (edge, publishing) = sessions::publish_tables(self.consensus.feed(), self.stopping.clone());
        tasks.spawn("edge table publishing", never_fails(publishing));
        (routes, edge)
    }

    fn spawn_controllers(&self, tasks: &mut Tasks) -> ControllersFeed {
        let (controllers, publishing) = sessions::publish_controllers(self.consensus.feed(), self.stopping.clone());
        tasks.spawn("controller list publishing", never_fails(publishing));
        controllers
    }

    fn spawn_hosts(&self, tasks: &mut Tasks) -> HostsFeed {
        let (hosts, publishing) = sessions::publish_hosts(self.consensus.feed(), self.stopping.clone());
        tasks.spawn("host list publishing", never_fails(publishing));
        hosts
    }

    /// Keeps the relays' `contacts` and this controller's own address up to date.
    fn spawn_network(&self, tasks: &mut Tasks, contacts: watch::Sender<Vec<SocketAddr>>) {
        let (consensus, relays, mut advertised) =
            (self.consensus.clone(), self.network.relays.clone(), self.advertised.subscribe());
        let updating = async move {
            loop {
                let own = advertised.borrow_and_update().grpc;
                relays.answer_as(Some(Callee::Controller(own)));
                let current = consensus.peers().others().into_iter().map(|peer| peer.address());
                contacts.send_replace(current.chain(consensus.addresses()).filter(|address| *address != own).collect());
                let _ = timeout_at(next_tick(CONTACTS_INTERVAL).deadline(), advertised.changed()).await;
            }
        };
        tasks.spawn("the list of relays", until(self.stopping.clone(), updating));
        tasks.spawn("the names of controllers", until(self.stopping.clone(), follow_names(self.consensus.clone())));
        let measuring = self.network.clone().report_paths(self.consensus.id(), self.peers.clone());
        tasks.spawn("the measurement of paths", until(self.stopping.clone(), measuring));
        let comparing = crate::peers::compare_clocks(self.consensus.id(), self.peers.clone(), self.consensus.feed());
        tasks.spawn("the comparison of clocks", until(self.stopping.clone(), comparing));
    }

    fn spawn_balancer_sources(&self, tasks: &mut Tasks) -> BalancerSourcesFeed {
        let (sources, publishing) = sessions::publish_balancer_sources(self.consensus.feed(), self.stopping.clone());
        tasks.spawn("balancer address publishing", never_fails(publishing));
        sources
    }

    /// Stores the controllers' addresses in a file: a controller that lost its store needs the others, even if its
    /// configuration names none of them.
    fn spawn_remembering(&self, tasks: &mut Tasks, mut controllers: ControllersFeed) {
        let file = ControllersFile::in_folder(&self.config.data_dir);
        let (feed, recovered) = (self.consensus.feed(), self.consensus.recovered_at());
        let remembering = async move {
            // Until then, the state is older than the file.
            feed.at(recovered).await;
            loop {
                let known = controllers.borrow_and_update().to_vec();
                if !known.is_empty() {
                    file.save(KnownControllers { known }).await;
                }
                if controllers.changed().await.is_err() {
                    return;
                }
            }
        };
        tasks.spawn("the file of known controllers", once(self.stopping.clone(), remembering));
    }

    fn grpc(
        &self,
        raft: RaftServer<RaftService>,
        (routes, edge): (TableFeed<RouteTable>, TableFeed<EdgeTable>),
        (controllers, balancer_sources, hosts, runtimes): (
            ControllersFeed,
            BalancerSourcesFeed,
            HostsFeed,
            sessions::RuntimesFeed,
        ),
    ) -> Router<Guarded> {
        let (feed, leadership) = (self.consensus.feed(), self.consensus.leadership());
        let agents = AgentsService {
            health: self.consensus.health(),
            feed: feed.clone(),
            reads: self.consensus.reads(),
            controllers: controllers.clone(),
            balancer_sources,
            runtimes,
            proposer: self.consensus.proposer(),
            levels: self.consensus.levels().clone(),
            id: self.consensus.id(),
            peers: self.consensus.peers(),
            leadership: leadership.clone(),
            directory: self.directory.clone(),
            connected: self.connected.clone(),
            heartbeats: self.heartbeats.clone(),
            logs: self.logs.clone(),
            terminals: self.terminals.clone(),
            tunnels: self.tunnels.clone(),
            store: self.store.clone(),
            fetcher: self.fetcher.clone(),
            replicator: self.replicator.clone(),
            usage: self.usage.clone(),
            sealing: self.sealing.clone(),
            shutdown: self.stopping.clone(),
        };
        let balancers = BalancersService {
            feed: feed.clone(),
            controllers,
            hosts,
            routes,
            edge,
            proposer: self.consensus.proposer(),
            levels: self.consensus.levels().clone(),
            leadership: leadership.clone(),
            connected: self.connected.clone(),
            heartbeats: self.heartbeats.clone(),
            requests: self.requests.clone(),
            tails: self.tails.clone(),
            sealing: self.sealing.clone(),
            shutdown: self.stopping.clone(),
        };
        let enrolment = EnrolmentService::new(
            feed.clone(),
            self.consensus.reads(),
            self.consensus.proposer(),
            self.sealing.clone(),
            self.audit.clone(),
        );
        let peers = PeersService {
            feed,
            proposer: self.consensus.proposer(),
            membership: self.consensus.membership(),
            consensus: self.consensus.clone(),
            data_dir: self.config.data_dir.clone(),
            voter: self.config.voter,
            reads: self.consensus.reads(),
            leadership,
            memory: self.memory.clone(),
            network: self.network.clone(),
            store: self.store.clone(),
            logs: self.logs.clone(),
            terminals: self.terminals.clone(),
            tunnels: self.tunnels.clone(),
            heartbeats: self.heartbeats.clone(),
            audit: self.audit.clone(),
            connected: self.connected.clone(),
            requests: self.requests.clone(),
            usage: self.usage.clone(),
            history: self.history.clone(),
            scaling: self.scaling.clone(),
            tails: self.tails.clone(),
            sealing: self.sealing.clone(),
            shutdown: self.stopping.clone(),
        };
        pontoon_kit::rpc::server(pontoon_enrol::needs)
            .add_service(raft)
            .add_service(
                PeersServer::new(peers)
                    .max_decoding_message_size(MAX_MESSAGE_BYTES)
                    .max_encoding_message_size(MAX_MESSAGE_BYTES),
            )
            .add_service(EnrolmentServer::new(enrolment))
            .add_service(
                AgentsServer::new(agents)
                    .max_decoding_message_size(MAX_MESSAGE_BYTES)
                    .max_encoding_message_size(MAX_MESSAGE_BYTES),
            )
            .add_service(
                BalancersServer::new(balancers)
                    .max_decoding_message_size(MAX_MESSAGE_BYTES)
                    .max_encoding_message_size(MAX_MESSAGE_BYTES),
            )
    }

    fn api(&self) -> Api {
        Api::new(ApiParts {
            name: self.config.name.clone(),
            data_dir: self.config.data_dir.clone(),
            members: Members {
                own: self.config.name.clone(),
                id: self.consensus.id(),
                queue: self.consensus.membership(),
                leadership: self.consensus.leadership(),
                peers: self.peers.clone(),
            },
            token: self.token,
            uses: self.uses.clone(),
            network: self.network.clone(),
            failures: Failures::default().into(),
            audit: self.audit.clone(),
            requests: self.requests.clone(),
            usage: self.usage.clone(),
            history: self.history.clone(),
            tails: self.tails.clone(),
            consensus: self.consensus.clone(),
            cluster: Cluster::new(&self.consensus, self.sealing.clone(), self.connected.clone()),
            leadership: self.consensus.leadership(),
            store: self.store.clone(),
            fetcher: self.fetcher.clone(),
            replicator: self.replicator.clone(),
            logs: self.logs.clone(),
            terminals: self.terminals.clone(),
            tunnels: self.tunnels.clone(),
            heartbeats: self.heartbeats.clone(),
            wait_reasons: self.wait_reasons.clone(),
            limits: Limits::default(),
            tcp_ports: self.config.tcp_ports,
            acme_by_dns: self.config.acme_dns_hook.is_some(),
            voter: self.config.voter,
            shutdown: self.stopping.clone(),
        })
    }
}
