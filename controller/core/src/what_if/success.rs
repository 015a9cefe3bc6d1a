//! Where the changes of some apps lead if every build and every servo succeeds. The planner and the operations do their
//! real work on a copy of the state, and this answers in the place of agents and balancers.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{
    AppName, BuildFacts, BuildOutcome, BuildState, Desired, Exit, HostState, IdempotencyKey, Member, MemberReport,
    MemberState, Phase, Protection, ReplicationRow, Servo, ServoReport, ServoStatus, Stage, Standing, Timestamp,
    WalPosition,
};

use crate::command::{AdvanceOperation, AdvanceReplica, Command, EndBuild, ReplicaStep, ReportMembers, ReportServos};
use crate::data::volume_replica;
use crate::entry::{Entry, KeyedCommand};
use crate::operations::{Next, next};
use crate::plan::plan;
use crate::planner::observed::{BalancerStatus, HostHeartbeat, Observed};
use crate::planner::{Plan, PlanInput};
use crate::state::State;

/// A deploy takes about ten, and three more for each servo that is replaced in place.
const MOST_ROUNDS: usize = 1_000;
/// How often the time moves on while nothing happens.
const MOST_WAITS: usize = 8;

/// What becomes of the changes of one app.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Prospect {
    /// `lacks` says what the planner cannot give it, such as a host for a further servo.
    Succeeds { lacks: Vec<String> },
    /// The planner gives up, for this reason.
    Fails(String),
    /// That depends on more than the state, such as a machine that a pool may rent.
    Unknown,
}

/// Finishes all that is under way in the cluster.
pub fn finish_all(state: &State, now: Timestamp) -> State {
    let deploying = state.apps().filter(|app| app.deployment.is_some()).map(|app| &app.name);
    let building = state.builds().filter(|build| !matches!(build.state, BuildState::Ended { .. }));
    let apps = deploying.chain(building.map(|build| &build.app)).cloned().collect();
    Simulation::run(state, apps, now).0
}

/// Finishes the builds, deployments and operations of `app`.
pub fn finish(state: &State, app: &AppName, now: Timestamp) -> (State, Prospect) {
    let open_build = state.newest_build(app).filter(|build| !matches!(build.state, BuildState::Ended { .. }));
    let is_under_way = open_build.is_some() || state.app(app).is_some_and(|row| row.deployment.is_some());
    let (after, mut last) = Simulation::run(state, [app.clone()].into(), now);
    let live = after.app(app).and_then(|row| row.live).map(|live| live.deployment);
    let deployment = after.newest_over(app).filter(|deployment| is_under_way && Some(deployment.id) > live);
    let build = open_build.and_then(|build| after.build(build.id));
    let failure = match (build.map(|build| &build.state), deployment.map(|deployment| &deployment.phase)) {
        (Some(BuildState::Ended { outcome: BuildOutcome::Failed { reason, .. }, .. }), _)
        | (_, Some(Phase::Failed { reason, .. })) => Some(reason),
        _ => None,
    };
    let prospect = match failure {
        _ if is_busy(&after, app) => Prospect::Unknown,
        Some(_) if after.pools().any(|pool| pool.may_grow()) => Prospect::Unknown,
        Some(reason) => Prospect::Fails(reason.clone()),
        None => Prospect::Succeeds { lacks: last.waiting.remove(app).unwrap_or_default() },
    };
    (after, prospect)
}

fn is_busy(state: &State, app: &AppName) -> bool {
    state.app(app).is_some_and(|row| row.deployment.is_some())
        || state.newest_build(app).is_some_and(|build| !matches!(build.state, BuildState::Ended { .. }))
}

struct Simulation {
    state: State,
    /// Only their agents report, so that the cost does not grow with the cluster.
    apps: BTreeSet<AppName>,
    now: Timestamp,
}

impl Simulation {
    /// Also returns the planner's last plan.
    fn run(state: &State, apps: BTreeSet<AppName>, now: Timestamp) -> (State, Plan) {
        let mut simulation = Self { state: state.clone(), apps, now: now.max(state.time()) };
        let (mut last, mut waits) = (Plan::default(), 0);
        for _ in 0..MOST_ROUNDS {
            let before = simulation.state.index();
            last = simulation.round();
            if simulation.state.index() != before {
                continue;
            }
            let is_waiting = waits < MOST_WAITS && simulation.apps.iter().any(|app| is_busy(&simulation.state, app));
            if !is_waiting {
                break;
            }
            // Each wait is twice as long as the one before, and together they exceed the planner's patience.
            simulation.now = simulation.now.plus(std::time::Duration::from_secs(30 << waits));
            waits += 1;
        }
        (simulation.state, last)
    }

    fn round(&mut self) -> Plan {
        let mut planned = plan(&self.state, &self.observed(), &self.input());
        for command in (Plan { ops: std::mem::take(&mut planned.ops), ..Plan::default() }).into_commands() {
            self.apply(command);
        }
        for app in self.apps.clone() {
            self.end_builds(&app);
            self.report_servos(&app);
            self.report_members(&app);
            self.sync_replica(&app);
        }
        self.advance_operations();
        planned
    }

    fn input(&self) -> PlanInput {
        // A new leader leaves the hosts that it has not heard of in the state that they are in.
        PlanInput { now: self.now, leader_since: self.now }
    }

    fn observed(&self) -> Observed {
        let (heard_at, version) = (self.now, self.state.route_version());
        let hosts = self.state.hosts().filter(|host| host.state == HostState::Up).map(|host| {
            let free_memory = host.capacity.memory;
            (host.name.clone(), HostHeartbeat { incarnation: host.incarnation, heard_at, free_memory })
        });
        let acknowledged = BalancerStatus { applied: version, drained: version, busy: Some([].into()), heard_at };
        let balancers = self.state.balancers().map(|balancer| (balancer.name.clone(), acknowledged.clone()));
        Observed { hosts: hosts.collect(), balancers: balancers.collect(), is_forecast: true, verdicts: None }
    }

    /// What is refused leaves no entry, so that the rounds end.
    fn apply(&mut self, command: impl Into<Command>) {
        let (mut trial, index) = (self.state.clone(), self.state.index());
        let commands = vec![KeyedCommand { key: IdempotencyKey::born(index, 0), command: command.into() }];
        if trial.apply(index + 1, &Entry { time: self.now, commands }).iter().all(Result::is_ok) {
            self.state = trial;
        }
    }

    fn end_builds(&mut self, app: &AppName) {
        let state = self.state.clone();
        for build in state.builds_of(app).filter(|build| matches!(build.state, BuildState::Running { .. })) {
            let Some(host) = build.host.clone() else { continue };
            let outcome = BuildOutcome::Succeeded { bundle: build.source };
            self.apply(EndBuild { host, build: build.id, outcome, facts: BuildFacts::default() });
        }
    }

    fn report_servos(&mut self, app: &AppName) {
        let state = self.state.clone();
        for servo in state.servos_of(app) {
            let host = state.host(&servo.host).filter(|host| host.state == HostState::Up);
            let Some((host, status)) = host.zip(next_status(servo)) else { continue };
            let address = status.is_up().then(|| ([127, 0, 0, 1], 1).into());
            let (restarts, limits_enforced) = (servo.restarts, true);
            let report = ServoReport {
                servo: servo.id,
                status,
                address,
                restarts,
                limits_enforced,
                waits_for: None,
                other_ports: 0,
            };
            self.apply(ReportServos { host: host.name.clone(), incarnation: host.incarnation, reports: vec![report] });
        }
    }

    fn report_members(&mut self, app: &AppName) {
        let state = self.state.clone();
        let Some(row) = state.replication_of(app) else { return };
        for member in row.members.values().filter(|member| runs(&state, member)) {
            let (Some(servo), Some(host)) = (member.servo, state.host(&member.host)) else { continue };
            let healthy = healthy_state(&state, row, member);
            if row.state_of(member) == Some(&healthy) {
                continue;
            }
            let notes = member.report.as_ref().map(|report| report.notes.clone()).unwrap_or_default();
            let report = MemberReport {
                epoch: row.term.epoch,
                state: healthy,
                unreachable: BTreeSet::new(),
                notes,
                disk: Default::default(),
            };
            let reports = BTreeMap::from([(servo, report)]);
            self.apply(ReportMembers { host: host.name.clone(), incarnation: host.incarnation, reports });
        }
    }

    fn sync_replica(&mut self, app: &AppName) {
        let synced = || {
            let replica = volume_replica::due(&self.state, app, self.now)?;
            Some(ReplicaStep::Synced { generation: replica.generation, at: self.now })
        };
        if let Some(step) = volume_replica::next_step(&self.state, app, self.now).or_else(synced) {
            self.apply(AdvanceReplica { app: app.clone(), step });
        }
    }

    fn advance_operations(&mut self) {
        let state = self.state.clone();
        for operation in state.running_operations() {
            let is_own = operation.current().and_then(|step| step.app()).is_some_and(|app| self.apps.contains(app));
            if is_own && let Next::Advance(advance) = next(&self.state, operation, &self.input()) {
                self.apply(AdvanceOperation { operation: operation.id, step: operation.step, advance });
            }
        }
    }
}

/// A servo that has crashed stays as it is.
fn next_status(servo: &Servo) -> Option<ServoStatus> {
    let is_starting = matches!(servo.status, ServoStatus::Placed | ServoStatus::Starting | ServoStatus::Prepared);
    match servo.desired {
        Desired::Stop if servo.status != ServoStatus::Gone => Some(ServoStatus::Gone),
        Desired::Run if servo.one_off.is_some() && (is_starting || servo.status.is_up()) => {
            Some(ServoStatus::exited(Exit { code: 0, reason: "exited with code 0".into(), last_lines: Vec::new() }))
        }
        Desired::Run if is_starting => Some(ServoStatus::Ready),
        _ => None,
    }
}

fn runs(state: &State, member: &Member) -> bool {
    member.servo.and_then(|id| state.servo(id)).is_some_and(|servo| state.is_ready(servo))
}

/// What a member reports that never lags.
fn healthy_state(state: &State, row: &ReplicationRow, member: &Member) -> MemberState {
    if row.term.stage == Stage::Electing {
        let timeline = row.term.timeline.max(1);
        return MemberState::Detached { position: WalPosition { timeline, lsn: 1 << 62 }, newest_timeline: timeline };
    }
    let voters = row.members.values().filter(|voter| voter.standing != Standing::Joining && runs(state, voter));
    let is_alone = row.term.stage == Stage::Single || matches!(row.term.protection, Protection::Suspended { .. });
    match row.primary().filter(|primary| runs(state, primary)) {
        None => MemberState::Connecting,
        Some(primary) if primary.servo != member.servo => MemberState::Streaming,
        Some(_) if row.term.stage == Stage::HandingOver => MemberState::Down { why: "it hands over".into() },
        Some(_) if is_alone || voters.count() > 1 => MemberState::Serving { confirmed: Some(row.term.revision) },
        Some(_) => MemberState::Isolated,
    }
}
