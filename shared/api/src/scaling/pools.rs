//! Pools: machines that the cluster rents and gives back by itself.

use pontoon_model::{MachineTemplate, PoolEvent, PoolMachine};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Makes a pool, or changes it. Another template replaces its machines one by one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutPool {
    pub template: MachineTemplate,
    #[serde(default)]
    pub min: u32,
    pub max: u32,
    /// The access key of EC2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The secret key of EC2, or the API token of the other providers; absent: the one that the pool has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
    /// Only with a temporary key of EC2 in `secret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
    /// Rent and give back nothing, and only tell in `events` what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Pool {
    pub name: String,
    pub template: MachineTemplate,
    pub min: u32,
    pub max: u32,
    pub account: Option<String>,
    /// Whether `events` only tell what would be done.
    #[serde(default)]
    pub dry_run: bool,
    pub machines: Vec<PoolMachine>,
    /// Why the provider gives no machine at the moment.
    pub error: Option<String>,
    /// What was done and why, oldest first.
    pub events: Vec<PoolEvent>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SavedPool {
    #[serde(flatten)]
    pub changed: crate::changed::Changed,
    /// What may keep its machines from working, or could not be checked.
    #[serde(default)]
    pub warnings: Vec<String>,
}
