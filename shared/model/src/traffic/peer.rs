//! Peers: how balancers reach each other, to forward requests to another site.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{BalancerName, SiteName, wire};

/// A balancer that accepts requests from balancers of other sites.
#[wire(kind = 60, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerRow {
    /// Its certificate must have this name.
    pub name: BalancerName,
    /// It forwards requests to servos of this site.
    pub site: SiteName,
    pub reach: Reach,
}

/// How other balancers reach a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Reach {
    /// They connect to this address.
    At(SocketAddr),
    /// They cannot connect to it, for example because of NAT. It connects to them instead, and they use these connections.
    DialsOut,
}

/// Text form of [`Reach::DialsOut`].
const DIALS_OUT: &str = "dials-out";

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(address) => address.fmt(f),
            Self::DialsOut => f.write_str(DIALS_OUT),
        }
    }
}

impl FromStr for Reach {
    type Err = std::net::AddrParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == DIALS_OUT { Ok(Self::DialsOut) } else { text.parse().map(Self::At) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn its_text_reads_back() {
        for text in ["10.0.0.1:7720", "[2001:db8::1]:7720", "dials-out"] {
            assert_eq!(text.parse::<Reach>().unwrap().to_string(), text);
        }
        for wrong in ["", "10.0.0.1", "dials", "host:7720"] {
            wrong.parse::<Reach>().expect_err(wrong);
        }
    }
}
