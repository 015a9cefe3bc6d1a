//! The past of an app or a host.

use pontoon_model::{CpuMillis, MemoryBytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Points over the same time each, oldest first. Times about which nothing is known are left out.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct History<P> {
    pub step_seconds: u64,
    pub points: Vec<P>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AppPoint {
    /// When it begins, in Unix milliseconds.
    pub at: u64,
    pub requests: u64,
    /// Responses with 5xx.
    pub errors: u64,
    /// Requests per second.
    pub rate: f64,
    /// Half of the responses began within this time; null without requests.
    pub p50_ms: Option<f64>,
    pub p95_ms: Option<f64>,
    /// Of all servos together, on average.
    pub cpu: CpuMillis,
    pub memory: MemoryBytes,
    pub servos: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostPoint {
    /// When it begins, in Unix milliseconds.
    pub at: u64,
    /// On average.
    pub cpu: CpuMillis,
    pub memory: MemoryBytes,
    /// The least at any time.
    pub disk_free: MemoryBytes,
}
