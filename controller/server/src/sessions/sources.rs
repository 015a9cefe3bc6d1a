//! Source addresses of balancers, which agents' firewalls let in: each balancer reports its own, and agents get the
//! list of all. Also records which hosts have no such firewall.

use std::sync::Arc;

use pontoon_core::{Command, State, command};
use pontoon_kit::CancellationToken;
use pontoon_model::{BalancerName, HostName, SourcesRow};
use pontoon_proto::{BalancerSources, SourceReport};
use tokio::sync::watch;

use pontoon_consensus::StateFeed;

/// Longest reason kept of an agent that cannot close its host's ports, in bytes.
const MAX_WHY: usize = 500;

/// Making the list reads every host, and the state may change thousands of times in a second.
const LIST_AT_MOST_EVERY: std::time::Duration = std::time::Duration::from_millis(100);

/// The newest list, made once for all sessions; `None` while the addresses of any balancer are unknown.
pub type BalancerSourcesFeed = watch::Receiver<Option<Arc<BalancerSources>>>;

fn list(state: &State) -> Option<BalancerSources> {
    let mut ports = std::collections::BTreeSet::from_iter(state.balancers().map(|balancer| balancer.listen.port()));
    // Balancers do not report their port for TLS.
    let usual_tls = ports.contains(&80).then_some(443);
    ports.extend(usual_tls.into_iter().chain(state.edge().dashboard().map(|address| address.port)));
    ports.extend(state.edge().ports().map(|row| row.port));
    let hosts = state.hosts().filter_map(|host| host.facts.servo_ip).collect();
    Some(BalancerSources { addresses: state.balancer_sources()?, ports, hosts })
}

/// Returns the feed of the addresses and the task that updates it until `shutdown`.
pub fn publish_balancer_sources(
    mut feed: StateFeed,
    shutdown: CancellationToken,
) -> (BalancerSourcesFeed, impl Future<Output = ()>) {
    let (sender, sources) = watch::channel(None);
    let work = async move {
        let mut state = feed.snapshot();
        loop {
            let list = list(&state).map(Arc::new);
            sender.send_if_modified(|before| {
                let changed = *before != list;
                *before = list;
                changed
            });
            tokio::time::sleep(LIST_AT_MOST_EVERY).await;
            state = feed.changed().await;
        }
    };
    let work = async move {
        tokio::select! {
            () = work => {}
            () = shutdown.cancelled() => {}
        }
    };
    (sources, work)
}

/// The command that records a balancer's latest report, unless the state has it.
pub(super) fn balancer_update(state: &State, name: &BalancerName, report: &SourceReport) -> Option<Command> {
    let known = state.firewall().sources_of(name).map(|row| &row.addresses);
    let is_known = known.is_some_and(|known| match report.complete {
        true => *known == report.addresses,
        false => report.addresses.is_subset(known),
    });
    let addresses = || report.addresses.iter().take(SourcesRow::MOST).copied().collect();
    (!is_known).then(|| {
        command::SetSources { balancer: name.clone(), addresses: addresses(), complete: report.complete }.into()
    })
}

/// The command that records why an agent left its host's ports open to everybody, or that it closed them (`None`).
pub(super) fn open_ports_update(state: &State, host: &HostName, why: &Option<String>) -> Option<Command> {
    let known = state.firewall().open_ports_of(host).map(|row| row.why.as_str());
    let why = why.as_ref().map(|why| &why[..why.floor_char_boundary(MAX_WHY)]);
    (known != why).then(|| command::SetOpenPorts { host: host.clone(), why: why.map(str::to_owned) }.into())
}
