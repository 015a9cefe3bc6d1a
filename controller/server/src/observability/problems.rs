//! Collects the problems of the cluster, for `pontoon status`, alerts, metrics and the dashboard. No IO.
//!
//! To add a problem, add a [`ProblemKind`] and construct a [`Problem`] in the `problems` module of its feature. A kind and a subject
//! identify a problem, so report each pair at most once. Messages are only for people: no code may depend on them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use pontoon_api::Controller;
use pontoon_api::data::volumes::Volume;
use pontoon_api::problems::{Problem, ProblemKind};
use pontoon_core::State;
use pontoon_model::{App, AppName, CollectMap, Timestamp};
use pontoon_proto::RequestCounts;

use super::{findings, log_drain, webhook};
use crate::builds::image_updates;
use crate::data::{backup, replication, volumes};
use crate::machines::network::Graph;
use crate::machines::problems::controllers::{self, ThisController};
use crate::machines::problems::{balancers, drill, hosts, network, removal};
use crate::scaling::pools;
use crate::{apps, git_sync, traffic};

/// What machines report about themselves and the state does not have.
#[derive(Default)]
pub(crate) struct MachineReports {
    pub(crate) controllers: Vec<Controller>,
    /// The balancers that are connected to the controllers that respond.
    pub(crate) balancers: BTreeSet<String>,
    /// The same for hosts.
    pub(crate) agents: BTreeSet<String>,
    /// The apps' responses of the last five minutes.
    pub(crate) responses: BTreeMap<AppName, RequestCounts>,
    pub(crate) volumes: Vec<Volume>,
    pub(crate) old_base_images: apps::maintenance::OldBaseImages,
    pub(crate) unkept: Vec<pontoon_api::observability::usage::UnkeptFiles>,
    pub(crate) written: super::outages::written::WrittenFiles,
    pub(crate) written_paths: pontoon_core::data::readiness::WrittenPaths,
    /// By app: the codes of its severe findings.
    pub(crate) findings: BTreeMap<AppName, BTreeSet<pontoon_api::states::FindingCode>>,
    pub(crate) tag_checks: image_updates::TagChecks,
    pub(crate) network: Graph,
    pub(crate) need_reboot: BTreeSet<pontoon_model::HostName>,
    /// Finding these needs the sealing keys.
    pub(crate) conflicts: Vec<Problem>,
}

/// The apps to look at, and what has been worked out about them.
pub(crate) struct AppFacts<'a> {
    pub(crate) apps: &'a [&'a Arc<App>],
    /// By app with a live release: the live `web` servos that take requests.
    pub(crate) serving: &'a HashMap<&'a AppName, usize>,
    /// The planner's reasons why apps wait.
    pub(crate) waiting: &'a BTreeMap<AppName, Vec<String>>,
}

/// The problems that belong to no app, apart from [`controllers::no_leader`].
pub(crate) fn of_cluster(
    state: &State,
    reports: &MachineReports,
    this: &ThisController,
    now: Timestamp,
    acme_by_dns: bool,
) -> Vec<Problem> {
    let mut problems = controllers::all(&reports.controllers, this);
    problems.extend(hosts::all(state, now));
    problems.extend(hosts::need_reboot(state, &reports.need_reboot));
    // If most controllers do not respond, the other machines may be connected to those.
    if controllers::spare_voters(&reports.controllers).is_some() {
        problems.extend(hosts::disconnected(state, &reports.agents));
        problems.extend(balancers::disconnected(state, &reports.balancers));
        removal::offer(state, &mut problems);
    }
    problems.extend(network::all(state, &reports.controllers, &reports.network));
    problems.extend(crate::projects::network::problems(state));
    problems.extend(reports.conflicts.iter().filter(|one| one.app.is_none()).cloned());
    // If another controller has the newer state, no rescue is needed.
    problems.extend(volumes::older::problems::of_state(state).filter(|_| this.diverged.is_empty()));
    problems.extend(backup::problems::all(state, now));
    problems.extend(traffic::problems::all(state, now, acme_by_dns));
    problems.extend(log_drain::problems::all(state));
    problems.extend(webhook::problems::all(state));
    problems.extend(pools::problems::all(state, now));
    drill::explain(state, &mut problems);
    explain_migration(state, &mut problems);
    problems
}

/// Before a migration, controllers refuse older machines, and hosts whose agent has restarted.
fn explain_migration(state: &State, problems: &mut [Problem]) {
    use ProblemKind::{BalancerDisconnected, HostLost, HostSuspect};

    if !pontoon_consensus::Levels::awaits_migration(state.feature_level()) {
        return;
    }
    for problem in problems.iter_mut().filter(|one| matches!(one.kind, HostSuspect | HostLost | BalancerDisconnected)) {
        let step = "make sure that it runs the controllers' version; it may connect only after the migration";
        problem.advise(step);
    }
}

/// The problems of apps and their volumes.
pub(crate) fn of_apps(state: &State, reports: &MachineReports, facts: &AppFacts, now: Timestamp) -> Vec<Problem> {
    let mut problems = Vec::new();
    for app in facts.apps {
        let serving = facts.serving.get(&app.name).copied().unwrap_or_default();
        let (responses, waiting) = (reports.responses.get(&app.name), facts.waiting.get(&app.name));
        problems.extend(apps::problems::all(state, app, serving, responses, waiting.map(Vec::as_slice)));
        problems.extend(reports.findings.get(&app.name).map(|codes| findings::problem::of(&app.name, codes)));
        problems.extend(apps::job_problems::all(state, app, now));
        problems.extend(apps::maintenance::problem(state, app, &reports.old_base_images, &reports.unkept));
        problems.extend(image_updates::problem(state, app, &reports.tag_checks));
        problems.extend(volumes::problems::all(state, app, &reports.volumes, now));
        problems.extend(volumes::adoption::problems::all(state, app, now));
        problems.extend(volumes::problems::dump_failed(state, &app.name));
        problems.extend(crate::accounts::departure::problem(state, app));
        problems.extend(reports.conflicts.iter().filter(|one| one.app.as_ref() == Some(&app.name)).cloned());
        problems.extend(git_sync::problems::all(state, &app.name));
        problems.extend(replication::problems::all(state, &app.name));
    }
    problems.extend(backup::problems::of_apps(state, facts.apps, &reports.written_paths, now));
    backup::problems::explain_rescue(state, &mut problems);
    problems
}

/// When this controller first saw each current problem. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct ProblemTimes(Arc<Mutex<BTreeMap<(ProblemKind, String), Timestamp>>>);

impl ProblemTimes {
    /// `problems` must be the complete list: all others are forgotten.
    pub(crate) fn record(&self, problems: &[Problem], now: Timestamp) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let times = problems.iter().map(Problem::id).map(|id| {
            let at = known.get(&id).copied().unwrap_or(now);
            (id, at)
        });
        *known = times.collect_map();
    }

    /// `now` for a new problem.
    pub(crate) fn since(&self, problem: &Problem, now: Timestamp) -> Timestamp {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(&problem.id()).copied().unwrap_or(now)
    }
}

#[cfg(test)]
mod tests {
    use pontoon_api::problems::Severity::Warning;

    use super::*;
    use crate::fixture::Fixture;
    use crate::machines::problems::controllers::tests::row;

    #[tokio::test]
    async fn a_host_without_a_session_is_a_problem_before_the_leader_suspects_it() {
        let api = Fixture::start().await;
        api.add_host("pi", "attic").await;
        let (name, clock_behind) = (&api.api.name, std::time::Duration::ZERO);
        let this = ThisController { name, clock_behind, timing_warning: None, diverged: Vec::new() };
        let is_named = |agents: BTreeSet<String>| {
            let reports = MachineReports { controllers: vec![row("a", "a", "leader")], agents, ..Default::default() };
            let problems = of_cluster(&api.state(), &reports, &this, Timestamp(1), false);
            problems.iter().any(|problem| problem.kind == ProblemKind::HostSuspect)
        };
        assert!(is_named([].into()) && !is_named(["pi".to_owned()].into()));
    }

    #[test]
    fn a_host_that_waits_for_a_migration_has_no_fault_in_its_network() {
        use pontoon_core::command::RegisterHost;
        use pontoon_core::level::OLDEST;
        use pontoon_model::{Capacity, CpuMillis, Incarnation, MemoryBytes, RuntimeKind};

        use crate::fixture::parsed;

        let step_at = |level| {
            let mut state = State::default().at_level(level);
            let capacity = Capacity { memory: MemoryBytes::mib(4096), cpu: CpuMillis(1000) };
            let (incarnation, runtime) = (Incarnation(1), RuntimeKind::Docker);
            let host = RegisterHost { name: parsed("pi"), site: parsed("attic"), incarnation, capacity, runtime };
            apps::testing::apply(&mut state, Timestamp(1), host);
            let (name, clock_behind) = (&parsed("a"), std::time::Duration::ZERO);
            let this = ThisController { name, clock_behind, timing_warning: None, diverged: Vec::new() };
            let reports = MachineReports { controllers: vec![row("a", "a", "leader")], ..Default::default() };
            let problems = of_cluster(&state, &reports, &this, Timestamp(1), false);
            problems.into_iter().find(|one| one.kind == ProblemKind::HostSuspect).unwrap().next_step.unwrap()
        };
        assert!(step_at(OLDEST).contains("network"));
        let step = step_at(OLDEST - 1);
        assert!(step.contains("after the migration") && !step.contains("network"), "{step}");
    }

    #[test]
    fn a_problem_keeps_its_start_time_whatever_its_message_says() {
        let (times, at) = (ProblemTimes::default(), |seconds: u64| Timestamp(seconds * 1000));
        let disk = |message: &str| Problem::new(Warning, ProblemKind::HostDiskLow, "pi1", message);
        times.record(&[disk("one wording")], at(10));
        times.record(&[disk("another")], at(20));
        assert_eq!(times.since(&disk("a third"), at(30)), at(10));
        let docker = Problem { kind: ProblemKind::HostDockerDown, ..disk("another") };
        assert_eq!(times.since(&docker, at(30)), at(30));
        times.record(&[], at(40));
        assert_eq!(times.since(&disk("another"), at(50)), at(50));
    }
}
