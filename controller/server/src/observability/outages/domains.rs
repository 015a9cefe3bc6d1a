//! Whether the host names of apps lead to balancers in more than one place.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::StreamExt;
use pontoon_api::observability::outages::Gap;
use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::states::GapKind;
use pontoon_core::State;
use pontoon_core::state::host_names::default_host_of;
use pontoon_model::{AppName, Balancer, ProcessName, Reach, WILDCARD_DNS, is_below_localhost};
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout_at};

use super::{Failure, gap};
use crate::latest_gaps::Resolved;
use crate::observability::problems::MachineReports;
use crate::traffic::records;

/// For all names together.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Each lookup holds a thread.
const AT_ONCE: usize = 16;
/// Takes the place of the `*` of a wildcard.
const ANY: &str = "pontoon-status";

/// Those by which visitors come: its domains, or else its default name. None if the user answers for them.
pub(super) fn names_of(state: &State, app: &AppName) -> BTreeSet<String> {
    let is_web = |process: &ProcessName| *process == ProcessName::web();
    let has_web = state.live_release(app).is_some_and(|release| release.processes.keys().any(is_web));
    let is_public = has_web || state.edge().ports_of(app).next().is_some();
    if !is_public || state.service(app).is_some() || state.edge().traffic_of(app).0.own_failover {
        return BTreeSet::new();
    }
    let mut names = BTreeSet::from_iter(state.edge().domains_of(app).map(|row| row.domain.host().to_owned()));
    if names.is_empty() {
        names.insert(default_names(state));
    }
    names.retain(|name| is_in_dns(name));
    names
}

/// One of [`names_of`] that can be looked up.
pub(crate) fn name_to_visit(state: &State, app: &AppName) -> Option<String> {
    let names = names_of(state, app);
    if names.contains(&default_names(state)) {
        return Some(default_host_of(state, app));
    }
    names.first().map(|name| name.replace('*', ANY))
}

pub(super) fn all_names(state: &State) -> BTreeSet<String> {
    let dashboard = state.edge().dashboard().map(|address| address.host.clone()).filter(|name| is_in_dns(name));
    state.apps().flat_map(|app| names_of(state, &app.name)).chain(dashboard).collect()
}

/// They all lead to the same addresses.
fn default_names(state: &State) -> String {
    format!("*.{}", state.settings().base_domain)
}

fn is_in_dns(name: &str) -> bool {
    !is_below_localhost(&format!(".{name}"))
}

/// The first app that has this domain, unless the user answers for its names.
pub(super) fn user_of<'a>(state: &'a State, name: &'a str) -> Option<&'a AppName> {
    state.edge().domains_at(name).map(|row| &row.app).find(|app| names_of(state, app).contains(name))
}

pub(super) async fn resolve(names: BTreeSet<String>) -> Resolved {
    let deadline = Instant::now() + TIMEOUT;
    let look_up = |name: String| async move {
        let found = match Instant::now() < deadline {
            true => timeout_at(deadline, lookup_host((name.replace('*', ANY), 0))).await.ok().and_then(Result::ok),
            false => None,
        };
        (name, found.into_iter().flatten().map(|address| address.ip()).collect())
    };
    Resolved(futures_util::stream::iter(names).map(look_up).buffer_unordered(AT_ONCE).collect().await)
}

/// The balancers that listen on an address, or were seen to connect from it, as they do behind a router.
fn balancers_at<'a>(state: &'a State, address: &'a IpAddr) -> impl Iterator<Item = &'a Balancer> {
    state.balancers().map(|row| &**row).filter(move |row| {
        row.listen.ip() == *address
            || state
                .edge()
                .peer(&row.name)
                .is_some_and(|peer| matches!(peer.reach, Reach::At(at) if at.ip() == *address))
            || state.firewall().sources_of(&row.name).is_some_and(|sources| sources.addresses.contains(address))
    })
}

/// Only for names all of whose addresses are known.
pub(super) fn gaps(state: &State, reports: &MachineReports, names: &Resolved, failure: &Failure<'_>) -> Vec<Gap> {
    let is_hit = |row: &Balancer| failure.hits(&row.site, row.name.as_str());
    let is_gone = |row: &Balancer| is_hit(row) || !reports.balancers.contains(row.name.as_str());
    let is_lost = |addresses: &BTreeSet<IpAddr>| {
        let is_known = |address| balancers_at(state, address).next().is_some();
        let there = || addresses.iter().flat_map(|address| balancers_at(state, address));
        addresses.iter().all(is_known) && there().any(is_hit) && there().all(is_gone)
    };
    let without_servers = state.edge().zone().filter(|zone| is_lost(&zone.delegation)).map(|zone| {
        let what = format!("no name server of {} is left, so neither its names nor their aliases are found", zone.name);
        let step = "delegate it to a balancer in another site, too; `pontoon domain base` prints the records";
        Gap { next_step: Some(step.to_owned()), ..gap(GapKind::Domain, Critical, &zone.name, what) }
    });
    let of_name = |(name, addresses): (&String, &BTreeSet<IpAddr>)| {
        // The dashboard is also at the address of each controller.
        let is_needed = *name == default_names(state) || user_of(state, name).is_some();
        let severity = if is_needed { Critical } else { Warning };
        let what = format!("no visitor reaches {name}, which leads only to balancers that are down");
        let next_step = Some(how_to_spread(state, reports, name, addresses));
        Gap { next_step, ..gap(GapKind::Domain, severity, name, what) }
    };
    let lost = names.0.iter().filter(|(_, addresses)| is_lost(addresses));
    without_servers.into_iter().chain(lost.map(of_name)).collect()
}

fn how_to_spread(state: &State, reports: &MachineReports, name: &str, addresses: &BTreeSet<IpAddr>) -> String {
    const OPEN_PORTS: &str = "let visitors reach ports 80 and 443 of a balancer in another site";
    if name.ends_with(WILDCARD_DNS) {
        return format!("a name at {WILDCARD_DNS} has one address, so use your own: `pontoon domain base NAME`");
    }
    match state.edge().zone().filter(|zone| !zone.delegation.is_empty()) {
        Some(zone) if zone.contains(name) => OPEN_PORTS.to_owned(),
        Some(_) => format!("`pontoon domain check {name}` prints the records that it needs"),
        None => {
            let mut missing = records::of_host(state, &reports.network.dialable_balancers(), name, None);
            missing.retain(|record| record.value.parse().is_ok_and(|address| !addresses.contains(&address)));
            match Vec::from_iter(missing.iter().map(|record| format!("`{record}`"))).join(" and ") {
                none if none.is_empty() => OPEN_PORTS.to_owned(),
                records => format!("add {records} to its DNS"),
            }
        }
    }
}

pub(super) fn or_declare(step: &str, app: &AppName) -> String {
    format!("{step}. If your DNS or a proxy fails over by itself, run `pontoon http set {app} own_failover=on` instead")
}

/// Why nobody knows whether this name outlasts each site.
pub(super) fn doubt(state: &State, names: &Resolved, name: &str) -> Option<String> {
    let Some(addresses) = names.0.get(name).filter(|addresses| !addresses.is_empty()) else {
        return Some(format!("{name} could not be resolved"));
    };
    let unknown = addresses.iter().find(|address| balancers_at(state, address).next().is_none())?;
    let sites = BTreeSet::from_iter(addresses.iter().flat_map(|at| balancers_at(state, at)).map(|row| &row.site));
    (sites.len() < 2).then(|| format!("{name} leads to {unknown}, which is not known as the address of a balancer"))
}

pub(super) fn unchecked(state: &State, names: &Resolved) -> Vec<String> {
    names.0.keys().filter_map(|name| doubt(state, names, name)).collect()
}
