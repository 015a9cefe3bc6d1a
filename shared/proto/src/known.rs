//! The addresses of controllers that agents and balancers remember.

use std::net::SocketAddr;

use pontoon_model::{SiteName, wire};
use serde::{Deserialize, Serialize};

/// The address of a controller.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownController {
    pub site: SiteName,
    /// For agents and balancers.
    pub grpc: SocketAddr,
    /// A host name that leads to `grpc`, also when that changes.
    #[since(5)]
    pub dns_name: Option<String>,
}

/// The controllers that an agent or balancer knows. It stores them on disk.
#[wire(kind = 370, level = 1)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownControllers {
    /// The last list from a controller.
    pub known: Vec<KnownController>,
}

impl KnownControllers {
    /// Addresses in the order in which a machine in `site` should try them: known controllers in its site, then other known
    /// ones. Those that are only in the configuration come last, because they may no longer exist.
    pub fn in_order(&self, site: &SiteName, configured: &[SocketAddr]) -> Vec<SocketAddr> {
        let (near, far): (Vec<_>, Vec<_>) = self.known.iter().partition(|one| one.site == *site);
        let mut addresses: Vec<SocketAddr> = Vec::new();
        let listed = near.into_iter().chain(far).map(|one| one.grpc);
        for address in listed.chain(configured.iter().copied()) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn near_controllers_come_first_and_merely_configured_ones_last() {
        let known = |site: &str, port| KnownController {
            site: site.parse().unwrap(),
            grpc: SocketAddr::from(([127, 0, 0, 1], port)),
            dns_name: None,
        };
        let listed = KnownControllers { known: vec![known("west", 1), known("east", 2), known("east", 3)] };
        let configured: Vec<SocketAddr> = [9, 1].map(|port| SocketAddr::from(([127, 0, 0, 1], port))).into();
        let ports = |addresses: Vec<SocketAddr>| addresses.iter().map(SocketAddr::port).collect::<Vec<_>>();
        assert_eq!(ports(listed.in_order(&"east".parse().unwrap(), &configured)), [2, 3, 1, 9]);
        assert_eq!(ports(KnownControllers::default().in_order(&"east".parse().unwrap(), &configured)), [9, 1]);
    }
}
