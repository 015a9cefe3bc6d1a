//! gRPC headers that announce capabilities, and the addresses of controllers that agents and balancers remember.

use std::net::SocketAddr;

use pontoon_model::SiteName;
use serde::{Deserialize, Serialize};
use tonic::metadata::MetadataMap;

/// Request header of a session: which messages the sender supports beyond those of the first Pontoon release. It is not a field
/// of `Hello`, because agents may be upgraded before the controllers, and these could not read a newer layout.
pub const READS: &str = "pontoon-reads";

/// Value in [`READS`]: the directive `Controllers`.
pub const CONTROLLERS: &str = "controllers";

/// Value in [`READS`]: the directive `Trust`.
pub const TRUST: &str = "trust";

/// Value in [`READS`]: the directives `Edge` and `EdgeDelta`.
pub const EDGE: &str = "edge";

/// Value in [`READS`] of a balancer: the directives `TailWanted` and `TailUnwanted`. In the same header of a controller's answer:
/// the messages `Requests` and `Tail`.
pub const REQUESTS: &str = "requests";

/// Value in [`READS`] of a controller's answer to a balancer: the message `Busy`.
pub const BUSY: &str = "busy";

/// [`READS`] in the answer to a balancer, for controllers of this version.
pub const OF_BALANCERS: &str = "requests,busy,sources,wake";

/// Value in [`READS`] of a controller's answer to a balancer: the message `Wake`.
pub const WAKE: &str = "wake";

/// Value in [`READS`]: the directive `Piece`.
pub const PIECES: &str = "pieces";

/// Value in [`READS`]: edge entries with access settings.
pub const ACCESS: &str = "access";

/// Value in [`READS`] of an agent: the directive `Sources`. In the same header of a controller's answer: the messages `Sources`
/// of balancers and `OpenPorts` of agents.
pub const SOURCES: &str = "sources";

/// Value in [`READS`] of an agent: the directive `TerminalWanted`.
pub const TERMINALS: &str = "terminals";

/// Value in [`READS`] of an agent: the output of servos that are gone.
pub const KEPT_LOGS: &str = "kept-logs";

/// Value in [`READS`] of a controller's answer to an agent: the message `BuildEnded`.
pub const FACTS: &str = "facts";

/// Value in [`READS`] of a controller's answer to an agent: the message `Usage`.
pub const USAGE: &str = "usage";

/// [`READS`] in the answer to an agent, for controllers of this version.
pub const OF_AGENTS: &str = "sources,facts,usage";

/// [`READS`] of agents and balancers of this version.
pub const ALL: &str = "controllers,trust,edge,requests,pieces,access,sources,terminals,kept-logs";

/// Request header of a balancer's session: how other balancers reach it ([`pontoon_model::Reach`]). Without it they cannot. Not
/// in `Hello` for the same reason as [`READS`].
pub const PEER: &str = "pontoon-peer";

/// Request header of a session: the sender's version of Pontoon, for display.
pub const VERSION: &str = "pontoon-version";

/// Request header of an agent's session: the kernel cannot limit the memory of containers. Not in `Hello` for the same reason as
/// [`READS`].
pub const NO_MEMORY_LIMITS: &str = "pontoon-no-memory-limits";

/// Request header of an agent's session: the architecture of its machine ([`pontoon_model::Architecture`]).
pub const ARCHITECTURE: &str = "pontoon-architecture";

/// Request header of an agent's session: it runs as root and uses Docker, so it serves tunnels and internal names.
pub const PRIVILEGED: &str = "pontoon-privileged";

/// Request header of an agent's session: its Docker engine does not answer.
pub const DOCKER_SILENT: &str = "pontoon-docker-silent";

/// Request header of an agent's session: the address at which it serves blobs to the other hosts of its site.
pub const BLOBS_AT: &str = "pontoon-blobs-at";

/// Request header of an agent's session: [`pontoon_model::HostFacts::instance`].
pub const INSTANCE: &str = "pontoon-instance";

/// Request header of an agent's session: it was refused as a clone of its host before, and only connects to be reported.
pub const CLONE: &str = "pontoon-clone";

/// Request header of `Agents.GetBlob`: asks for hosts of the same site that have the blob, and not for its content. The answer has
/// their addresses ([`BLOBS_AT`]) in the same header, separated by commas. Controllers that do not support this send the blob.
pub const NEIGHBOURS: &str = "pontoon-neighbours";

/// Request header of `Agents.GetBlob`: asks whether the host with this name may have the blob, and not for its content. The answer
/// has the same header if it may, and is an error if not. Controllers that do not support this send the blob.
pub const FOR_HOST: &str = "pontoon-for-host";

/// Response header of `Peers.Inspect`: how many bytes the files of all releases may have on this controller.
pub const RELEASE_STORAGE: &str = "pontoon-release-storage";

/// Response header of `Enrolment.Revoked`: the IP address that the request came from.
pub const SEEN_AT: &str = "pontoon-seen-at";

/// Request header of `Peers.Audit`: only records up to this time (Unix milliseconds). Not in [`crate::AuditRequest`], whose
/// layout cannot change. Controllers that support this and [`AUDIT_OLDEST`] answer with [`AUDIT_SPAN`].
pub const AUDIT_UNTIL: &str = "pontoon-audit-until";

/// Request header of `Peers.Audit`: return the oldest records within the limit, not the newest.
pub const AUDIT_OLDEST: &str = "pontoon-audit-oldest";

/// Response header of `Peers.Audit`: the controller supports [`AUDIT_UNTIL`] and [`AUDIT_OLDEST`].
pub const AUDIT_SPAN: &str = "pontoon-audit-span";

/// Whether the [`READS`] header contains the value `what`.
pub fn reads(headers: &MetadataMap, what: &str) -> bool {
    let reads = headers.get(READS).and_then(|value| value.to_str().ok()).unwrap_or_default();
    reads.split(',').any(|one| one.trim() == what)
}

/// The address of a controller.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownController {
    pub site: SiteName,
    /// For agents and balancers.
    pub grpc: SocketAddr,
}

/// The controllers that an agent or balancer knows. It stores them on disk.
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
        };
        let listed = KnownControllers { known: vec![known("west", 1), known("east", 2), known("east", 3)] };
        let configured: Vec<SocketAddr> = [9, 1].map(|port| SocketAddr::from(([127, 0, 0, 1], port))).into();
        let ports = |addresses: Vec<SocketAddr>| addresses.iter().map(SocketAddr::port).collect::<Vec<_>>();
        assert_eq!(ports(listed.in_order(&"east".parse().unwrap(), &configured)), [2, 3, 1, 9]);
        assert_eq!(ports(KnownControllers::default().in_order(&"east".parse().unwrap(), &configured)), [9, 1]);
    }
}
