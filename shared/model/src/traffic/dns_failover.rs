//! DNS failover by a hook or by Cloudflare's API, which point DNS records to the healthy balancers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{Secret, wire};

/// Exists while the records may be wrong.
#[wire(kind = 90, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsFailoverRow {
    pub trouble: DnsTrouble,
}

/// Why the DNS records do not follow the balancers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DnsTrouble {
    /// The hook or Cloudflare could not set these addresses.
    HookFailed { addresses: BTreeSet<IpAddr>, error: String },
    /// No healthy balancer has an address that may be published.
    NoAddress,
}

/// The names whose records at Cloudflare follow the balancers.
#[wire(kind = 94, level = 6)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloudflareRow {
    /// The API token for each.
    pub tokens: BTreeMap<String, Secret>,
}
