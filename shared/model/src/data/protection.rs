//! What the cluster needs to know to give all data a second copy (docs/decisions/0080).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{AppName, Failover, HostName, SiteName, Timestamp, wire};

#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterProtection {
    /// The setting for apps and projects without one of their own. Without any, data gets second copies.
    pub second_copies: Option<bool>,
    /// The same for the project `default`, which has no row.
    pub of_default_project: Option<bool>,
    pub sites: Sites,
    /// When [`Sites::failover`] has last changed.
    pub since: Timestamp,
    /// When a cluster with several sites got feature level 8. Older apps wait for the maintenance window.
    pub upgraded_at: Option<Timestamp>,
}

/// What the leader has found out about the sites.
#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sites {
    /// `None` with hosts in one site. Automatic if the controllers keep their quorum without any one site.
    pub failover: Option<Failover>,
    /// In milliseconds. Each pair is listed under the name that sorts first.
    pub round_trips: BTreeMap<SiteName, BTreeMap<SiteName, u32>>,
    /// For each app or group, the hosts with too little free disk space for a copy of its volumes.
    pub too_full: BTreeMap<AppName, BTreeSet<HostName>>,
}

impl Sites {
    pub fn round_trip_ms(&self, one: &SiteName, other: &SiteName) -> Option<u32> {
        self.round_trips.get(one.min(other))?.get(one.max(other)).copied()
    }

    pub fn is_too_full(&self, host: &HostName, owner: &AppName) -> bool {
        self.too_full.get(owner).is_some_and(|hosts| hosts.contains(host))
    }
}
