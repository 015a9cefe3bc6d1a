//! Whether the DNS leads to the cluster.

use std::collections::BTreeSet;
use std::fmt;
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

/// A record to create at the DNS provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DnsRecord {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: RecordKind,
    pub value: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum RecordKind {
    A,
    Aaaa,
    Cname,
    Ns,
}

impl DnsRecord {
    pub fn address(name: &str, ip: IpAddr) -> Self {
        let kind = if ip.is_ipv4() { RecordKind::A } else { RecordKind::Aaaa };
        Self { name: name.to_owned(), kind, value: ip.to_string() }
    }
}

impl fmt::Display for RecordKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_uppercase())
    }
}

impl fmt::Display for DnsRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.name, self.kind, self.value)
    }
}

/// The base domain, and what its DNS needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BaseDomain {
    pub name: String,
    /// Whether the balancers are its name servers.
    pub name_servers: bool,
    pub records: Vec<DnsRecord>,
    /// With `name_servers`: what is wrong with the delegation, as checked just now. In sentences.
    pub faults: Vec<String>,
    /// The names whose records at Cloudflare follow the balancers.
    pub cloudflare: Vec<String>,
    /// What works, but could be better. In sentences.
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetNameServers {
    pub on: bool,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetCloudflare {
    /// An API token that may edit the DNS of the zone.
    pub token: String,
}
