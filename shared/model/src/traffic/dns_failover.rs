//! DNS failover by a hook, which points DNS records to the healthy balancers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::wire;

/// Exists while the records may be wrong.
#[wire(kind = 90, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsFailoverRow {
    pub trouble: DnsTrouble,
}

/// Why the DNS records do not follow the balancers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DnsTrouble {
    /// The hook could not set these addresses.
    HookFailed { addresses: BTreeSet<IpAddr>, error: String },
    /// No healthy balancer has an address that may be published.
    NoAddress,
}
