//! Whether the DNS leads to the cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where a host name leads, as a controller sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DnsCheck {
    /// Empty if it has no record.
    pub addresses: BTreeSet<IpAddr>,
    /// The known addresses of the balancers. They may have others, behind NAT for example.
    pub balancers: BTreeSet<IpAddr>,
    /// Whether all addresses are those of balancers.
    pub leads_here: bool,
    /// The same as a sentence, with what to do.
    pub text: String,
}
