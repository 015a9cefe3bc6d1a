//! A range of IP addresses that the cluster stores.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// Text form: `203.0.113.7`, `10.0.0.0/8` or `2001:db8::/32`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct AddressRange(IpNet);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not an IP address or network; write one such as 203.0.113.7 or 10.0.0.0/8")]
pub struct InvalidAddressRange(String);

impl AddressRange {
    /// In one list. Each request or connection is compared with all of them.
    pub const MOST: usize = 100;

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.contains(&address.to_canonical())
    }

    /// An empty allowlist admits everybody.
    pub fn admit(allowlist: &[Self], address: IpAddr) -> bool {
        allowlist.is_empty() || allowlist.iter().any(|range| range.contains(address))
    }
}

impl FromStr for AddressRange {
    type Err = InvalidAddressRange;

    fn from_str(text: &str) -> Result<Self, InvalidAddressRange> {
        let single = text.parse::<IpAddr>().map(|address| IpNet::from(address.to_canonical()));
        let range = single.or_else(|_| text.parse::<IpNet>());
        range.map(|range| Self(range.trunc())).map_err(|_| InvalidAddressRange(text.to_owned()))
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.prefix_len() == self.0.max_prefix_len() { self.0.addr().fmt(f) } else { self.0.fmt(f) }
    }
}

impl TryFrom<String> for AddressRange {
    type Error = InvalidAddressRange;

    fn try_from(text: String) -> Result<Self, InvalidAddressRange> {
        text.parse()
    }
}

impl From<AddressRange> for String {
    fn from(range: AddressRange) -> Self {
        range.to_string()
    }
}
