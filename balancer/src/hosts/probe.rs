//! Finds out whether and how this balancer reaches the servos of each host, before a request has to, and reports it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use pontoon_model::MachineRole;
use pontoon_proto::network::{Path, ServoRequest, Way};
use tokio::time::{Instant, sleep};

use super::{Hosts, Location};
use crate::table::Table;

/// Interval for hosts that are new, cannot be reached, or have a servo that fails.
const INTERVAL: Duration = Duration::from_secs(5);
/// Interval for the others. Apps see each probe as a connection without a request.
const QUIET_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// Servos that are tried on one host: one of them may just have stopped.
const SAMPLES: usize = 3;
const CONCURRENT: usize = 32;

#[derive(Clone)]
enum Probed {
    Reached {
        way: Way,
        round_trip: Duration,
        at: Instant,
    },
    /// That is not reported yet: the host may be restarting its only servo.
    FailedOnce,
    Unreachable,
}

/// Never returns.
pub(crate) async fn keep(hosts: Arc<Hosts>, table: Arc<Table>) {
    let (mut results, mut samples) = (BTreeMap::new(), (None, BTreeMap::new()));
    loop {
        sleep(INTERVAL).await;
        if samples.0 != Some(table.version()) {
            samples = (Some(table.version()), sample_servos(&table));
        }
        let known = hosts.known.load_full();
        // The servos of other sites are left to a balancer there, as long as one answers.
        let is_ours = |location: &Location| {
            known.by_location.contains_key(location) && table.peers().answers(&location.0) != Some(true)
        };
        results.retain(|location, _| samples.1.contains_key(location) && is_ours(location));
        let (failing, blocked) = (with_failing_servos(&table), hosts.blocked.load_full());
        let is_due = |location: &Location| match results.get(location) {
            Some(Probed::Reached { at, .. }) => at.elapsed() > QUIET_INTERVAL || failing.contains(location),
            _ => true,
        };
        let due = samples.1.iter().filter(|(location, _)| is_ours(location) && is_due(location));
        let probes: Vec<_> = due.map(|(location, servos)| probe(&hosts, location, servos)).collect();
        for (location, probed) in stream::iter(probes).buffer_unordered(CONCURRENT).collect::<Vec<_>>().await {
            let failure = match results.get(location) {
                Some(Probed::FailedOnce | Probed::Unreachable) => Probed::Unreachable,
                _ => Probed::FailedOnce,
            };
            results.insert(location.clone(), probed.unwrap_or(failure));
        }
        let is_blocked = |(location, probed): &(&Location, &Probed)| {
            hosts.may_be_plain(location) && matches!(probed, Probed::Reached { way, .. } if *way != Way::Plain)
        };
        let now: BTreeSet<_> = results.iter().filter(is_blocked).map(|(location, _)| location.clone()).collect();
        for (site, address) in now.difference(&blocked) {
            tracing::info!(%site, %address, "the servos of a host accept no connection from here; using tunnels through its agent");
        }
        hosts.blocked.store(Arc::new(now));
        let mut paths = Vec::new();
        for (location, probed) in &results {
            let (way, round_trip) = match probed {
                Probed::Reached { way, round_trip, .. } => (Some(way), Some(*round_trip)),
                Probed::FailedOnce => continue,
                Probed::Unreachable => (None, None),
            };
            let names = known.by_location[location].iter().map(|host| host.name.to_string());
            paths.extend(names.map(|name| Path { role: MachineRole::Agent, name, way: way.cloned(), round_trip }));
        }
        hosts.relays.report(MachineRole::Agent, paths);
    }
}

async fn probe<'a>(hosts: &Hosts, location: &'a Location, servos: &[ServoRequest]) -> (&'a Location, Option<Probed>) {
    let reached = |way, round_trip| (location, Some(Probed::Reached { way, round_trip, at: Instant::now() }));
    for servo in servos.iter().filter(|_| hosts.may_be_plain(location)) {
        let started = Instant::now();
        if super::plain(servo.address).await.is_ok() {
            return reached(Way::Plain, started.elapsed());
        }
    }
    for servo in servos {
        match hosts.open_tunnel(location, *servo).await {
            Ok(opened) if opened.stream.is_some() => return reached(opened.way, opened.round_trip),
            Ok(_) => {}
            Err(_) => break,
        }
    }
    (location, None)
}

/// Some HTTP servos of each host that sends heartbeats. Other servers may ban a client that connects and says nothing.
fn sample_servos(table: &Table) -> BTreeMap<Location, Vec<ServoRequest>> {
    let mut samples: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for route in table.routes().iter().filter(|route| !route.host.contains(':')) {
        for servo in table.servos_of(route).into_iter().filter(|servo| !servo.suspect) {
            let of_host = samples.entry((servo.site, servo.address.ip())).or_default();
            if of_host.len() < SAMPLES {
                of_host.push(ServoRequest { servo: servo.id, address: servo.address });
            }
        }
    }
    samples
}

fn with_failing_servos(table: &Table) -> BTreeSet<Location> {
    let mut locations = BTreeSet::new();
    for target in table.awake().iter().filter_map(|route| route.target().clone()) {
        let failing = target.servos().iter().filter(|servo| servo.is_avoided());
        locations.extend(failing.map(|servo| (servo.site.clone(), servo.address.ip())));
    }
    locations
}
