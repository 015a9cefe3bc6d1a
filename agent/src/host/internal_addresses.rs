//! The virtual addresses of internal names.

use std::fmt;
use std::net::Ipv4Addr;

use pontoon_model::{Digest, HostName, Link};

/// 198.18.0.0/15 is reserved for benchmarks (RFC 2544), so neither the internet nor a usual private network has it.
const RANGE: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
const BLOCKS: u32 = 2048;
const BLOCK_SIZE: u32 = 64;

/// The addresses of one agent; several agents may share a bridge. The first name of each servo has the first address, and so on.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AddressBlock(u32);

impl AddressBlock {
    pub(crate) fn of(host: &HostName) -> Self {
        let [high, low, ..] = Digest::of(host.as_str().as_bytes()).0;
        Self(RANGE.to_bits() + u32::from(u16::from_be_bytes([high, low])) % BLOCKS * BLOCK_SIZE)
    }

    pub(crate) fn assign(self, names: &[String]) -> impl Iterator<Item = (&String, Ipv4Addr)> {
        names.iter().zip((1..BLOCK_SIZE).map(move |offset| Ipv4Addr::from_bits(self.0 + offset)))
    }

    /// Entries for `/etc/hosts`, as Docker takes them. The name of a link works with and without its suffix.
    pub(crate) fn hosts(self, names: &[String]) -> Vec<String> {
        let entries = |(name, address): (&String, Ipv4Addr)| {
            let long = (!name.ends_with(Link::SUFFIX)).then(|| format!("{name}{}:{address}", Link::SUFFIX));
            long.into_iter().chain([format!("{name}:{address}")])
        };
        self.assign(names).flat_map(entries).collect()
    }

    pub(crate) fn name(self, names: &[String], address: Ipv4Addr) -> Option<&String> {
        self.assign(names).find(|(_, assigned)| *assigned == address).map(|(name, _)| name)
    }
}

impl fmt::Display for AddressBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from_bits(self.0), 32 - BLOCK_SIZE.ilog2())
    }
}
