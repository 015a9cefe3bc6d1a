//! Who can connect to the ports of servos: source addresses of balancers, and hosts whose ports are open to everybody.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{BalancerName, HostName, wire};

/// The source addresses of a balancer's connections to servos.
#[wire(kind = 63, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourcesRow {
    pub balancer: BalancerName,
    /// The addresses of its machine, and those that controllers see: behind NAT they differ.
    pub addresses: BTreeSet<IpAddr>,
}

impl SourcesRow {
    /// Limit per balancer. Machines have one address per Docker network, which may be many.
    pub const MOST: usize = 1_000;
}

/// A host whose servo ports are open to everybody, not only to balancers.
#[wire(kind = 64, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenPortsRow {
    pub host: HostName,
    /// Why its agent cannot block others.
    pub why: String,
}
