//! Messages between controllers about membership, health and connected machines.

use std::net::SocketAddr;

use pontoon_model::{BalancerName, ControllerId, ControllerName, MachineRole, RouteVersion, wire};
use serde::{Deserialize, Serialize};

/// A membership change. The caller repeats it to the leader until it is done.
#[wire(kind = 360, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipRequest {
    /// Adds the caller. Its name is in its certificate.
    Join {
        id: ControllerId,
        grpc: SocketAddr,
        /// Whether it becomes a voter, or stays a learner.
        voter: bool,
        /// Whether its store is empty. Then it cannot be an existing member.
        empty: bool,
    },
    /// Makes a learner a voter.
    Promote { name: ControllerName },
    /// Removes a member for good.
    Remove {
        name: ControllerName,
        /// Remove it even if the remaining members have no reachable majority.
        force: bool,
    },
    /// Transfers leadership.
    Transfer {
        /// `None`: to the member whose log is most up to date.
        to: Option<ControllerName>,
    },
    /// Asks whether `id` is still a member.
    IsMember {
        /// The caller itself.
        id: ControllerId,
    },
    /// Makes one of two voters a learner.
    Demote { name: ControllerName },
}

#[wire(kind = 361, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipReply {
    /// The receiver is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<ControllerId>,
    },
    /// The change is complete, or the caller is a member.
    Done,
    /// The change is in progress.
    Wait {
        /// What it waits for.
        why: String,
    },
    /// The change is not possible.
    Refused { why: String },
    /// There is no such member.
    Unknown {
        /// The term of the answer. A caller that has seen a later term must ignore it.
        term: u64,
        why: String,
    },
}

/// Asks a controller for its state.
#[wire(kind = 362, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectRequest {
    pub from: ControllerId,
}

/// Asks a controller for its timing and measurements.
#[wire(kind = 364, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasureRequest {
    pub from: ControllerId,
}

/// The timing of a controller and what it has measured. It answers at once, because the caller also measures the round trip.
#[wire(kind = 365, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredReply {
    /// Duration of a slow flush of its log, in microseconds like all others here.
    pub flush_us: u64,
    /// Interval of the leader's heartbeats that this controller uses.
    pub heartbeat_us: u64,
    /// Shortest election timeout.
    pub election_min_us: u64,
    pub election_max_us: u64,
    /// Whether it uses the timing that the leader chose for all.
    pub auto: bool,
    /// Round trips to other controllers.
    pub round_trips_us: Vec<(ControllerId, u64)>,
    /// Why its timing is too short, if that is the case.
    pub warning: Option<String>,
}

/// Asks a controller for the agents and balancers that are connected to it.
#[wire(kind = 366, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectedRequest {
    pub from: ControllerId,
}

/// The agents and balancers that are connected to a controller.
#[wire(kind = 367, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectedReply {
    /// Ordered by role and name.
    pub machines: Vec<ConnectedMachine>,
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectedMachine {
    pub role: MachineRole,
    pub name: String,
    /// Its version of Pontoon, if it reports that.
    pub version: Option<String>,
    /// Of a balancer: why it answers no DNS queries, although it should.
    #[since(6)]
    pub dns_problem: Option<String>,
}

/// Asks a controller for the edge versions of its connected balancers.
#[wire(kind = 368, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeProgressRequest {
    pub from: ControllerId,
}

/// The balancers that are connected to a controller and get the edge table from it.
#[wire(kind = 369, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EdgeProgress {
    /// Ordered by name, with the applied version of the edge table; 0 before the first acknowledgement.
    pub balancers: Vec<(BalancerName, RouteVersion)>,
}

/// The state of a controller.
#[wire(kind = 363, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspected {
    /// Its version of Pontoon, for display.
    pub version: String,
    /// The newest feature level it can read and write.
    pub feature_level: u32,
    pub term: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Index of the last entry in its log.
    pub last: u64,
    /// Free bytes on the disk of its data folder.
    pub free_disk: u64,
    /// Its clock when it answered, in Unix milliseconds.
    pub clock: u64,
    /// How many sources and bundles it still lacks.
    pub missing_blobs: u64,
    /// Whether it is a learner, but configured as a voter. Only set from feature level 6 on, when every controller can read it.
    #[since(6)]
    pub wants_vote: bool,
    /// Whether its log takes no entries for lack of space. Likewise only set from that level on.
    #[since(6)]
    pub is_disk_full: bool,
}
