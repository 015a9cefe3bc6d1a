//! Configuration of one controller's consensus.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use pontoon_kit::Credentials;
use pontoon_model::{ControllerId, ControllerName};
use serde::Deserialize;

/// A controller among the first voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Its Raft id: random, never reused.
    pub id: ControllerId,
    /// The name that people see.
    pub name: ControllerName,
    /// Address of its gRPC server, as far as it is known here.
    pub grpc: SocketAddr,
}

/// Heartbeat and election timeouts. Failover takes about `election_max` if the leader's process has crashed, and
/// `election_min`..`election_max` longer if it is only silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval between heartbeats of the leader; at least a round trip and a slow flush.
    pub heartbeat: Duration,
    /// Shortest election timeout; at least three heartbeats.
    pub election_min: Duration,
    /// Longest election timeout; it counts twice in a failover, so keep it close to the shortest.
    pub election_max: Duration,
}

impl Timing {
    /// For round trips of a few milliseconds: failover in about a second.
    pub fn lan() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(500),
        }
    }

    /// For round trips of 80 ms: failover in about 2.5 s.
    pub fn wan() -> Self {
        Self {
            heartbeat: Duration::from_millis(250),
            election_min: Duration::from_millis(800),
            election_max: Duration::from_millis(1_200),
        }
    }
}

/// How large the log may grow before a snapshot is taken, and how much is kept behind one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Compaction {
    /// A snapshot is taken after this many bytes of log, or after as many as the last snapshot has if that is more:
    /// replaying that much takes a few seconds, and a snapshot never costs more than what was logged since the last
    /// one.
    pub snapshot_bytes: u64,
    /// At most this many bytes of log are kept behind a snapshot, whatever the number of entries. A controller that
    /// missed more than that is sent a snapshot.
    pub kept_bytes: u64,
}

impl Default for Compaction {
    fn default() -> Self {
        Self { snapshot_bytes: 64 * 1024 * 1024, kept_bytes: 256 * 1024 * 1024 }
    }
}

/// Configuration for [`super::Consensus::start`].
#[derive(Debug, Clone)]
pub struct ConsensusConfig {
    /// This controller's Raft id.
    pub id: ControllerId,
    pub name: ControllerName,
    /// Data folder of this controller; the log and snapshots go to `raft/` in it.
    pub data_dir: PathBuf,
    /// The first voters, including this controller; if it joins, the members through which it does.
    pub members: Vec<Member>,
    /// Whether this controller joins an existing cluster.
    pub joins: bool,
    /// Whether the other controllers are reached only at the addresses in `members`, whatever they announce.
    pub fixed_addresses: bool,
    /// Addresses of the other controllers when this one last ran; asked besides `members` for what any member can
    /// answer.
    pub remembered: Vec<SocketAddr>,
    /// Whether it was a member before: then a missing store is a lost one and not a new one.
    pub was_member: bool,
    /// This controller's certificate, for connections to the others.
    pub credentials: Credentials,
    /// Timeouts; with `auto_timing` the initial ones, [`Timing::lan`].
    pub timing: Timing,
    /// Whether the leader chooses the timeouts for all controllers.
    pub auto_timing: bool,
    pub compaction: Compaction,
}

/// Entries kept behind a snapshot, so that a controller that was away for a while needs no snapshot.
const KEPT_ENTRIES: u64 = 20_000;

/// Maximum number of entries in one message to a follower; the log store also limits their size.
const MESSAGE_ENTRIES: u64 = 300;

/// After this time openraft tells the sender of a snapshot to give up; our own deadline watches its progress instead.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3_600);

impl ConsensusConfig {
    pub(super) fn openraft(&self) -> Result<openraft::Config, openraft::ConfigError> {
        let millis = |duration: Duration| duration.as_millis() as u64;
        openraft::Config {
            cluster_name: "pontoon".to_owned(),
            heartbeat_interval: millis(self.timing.heartbeat),
            election_timeout_min: millis(self.timing.election_min),
            election_timeout_max: millis(self.timing.election_max),
            enable_pre_vote: Some(true),
            // `committed` is stored without a sync, so after a power cut the state may be older than what was
            // acknowledged. The first entry of a new term brings it up to date before anyone leads.
            enable_leader_restore: Some(false),
            // Until the log was compared with the others (`network/compare.rs`).
            enable_elect: false,
            // A follower whose disk was put back to an image gets its entries again.
            allow_log_reversion: Some(true),
            max_payload_entries: MESSAGE_ENTRIES,
            // `compaction.rs` takes snapshots by the size of the log: an entry holds one command or a thousand.
            snapshot_policy: openraft::SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: KEPT_ENTRIES,
            install_snapshot_timeout: millis(SNAPSHOT_TIMEOUT),
            ..openraft::Config::default()
        }
        .validate()
    }
}
