//! Controllers, and the versions that machines run.

use pontoon_model::{ControllerName, MemoryBytes, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::{ControllerRole, Role};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLeader {
    /// Absent: the controller whose log is most up to date.
    #[serde(default)]
    pub to: Option<ControllerName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Controller {
    pub id: String,
    pub name: String,
    pub site: SiteName,
    pub role: ControllerRole,
    pub grpc: String,
    pub rest: String,
    /// The newest log index that it is known to have.
    pub matched: Option<u64>,
    /// Whether it responded to the answering controller.
    #[serde(default)]
    pub reachable: bool,
    /// Its version of Pontoon. This field and all below are only set if it responded.
    #[serde(default)]
    pub version: Option<String>,
    #[serde(default)]
    pub term: Option<u64>,
    /// Index of the last entry that it has applied.
    #[serde(default)]
    pub applied: Option<u64>,
    /// How many entries it is behind the leader.
    #[serde(default)]
    pub lag: Option<u64>,
    /// Free bytes on the disk of its data folder.
    #[serde(default)]
    pub free_disk: Option<MemoryBytes>,
    /// The newest feature level it can read and write.
    #[serde(default)]
    pub feature_level: Option<u32>,
    /// Difference of its clock to that of the answering controller, in milliseconds; accurate to half a round trip.
    #[serde(default)]
    pub clock_offset_ms: Option<i64>,
    /// Number of sources and bundles that it does not have yet.
    #[serde(default)]
    pub missing_blobs: Option<u64>,
    /// Whether it is a learner that votes as soon as that makes at least three voters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wants_vote: bool,
    /// Whether it cannot store changes for lack of space, and so does not count for the quorum.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// Its Raft timing.
    #[serde(default)]
    pub timing: Option<ControllerTiming>,
    /// Problems with its site or timing, one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The Raft timing of a controller, and the measurements behind it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ControllerTiming {
    /// Whether the leader chose the timing for all; otherwise it is from this controller's configuration.
    pub auto: bool,
    /// Interval of the leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// Shortest election timeout, in milliseconds.
    pub election_min_ms: u64,
    pub election_max_ms: u64,
    /// Duration of a slow flush of its log, in microseconds.
    pub flush_us: u64,
    /// Round trip from the leader, in microseconds; null for the leader itself, and before it was measured.
    pub round_trip_us: Option<u64>,
}

/// Whether Pontoon can be upgraded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Upgrade {
    /// The feature level of the cluster.
    pub feature_level: u32,
    /// The versions of all controllers, agents and balancers.
    pub running: Vec<RunningVersion>,
    /// What prevents an upgrade, one sentence each.
    pub obstacles: Vec<String>,
    /// Problems that do not prevent an upgrade, one sentence each.
    pub warnings: Vec<String>,
    /// The minisign key of the release that this controller was installed from, if it was signed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release_key: Option<String>,
}

/// A machine of the cluster and its version of Pontoon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningVersion {
    pub role: Role,
    pub name: String,
    /// Null if it cannot be reached, or is too old to report its version.
    pub version: Option<String>,
    /// Whether it responds, or is connected to a controller that responds.
    pub connected: bool,
    /// The newest feature level that it supports; only for controllers.
    pub feature_level: Option<u32>,
}

/// The progress of a membership change. Repeat the request until it is done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembershipChanged {
    /// True with status 200, false with status 202.
    pub done: bool,
    /// What it is waiting for, if it is not done.
    pub how_far: Option<String>,
    /// Whether the key of the removed controller was revoked.
    #[serde(default)]
    pub revoked: bool,
}
