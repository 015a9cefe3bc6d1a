//! Starts and holds all parts of one controller's consensus.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use openraft::storage::RaftLogStorage;
use pontoon_core::State;
use pontoon_model::{ControllerId, ControllerName};
use pontoon_proto::services::RaftServer;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::addresses::Addresses;
use super::batcher::Batcher;
use super::compaction::compact;
use super::config::{ConsensusConfig, Member};
use super::events::EventLog;
use super::handover;
use super::health::Health;
use super::leadership::{self, Leadership, LeadershipWatch};
use super::levels::{LevelBlockers, Levels};
use super::log_store::{IdentityRecord, LogError, LogStore, identity_in, identity_of, replace};
use super::membership::{self, MembershipQueue};
use super::network::{Admission, Comparer, Continuity, LastHeard, MemberNames, Network, RaftService, keep_warm};
use super::peers::{Connections, Peers};
use super::proposer::Proposer;
use super::read::Reads;
use super::runtime;
use super::snapshot::{SnapshotError, SnapshotStore};
use super::state_machine::{StateFeed, StateMachine};
use super::timing::{Pace, TimingNow, TimingState, TimingTask, drive_ticks};
use super::types::{Peer, Raft, SnapshotMeta};

/// Why the consensus does not start.
#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The timeouts contradict each other.
    #[error("the heartbeat and election timeouts cannot be used together")]
    Timing(#[source] Box<openraft::ConfigError>),
    /// This controller is not among the configured members.
    #[error("{id} is not among the members; add it to `members` in the configuration")]
    NotAMember { id: ControllerId },
    #[error("the consensus of {id} does not start: {why}")]
    Start { id: ControllerId, why: String },
}

impl ConsensusError {
    /// Whether acknowledged data is gone from this controller's disk.
    pub fn is_data_loss(&self) -> bool {
        match self {
            Self::Log(error) => matches!(error, LogError::DataLoss { .. }),
            Self::Snapshot(error) => error.is_damage(),
            Self::Timing(_) | Self::NotAMember { .. } | Self::Start { .. } => false,
        }
    }

    /// Whether nothing is lost and it would start if the disk had room.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Log(LogError::Full { .. }))
    }
}

/// A member, as `GET /v1/controllers` shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    pub id: ControllerId,
    pub name: ControllerName,
    pub grpc: SocketAddr,
    /// `leader`, `voter` or `learner`.
    pub role: &'static str,
    /// The last log entry known to be on its disk; only the leader knows it.
    pub matched: Option<u64>,
}

/// How far a controller's consensus has got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    pub term: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of the last entry in the log.
    pub last: u64,
}

/// The running consensus of this controller.
pub struct Consensus {
    id: ControllerId,
    pub(super) raft: Raft,
    pub(super) log: LogStore,
    proposer: Proposer,
    peers: Peers,
    membership: MembershipQueue,
    levels: Levels,
    feed: StateFeed,
    events: EventLog,
    reads: Reads,
    health: Health,
    recovered: u64,
    leadership: watch::Receiver<Leadership>,
    failure: watch::Receiver<Option<String>>,
    pub(super) pace: Pace,
    pub(super) timing: TimingState,
    addresses: Addresses,
    names: MemberNames,
    admission: Admission,
    continuity: Continuity,
    _background: DropGuard,
}

impl Consensus {
    /// Opens the log and the snapshot, applies the committed entries and connects to the others. The returned service
    /// must be served at this controller's address in `members`.
    pub async fn start(config: ConsensusConfig) -> Result<(Self, RaftServer<RaftService>), ConsensusError> {
        if !config.members.iter().any(|member| member.id == config.id) {
            return Err(ConsensusError::NotAMember { id: config.id });
        }
        let openraft = config.openraft().map_err(|error| ConsensusError::Timing(Box::new(error)))?;
        let Stores { log, snapshots, loaded } = open_stores(raft_folder(&config), config.id, config.was_member).await?;
        // The configuration has the first id of the store; after a data loss the identity file has another one.
        let id = log.identity().id();
        let (mut state_machine, feed) = match loaded {
            Some((meta, state)) => StateMachine::restored(snapshots.clone(), meta, state),
            None => StateMachine::new(snapshots.clone()),
        };
        let pace = Pace::new(config.timing, config.auto_timing);
        state_machine.set_pace(pace.clone());
        let events = state_machine.events();
        let recovered = committed_before(&log, id).await?;
        let connections = Connections::new(&config);
        let addresses = connections.addresses();
        let network = Network::new(id.0, config.credentials.clone(), addresses.clone());
        let starting = Raft::new(id.0, Arc::new(openraft), network.clone(), log.clone(), state_machine);
        let started = pace.scope(starting).await;
        let raft = match started {
            Ok(raft) => raft,
            Err(error) => {
                log.close().await;
                return Err(ConsensusError::Start { id, why: error.to_string() });
            }
        };
        let comparer = Comparer { raft: raft.clone(), log: log.clone(), network: network.clone() };
        let (continuity, comparing) = (network.continuity().clone(), comparer.clone().begin(others(&raft, id).await?));
        initialize(&raft, &log, &config).await?;

        let heard = LastHeard::default();
        let LeadershipWatch { leadership, failure } = leadership::watch_leadership(&raft, heard.clone(), pace.clone());
        let (health, held_back) = (Health::default(), LevelBlockers::default());
        let batcher = Batcher::start(raft.clone(), feed.clone(), health.clone(), held_back.clone());
        let peers = Peers::new(id, raft.clone(), connections);
        let reads = Reads::start(id, raft.clone(), leadership.clone(), peers.clone());
        let timing = TimingState::new(pace.clone(), log.flush_times());
        let measuring = TimingTask {
            id,
            chosen: timing.clone(),
            peers: peers.clone(),
            feed: feed.clone(),
            leadership: leadership.clone(),
            batcher: batcher.clone(),
        };
        let proposer = Proposer::new(id, batcher, leadership.clone(), peers.clone());
        let levels = Levels {
            id,
            raft: raft.clone(),
            feed: feed.clone(),
            peers: peers.clone(),
            proposer: proposer.clone(),
            blockers: held_back,
        };
        let membership = MembershipQueue::start(
            raft.clone(),
            leadership.clone(),
            feed.clone(),
            proposer.clone(),
            pace.clone(),
            addresses.clone(),
        );
        let yielding = handover::yield_when_full(raft.clone(), log.disk_health(), leadership.clone(), pace.clone());
        let compacting = compact(raft.clone(), log.clone(), snapshots.clone(), config.compaction);
        let background = CancellationToken::new();
        let raising = levels.clone().run(leadership.clone());
        runtime::spawn(background.clone().run_until_cancelled_owned(raising));
        runtime::spawn(background.clone().run_until_cancelled_owned(measuring.run()));
        let ticking = drive_ticks(raft.clone(), network.clone(), heard.clone(), pace.clone());
        runtime::spawn(background.clone().run_until_cancelled_owned(ticking));
        let following = health.clone().follow(config.name.clone(), log.disk_health());
        runtime::spawn(background.clone().run_until_cancelled_owned(following));
        runtime::spawn(background.clone().run_until_cancelled_owned(yielding));
        runtime::spawn(background.clone().run_until_cancelled_owned(compacting));
        runtime::spawn(background.clone().run_until_cancelled_owned(peers.clone().forget_removed()));
        runtime::spawn(background.clone().run_until_cancelled_owned(keep_warm(network, raft.clone())));
        runtime::spawn(background.clone().run_until_cancelled_owned(comparing));

        let admission = Admission::default();
        if !config.joins || log.is_initialized() || !is_empty(&raft) {
            admission.grant();
        }
        let names = MemberNames::new(raft.clone(), &config.members);
        let service =
            RaftService::new(id.0, comparer, names.clone(), snapshots, heard, pace.clone(), admission.clone());
        let service = RaftServer::new(service)
            .max_decoding_message_size(pontoon_proto::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(pontoon_proto::MAX_MESSAGE_BYTES);
        let consensus = Self {
            id,
            raft,
            log,
            proposer,
            peers,
            membership,
            levels,
            feed,
            events,
            reads,
            health,
            recovered,
            leadership,
            failure,
            pace,
            timing,
            addresses,
            names,
            admission,
            continuity,
            _background: background.drop_guard(),
        };
        Ok((consensus, service))
    }

    /// This controller's Raft id, which changes when its store is replaced.
    pub fn id(&self) -> ControllerId {
        self.id
    }

    /// Whether this controller's store was replaced, so that it has a new id, which may not vote yet.
    pub fn is_replacement(&self) -> bool {
        self.log.identity().replaces().is_some()
    }

    /// Whether this controller has joined a cluster or was one of its first members. It never joins a second time: a
    /// removed controller stays out.
    pub fn is_settled(&self) -> bool {
        self.log.is_initialized()
    }

    /// Records that this controller has joined.
    pub async fn settle(&self) -> Result<(), ConsensusError> {
        mark_initialized(&self.log, self.id).await
    }

    /// Called when a leader has agreed that this controller takes part.
    pub fn let_in(&self) {
        self.admission.grant();
    }

    pub fn position(&self) -> Position {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        Position {
            term: metrics.current_term,
            applied: metrics.last_applied.as_ref().map_or(0, |log| log.index()),
            last: metrics.last_log_index.unwrap_or(0),
        }
    }

    /// Sets this controller's store aside for good and creates an identity with a new id; returns where the old store
    /// is now, and the new id. Only with the leader's permission: [`MembershipQueue::may_be_replaced`].
    pub async fn set_aside(config: &ConsensusConfig) -> Result<(PathBuf, ControllerId), ConsensusError> {
        let (folder, first) = (raft_folder(config), config.id);
        let aside = runtime::blocking(move || {
            // The identity file may be damaged too; then the first id counts, which is in the configuration.
            let old = identity_in(&folder).ok().flatten().map_or(first, IdentityRecord::id);
            let (aside, identity) = replace(&folder, old)?;
            Ok((aside, identity.id()))
        });
        aside.await.unwrap_or_else(|error| Err(ConsensusError::Start { id: first, why: error.to_string() }))
    }

    /// Connections to the other controllers by address.
    pub fn connections(&self) -> Connections {
        self.peers.connections()
    }

    pub fn peers(&self) -> Peers {
        self.peers.clone()
    }

    /// The queue for changes of the membership.
    pub fn membership(&self) -> MembershipQueue {
        self.membership.clone()
    }

    pub fn levels(&self) -> &Levels {
        &self.levels
    }

    pub fn proposer(&self) -> Proposer {
        self.proposer.clone()
    }

    pub fn feed(&self) -> StateFeed {
        self.feed.clone()
    }

    /// The changes that each entry made to the state.
    pub fn events(&self) -> EventLog {
        self.events.clone()
    }

    /// Linearizable reads.
    pub fn reads(&self) -> Reads {
        self.reads.clone()
    }

    /// Whether the store accepts writes.
    pub fn health(&self) -> Health {
        self.health.clone()
    }

    /// The index up to which this controller knew entries to be committed when it started: an older state would go back
    /// behind what was read here before.
    pub fn recovered_at(&self) -> u64 {
        self.recovered
    }

    /// The timeouts in force, and the measurements behind them.
    pub fn timing(&self) -> TimingNow {
        self.timing.now()
    }

    /// Addresses of all members and of those in the configuration.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        let mut all: Vec<SocketAddr> = self.members().into_iter().map(|member| member.grpc).collect();
        all.extend(self.connections().configured().iter().map(|member| member.grpc));
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Refuses a controller that claims to be `id` if that id belongs to another name than the one in its certificate.
    pub fn check_sender(&self, name: &str, id: ControllerId) -> Result<(), tonic::Status> {
        self.names.check(name, id.0).map(drop)
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    pub fn members(&self) -> Vec<MemberStatus> {
        let leader = self.leadership.borrow().leader;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let stored = &metrics.membership_config;
        let status = |(&id, peer): (&u64, &Peer)| {
            let matched = match &metrics.replication {
                Some(_) if id == self.id.0 => metrics.last_log_index,
                Some(replication) => replication.get(&id).and_then(|matched| matched.as_ref()).map(|log| log.index()),
                None => None,
            };
            let role = match () {
                () if leader == Some(ControllerId(id)) => "leader",
                () if membership::votes(stored.membership(), id) => "voter",
                () => "learner",
            };
            let own = self.addresses.announced(id).filter(|_| id == self.id.0);
            let grpc = own.or_else(|| self.addresses.get(id)).unwrap_or(peer.grpc);
            MemberStatus { id: ControllerId(id), name: peer.name.clone(), grpc, role, matched }
        };
        stored.nodes().map(status).collect()
    }

    /// The members that have committed other entries than this controller. They exchange none with it.
    pub fn diverged(&self) -> Vec<ControllerName> {
        let members = self.members().into_iter();
        members.filter(|member| self.continuity.has_diverged_from(member.id.0)).map(|member| member.name).collect()
    }

    /// Waits until the consensus fails by itself (a disk error, an entry of a newer version) and returns the reason.
    pub async fn failed(&self) -> String {
        match leadership::wait_for_some(&mut self.failure.clone(), Option::clone).await {
            Some(why) => why,
            None => std::future::pending().await,
        }
    }

    /// Hands leadership over if this controller leads, stops, and closes the log.
    pub async fn shutdown(&self) {
        handover::hand_over(&self.raft, &self.leadership, &self.pace).await;
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "the consensus did not shut down cleanly");
        }
        self.log.close().await;
    }
}

/// The other members by what the store has; none for a new store.
async fn others(raft: &Raft, id: ControllerId) -> Result<Vec<(u64, Peer)>, ConsensusError> {
    let members = raft.with_raft_state(|state| state.membership_state.effective().membership().clone()).await;
    let members = members.map_err(|error| ConsensusError::Start { id, why: error.to_string() })?;
    Ok(members.nodes().filter(|(other, _)| **other != id.0).map(|(other, peer)| (*other, peer.clone())).collect())
}

/// Whether this controller has neither entries nor a snapshot.
fn is_empty(raft: &Raft) -> bool {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    metrics.last_log_index.is_none() && metrics.snapshot.is_none()
}

/// The Raft id of the controller whose data is in `data_dir`: the configured one, unless its store was replaced.
pub fn own_id(data_dir: &Path, configured: ControllerId) -> ControllerId {
    identity_of(&data_dir.join("raft")).unwrap_or(configured)
}

fn raft_folder(config: &ConsensusConfig) -> PathBuf {
    config.data_dir.join("raft")
}

/// What a controller has on its disk.
pub(super) struct Stores {
    pub(super) log: LogStore,
    snapshots: Arc<SnapshotStore>,
    pub(super) loaded: Option<(SnapshotMeta, State)>,
}

/// Opens what is in `folder`. `was_there` says that it has been used before.
pub(super) async fn open_stores(folder: PathBuf, id: ControllerId, was_there: bool) -> Result<Stores, ConsensusError> {
    let opened = runtime::blocking(move || {
        // Finishes a replacement of the store first, if a crash interrupted one.
        let identity = identity_in(&folder).map_err(|error| match error {
            LogError::DamagedIdentity { why } => LogError::DataLoss { path: folder.clone(), id, why },
            error => error,
        })?;
        let id = identity.filter(|known| known.replaces().is_some()).map_or(id, IdentityRecord::id);
        let snapshots = Arc::new(SnapshotStore::open(&folder.join("snapshots"))?);
        let loaded = snapshots.load()?;
        let covered = snapshots.covered();
        // A snapshot without an identity is a restored backup.
        if identity.is_none() && loaded.is_none() && was_there {
            let why = "it is gone".to_owned();
            return Err(LogError::DataLoss { path: folder, id, why }.into());
        }
        #[cfg(test)]
        let log = super::simulation::open_log(id, covered).unwrap_or_else(|| LogStore::open(&folder, id, covered))?;
        #[cfg(not(test))]
        let log = LogStore::open(&folder, id, covered)?;
        Ok(Stores { log, snapshots, loaded })
    });
    opened.await.unwrap_or_else(|error| Err(ConsensusError::Start { id, why: error.to_string() }))
}

/// The index of the newest entry that this store knows to be committed.
async fn committed_before(log: &LogStore, id: ControllerId) -> Result<u64, ConsensusError> {
    let committed = log.clone().read_committed().await;
    let committed = committed.map_err(|error| ConsensusError::Start { id, why: error.to_string() })?;
    Ok(committed.map_or(0, |log_id| log_id.index()))
}

/// Creates the cluster, once in the life of this store. Every first member does so with the same members, which gives
/// the same first entry; a controller that was part of a cluster never does it again.
async fn initialize(raft: &Raft, log: &LogStore, config: &ConsensusConfig) -> Result<(), ConsensusError> {
    // A joining controller gets the members from the cluster's log.
    if log.is_initialized() || config.joins {
        return Ok(());
    }
    let start = |why: String| ConsensusError::Start { id: config.id, why };
    let peer = |member: &Member| (member.id.0, Peer { name: member.name.clone(), grpc: member.grpc });
    let members: BTreeMap<u64, Peer> = config.members.iter().map(peer).collect();
    match raft.initialize(members).await {
        // `NotAllowed`: either the log is from before and a crash prevented the marker, or another member was faster.
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
        Err(error) => return Err(start(error.to_string())),
    }
    mark_initialized(log, config.id).await
}

async fn mark_initialized(log: &LogStore, id: ControllerId) -> Result<(), ConsensusError> {
    let log = log.clone();
    let marked = runtime::blocking(move || log.mark_initialized()).await;
    Ok(marked.map_err(|error| ConsensusError::Start { id, why: error.to_string() })??)
}
