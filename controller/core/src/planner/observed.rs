//! Heartbeats and acknowledgements, which only the leader knows.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{BalancerName, DeploymentId, HostName, Incarnation, MemoryBytes, RouteVersion, ServoId, Timestamp};

/// The last heartbeat of every host and the last acknowledgement of every balancer. It is kept in the leader's memory only and
/// starts empty after an election; `PlanInput::leader_since` gives machines time to report.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observed {
    pub hosts: BTreeMap<HostName, HostHeartbeat>,
    pub balancers: BTreeMap<BalancerName, BalancerStatus>,
    /// In a forecast, nobody asks hosts for the files that servos have written, and nobody takes a snapshot.
    pub is_forecast: bool,
    /// How new releases compare with the live ones. `None` where nobody compares them, as in a forecast.
    pub verdicts: Option<BTreeMap<DeploymentId, Verdict>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// So far. It may still turn out to be worse while it is watched.
    Passed,
    /// Its host has not answered in time.
    Unchecked,
    Worse {
        evidence: String,
        last_lines: Vec<String>,
        finding: Option<String>,
    },
}

/// The last heartbeat of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostHeartbeat {
    /// Identifies the start of the agent.
    pub incarnation: Incarnation,
    /// By the leader's clock.
    pub heard_at: Timestamp,
    /// Memory that no process uses.
    pub free_memory: MemoryBytes,
}

/// The last acknowledgement of a balancer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BalancerStatus {
    /// The version of the route table that it uses.
    pub applied: RouteVersion,
    /// No request is in flight to a servo that was removed up to this version.
    pub drained: RouteVersion,
    /// Removed servos that still have requests in flight. `None`: this balancer does not report them, so only `drained` counts.
    pub busy: Option<BTreeSet<ServoId>>,
    /// By the leader's clock.
    pub heard_at: Timestamp,
}
