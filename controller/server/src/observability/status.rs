//! `GET /v1/status`: a summary of the cluster and its problems.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::extract::State as Context;
use axum::response::Response;
use pontoon_api::Status;
use pontoon_api::problems::Problem;
use pontoon_api::states::{ControllerRole, ImageState};
use pontoon_consensus::MemberStatus;
use pontoon_core::State;
use pontoon_model::{App, AppName, ControllerId, HostState, MachineRole, ProcessName, Servo};
use pontoon_proto::RequestCounts;
use tokio::task::JoinError;

use super::outages::written::WrittenFiles;
use super::problems::{self, AppFacts, MachineReports, ProblemTimes};
use super::{findings, outages};
use crate::builds::image_updates;
use crate::data::volumes;
use crate::machines::controllers;
use crate::machines::network::Graph;
use crate::machines::problems::controllers::{ThisController, migration_pending, no_leader, spare_voters};
use crate::peers::requests_all;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Snapshot};
use crate::rest::index_header::mark_stale;
use crate::rest::large_response::json_on_worker;
use crate::sessions::requests::merge;

/// A token for single apps gets only the problems of these apps, and whether there is a leader.
pub(crate) async fn show(
    Context(api): Context<Api>,
    Context(times): Context<ProblemTimes>,
    caller: Caller,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    let reports = if caller.can_read_all() { gather(&api, &state).await } else { gather_for_apps(&api, &state).await };
    // Just after it was cut off, a controller still knows of a leader.
    let is_in_minority = !reports.controllers.is_empty() && spare_voters(&reports.controllers).is_none();
    // On a blocking thread, because it looks at every servo.
    let summing_up = move || Json(offered_to(&caller, &state, summary(&api, &times, &caller, &state, &reports)));
    let mut answer = json_on_worker(summing_up).await?;
    if is_in_minority {
        mark_stale(&mut answer);
    }
    Ok(answer)
}

/// With the actions that the caller may take, and each problem as text.
fn offered_to(caller: &Caller, state: &State, mut status: Status) -> Status {
    for Problem { next_step, actions, .. } in &mut status.problem_details {
        next_step.iter_mut().for_each(|step| caller.restrict(state, actions, step));
    }
    Status { problems: status.problem_details.iter().map(Problem::to_string).collect(), ..status }
}

/// All problems, for alerts and metrics.
pub(crate) async fn problems(api: &Api, times: &ProblemTimes) -> Vec<Problem> {
    let state = api.cluster.feed.snapshot();
    let reports = gather(api, &state).await;
    let (api, times) = (api.clone(), times.clone());
    // On a blocking thread, because a leader that looks at a million servos on the runtime's misses its heartbeats.
    let finding = pontoon_kit::spawn_blocking(move || summary(&api, &times, &Caller::reader(), &state, &reports));
    match finding.await.map_err(JoinError::try_into_panic) {
        Ok(status) => status.problem_details,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is stopping. An empty list would count as the end of all problems.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Only the controllers, the connected balancers and the network.
pub(super) async fn gather_machines(api: &Api, state: &State) -> MachineReports {
    let (controllers, connected, network) =
        tokio::join!(controllers::rows(api, state), api.cluster.connected_machines(), Graph::gather(api));
    let names = |role| connected.iter().filter(|one| one.role == role).map(|one| one.name.clone()).collect();
    let (agents, balancers) = (names(MachineRole::Agent), names(MachineRole::Balancer));
    MachineReports { controllers, agents, balancers, network, ..MachineReports::default() }
}

/// Asks all controllers, which takes a second if one does not answer.
async fn gather(api: &Api, state: &State) -> MachineReports {
    let (machines, responses, usage) = tokio::join!(
        gather_machines(api, state),
        recent_responses(api),
        api.usage.of_all(api.consensus.id(), &api.members.peers)
    );
    let volumes = state.volumes().flat_map(|row| volumes::describe::volumes(state, row, &usage)).collect();
    let tag_checks = image_updates::tag_checks(&usage);
    let unkept = crate::apps::unkept::reported(state, &usage);
    let written_paths = crate::apps::unkept::written_paths(state, &usage);
    let (written, findings) = (WrittenFiles::of(state, &usage), findings::problem::severe(state, &usage));
    let need_reboot = usage.iter().filter(|one| one.usage.needs_reboot).map(|one| one.host.clone()).collect();
    let old_base_images = crate::apps::maintenance::old_base_images(usage);
    let conflicts = super::conflicts::all(&api.cluster, state);
    MachineReports {
        conflicts,
        responses,
        volumes,
        old_base_images,
        unkept,
        written,
        written_paths,
        findings,
        tag_checks,
        need_reboot,
        ..machines
    }
}

/// Only what becomes a problem of one app, and so stays hidden from those who may not read that.
async fn gather_for_apps(api: &Api, state: &State) -> MachineReports {
    let (responses, usage) =
        tokio::join!(recent_responses(api), api.usage.of_all(api.consensus.id(), &api.members.peers));
    MachineReports { responses, findings: findings::problem::severe(state, &usage), ..MachineReports::default() }
}

async fn recent_responses(api: &Api) -> BTreeMap<AppName, RequestCounts> {
    let requests = requests_all(api.consensus.id(), &api.members.peers.others(), None).await;
    let mut responses: BTreeMap<AppName, RequestCounts> = BTreeMap::new();
    for row in merge(requests.into_iter().chain([api.requests.answer(None)])) {
        responses.entry(row.app).or_default().add(&row.windows[2]);
    }
    responses
}

/// Without the problems as text, which [`offered_to`] adds.
fn summary(api: &Api, times: &ProblemTimes, caller: &Caller, state: &State, reports: &MachineReports) -> Status {
    let members = api.consensus.members();
    let leader = api.leadership.borrow().leader.map(|id| name_of(id, &members));
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let apps: Vec<_> = state.apps().filter(|app| caller.can_read(&app.name)).collect();
    let servos = match caller.can_read_all() {
        true => ServoCounts::new(state, &apps, state.servos()),
        false => ServoCounts::new(state, &apps, apps.iter().flat_map(|app| state.servos_of(&app.name))),
    };
    let voters: Vec<_> =
        members.iter().filter(|member| controllers::votes(member)).map(|member| &member.name).collect();
    let mut problems = Vec::from_iter(leader.is_none().then(|| no_leader(&voters)));
    problems.extend(api.consensus.levels().pending_migration().map(migration_pending));
    let now = api.cluster.feed.now();
    if caller.can_read_all() {
        let this = ThisController {
            name: &api.name,
            clock_behind: api.cluster.feed.ahead(),
            diverged: api.consensus.diverged(),
            timing_warning: api.consensus.timing().warning,
        };
        problems.extend(problems::of_cluster(state, reports, &this, now, api.acme_by_dns));
        problems.extend(api.newest_version().problem());
        outages::problems::renew(api.gaps(), state, reports, now);
    }
    let is_visible = |problem: &Problem| match &problem.app {
        Some(app) => state.app(app).is_some() && caller.can_read(app),
        None => caller.can_read_all(),
    };
    problems.extend(api.gaps().problems().into_iter().filter(is_visible));
    let own_projects = state.projects().filter(|project| caller.can_read_project(project));
    for project in own_projects {
        problems.extend(crate::projects::disk::problem(project));
        problems.extend(crate::git_sync::problems::of_project(state, project));
    }
    let waiting = api.wait_reasons.by_app(state);
    let facts = AppFacts { apps: &apps, serving: &servos.serving, waiting: &waiting };
    problems.extend(problems::of_apps(state, reports, &facts, now));
    problems.sort_by_key(|problem| Reverse(problem.severity));
    for problem in &mut problems {
        problem.since = api.cluster.feed.to_local_time(times.since(problem, now));
    }
    let images = apps.iter().filter_map(|app| image_updates::image(state, app, &reports.tag_checks));
    Status {
        version: pontoon_model::version::with_commit(),
        controller: api.name.to_string(),
        leader,
        leader_silent: reports.controllers.iter().any(|row| row.role == ControllerRole::Leader && !row.reachable),
        index: state.index(),
        controllers: count(members.len()),
        hosts_up: count(state.hosts().filter(|host| host.state == HostState::Up).count()),
        hosts: count(state.hosts_that_belong().count()),
        balancers: count(state.balancers().count()),
        apps: count(apps.len()),
        servos_ready: count(servos.ready),
        servos: count(servos.total),
        feature_level: state.feature_level(),
        base_domain: state.settings().base_domain.clone(),
        problems: Vec::new(),
        problems_since: problems.iter().map(|problem| problem.since).collect(),
        problem_details: problems,
        image_updates: images.filter(|image| image.state == ImageState::Outdated).map(|image| image.app).collect(),
        second_copies: crate::data::protection::summary(state),
    }
}

/// Counts of servos, made in one pass.
struct ServoCounts<'a> {
    total: usize,
    ready: usize,
    /// By app with a live release: the live `web` servos that take requests.
    serving: HashMap<&'a AppName, usize>,
}

impl<'a> ServoCounts<'a> {
    fn new(state: &State, apps: &[&'a Arc<App>], servos: impl Iterator<Item = &'a Arc<Servo>>) -> Self {
        let live = apps.iter().filter(|app| app.live.is_some());
        let mut serving: HashMap<_, _> = live.map(|app| (&app.name, (app, 0))).collect();
        let (mut total, mut ready) = (0, 0);
        let web = ProcessName::web();
        for servo in servos.filter(|servo| servo.desired.is_run()) {
            total += 1;
            ready += usize::from(state.is_ready(servo));
            if servo.process == web
                && servo.takes_requests()
                && state.is_ready(servo)
                && let Some((app, serving)) = serving.get_mut(&servo.app)
            {
                *serving += usize::from(state.is_live_of(app, servo));
            }
        }
        Self { total, ready, serving: serving.into_iter().map(|(name, (_, count))| (name, count)).collect() }
    }
}

fn name_of(id: ControllerId, members: &[MemberStatus]) -> String {
    members.iter().find(|member| member.id == id).map_or_else(|| id.to_string(), |member| member.name.to_string())
}

#[cfg(test)]
mod tests {
    use pontoon_model::{DeploymentId, Desired, Live, ReleaseNumber, ServoId, ServoStatus, Size, Timestamp};

    use super::*;

    const LIVE: DeploymentId = DeploymentId(5);

    fn servo(id: u64, change: impl FnOnce(&mut Servo)) -> Arc<Servo> {
        let mut servo = Servo {
            author: None,
            id: ServoId(id),
            app: "shop".parse().unwrap(),
            process: ProcessName::web(),
            release: ReleaseNumber(1),
            deployment: LIVE,
            host: "h".parse().unwrap(),
            site: "s".parse().unwrap(),
            size: Size::default(),
            created_at: Timestamp(0),
            version: 0,
            one_off: None,
            desired: Desired::Run,
            status: ServoStatus::Ready,
            address: Some("127.0.0.1:1".parse().unwrap()),
            restarts: 0,
            last_exit: None,
            limits_enforced: true,
            waits_for: None,
            other_ports: 0,
        };
        change(&mut servo);
        Arc::new(servo)
    }

    #[test]
    fn only_live_web_servos_that_take_requests_count_as_serving() {
        let mut shop = App::new("shop".parse().unwrap(), Timestamp(0));
        shop.live = Some(Live { release: ReleaseNumber(1), deployment: LIVE });
        let (shop, new) = (Arc::new(shop), Arc::new(App::new("new".parse().unwrap(), Timestamp(0))));
        let servos = [
            servo(1, |_| {}),
            servo(2, |_| {}),
            servo(3, |servo| servo.status = ServoStatus::Starting),
            servo(4, |servo| servo.address = None),
            servo(5, |servo| servo.desired = Desired::Stop),
            servo(6, |servo| servo.deployment = DeploymentId(6)),
            servo(7, |servo| servo.process = "worker".parse().unwrap()),
            servo(8, |servo| servo.one_off = Some("ls".into())),
            servo(11, |servo| (servo.one_off, servo.desired) = (Some("ls".into()), Desired::Stop)),
            servo(9, |servo| servo.app = new.name.clone()),
            servo(10, |servo| servo.app = "gone".parse().unwrap()),
        ];
        let counted = ServoCounts::new(&State::default(), &[&shop, &new], servos.iter());
        assert_eq!((counted.total, counted.ready), (9, 8));
        assert_eq!(counted.serving, HashMap::from([(&shop.name, 2)]));
    }
}
