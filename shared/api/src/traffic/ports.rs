//! Balancer ports for process types that do not speak HTTP.

use pontoon_model::{AppName, BalancerName, ProcessName, ProxyHeader};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Exposes a process type on a port of every balancer. If it has a port already, it keeps that. Absent settings get their
/// defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddPort {
    /// Absent: `tcp`.
    #[serde(default)]
    pub process: Option<ProcessName>,
    /// Absent: any free port.
    #[serde(default)]
    pub port: Option<u16>,
    /// Whether servos get the client's address in a header of the PROXY protocol: `off`, `v1` or `v2`.
    #[serde(default)]
    pub proxy_protocol: ProxyHeader,
    /// Idle timeout of a connection, in milliseconds; 0: none.
    #[serde(default)]
    pub idle_ms: u32,
    /// Limit of concurrent connections per balancer; absent: 1,000.
    #[serde(default)]
    pub connections: Option<u32>,
}

/// A balancer port of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Port {
    pub port: u16,
    pub app: AppName,
    pub process: ProcessName,
    /// `off`, `v1` or `v2`.
    pub proxy_protocol: ProxyHeader,
    /// In milliseconds; 0: no timeout.
    pub idle_ms: u32,
    /// Per balancer.
    pub connections: u32,
    /// Unix milliseconds.
    pub added_at: u64,
    /// State of the port on each balancer that is connected to the answering controller.
    pub balancers: Vec<PortAt>,
}

/// The state of a port on one balancer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PortAt {
    pub balancer: BalancerName,
    pub listening: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}
