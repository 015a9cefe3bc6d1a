//! In a cluster that could survive the loss of a site, each critical gap is a problem.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_api::observability::outages::{Gap, Outage};
use pontoon_api::problems::Severity::{Critical, Warning};
use pontoon_api::problems::{Problem, ProblemKind};
use pontoon_api::states::GapKind;
use pontoon_core::State;
use pontoon_core::data::protection::{self, turns};
use pontoon_core::data::volume_replica::{self, Readiness};
use pontoon_model::{AppName, SiteName, Timestamp};

use super::{domains, of_sites};
use crate::latest_gaps::{LatestGaps, Resolved};
use crate::machines::problems::controllers::{can_store, is_voter};
use crate::observability::problems::MachineReports;

const FEWEST_SITES: usize = 3;
/// For new data to get its second copy. The other host may have to build the image of a database.
const FIRST_COPY: Duration = Duration::from_mins(5);

/// On a blocking thread of the runtime. Names that are new or old are looked up for a later call.
pub(crate) fn renew(latest: &LatestGaps, state: &State, reports: &MachineReports, now: Timestamp) {
    latest.renew(|resolved| {
        if has_enough_sites(reports)
            && let names = domains::all_names(state)
            && latest.wants_lookup(&names)
        {
            let latest = latest.clone();
            pontoon_kit::spawn(async move { latest.set_names(domains::resolve(names).await) });
        }
        find(state, reports, resolved, now)
    });
}

fn has_enough_sites(reports: &MachineReports) -> bool {
    let voters = reports.controllers.iter().filter(|row| is_voter(row));
    BTreeSet::from_iter(voters.map(|row| &row.site)).len() >= FEWEST_SITES
}

/// `None` while a controller is missing. That is a problem of its own, and everything would have a gap because of it.
pub(in crate::observability) fn find(
    state: &State,
    reports: &MachineReports,
    names: &Resolved,
    now: Timestamp,
) -> Option<Vec<Problem>> {
    if !has_enough_sites(reports) {
        return Some(Vec::new());
    }
    if reports.controllers.iter().any(|row| is_voter(row) && !can_store(row)) {
        return None;
    }
    let outages = of_sites(state, reports, names, now);
    let mut problems = BTreeMap::new();
    for Outage { site, gaps, .. } in outages.iter().filter(|outage| !outage.is_down) {
        let lasting = gaps.iter().filter(|gap| gap.severity == Critical && gap.kind != GapKind::Quorum);
        for problem in lasting.filter(|gap| !is_expected(state, gap, now)).map(|gap| problem(state, site, gap)) {
            let worst = problems.entry(problem.id()).or_insert_with(|| problem.clone());
            if problem.severity > worst.severity {
                *worst = problem;
            }
        }
    }
    Some(problems.into_values().collect())
}

/// Whether it is about data that is to have no second copy, or is new and getting it. The verdict still counts it.
fn is_expected(state: &State, gap: &Gap, now: Timestamp) -> bool {
    let Some(name) = gap.subject.parse::<AppName>().ok().filter(|_| gap.kind == GapKind::Data) else { return false };
    let owner = state.data_owner(&name);
    let has_asked = volume_replica::declared(state, owner).is_some()
        || state.replication_of(owner).is_some_and(|row| !row.is_default);
    if has_asked || state.protection().sites.failover.is_none() {
        return false;
    }
    let mut volumes = state.volumes_of(owner).into_iter().flat_map(|row| row.volumes.values());
    let is_new = volumes.any(|volume| now.since(volume.created_at) < FIRST_COPY);
    !protection::is_on(state, owner) || (is_new && !turns::awaits_window(state, owner) && is_on_its_way(state, owner))
}

fn is_on_its_way(state: &State, owner: &AppName) -> bool {
    let has_host = state.volumes_of(owner).is_some_and(|row| volume_replica::new_host(state, row).is_ok());
    let is_hindered = matches!(volume_replica::readiness(state, owner), Readiness::Hindered(_))
        || volume_replica::only_gets_updates(state, owner);
    state.replication_of(owner).is_some() || (has_host && !is_hindered)
}

fn problem(state: &State, site: &SiteName, gap: &Gap) -> Problem {
    let (kind, app) = match gap.kind {
        GapKind::Domain => (ProblemKind::NameHasOneSite, domains::user_of(state, &gap.subject).cloned()),
        GapKind::Balancer => (ProblemKind::NotProtected, None),
        _ => (ProblemKind::NotProtected, gap.subject.parse().ok().and_then(|name| first_app(state, &name))),
    };
    let severity = if gap.loses_writes { Critical } else { Warning };
    let message = format!("if {site} fails, {}", gap.message);
    let next_step = match (&gap.next_step, &app) {
        (Some(step), Some(app)) if gap.kind == GapKind::Domain => Some(domains::or_declare(step, app)),
        (step, _) => step.clone(),
    };
    Problem { app, next_step, actions: gap.actions.clone(), ..Problem::new(severity, kind, &gap.subject, message) }
}

/// A group has no page, and no rights of its own.
fn first_app(state: &State, owner: &AppName) -> Option<AppName> {
    state.apps_of_owner(owner).first().copied().cloned()
}
