//! Whether a drill is safe, and what it probes.

use std::sync::Arc;
use std::time::Duration;

use pontoon_api::observability::outages::{Gap, Outage};
use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_api::states::GapKind;
use pontoon_core::State;
use pontoon_model::operations::Operation;
use pontoon_model::operations::drill::{Drill, Probe, Probed};
use pontoon_model::{Access, AppName, Engine, Member};

use crate::machines::problems::drill::machines_of;
use crate::observability::outages::apps::has_asynchronous_commits;
use crate::observability::outages::domains::name_to_visit;

/// The pauses that a prediction allows. Without a gap: a host counts as lost after 8 s. A database elects a primary after that. An app
/// without a servo must start one on another host, which may have to fetch its bundle.
const WITHOUT_GAP: Duration = Duration::from_secs(10);
const ELECTION: Duration = Duration::from_secs(30);
const RESTART: Duration = Duration::from_secs(90);
/// The 45 s of docs/guarantees.md, without the TTL: the probe has no cache.
const OWN_NAME_SERVERS: Duration = Duration::from_secs(30);
/// For the health checks of a DNS provider, and its TTL.
const OTHER_NAME_SERVERS: Duration = Duration::from_secs(90);
/// Of each kind, so that the probes are no load.
const MOST_PROBES: usize = 20;
/// With one of these, the cluster has used up a part of what lets it survive.
const DEGRADED: &[ProblemKind] = &[
    ProblemKind::NoLeader,
    ProblemKind::ControllerDown,
    ProblemKind::ControllerDiskLow,
    ProblemKind::ControllerLagging,
    ProblemKind::ControllerNotVoting,
    ProblemKind::HostSuspect,
    ProblemKind::HostLost,
    ProblemKind::HostDockerDown,
    ProblemKind::HostFirewallFlushed,
    ProblemKind::HostDiskLow,
    ProblemKind::BalancerDisconnected,
    ProblemKind::ServosUnreachable,
    ProblemKind::AppServosMissing,
    ProblemKind::ProcessServosMissing,
    ProblemKind::ServiceNotReady,
    ProblemKind::FailoverImpossible,
    ProblemKind::StandbyBehind,
];

/// Each says what to fix first.
pub(super) fn obstacles(state: &State, prediction: &Outage, drill: &Drill, problems: &[Problem]) -> Vec<String> {
    let site = &prediction.site;
    let is_in_the_way = |other: &Arc<Operation>| {
        format!(
            "another operation is running ({}); wait for it with `pontoon operation watch {}`",
            other.plan.title(),
            other.id
        )
    };
    // It is the cause of all else that would be said.
    if let Some(other) = state.running_operations().find(|other| other.plan.drill().is_some()) {
        return vec![is_in_the_way(other)];
    }
    let degraded = problems.iter().filter(|problem| DEGRADED.contains(&problem.kind));
    let mut found: Vec<String> = degraded.map(|problem| format!("the cluster is degraded: {problem}")).collect();
    found.extend(prediction.gaps.iter().filter_map(|gap| of_gap(state, gap)));
    let is_in_site = |member: &Member| state.host(&member.host).is_some_and(|host| host.site == *site);
    let leading = state.replications().filter(|row| row.primary().is_some_and(is_in_site)).map(|row| &row.app);
    found.extend(leading.filter(|app| state.engine_of(app) == Engine::Valkey).map(|app| {
        format!("{app} could lose a second of writes; switch over first, which loses none: `pontoon restart -a {app}`")
    }));
    found.extend(state.running_operations().map(is_in_the_way));
    let hosts = || state.hosts_that_belong().filter(|host| host.site == *site);
    let has_no_agent = |name: &&str| !hosts().any(|host| host.name.as_str() == *name && host.facts.privileged);
    found.extend(machines_of(state, site).into_iter().filter(has_no_agent).map(|name| {
        format!("{name} cannot be isolated; that needs an agent of this name on its machine, which runs as root and uses Docker")
    }));
    found.extend((!proves_something(&drill.probes)).then(|| {
        "there is nothing to probe; that needs an app that is open to everybody, or a replicated database".to_owned()
    }));
    found
}

/// Changes of the cluster alone say nothing about what its users would notice, and visits may be predicted to fail.
pub(super) fn proves_something(probes: &[Probe]) -> bool {
    probes.iter().any(|probe| probe.of != Probed::Changes && probe.by_name.is_none())
}

fn of_gap(state: &State, gap: &Gap) -> Option<String> {
    let Gap { message, subject, .. } = gap;
    let with_step = || Vec::from_iter([message.as_str()].into_iter().chain(gap.next_step.as_deref())).join("; ");
    if gap.severity == Severity::Critical {
        Some(format!("the prediction is critical: {}", with_step()))
    } else if gap.loses_writes_since.is_some() {
        Some(format!(
            "{subject} would lose its last writes; move it first, which loses none: `pontoon volume failover --app {subject}`"
        ))
    } else {
        let is_asynchronous =
            gap.kind == GapKind::Data && subject.parse().is_ok_and(|app| has_asynchronous_commits(state, &app));
        is_asynchronous.then(with_step)
    }
}

pub(super) fn drill(state: &State, prediction: &Outage) -> Drill {
    let own_pause = |app: &AppName| match prediction.gaps.iter().find(|gap| gap.subject == app.as_str()) {
        None => WITHOUT_GAP,
        Some(gap) if gap.kind == GapKind::Data => ELECTION,
        Some(_) => RESTART,
    };
    let pause =
        |app: &AppName| state.links_of(app).map(|(_, link)| own_pause(&link.app)).fold(own_pause(app), Ord::max);
    let takes_requests = |app: &&AppName| {
        state.service(app).is_none() && state.servos_of(app).any(|servo| servo.takes_requests() && state.is_live(servo))
    };
    // The balancer would answer in their place.
    let is_open = |app: &&AppName| {
        state.edge().access_of(app).0 == Access::default() && !state.edge().traffic_of(app).0.maintenance
    };
    let (mut apps, closed): (Vec<_>, Vec<_>) =
        state.apps().map(|app| &app.name).filter(takes_requests).partition(is_open);
    let mut services: Vec<_> =
        state.replications().map(|row| &row.app).filter(|app| state.running_server_of(app).is_some()).collect();
    let mut unprobed = Vec::new();
    if !closed.is_empty() {
        let names = Vec::from_iter(closed.iter().take(MOST_PROBES).map(|app| app.as_str())).join(", ");
        unprobed.push(format!("apps that are not open to everybody, or are in maintenance: {names}"));
    }
    for (what, list) in [("apps", &mut apps), ("databases", &mut services)] {
        let in_site = |app: &AppName| state.servos_of(app).any(|servo| servo.site == prediction.site);
        list.sort_by_key(|app| std::cmp::Reverse((pause(app), in_site(app))));
        unprobed.extend((list.len() > MOST_PROBES).then(|| format!("{} more {what}", list.len() - MOST_PROBES)));
        list.truncate(MOST_PROBES);
    }
    // The least affected app shows best what the DNS adds.
    let visits = apps.iter().rev().find_map(|app| visits(state, app, pause(app)));
    let requests = apps.into_iter().map(|app| Probe::new(Probed::Requests(app.clone()), pause(app)));
    let commits = services.into_iter().map(|app| Probe::new(Probed::Commits(app.clone()), pause(app)));
    Drill {
        site: prediction.site.clone(),
        predicted: prediction.gaps.iter().map(|gap| gap.message.clone()).collect(),
        probes: requests.chain(visits).chain(commits).chain([Probe::new(Probed::Changes, WITHOUT_GAP)]).collect(),
        unprobed,
    }
}

/// Only to a name that the prediction has examined.
fn visits(state: &State, app: &AppName, pause_of_app: Duration) -> Option<Probe> {
    let name = name_to_visit(state, app)?;
    let pause = if state.edge().zone().is_some_and(|zone| zone.answers_for(&name)) {
        OWN_NAME_SERVERS
    } else {
        OTHER_NAME_SERVERS
    };
    Some(Probe { by_name: Some(name), ..Probe::new(Probed::Requests(app.clone()), pause.max(pause_of_app)) })
}
