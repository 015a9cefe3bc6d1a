//! `GET /v1/status`: a summary of the cluster and its problems.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State as Context;
use axum::response::Response;
use pontoon_api::volumes::Volume;
use pontoon_api::{Controller, Status};
use pontoon_core::State;
use pontoon_model::{App, AppName, ControllerId, HostState, MachineRole, ProcessName, Servo};

use super::caller::Caller;
use super::controllers::{self, how_to_fix, is_voter, spare_voters};
use super::error::ApiResult;
use super::extract::Snapshot;
use super::large_response::json_on_worker;
use super::upgrade::{MAX_LAG, MIN_FREE_DISK};
use super::{Api, data_problems, outside_problems, volumes};
use crate::peers::{connected_all, requests_all};
use crate::requests::merge;
use pontoon_consensus::MemberStatus;
use pontoon_proto::RequestCounts;

/// An app with fewer server errors, or a smaller part of them in percent, is well.
const MIN_ERRORS: u64 = 10;
const MAX_ERRORS: u64 = 5;
/// An app that takes longer for half of its answers is slow, if it has given so many.
const MAX_MEDIAN: Duration = Duration::from_secs(2);
const MIN_ANSWERS: u64 = 50;

/// A token for single apps gets only the problems of these apps, and whether there is a leader.
pub(super) async fn show(Context(api): Context<Api>, caller: Caller, Snapshot(state): Snapshot) -> ApiResult<Response> {
    let reports =
        if caller.can_read_all() { MachineReports::gather(&api, &state).await } else { MachineReports::default() };
    // On a blocking thread, because it looks at every servo.
    json_on_worker(move || summary(&api, &caller, &state, &reports)).await
}

/// All problems, for alerts.
pub(crate) async fn problems(api: &Api) -> Vec<String> {
    let state = api.feed.snapshot();
    let reports = MachineReports::gather(api, &state).await;
    summary(api, &Caller::of_the_cluster(), &state, &reports).problems
}

/// What machines report about themselves and the state does not have.
#[derive(Default)]
struct MachineReports {
    controllers: Vec<Controller>,
    /// The balancers that are connected to the controllers that answer.
    balancers: BTreeSet<String>,
    /// What the apps have answered in the last five minutes.
    answered: BTreeMap<AppName, RequestCounts>,
    volumes: Vec<Volume>,
}

impl MachineReports {
    /// Asks all controllers, which takes a second if one does not answer.
    async fn gather(api: &Api, state: &State) -> Self {
        let others = api.members.peers.others();
        let own = api.consensus.id();
        let (controllers, connected, requests, volumes) = tokio::join!(
            controllers::rows(api, state),
            connected_all(own, &others),
            requests_all(own, &others, None),
            volumes::all(api, state)
        );
        let mut answered: BTreeMap<AppName, RequestCounts> = BTreeMap::new();
        for row in merge(requests.into_iter().chain([api.requests.answer(None)])) {
            answered.entry(row.app).or_default().add(&row.windows[2]);
        }
        let machines = connected.into_iter().chain([api.connected.list()]).flat_map(|reply| reply.machines);
        let balancers = machines.filter(|machine| machine.role == MachineRole::Balancer).map(|machine| machine.name);
        Self { controllers, balancers: balancers.collect(), answered, volumes }
    }
}

fn summary(api: &Api, caller: &Caller, state: &State, reports: &MachineReports) -> Status {
    let (members, leadership) = (api.consensus.members(), *api.leadership.borrow());
    let leader = leadership.leader.map(|id| name_of(id, &members));
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let mut problems = leadership.leader.is_none().then(|| no_leader_problem(&members)).into_iter().collect::<Vec<_>>();
    if caller.can_read_all() {
        problems.extend(controller_problems(&reports.controllers));
        problems.extend(machine_problems(state));
        // If most controllers do not answer, the balancers may be connected to those.
        if spare_voters(&reports.controllers).is_some() {
            problems.extend(balancer_problems(state, &reports.balancers));
        }
        problems.extend(clock_problem(api.name.as_str(), api.feed.ahead()));
        problems.extend(outside_problems::all(state, api.feed.now(), api.acme_by_dns));
        let warning = api.consensus.timing().warning;
        problems
            .extend(warning.map(|warning| format!("the timing of controller {} is too short: {warning}", api.name)));
    }
    let waiting = api.wait_reasons.by_app(state);
    let apps: Vec<_> = state.apps().filter(|app| caller.can_read(&app.name)).collect();
    let servos = match caller.can_read_all() {
        true => ServoCounts::new(state, &apps, state.servos()),
        false => ServoCounts::new(state, &apps, apps.iter().flat_map(|app| state.servos_of(&app.name))),
    };
    problems.extend(apps.iter().filter_map(|app| app_problem(state, app, &servos)));
    problems.extend(apps.iter().flat_map(|app| answer_problems(state, app, reports.answered.get(&app.name))));
    problems.extend(data_problems::all(state, &reports.volumes, |app| caller.can_read(app)));
    let waiting = waiting.iter().filter(|(app, _)| caller.can_read(app));
    problems.extend(waiting.flat_map(|(app, sentences)| sentences.iter().map(move |why| format!("{app}: {why}"))));
    let (now, ahead) = (api.feed.now(), api.feed.ahead().as_millis() as u64);
    Status {
        version: pontoon_model::VERSION.to_owned(),
        controller: api.name.to_string(),
        leader,
        leader_silent: reports.controllers.iter().any(|row| row.role == "leader" && !row.reachable),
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
        problems_since: problems
            .iter()
            .map(|text| api.problem_times.since(text, now).0.saturating_sub(ahead))
            .collect(),
        problems,
    }
}

/// The cluster's time continues from the latest time that any leader's clock has ever shown, and never goes back.
fn clock_problem(name: &str, ahead: Duration) -> Option<String> {
    let ahead = match ahead.as_secs() {
        0 => return None,
        seconds if seconds < 7_200 => format!("{seconds} s"),
        seconds => format!("{} h", (seconds + 1_800) / 3_600),
    };
    Some(format!(
        "the cluster's time is {ahead} ahead of the clock of controller {name}: that clock is slow, or a leader's clock was fast at some \
         time. Tokens expire by the cluster's time; correct the clocks (`pontoon controllers` shows the differences)"
    ))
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
        // Ended one-offs are kept for a while, so that people can read their result.
        let has_ended = |servo: &&Arc<Servo>| servo.one_off.is_some() && !servo.desired.is_run();
        for servo in servos.filter(|servo| !has_ended(servo)) {
            total += 1;
            ready += usize::from(servo.status.is_up());
            if servo.process == web
                && servo.takes_requests()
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

fn no_leader_problem(members: &[MemberStatus]) -> String {
    format!(
        "no controller leads: more than half of the {} controllers must run and reach each other; until then, apps keep \
         running, but nothing can be changed",
        members.len()
    )
}

/// Controllers that do not answer or cannot keep up, and an even number of voters.
fn controller_problems(all: &[Controller]) -> Vec<String> {
    let voters = all.iter().filter(|row| is_voter(row)).count();
    let left = match spare_voters(all) {
        Some(0) => "and no other voter may fail before it is back".to_owned(),
        Some(more) => format!("and {more} more may fail before it is back"),
        None => "and too few voters are left to change anything".to_owned(),
    };
    // The row of the leader also tells how much of the log is on its disk.
    let end = all.iter().find(|row| row.role == "leader").and_then(|row| row.matched);
    let mut problems = Vec::new();
    for row in all.iter().filter(|row| row.role != "removed") {
        let (name, what) = (&row.name, if row.role == "leader" { ", which is named as the leader," } else { "" });
        match (row.reachable, is_voter(row)) {
            (true, true) => problems.extend(voter_problem(row, end)),
            (true, false) => {}
            (false, true) => {
                problems.push(format!("controller {name}{what} does not answer, {left}: {}", how_to_fix(row, all)));
            }
            (false, false) => {
                problems.push(format!("controller {name}, a learner, does not answer: {}", how_to_fix(row, all)));
            }
        }
    }
    if voters > 0 && voters % 2 == 0 {
        problems.push(match voters {
            2 => "only 2 controllers vote: if either fails, nothing can be changed; add a third (`pontoon controller join`)"
                .to_owned(),
            _ => format!(
                "{voters} controllers vote, which tolerates no more failures than {}: add another (`pontoon controller join`), or \
                 remove one",
                voters - 1
            ),
        });
    }
    problems
}

/// The problem of a voter that answers but cannot store new entries, and so does not help to form a majority.
fn voter_problem(row: &Controller, end: Option<u64>) -> Option<String> {
    let name = &row.name;
    if let Some(free) = row.free_disk.filter(|free| free.0 < MIN_FREE_DISK) {
        return Some(format!(
            "controller {name} has {free} free on its disk: once it is full, it cannot store changes and counts as failed; free some space"
        ));
    }
    let unsaved = end.and_then(|end| Some(end.saturating_sub(row.matched?)));
    row.lag.max(unsaved).filter(|lag| *lag > MAX_LAG).map(|lag| {
        format!(
            "controller {name} lacks {lag} entries of the log: until it has caught up, it counts as failed; if it does not, check \
             its log, its disk and its network connection"
        )
    })
}

fn balancer_problems(state: &State, connected: &BTreeSet<String>) -> Vec<String> {
    let disconnected = state.balancers().filter(|row| !connected.contains(row.name.as_str()));
    disconnected.map(|row| {
        format!(
            "balancer {} in {} is connected to no controller: if it runs, it uses its last known routes; start it, or check its log. If \
             it is gone for good, it is removed after a day, or at once by `pontoon revoke balancer {}`",
            row.name, row.site, row.name
        )
    })
    .collect()
}

fn machine_problems(state: &State) -> Vec<String> {
    let mut problems = Vec::new();
    for host in state.hosts_that_belong() {
        let what = match host.state {
            HostState::Up if host.facts.docker_silent => {
                "has a Docker engine that does not answer: its servos keep running, but it gets no new ones until Docker answers again; see \
                 `journalctl -u docker` there"
            }
            HostState::Up if host.is_low_on_disk() => {
                "has almost no disk space left: it gets no new servos or builds until some is freed in the agent's or Docker's data folder"
            }
            HostState::Up => continue,
            HostState::Suspect => "has been silent for some seconds; it gets no new servos",
            HostState::Lost => "is lost: it sends no heartbeats, and its servos are placed on other hosts",
        };
        problems.push(format!("host {} in {} {what}", host.name, host.site));
    }
    for host in state.hosts_that_belong() {
        problems.extend(state.firewall().open_ports_of(&host.name).map(|row| {
            format!(
                "host {} in {} lets anybody connect to its apps directly, bypassing the balancers: {}",
                host.name, host.site, row.why
            )
        }));
    }
    if state.hosts_that_belong().next().is_none() {
        problems.push("no host has joined: nothing can run until an agent is started".into());
    }
    problems
}

fn app_problem(state: &State, app: &App, servos: &ServoCounts) -> Option<String> {
    let web = ProcessName::web();
    let live = app.live?;
    state.release(&app.name, live.release)?.processes.contains_key(&web).then_some(())?;
    let wanted = app.scale_of(&web).count.total();
    let ready = servos.serving.get(&app.name).copied().unwrap_or_default();
    (ready < wanted as usize).then(|| {
        format!("{}: {ready} of {wanted} web servos are ready; `pontoon ps --app {}` shows them", app.name, app.name)
    })
}

/// What is wrong with the answers of an app, apart from those of its maintenance page.
fn answer_problems(state: &State, app: &App, answered: Option<&RequestCounts>) -> Vec<String> {
    let Some(counts) = answered.filter(|_| !state.edge().traffic_of(&app.name).0.maintenance) else {
        return Vec::new();
    };
    let (name, all, errors) = (&app.name, counts.statuses.iter().sum::<u64>().max(1), counts.statuses[4]);
    let failing = (errors >= MIN_ERRORS && errors * 100 >= all * MAX_ERRORS).then(|| {
        format!(
            "{name}: {}% of its answers in the last 5 minutes were server errors ({errors} of {all}); `pontoon requests {name}` and \
             `pontoon logs --app {name}` show more",
            errors * 100 / all
        )
    });
    let median = counts.quantile(0.5).map(Duration::from_micros);
    let slow = median.filter(|median| all >= MIN_ANSWERS && *median > MAX_MEDIAN).map(|median| {
        format!(
            "{name}: half of its answers in the last 5 minutes took longer than {:.1} s; `pontoon top --app {name}` shows whether it lacks \
             CPU or memory",
            median.as_secs_f64()
        )
    });
    failing.into_iter().chain(slow).collect()
}

#[cfg(test)]
mod tests {
    use pontoon_model::{
        DeploymentId, Desired, Live, MemoryBytes, ReleaseNumber, ServoId, ServoStatus, Size, Timestamp,
    };

    use super::*;
    use crate::rest::controllers::tests::row;

    const LIVE: DeploymentId = DeploymentId(5);

    fn servo(id: u64, change: impl FnOnce(&mut Servo)) -> Arc<Servo> {
        let mut servo = Servo {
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
        };
        change(&mut servo);
        Arc::new(servo)
    }

    fn three() -> Vec<Controller> {
        [("a", "leader"), ("b", "voter"), ("c", "voter")].map(|(name, role)| row(name, name, role)).into()
    }

    fn problems(break_it: impl FnOnce(&mut Vec<Controller>)) -> Vec<String> {
        let mut rows = three();
        break_it(&mut rows);
        controller_problems(&rows)
    }

    fn joined(rows: &mut Vec<Controller>, names: &[&str]) {
        rows.extend(names.iter().map(|name| row(name, name, "voter")));
    }

    #[test]
    fn a_controller_that_does_not_answer_is_reported_with_the_consequences() {
        assert!(problems(|_| {}).is_empty() && problems(|rows| rows.truncate(1)).is_empty());
        assert!(problems(|rows| rows.push(Controller { reachable: false, ..row("old", "x", "removed") })).is_empty());
        assert_eq!(
            problems(|rows| rows[2].reachable = false),
            [
                "controller c does not answer, and no other voter may fail before it is back: start it, or `pontoon controller \
              remove c` if it is gone for good"
            ]
        );
        let two = problems(|rows| rows.iter_mut().skip(1).for_each(|row| row.reachable = false));
        assert!(
            two.len() == 2 && two[0].contains("too few voters are left") && two[0].contains("recover --from-this-copy")
        );
        assert!(two.iter().all(|line| !line.contains("controller remove")), "{two:?}");
        let five = problems(|rows| {
            joined(rows, &["d", "e"]);
            rows[0].reachable = false;
        });
        assert!(five[0].contains("named as the leader, does not answer, and 1 more may fail"), "{five:?}");
        let learner = problems(|rows| rows.push(Controller { reachable: false, ..row("l", "x", "learner") }));
        assert!(learner[0].contains("a learner"), "{learner:?}");
    }

    #[test]
    fn voters_that_cannot_keep_up_and_an_even_number_of_them_are_reported() {
        type Break = fn(&mut Vec<Controller>);
        let cases: [(Break, &str); 5] = [
            (|rows| rows[1].free_disk = Some(MemoryBytes(MIN_FREE_DISK - 1)), "controller b has 511M free on its disk"),
            (|rows| rows[2].lag = Some(MAX_LAG + 1), "controller c lacks 5001 entries"),
            (
                |rows| (rows[0].matched, rows[2].matched) = (Some(MAX_LAG + 9), Some(8)),
                "controller c lacks 5001 entries",
            ),
            (|rows| drop(rows.pop()), "only 2 controllers vote: if either fails"),
            (|rows| joined(rows, &["d"]), "no more failures than 3"),
        ];
        for (break_it, part) in cases {
            let lines = problems(break_it);
            assert!(lines.len() == 1 && lines[0].contains(part), "{part}: {lines:?}");
        }
        let well = problems(|rows| {
            rows.iter_mut()
                .for_each(|row| (row.free_disk, row.lag) = (Some(MemoryBytes(MIN_FREE_DISK)), Some(MAX_LAG)));
            (rows[0].matched, rows[1].matched) = (Some(MAX_LAG + 1), None);
        });
        assert!(well.is_empty(), "{well:?}");
    }

    #[test]
    fn many_server_errors_and_slow_answers_are_reported() {
        let shop = App::new("shop".parse().unwrap(), Timestamp(0));
        let found = |ok: u64, errors: u64, slow: bool| {
            let mut counts = RequestCounts { requests: ok + errors, ..RequestCounts::default() };
            (counts.statuses[1], counts.statuses[4]) = (ok, errors);
            let bucket = if slow { counts.latency.len() - 1 } else { 0 };
            counts.latency[bucket] = ok + errors;
            answer_problems(&State::default(), &shop, Some(&counts))
        };
        assert!(found(9, 9, false).is_empty(), "too few to tell");
        assert!(found(1000, 40, false).is_empty() && found(40, 0, true).is_empty());
        let [errors] = &found(90, 10, false)[..] else { panic!("one problem") };
        assert!(
            errors.starts_with("shop: 10% of its answers in the last 5 minutes were server errors (10 of 100)"),
            "{errors}"
        );
        assert!(errors.ends_with("; `pontoon requests shop` and `pontoon logs --app shop` show more"), "{errors}");
        assert!(matches!(&found(100, 0, true)[..], [slow] if slow.contains("took longer than 10.0 s")));
        assert!(answer_problems(&State::default(), &shop, None).is_empty());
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
        assert_eq!((counted.total, counted.ready), (10, 9));
        assert_eq!(counted.serving, HashMap::from([(&shop.name, 2)]));
    }
}
