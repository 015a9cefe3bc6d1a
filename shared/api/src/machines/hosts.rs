//! Hosts.

use pontoon_model::labels::Labels;
use pontoon_model::{AppName, Architecture, CpuMillis, HostName, MemoryBytes, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::{HostRuntime, HostState};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Host {
    pub name: HostName,
    pub site: SiteName,
    pub state: HostState,
    pub runtime: HostRuntime,
    /// Memory for servos, in bytes.
    pub memory: MemoryBytes,
    /// Reserved by servos, in bytes.
    pub memory_used: MemoryBytes,
    /// In thousandths of a core.
    pub cpu: CpuMillis,
    pub servos: u32,
    /// Whether the memory limits of all its servos are enforced.
    pub limits_enforced: bool,
    /// Why its servo ports are open to everybody; absent if only balancers can connect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_ports: Option<String>,
    /// For example `amd64` or `arm64`; absent if its agent does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub architecture: Option<Architecture>,
    #[serde(default)]
    pub labels: Labels,
    /// The apps of which only this host has files that are set aside. They wait for an adoption or a decision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub set_aside: Vec<pontoon_model::AppName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrainCheck {
    /// What has nowhere to go, one sentence each.
    pub obstacles: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NextToBalance {
    /// Null if the hosts are balanced.
    pub app: Option<AppName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MaintenanceWindow {
    /// When it begins, as in crontab(5); null if it is off.
    pub schedule: Option<String>,
    pub timezone: Option<String>,
    pub is_open: bool,
    /// When it begins next, in milliseconds since 1970.
    pub next: Option<u64>,
}
