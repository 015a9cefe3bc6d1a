//! Whether the host names of apps lead to balancers in more than one place.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use pontoon_api::observability::outages::Gap;
use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::states::GapKind;
use pontoon_core::State;
use pontoon_model::{Balancer, Reach};
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout_at};

use super::{Failure, gap};

/// For all names together.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Each lookup holds a thread.
const AT_ONCE: usize = 16;
/// Takes the place of the `*` of a wildcard.
const ANY: &str = "pontoon-status";

/// The addresses of each name, as this controller's resolver gives them; none if that has failed.
#[derive(Default)]
pub(super) struct Resolved(pub(super) BTreeMap<String, BTreeSet<IpAddr>>);

pub(super) async fn resolve(state: &State) -> Resolved {
    let default = state.apps().any(|app| app.live.is_some()).then(|| format!("*.{}", state.settings().base_domain));
    let names = state
        .edge()
        .domains()
        .map(|row| row.domain.host().to_owned())
        .chain(default)
        .chain(state.edge().dashboard().map(|address| address.host.clone()));
    resolve_names(names.collect()).await
}

pub(super) async fn resolve_names(mut names: BTreeSet<String>) -> Resolved {
    names.retain(|name| !format!(".{name}").ends_with(".localhost"));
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

impl Resolved {
    /// Only for names all of whose addresses are known.
    pub(super) fn gaps(&self, state: &State, failure: &Failure<'_>) -> Vec<Gap> {
        let is_lost = |address: &IpAddr| {
            let mut there = balancers_at(state, address).peekable();
            there.peek().is_some() && there.all(|row| failure.hits(&row.site, row.name.as_str()))
        };
        let lost = self.0.iter().filter(|(_, addresses)| !addresses.is_empty() && addresses.iter().all(is_lost));
        let other = state.balancers().find(|row| !failure.hits(&row.site, row.name.as_str()));
        let zone = state.edge().zone().filter(|zone| !zone.delegation.is_empty());
        let step = |name: &String, row: &Arc<Balancer>| match zone {
            Some(zone) if zone.contains(name) => {
                format!("let visitors reach ports 80 and 443 of the balancer {}", row.name)
            }
            Some(_) => format!("`pontoon domain check {name}` prints the records that it needs"),
            None => format!(
                "add a DNS record with the public address of the balancer {}, or run `pontoon domain base --name-servers on`",
                row.name
            ),
        };
        let without_servers = zone.filter(|zone| zone.delegation.iter().all(is_lost)).map(|zone| {
            let what =
                format!("no name server of {} is left, so neither its names nor their aliases are found", zone.name);
            let step = "delegate it to a balancer in another site, too; `pontoon domain base` prints the records";
            Gap { next_step: Some(step.to_owned()), ..gap(GapKind::Domain, Critical, &zone.name, what) }
        });
        let gap_of = |name: &String| Gap {
            next_step: other.map(|row| step(name, row)),
            ..gap(
                GapKind::Domain,
                Warning,
                name,
                format!("{name} leads only to balancers that would be down, unless its DNS has health checks"),
            )
        };
        without_servers.into_iter().chain(lost.map(|(name, _)| gap_of(name))).collect()
    }

    pub(super) fn unchecked(&self, state: &State) -> Vec<String> {
        let sentence = |(name, addresses): (&String, &BTreeSet<IpAddr>)| {
            let unknown = addresses.iter().find(|address| balancers_at(state, address).next().is_none());
            match unknown {
                None if addresses.is_empty() => Some(format!("{name} could not be resolved")),
                None => None,
                Some(address) => {
                    Some(format!("{name} leads to {address}, which is not known as the address of a balancer"))
                }
            }
        };
        self.0.iter().filter_map(sentence).collect()
    }
}
