//! Decides which connections the kernel forwards, and when they must end.

use std::net::{IpAddr, Ipv4Addr};

use pontoon_model::{HostName, InternalRoutes, InternalTable, InternalTarget, Link};
use tokio::time::Instant;

use crate::host::internal_addresses::AddressBlock;
use crate::runtime::Endpoint;
use crate::traffic::firewall::redirect::Pair;
use crate::traffic::internal::dial::LINGER;
use crate::traffic::internal::gates::Gate;

/// Pairs that get new connections; further ones are left to the agent. Each adds two rules that packets of the others may have to pass.
const MOST_PAIRS: usize = 500;

/// A [`crate::traffic::firewall::redirect::Route`] whose network interfaces are not known yet.
pub(super) struct Wanted<'a> {
    pub(super) client: &'a Endpoint,
    pub(super) address: Ipv4Addr,
    pub(super) servers: Vec<&'a Endpoint>,
    pub(super) except: Vec<u16>,
}

pub(super) struct Plan<'a> {
    pub(super) host: &'a HostName,
    pub(super) table: &'a InternalTable,
    pub(super) endpoints: &'a [Endpoint],
}

impl<'a> Plan<'a> {
    /// The servos that take new connections to a name, if the kernel may choose among them. If some are on other hosts, it would send all
    /// load to the local ones.
    fn local(&self, targets: &'a [InternalTarget]) -> Option<Vec<&'a InternalTarget>> {
        let best = targets.iter().filter_map(|target| target.rank).min()?;
        let best: Vec<_> = targets.iter().filter(|target| target.rank == Some(best)).collect();
        let is_plain =
            |target: &&InternalTarget| target.host == *self.host && target.member.is_none() && target.port.is_none();
        best.iter().all(is_plain).then_some(best)
    }

    fn has_local(&self, is_wanted: impl Fn(&InternalRoutes, &str) -> bool) -> bool {
        let has = |routes: &'a InternalRoutes| {
            routes.names.iter().any(|(name, targets)| is_wanted(routes, name) && self.local(targets).is_some())
        };
        self.table.apps.values().any(has)
    }

    /// Whether it is worth asking Docker for the containers. An app with a single name has only its own process type to talk to.
    pub(super) fn may_forward(&self) -> bool {
        self.has_local(|routes, _| routes.names.len() > 1)
    }

    /// Whether a link leads to this host. Only then is it worth delaying the first connections of a new servo until it has its rules.
    pub(super) fn has_local_link(&self) -> bool {
        self.has_local(|_, name| !name.ends_with(Link::SUFFIX))
    }

    pub(super) fn routes(&self) -> Vec<Wanted<'a>> {
        let block = AddressBlock::of(self.host);
        let of_client = |client: &'a Endpoint| {
            block.assign(&client.names).filter_map(move |(name, address)| self.route(client, name, address))
        };
        let mut pairs = 0;
        let fits = |route: &Wanted| {
            pairs += route.servers.len();
            pairs <= MOST_PAIRS
        };
        // The oldest servos first, so that they keep their rules.
        let mut clients: Vec<_> = self.endpoints.iter().collect();
        clients.sort_by_key(|client| client.servo);
        clients.into_iter().flat_map(of_client).take_while(fits).collect()
    }

    fn route(&self, client: &'a Endpoint, name: &str, address: Ipv4Addr) -> Option<Wanted<'a>> {
        let names = &self.table.apps.get(&client.app)?.names;
        // A bridge does not send a packet back to where it came from.
        let server = |target: &InternalTarget| {
            self.endpoints.iter().find(|server| server.servo == target.servo && server.servo != client.servo)
        };
        let servers: Vec<_> = self.local(names.get(name)?)?.into_iter().map(server).collect::<Option<_>>()?;
        // Docker keeps its networks apart.
        servers.iter().all(|server| server.own_network == client.own_network).then_some(())?;
        let except = names.keys().filter_map(|key| key.strip_prefix(name)?.strip_prefix(':')?.parse().ok()).collect();
        Some(Wanted { client, address, servers, except })
    }

    pub(super) fn at(&self, ip: IpAddr) -> Option<&'a Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.ip == ip)
    }

    /// The server of `pair`, if the name still leads there.
    pub(super) fn target(&self, pair: &Pair) -> Option<&'a InternalTarget> {
        let (client, server) = (self.at(pair.client.ip)?, self.at(pair.server.ip)?);
        let name = AddressBlock::of(self.host).name(&client.names, pair.address)?;
        self.table.apps.get(&client.app)?.names.get(name)?.iter().find(|target| target.servo == server.servo)
    }
}

/// Why a pair is still allowed. Its connections end in the same cases as those that the agent carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Found in the rules of an earlier run.
    Adopted,
    Linked,
    /// The server has become a member. It gets no new connections this way, and the open ones end when its gate changes from this one.
    Member(Option<Gate>),
    Lingering {
        until: Instant,
    },
}

impl Stage {
    /// `None` if the connections must be closed now.
    pub(super) fn next(self, target: Option<&InternalTarget>, gate: Option<Gate>, now: Instant) -> Option<Self> {
        match (target.map(|target| target.member.is_some()), self) {
            (Some(false), _) => Some(Self::Linked),
            (Some(true), Self::Linked | Self::Member(None)) => Some(Self::Member(gate.filter(|gate| gate.writes))),
            (Some(true), Self::Member(seen)) => (seen == gate).then_some(self),
            (Some(true), _) | (None, Self::Member(_)) => None,
            (None, Self::Lingering { until }) => (now < until).then_some(self),
            (None, Self::Adopted | Self::Linked) => Some(Self::Lingering { until: now + LINGER }),
        }
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::{MemberUse, ServoId};

    use super::*;

    fn target(servo: u64, host: &str, rank: Option<u8>) -> InternalTarget {
        InternalTarget {
            servo: ServoId(servo),
            host: host.parse().unwrap(),
            agent: None,
            rank,
            port: None,
            member: None,
        }
    }

    fn member(servo: u64) -> InternalTarget {
        InternalTarget { member: Some(MemberUse::Write), ..target(servo, "a", Some(0)) }
    }

    #[test]
    fn the_kernel_forwards_only_if_all_servos_of_the_best_rank_are_plain_and_local() {
        let endpoint = |servo: u8, app: &str| Endpoint {
            own_network: Some(if servo == 5 { "project.b" } else { "project.a" }.into()),
            servo: ServoId(servo.into()),
            app: app.parse().unwrap(),
            ip: [172, 19, 0, servo].into(),
            names: vec!["db".into()],
        };
        // The app `other` has the name in its hosts file, but no longer the link.
        let endpoints =
            [endpoint(1, "shop"), endpoint(2, "db"), endpoint(3, "db"), endpoint(4, "other"), endpoint(5, "db")];
        let servers = |targets: Vec<InternalTarget>| {
            let names = [("db".into(), targets), (InternalRoutes::key("db", 5433), vec![])].into();
            let routes = InternalRoutes { names, callers: Default::default() };
            let table = InternalTable { apps: [("shop".parse().unwrap(), routes)].into() };
            let host = "a".parse().unwrap();
            let routes = Plan { host: &host, table: &table, endpoints: &endpoints }.routes();
            assert!(routes.iter().all(|route| route.client.servo == ServoId(1) && route.except == [5433]));
            routes.iter().flat_map(|route| &route.servers).map(|server| server.servo.0).collect::<Vec<_>>()
        };
        let local = |servo| target(servo, "a", Some(0));
        assert_eq!(servers(vec![local(2), local(3), target(9, "b", Some(1))]), [2, 3]);
        assert_eq!(servers(vec![local(2), target(3, "a", None)]), [2]);
        for left_to_the_agent in [
            vec![local(2), target(9, "b", Some(0))],
            vec![target(2, "a", None)],
            vec![member(2)],
            vec![local(2), local(5)],
            vec![InternalTarget { port: Some(5432), ..local(2) }],
            vec![local(1), local(2)],
            vec![local(8)],
        ] {
            assert!(servers(left_to_the_agent.clone()).is_empty(), "{left_to_the_agent:?}");
        }
    }

    #[test]
    fn connections_linger_after_a_detach_and_follow_the_gate_of_a_new_member() {
        let (now, gate) = (Instant::now(), |epoch| Some(Gate { epoch, writes: true }));
        assert_eq!(Stage::Adopted.next(Some(&target(2, "a", None)), None, now), Some(Stage::Linked));
        let lingering = Stage::Linked.next(None, None, now).unwrap();
        assert_eq!(lingering.next(None, None, now + LINGER / 2), Some(lingering));
        assert_eq!(lingering.next(None, None, now + LINGER), None);

        let member = Some(&member(2));
        let gated = Stage::Linked.next(member, None, now).unwrap().next(member, gate(1), now).unwrap();
        assert_eq!(gated.next(member, gate(1), now), Some(gated));
        assert_eq!(
            [gated.next(member, gate(2), now), gated.next(member, None, now), gated.next(None, gate(1), now)],
            [None; 3]
        );
        assert_eq!(Stage::Adopted.next(member, gate(1), now), None);
    }
}
