//! The base domain, when the balancers are its name servers (docs/decisions/0057).

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{BalancerName, wire};

#[wire(kind = 93, level = 6)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Zone {
    /// The base domain.
    pub name: String,
    /// Counts the changes of `balancers`.
    pub serial: u32,
    /// Those that users may be able to reach. Each finds out by itself which of them are healthy.
    pub balancers: BTreeMap<BalancerName, ZoneBalancer>,
    /// Where the parent zone led when it last led only to balancers; empty before that.
    pub delegation: BTreeSet<IpAddr>,
    /// What the last check has found wrong, in sentences.
    pub faults: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZoneBalancer {
    pub addresses: BTreeSet<IpAddr>,
    /// For HTTP.
    pub port: u16,
    /// Not if it is behind a router that may forward nothing.
    pub is_name_server: bool,
}

impl Zone {
    pub const PORT: u16 = 53;

    pub fn wildcard(&self) -> String {
        format!("*.{}", self.name)
    }

    /// The host name of each name server, with its addresses.
    pub fn name_servers(&self) -> impl Iterator<Item = (String, &BTreeSet<IpAddr>)> {
        let serving = self.balancers.iter().filter(|(_, balancer)| balancer.is_name_server);
        serving.map(|(name, balancer)| (format!("{name}.ns.{}", self.name), &balancer.addresses))
    }

    pub fn contains(&self, host: &str) -> bool {
        host.strip_suffix(&self.name).is_some_and(|labels| labels.is_empty() || labels.ends_with('.'))
    }

    /// Whether the world asks the balancers about `host`.
    pub fn answers_for(&self, host: &str) -> bool {
        !self.delegation.is_empty() && self.contains(host)
    }

    /// Whether the certificate of the wildcard is also that of `host`.
    pub fn covers(&self, host: &str) -> bool {
        self.answers_for(host) && host.split_once('.').is_some_and(|(_, parent)| parent == self.name)
    }
}
