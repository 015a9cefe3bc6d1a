//! PostgreSQL services with two or three members.

use pontoon_model::{BuildId, HostName, MemberId, ServoId, SiteName, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problems::Problem;
use crate::states::{MemberRole, MemberState, Survives};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Replication {
    /// How many members it should have.
    pub replicas: u32,
    /// As in `SetReplicas`.
    #[serde(default)]
    pub strict: bool,
    /// The cluster has added the standby by itself.
    #[serde(default)]
    pub is_default: bool,
    /// Whether the primary may have commits that no standby has.
    #[serde(default)]
    pub single_copy: bool,
    /// Grows with every failover and switchover.
    pub epoch: u64,
    /// Why the epoch began, unless it is the first.
    pub reason: Option<String>,
    /// When the primary was elected, or the election began.
    pub since: Timestamp,
    /// Whether a primary takes clients.
    pub serving: bool,
    /// Whether the standbys could take over now, with every commit.
    pub failover_possible: bool,
    /// Whether it has all its members, and none is copying, behind or about to be replaced.
    pub settled: bool,
    pub survives: Survives,
    /// Empty until the service runs.
    pub members: Vec<Member>,
    /// The member that a forced failover would keep, if one is possible.
    pub survivor: Option<MemberId>,
    /// Those of `GET /v1/status` that concern its replication.
    pub problems: Vec<Problem>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    pub id: MemberId,
    pub host: HostName,
    pub site: Option<SiteName>,
    pub servo: Option<ServoId>,
    pub role: MemberRole,
    pub state: MemberState,
    /// Why it is down or broken, or cannot connect to the primary.
    pub reason: Option<String>,
    /// The WAL that a connected standby has yet to replay, as measured within the last ten seconds.
    pub lag_bytes: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetReplicas {
    /// 2 or 3 for PostgreSQL, 2 for other kinds, or 1 for a single server.
    pub replicas: u32,
    /// For PostgreSQL with 2 replicas: commits wait while the standby is away.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub strict: bool,
    /// For other kinds with 2 replicas. By default it stays as it is, or is `manual` for a new replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover: Option<pontoon_model::Failover>,
    /// For Valkey with 2 replicas: a standby that gets each write at once, instead of a replica of its volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stream: bool,
}

impl SetReplicas {
    pub const STREAMING: Self = Self { replicas: 2, strict: false, failover: None, stream: true };

    pub const fn two(failover: Option<pontoon_model::Failover>) -> Self {
        Self { replicas: 2, strict: false, failover, stream: false }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicasSet {
    /// Restarts an app that is no service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<pontoon_model::DeploymentId>,
    /// Updates a service whose scripts are too old for replicas, or whose volumes get or lose their replica.
    pub build: Option<BuildId>,
    /// The operation that it has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<pontoon_model::OperationId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ForceFailover {
    /// The request is refused unless this is the `survivor`.
    pub member: MemberId,
}
