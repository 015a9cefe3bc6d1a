//! The addresses at which users reach the balancers, and the DNS records that lead there.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use pontoon_api::traffic::dns::{DnsRecord, RecordKind};
use pontoon_core::State;
use pontoon_core::state::host_names::default_host_of;
use pontoon_kit::network::is_public;
use pontoon_model::{AppName, Balancer, BalancerName, CollectMap, Reach, Zone, ZoneBalancer};

use crate::machines::network::Graph;
use crate::rest::Api;

/// `sources` are the addresses of the machine, and those at which controllers see it: behind NAT, that of the router.
pub(super) fn reachable_at(
    listen: IpAddr,
    sources: impl Iterator<Item = IpAddr>,
    is_allowed: &dyn Fn(IpAddr) -> bool,
) -> BTreeSet<IpAddr> {
    let listen = listen.to_canonical();
    if !listen.is_unspecified() && is_allowed(listen) {
        return [listen].into();
    }
    // `[::]` also takes IPv4.
    let listens_to = |ip: &IpAddr| ip.is_ipv4() == listen.is_ipv4() || listen.is_ipv6() && listen.is_unspecified();
    sources.map(|ip| ip.to_canonical()).filter(|ip| listens_to(ip) && is_allowed(*ip)).collect()
}

/// Whether the others can dial a balancer, by its name. It lacks those that nobody has reached lately.
pub(crate) type Dialable = BTreeMap<String, bool>;

pub(super) async fn dialable(api: &Api) -> Dialable {
    Graph::gather(api).await.dialable_balancers()
}

/// Those that have an address for users. Private addresses count only in a cluster without a public server.
pub(super) fn balancers(state: &State, dialable: &Dialable) -> BTreeMap<BalancerName, ZoneBalancer> {
    let is_server = |row: &Balancer| {
        dialable.get(row.name.as_str()) != Some(&false)
            && state.edge().peer(&row.name).is_none_or(|peer| peer.reach != Reach::DialsOut)
    };
    let public = |row: &Balancer| {
        let sources = state.firewall().sources_of(&row.name).into_iter().flat_map(|row| &row.addresses);
        reachable_at(row.listen.ip(), sources.copied(), &is_public)
    };
    let is_private = state.balancers().all(|row| !is_server(row) || public(row).is_empty());
    let of_row = |row: &Balancer| {
        let (mut addresses, is_name_server) = (public(row), is_server(row));
        addresses.extend(Some(row.listen.ip()).filter(|ip| is_private && is_name_server && !ip.is_unspecified()));
        (!addresses.is_empty())
            .then(|| (row.name.clone(), ZoneBalancer { addresses, port: row.listen.port(), is_name_server }))
    };
    state.balancers().filter_map(|row| of_row(row)).collect_map()
}

/// Without homes, whose routers may forward nothing.
pub(super) fn addresses(state: &State, dialable: &Dialable) -> BTreeSet<IpAddr> {
    let all = state.edge().zone().map(|zone| zone.balancers.clone()).filter(|known| !known.is_empty());
    let all = all.unwrap_or_else(|| balancers(state, dialable));
    all.into_values().filter(|balancer| balancer.is_name_server).flat_map(|balancer| balancer.addresses).collect()
}

/// As [`of_host`], but asks the DNS before it recommends an alias.
pub(super) async fn of_domain(api: &Api, state: &State, host: &str, app: Option<&AppName>) -> Vec<DnsRecord> {
    let dialable = dialable(api).await;
    let records = of_host(state, &dialable, host, app);
    let is_alias = records.iter().any(|record| record.kind == RecordKind::Cname);
    if is_alias && super::zone::is_apex(host).await { of_host(state, &dialable, host, None) } else { records }
}

/// The records that lead `host` to the cluster; none if the balancers answer for it themselves.
pub(crate) fn of_host(state: &State, dialable: &Dialable, host: &str, app: Option<&AppName>) -> Vec<DnsRecord> {
    // The name at the top of a zone cannot be an alias.
    let has_parent = host.matches('.').count() > 1;
    match (state.edge().zone(), app) {
        (Some(zone), _) if zone.contains(host) => Vec::new(),
        (Some(_), Some(app)) if has_parent => {
            vec![DnsRecord { name: host.to_owned(), kind: RecordKind::Cname, value: default_host_of(state, app) }]
        }
        _ => addresses(state, dialable).into_iter().map(|ip| DnsRecord::address(host, ip)).collect(),
    }
}

/// The delegation, for the parent zone.
pub(super) fn of_zone(zone: &Zone) -> Vec<DnsRecord> {
    let of_server = |(host, addresses): (String, &BTreeSet<IpAddr>)| {
        let mut records = Vec::from_iter(addresses.iter().map(|ip| DnsRecord::address(&host, *ip)));
        records.push(DnsRecord { name: zone.name.clone(), kind: RecordKind::Ns, value: host });
        records
    };
    zone.name_servers().flat_map(of_server).collect()
}

#[cfg(test)]
mod tests {
    use pontoon_core::command::{ChangeSettings, RaiseFeatureLevel, RegisterBalancer, RegisterPeer};
    use pontoon_core::command::{ServeZone, SetSources};
    use pontoon_core::{Command, Entry, KeyedCommand, level};
    use pontoon_model::{IdempotencyKey, Timestamp};

    use super::*;
    use crate::fixture::parsed;

    /// Each balancer has its name, its `listen` and its sources. `home` dials out.
    fn state(balancers: &[(&str, &str, &str)], more: Vec<Command>) -> State {
        let levels = (2..=level::NEWEST).map(|to| Command::from(RaiseFeatureLevel { to }));
        let register = |&(name, listen, sources): &(&str, &str, &str)| -> [Command; 3] {
            let addresses = sources.split(' ').map(parsed).collect();
            [
                RegisterBalancer { name: parsed(name), site: parsed(name), listen: parsed(listen) }.into(),
                SetSources { balancer: parsed(name), addresses, complete: true }.into(),
                RegisterPeer { name: parsed(name), reach: (name == "home").then_some(Reach::DialsOut) }.into(),
            ]
        };
        let mut state = State::default();
        for (index, command) in (1..).zip(levels.chain(balancers.iter().flat_map(register)).chain(more)) {
            let commands = vec![KeyedCommand { key: IdempotencyKey::of_client(index.into()), command }];
            state.apply(index, &Entry { time: Timestamp(1), commands }).remove(0).unwrap();
        }
        state
    }

    fn records(state: &State, host: &str) -> String {
        Vec::from_iter(of_host(state, &[].into(), host, Some(&parsed("shop"))).iter().map(ToString::to_string))
            .join(", ")
    }

    #[test]
    fn records_have_no_bridges_no_homes_and_private_addresses_only_without_public_ones() {
        let (lan, home) = (("lan", "10.0.0.5:80", "172.17.0.1"), ("home", "192.168.1.5:80", "172.17.0.1 203.0.113.9"));
        assert_eq!(records(&state(&[lan, home], vec![]), "a.example"), "a.example A 10.0.0.5");
        let mixed = state(&[lan, home, ("cloud", "10.1.0.5:80", "172.17.0.1 203.0.113.1")], vec![]);
        assert_eq!(records(&mixed, "a.example"), "a.example A 203.0.113.1");
        let candidates =
            balancers(&mixed, &[].into()).into_iter().map(|(name, one)| (name.to_string(), one.is_name_server));
        assert_eq!(Vec::from_iter(candidates), [("cloud".into(), true), ("home".into(), false)]);
    }

    #[test]
    fn records_leave_out_a_balancer_that_the_others_cannot_dial() {
        let state = state(&[("a", "203.0.113.1:80", "203.0.113.1"), ("attic", "10.0.0.5:80", "203.0.113.9")], vec![]);
        let dialable = [("a".into(), true), ("attic".into(), false)].into();
        assert_eq!(addresses(&state, &dialable), [parsed("203.0.113.1")].into());
    }

    #[test]
    fn with_name_servers_a_domain_is_an_alias_unless_it_is_an_apex() {
        let commands =
            vec![ChangeSettings { base_domain: "apps.example.org".into() }.into(), ServeZone { is_on: true }.into()];
        let state = state(&[("a", "203.0.113.1:80", "203.0.113.1")], commands);
        let all = ["www.example.org", "example.org", "x.apps.example.org"].map(|host| records(&state, host));
        assert_eq!(all, ["www.example.org CNAME shop.apps.example.org", "example.org A 203.0.113.1", ""]);
    }
}
