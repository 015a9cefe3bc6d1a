//! `GET /v1/outages`: what would happen if each site or host failed now.

pub(crate) mod apps;
pub(crate) mod domains;
pub(crate) mod problems;
pub(crate) mod project;
mod remedies;
#[cfg(test)]
mod tests;
mod verdict;
pub(crate) mod written;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State as Context;
use axum::response::Response;
use pontoon_api::Controller;
use pontoon_api::observability::outages::EndedDrill;
use pontoon_api::observability::outages::{Gap, Outage, Outages, Remedy};
use pontoon_api::problems::Problem;
use pontoon_api::problems::Severity::{self, Critical};
use pontoon_api::states::{ControllerRole, GapKind};
use pontoon_core::State;
use pontoon_core::what_if::outage;
use pontoon_model::{Action, HostName, HostState, Safeguard, SiteName, Timestamp, advice};

use super::problems::MachineReports;
use super::status;
use crate::data::volumes::describe;
use crate::latest_gaps::Resolved;
use crate::machines::problems::controllers::{can_store, is_voter};
use crate::machines::problems::network;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Snapshot};
use crate::rest::large_response::json_on_worker;
use written::WrittenFiles;

/// Each costs several passes of the planner. In a larger cluster, only sites are examined.
const MOST_HOSTS: usize = 100;

pub(crate) async fn show(Context(api): Context<Api>, caller: Caller, Snapshot(state): Snapshot) -> ApiResult<Response> {
    let examining = examiner(api, Arc::clone(&state)).await;
    json_on_worker(move || Json(offered_to(&caller, &state, examining()))).await
}

fn offered_to(caller: &Caller, state: &State, mut all: Outages) -> Outages {
    let of_verdicts = all.verdicts.iter_mut().flat_map(|verdict| &mut verdict.gaps).map(|one| &mut one.gap);
    for Gap { next_step, actions, .. } in all.outages.iter_mut().flat_map(|one| &mut one.gaps).chain(of_verdicts) {
        next_step.iter_mut().for_each(|step| caller.restrict(state, actions, step));
    }
    all
}

/// Gathers what the state lacks. The result runs the planner many times, and so belongs on a blocking thread.
pub(crate) async fn examiner(api: Api, state: Arc<State>) -> impl FnOnce() -> Outages + Send {
    let (reports, names) = tokio::join!(gather(&api, &state), domains::resolve(domains::all_names(&state)));
    api.gaps().set_names(names.clone());
    move || {
        let (feed, mut all) = (&api.cluster.feed, examine(&state, &reports, &names, api.cluster.feed.now()));
        for outage in &mut all.outages {
            let losses = outage.gaps.iter_mut().filter_map(|gap| gap.loses_writes_since.as_mut());
            let drills = outage.survived.iter_mut().chain(&mut outage.failed_drill);
            let times = losses.chain(drills.map(|drill| &mut drill.at));
            times.filter(|at| **at > 0).for_each(|at| *at = feed.to_local_time(Timestamp(*at)));
        }
        all.verdicts = verdict::all(&state, &all.outages, &names);
        all
    }
}

async fn gather(api: &Api, state: &State) -> MachineReports {
    let (machines, usage) =
        tokio::join!(status::gather_machines(api, state), api.usage.of_all(api.consensus.id(), &api.members.peers));
    let volumes = state.volumes().flat_map(|row| describe::volumes(state, row, &usage)).collect();
    MachineReports { volumes, written: WrittenFiles::of(state, &usage), ..machines }
}

/// A site, or one machine of it.
struct Failure<'a> {
    site: &'a SiteName,
    host: Option<&'a HostName>,
}

impl Failure<'_> {
    /// The roles of a machine have its host name, unless they were given another.
    fn hits(&self, site: &SiteName, name: &str) -> bool {
        site == self.site && self.host.is_none_or(|host| host.as_str() == name)
    }

    fn has_happened(&self, state: &State, reports: &MachineReports) -> bool {
        let controllers = reports.controllers.iter().filter(|row| row.reachable && row.role != ControllerRole::Removed);
        let hosts = state.hosts_that_belong().filter(|host| host.state != HostState::Lost);
        let balancers = state.balancers().filter(|row| reports.balancers.contains(row.name.as_str()));
        !(controllers.map(|row| (&row.site, row.name.as_str())))
            .chain(hosts.map(|host| (&host.site, host.name.as_str())))
            .chain(balancers.map(|row| (&row.site, row.name.as_str())))
            .any(|(site, name)| self.hits(site, name))
    }
}

/// Their sites and names.
fn machines<'a>(state: &'a State, reports: &'a MachineReports) -> BTreeSet<(&'a SiteName, &'a str)> {
    let controllers = reports.controllers.iter().filter(|row| row.role != ControllerRole::Removed);
    (controllers.map(|row| (&row.site, row.name.as_str())))
        .chain(state.hosts_that_belong().map(|host| (&host.site, host.name.as_str())))
        .chain(state.balancers().map(|row| (&row.site, row.name.as_str())))
        .collect()
}

/// Without the verdicts.
fn examine(state: &State, reports: &MachineReports, names: &Resolved, now: Timestamp) -> Outages {
    let machines = machines(state, reports);
    let (mut outages, mut unchecked) = (Vec::new(), domains::unchecked(state, names));
    let is_small = state.hosts_that_belong().count() <= MOST_HOSTS;
    unchecked
        .extend((!is_small).then(|| format!("single hosts are not examined, as there are more than {MOST_HOSTS}")));
    for of_site in of_sites(state, reports, names, now) {
        let site = of_site.site.clone();
        outages.push(of_site);
        let has_several = machines.iter().filter(|(other, _)| **other == site).count() > 1;
        for host in state.hosts_that_belong().filter(|host| host.site == site && is_small && has_several) {
            outages.push(outage(state, reports, names, &Failure { site: &site, host: Some(&host.name) }, now));
        }
    }
    if let ([only], 1) = (&mut outages[..], machines.len()) {
        advise_single_server(state, &mut only.gaps);
    }
    Outages { outages, unchecked, verdicts: Vec::new() }
}

fn of_sites(state: &State, reports: &MachineReports, names: &Resolved, now: Timestamp) -> Vec<Outage> {
    let sites = BTreeSet::from_iter(machines(state, reports).into_iter().map(|(site, _)| site));
    sites.into_iter().map(|site| outage(state, reports, names, &Failure { site, host: None }, now)).collect()
}

fn outage(state: &State, reports: &MachineReports, names: &Resolved, failure: &Failure<'_>, now: Timestamp) -> Outage {
    let Failure { site, host } = *failure;
    let [survived, failed_drill] = [state.last_survived(site), state.failed_drill(site)].map(|drill| {
        let drill = drill.filter(|_| host.is_none())?;
        Some(EndedDrill { operation: drill.id, at: drill.outcome.as_ref()?.at.0 })
    });
    let (is_down, gaps) = (failure.has_happened(state, reports), gaps(state, reports, names, failure, now));
    Outage { site: site.clone(), host: host.cloned(), is_down, gaps, survived, failed_drill }
}

fn gaps(state: &State, reports: &MachineReports, names: &Resolved, failure: &Failure<'_>, now: Timestamp) -> Vec<Gap> {
    let mut gaps = Vec::from_iter(quorum(&reports.controllers, failure).or_else(|| cut_off(reports, failure)));
    let hosts = state.hosts_that_belong().filter(|host| failure.hits(&host.site, host.name.as_str()));
    let outage = outage::Outage { hosts: hosts.map(|host| host.name.clone()).collect(), has_quorum: gaps.is_empty() };
    let serving = state.balancers().filter(|row| reports.balancers.contains(row.name.as_str()));
    match serving.filter(|row| !failure.hits(&row.site, row.name.as_str())).count() {
        0 => gaps.push(Gap {
            next_step: Some(join("a balancer", "balancer", failure)),
            ..gap(
                GapKind::Balancer,
                Critical,
                Problem::CLUSTER,
                "no balancer is left, so no request is answered".into(),
            )
        }),
        _ => gaps.extend(domains::gaps(state, reports, names, failure)),
    }
    let (effects, drained) = (outage::effects(state, &outage, now), host_to_undrain(state, failure));
    gaps.extend(effects.iter().map(|(app, effect)| {
        let gap = apps::gap_of(state, app, effect, outage.has_quorum, failure, now);
        // A second servo would share the volume that these files become, and so their host.
        if reports.written.has(app) && gap.kind == GapKind::Servos {
            return Gap { next_step: None, ..gap };
        }
        if let Some(host) = drained.filter(|_| gap.severity == Critical) {
            let undrain = Action::UndrainHost { host: host.clone() };
            return gap.next_step(Some(advice!("all other hosts are drained or down; run {}", undrain)));
        }
        with_remedy(gap, remedies::of(state, app, effect, &reports.volumes), outage.has_quorum)
    }));
    for (app, gap) in reports.written.gaps(&outage.hosts) {
        gaps.push(with_remedy(gap, remedies::of_written_files(state, app, now), outage.has_quorum));
    }
    gaps.sort_by_key(|gap| Reverse(gap.severity));
    gaps
}

/// If no host would be left that takes servos or copies, nothing else can help.
fn host_to_undrain<'a>(state: &'a State, failure: &Failure<'_>) -> Option<&'a HostName> {
    let others = state.hosts().filter(|host| !failure.hits(&host.site, host.name.as_str()));
    let up = Vec::from_iter(others.filter(|host| host.state == HostState::Up));
    up.first().filter(|_| up.iter().all(|host| host.facts.drained_since.is_some())).map(|host| &host.name)
}

fn with_remedy(gap: Gap, remedy: Option<Action>, has_quorum: bool) -> Gap {
    let Some(protect @ Action::Protect { by, .. }) = remedy else { return gap };
    let what = Remedy::what(by);
    let needs_quorum = !has_quorum && !matches!(by, Safeguard::SecondServo(_));
    let limit = if needs_quorum { ". But nothing takes over while most controllers are down" } else { "" };
    gap.next_step(Some(advice!("{} gives it {what}{limit}", protect)))
}

/// With one machine, everything is lost at once, and only backups help. The first gap says so.
fn advise_single_server(state: &State, gaps: &mut [Gap]) {
    let mut step = Some(match state.backups() {
        None => "set up backups with `pontoon backup set`, so that `pontoon rescue` can rebuild this server",
        Some(_) => "`pontoon rescue` rebuilds this server from its backups; try that with --rehearse",
    });
    for gap in gaps {
        *gap = gap.clone().next_step(step.take());
    }
}

fn gap(kind: GapKind, severity: Severity, subject: impl ToString, message: String) -> Gap {
    Gap {
        kind,
        subject: subject.to_string(),
        severity,
        message,
        next_step: None,
        actions: Vec::new(),
        loses_writes: false,
        loses_writes_since: None,
        remedy: None,
    }
}

fn join(what: &str, role: &str, failure: &Failure<'_>) -> String {
    let place = if failure.host.is_some() { "on another machine" } else { "in another site" };
    format!("add {what} {place}: `pontoon machine add root@HOST --site NAME --roles {role}`")
}

fn quorum(rows: &[Controller], failure: &Failure<'_>) -> Option<Gap> {
    let voters = || rows.iter().filter(|row| is_voter(row));
    let others = || voters().filter(|row| !failure.hits(&row.site, &row.name));
    let (all, left) = (voters().count(), others().filter(|row| can_store(row)).count());
    if left > all / 2 {
        return None;
    }
    let repair = |row: &Controller| match (row.reachable, row.disk_full) {
        (false, _) => format!("start {} again", row.name),
        (true, true) => format!("free some space on {}", row.name),
        (true, false) => format!("let {} catch up", row.name),
    };
    let repairs: Vec<String> = others().filter(|row| !can_store(row)).map(repair).collect();
    // Those that fail must be fewer than the others.
    let waiting = rows.iter().filter(|row| row.wants_vote && !failure.hits(&row.site, &row.name)).count();
    let missing = (2 * (all - others().count()) + 1).saturating_sub(all + waiting);
    let next_step = match missing {
        0 if repairs.is_empty() => "wait until the new controllers vote".to_owned(),
        0 => repairs.join(", and "),
        1 => join("a controller", "controller", failure),
        _ => join(&format!("{missing} controllers, each"), "controller", failure),
    };
    let message = format!(
        "{left} of {all} controllers are left, which is no quorum: nothing is restarted, failed over or changed"
    );
    Some(Gap { next_step: Some(next_step), ..gap(GapKind::Quorum, Critical, Problem::CLUSTER, message) })
}

/// Enough controllers are left, but the failed one was their relay.
fn cut_off(reports: &MachineReports, failure: &Failure<'_>) -> Option<Gap> {
    let voters =
        network::cut_off_voters(&reports.controllers, &reports.network, |row| failure.hits(&row.site, &row.name))?;
    let message = format!(
        "the controllers {} do not reach each other, so there is no quorum: nothing is restarted, failed over or changed",
        voters.join(", ")
    );
    Some(Gap {
        next_step: Some(network::open_a_port(&voters)),
        ..gap(GapKind::Quorum, Critical, Problem::CLUSTER, message)
    })
}
