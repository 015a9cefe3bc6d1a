//! Registered balancers.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{BalancerName, SiteName, Timestamp, wire};

/// A registered balancer. A servo is stopped only after every balancer has acknowledged a route version without it.
#[wire(kind = 5, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balancer {
    /// Unique in the cluster.
    pub name: BalancerName,
    pub site: SiteName,
    /// When it first registered.
    pub registered_at: Timestamp,
    /// Raft index of the last change of this row.
    pub version: u64,
    /// Where it accepts requests of users.
    pub listen: SocketAddr,
    /// Where visitors reach it with HTTPS, if they can.
    #[since(8)]
    pub https_port: Option<u16>,
}
