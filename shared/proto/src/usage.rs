//! What hosts and servos use. Agents report it, and controllers keep the newest report of each host in memory.

use std::collections::BTreeMap;

use pontoon_model::{
    AppName, ControllerId, CpuMillis, DeploymentId, HostName, MemberId, MemoryBytes, Pressure, ServoId, SetAside,
    Timestamp, wire,
};
use serde::{Deserialize, Serialize};

use crate::observed::Observed;

/// How often an agent reports.
pub const USAGE_EVERY: std::time::Duration = std::time::Duration::from_secs(10);

/// What a host uses. JSON in messages, so that it can have more fields later.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostUsage {
    /// CPU time of everything on the host since the last report.
    pub cpu: CpuMillis,
    pub cores: u32,
    /// Memory that is not available to others; files that the kernel keeps in memory do not count.
    pub memory: MemoryBytes,
    pub memory_total: MemoryBytes,
    /// The fullest disk that servos and builds write to.
    pub disk_free: MemoryBytes,
    pub disk_total: MemoryBytes,
    /// Some kernels do not tell, for example that of Raspberry Pi OS unless it was started with `psi=1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pressure: Option<Pressure>,
    pub servos: Vec<ServoUsage>,
    /// The disk space of volumes, by folder.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, MemoryBytes>,
    /// For each primary of a replicated service: the bytes of WAL that its connected standbys have yet to replay.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lag: BTreeMap<ServoId, BTreeMap<MemberId, u64>>,
    /// The servos whose base image was replaced or is stale.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub old_base_images: BTreeMap<ServoId, BaseImageAge>,
    /// For the deployments here that run an image from a registry.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tag_checks: Vec<TagCheck>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub observed: BTreeMap<ServoId, Observed>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub set_aside: Vec<SetAside>,
    /// Its distribution has installed updates that take effect only after a reboot.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_reboot: bool,
}

/// What a registry has answered about the tag of a deployment's image.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagCheck {
    pub deployment: DeploymentId,
    pub at: Timestamp,
    pub digest: Result<String, String>,
}

/// How current the base image is that a servo runs on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BaseImageAge {
    pub days: u64,
    /// Its host has a newer one.
    pub is_replaced: bool,
}

impl BaseImageAge {
    /// A host renews an image after a week, and an app may then wait a week for its window.
    pub fn is_stale(self) -> bool {
        self.days >= 21
    }
}

/// What a servo uses.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServoUsage {
    pub servo: ServoId,
    /// CPU time since the last report.
    pub cpu: CpuMillis,
    /// As in [`HostUsage`].
    pub memory: MemoryBytes,
    /// Bytes per second over the network; `None` if that is not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent: Option<u64>,
}

/// Asks a controller for what its agents have reported.
#[wire(kind = 399, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageRequest {
    pub from: ControllerId,
}

#[wire(kind = 400, level = 4)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReply {
    #[legacy_json]
    pub hosts: Vec<ReportedUsage>,
}

/// The newest report of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedUsage {
    pub host: HostName,
    pub heard_ms_ago: u64,
    pub usage: HostUsage,
}

/// Asks the leader why an app is or is not being scaled.
#[wire(kind = 440, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScalingRequest {
    pub from: ControllerId,
    pub app: AppName,
}

#[wire(kind = 441, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScalingReply {
    /// As in `status` of `GET /v1/apps/APP/autoscale`.
    pub json: String,
}

/// Asks a controller for its history after a minute or an hour.
#[wire(kind = 401, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRequest {
    pub from: ControllerId,
    pub hours: bool,
    /// Its number since 1970.
    pub after: u64,
}

#[wire(kind = 402, level = 4)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryReply {
    /// JSON, as in the files of the history; oldest first.
    pub slots: Vec<String>,
}
