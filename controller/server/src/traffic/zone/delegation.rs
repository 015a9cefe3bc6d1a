//! Follows the way of a resolver from the parent zone to the balancers, and says where it ends. It asks the parent's own servers, since a
//! resolver would remember for hours that there was no delegation.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use pontoon_model::{BalancerName, Zone};
use pontoon_proto::ConnectedMachine;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::query::{Way, ask, resolvers};

/// For finding the delegation. People wait for it.
const TIMEOUT: Duration = Duration::from_secs(12);
/// Of a zone; more would not fit into an answer.
const MAX_SERVERS: usize = 13;

/// The addresses of each name server that the parent zone names.
type Delegation = BTreeMap<String, BTreeSet<IpAddr>>;

#[derive(Debug, Default)]
pub(super) struct Found {
    /// Empty unless the delegation leads only to balancers.
    pub(super) leads_to: BTreeSet<IpAddr>,
    pub(super) faults: Vec<String>,
    pub(super) notes: Vec<String>,
}

/// `sessions` are those of the balancers. That another one is down is a problem of its own.
pub(super) async fn check(zone: &Zone, sessions: &[ConnectedMachine]) -> Found {
    let Ok(name) = Name::from_ascii(format!("{}.", zone.name)) else { return Found::default() };
    let servers = zone.balancers.iter().filter(|(_, balancer)| balancer.is_name_server);
    let session_of = |name: &BalancerName| sessions.iter().find(|one| one.name == name.as_str());
    let running = servers.clone().filter_map(|(name, balancer)| Some((session_of(name)?, balancer)));
    let asking = running.map(|(session, balancer)| why_silent(session, &balancer.addresses, &name));
    let (delegation, silent) = tokio::join!(timeout(TIMEOUT, delegation_of(&name)), join_all(Vec::from_iter(asking)));
    let mut found = match delegation.unwrap_or_else(|_| Err(io::Error::other("no answer"))) {
        Ok(delegation) => judge(zone, &delegation),
        Err(why) => Found { faults: vec![format!("the delegation could not be checked: {why}")], ..Found::default() },
    };
    found.faults.extend(silent.into_iter().flatten());
    let down = servers.filter(|(name, _)| session_of(name).is_none());
    found.notes.extend(down.map(|(name, _)| format!("{name} is not connected, so it was not asked")));
    found
}

async fn why_silent(session: &ConnectedMachine, addresses: &BTreeSet<IpAddr>, zone: &Name) -> Option<String> {
    let name = &session.name;
    if let Some(problem) = &session.dns_problem {
        return Some(format!("{name} answers no queries: {problem}"));
    }
    // A controller without IPv6 could not ask at the others.
    let ip = *addresses.first()?;
    for (way, protocol) in [(Way::Udp, "UDP"), (Way::Tcp, "TCP")] {
        let why = match ask(ip, zone, RecordType::SOA, way).await {
            Ok(response) if response.authoritative => continue,
            Ok(_) => "another server answers there".to_owned(),
            Err(error) => error.to_string(),
        };
        return Some(format!(
            "{name} cannot be asked at {ip} ({why}); open {protocol} port 53 in its firewall and at its provider"
        ));
    }
    None
}

fn judge(zone: &Zone, delegation: &Delegation) -> Found {
    let (own, mut found) =
        (BTreeSet::from_iter(zone.balancers.values().flat_map(|one| &one.addresses)), Found::default());
    if zone.name_servers().next().is_none() {
        found.faults.push("no balancer has an address at which others can dial it".to_owned());
    } else if delegation.is_empty() {
        found.faults.push(format!("the parent zone has no NS records for {}", zone.name));
    }
    for (server, addresses) in delegation {
        found.faults.extend(match addresses.iter().find(|ip| !own.contains(ip)) {
            Some(other) => Some(format!("its name server {server} is at {other}, where no balancer can be dialled")),
            None => {
                addresses.is_empty().then(|| format!("the parent zone has no A record for the name server {server}"))
            }
        });
    }
    if found.faults.is_empty() {
        found.leads_to = delegation.values().flatten().copied().collect();
        let missing = zone.name_servers().filter(|(_, addresses)| addresses.is_disjoint(&found.leads_to));
        found.notes = missing.map(|(server, _)| format!("the parent zone lacks the records for {server}")).collect();
        if zone.name_servers().count() - found.notes.len() == 1 {
            let is_alone = |lack| format!("{lack}, so all names depend on one server");
            found.faults = found.notes.drain(..).map(is_alone).collect();
        }
    }
    found
}

async fn delegation_of(zone: &Name) -> io::Result<Delegation> {
    let mut last = io::Error::other("its parent zone has no name server with an address");
    for parent in parent_servers(zone).await? {
        let Some(ip) = addresses_of(&parent).await.first().copied() else { continue };
        match ask(ip, zone, RecordType::NS, Way::Udp).await {
            Ok(response) if is_answer(&response) => return Ok(read_referral(&response, zone).await),
            Ok(response) => last = io::Error::other(format!("{parent} answers with {}", response.response_code)),
            Err(error) => {
                last = io::Error::other(format!("this controller cannot ask {parent} ({error}); let it reach port 53"))
            }
        }
    }
    Err(last)
}

async fn read_referral(response: &Message, zone: &Name) -> Delegation {
    let mut delegation = Delegation::new();
    for server in name_servers_in(response, zone) {
        let addresses = match zone.zone_of(&server) {
            true => response
                .additionals
                .iter()
                .filter(|glue| glue.name == server)
                .filter_map(|glue| glue.data.ip_addr())
                .collect(),
            false => addresses_of(&server).await,
        };
        delegation.insert(server.to_lowercase().to_ascii().trim_end_matches('.').to_owned(), addresses);
    }
    delegation
}

/// The name servers of the nearest zone above.
async fn parent_servers(zone: &Name) -> io::Result<Vec<Name>> {
    let mut parent = zone.base_name();
    while !parent.is_root() {
        let servers = name_servers_in(&resolve(&parent).await?, &parent);
        if !servers.is_empty() {
            return Ok(servers);
        }
        parent = parent.base_name();
    }
    Err(io::Error::other(
        "this controller's resolver knows no name servers for any domain above it; check its spelling",
    ))
}

/// Whether the resolvers know name servers of exactly this name, as they do for `example.co.uk`.
pub(in crate::traffic) async fn is_apex(host: &str) -> bool {
    const PATIENCE: Duration = Duration::from_secs(3);
    let Ok(name) = Name::from_ascii(format!("{host}.")) else { return false };
    matches!(timeout(PATIENCE, resolve(&name)).await, Ok(Ok(response)) if !name_servers_in(&response, &name).is_empty())
}

async fn resolve(name: &Name) -> io::Result<Message> {
    for resolver in resolvers() {
        if let Ok(response) = ask(resolver, name, RecordType::NS, Way::Recursive).await
            && is_answer(&response)
        {
            return Ok(response);
        }
    }
    Err(io::Error::other(format!("the resolvers of this controller say nothing about {name}")))
}

fn is_answer(response: &Message) -> bool {
    matches!(response.response_code, ResponseCode::NoError | ResponseCode::NXDomain)
}

fn name_servers_in(response: &Message, zone: &Name) -> Vec<Name> {
    let records = response.answers.iter().chain(&response.authorities).filter(|record| record.name == *zone);
    let servers =
        records.filter_map(|record| if let RData::NS(server) = &record.data { Some(server.0.clone()) } else { None });
    servers.take(MAX_SERVERS).collect()
}

async fn addresses_of(server: &Name) -> BTreeSet<IpAddr> {
    lookup_host((server.to_ascii(), Zone::PORT)).await.into_iter().flatten().map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use pontoon_model::ZoneBalancer;

    use super::*;

    #[test]
    fn a_delegation_counts_if_it_leads_only_to_balancers() {
        let balancer = |(name, last): (&str, u8)| {
            (
                name.parse().unwrap(),
                ZoneBalancer { addresses: [[192, 0, 2, last].into()].into(), port: 80, is_name_server: true },
            )
        };
        let zone =
            Zone { name: "apps.test".into(), balancers: [("a", 1), ("b", 2)].map(balancer).into(), ..Zone::default() };
        let judged = |servers: &[(&str, &[u8])]| {
            let server = |(name, all): &(&str, &[u8])| {
                (name.to_string(), all.iter().map(|last| [192, 0, 2, *last].into()).collect())
            };
            let Found { leads_to, faults, .. } = judge(&zone, &servers.iter().map(server).collect());
            (leads_to.len(), faults.concat())
        };
        assert_eq!(judged(&[("a.ns.apps.test", &[1]), ("own-name.test", &[2])]), (2, String::new()));
        assert_eq!(
            judged(&[("a.ns.apps.test", &[1])]),
            (1, "the parent zone lacks the records for b.ns.apps.test, so all names depend on one server".into())
        );
        assert_eq!(judged(&[]), (0, "the parent zone has no NS records for apps.test".into()));
        assert_eq!(
            judged(&[("a", &[1]), ("b", &[])]),
            (0, "the parent zone has no A record for the name server b".into())
        );
        let elsewhere = "its name server a is at 192.0.2.9, where no balancer can be dialled";
        assert_eq!(judged(&[("a", &[1, 9])]), (0, elsewhere.into()));
    }
}
