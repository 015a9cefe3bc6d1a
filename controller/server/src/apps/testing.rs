//! A state with a running app, for tests.

use std::collections::BTreeMap;

use pontoon_core::command::*;
use pontoon_core::{Command, Entry, KeyedCommand, Reply, State, level};
use pontoon_model::*;

pub(crate) fn apply(state: &mut State, now: Timestamp, command: impl Into<Command>) -> Reply {
    let index = state.index() + 1;
    let commands = vec![KeyedCommand { key: IdempotencyKey(u128::from(index)), command: command.into() }];
    state.apply(index, &Entry { time: now, commands }).remove(0).unwrap()
}

/// A cluster with a live app that has a job, one minute before the schedule wants it.
pub(crate) fn cluster(schedule: &str) -> (State, Timestamp) {
    let (mut state, now) = (State::default(), Timestamp(1_800_000_000_000 - 60_000));
    let (app, host): (AppName, HostName) = ("shop".parse().unwrap(), "a".parse().unwrap());
    for to in 2..=level::OLDEST {
        apply(&mut state, now, RaiseFeatureLevel { to });
    }
    apply(&mut state, now, CreateApp { name: app.clone() });
    let (capacity, site) = (Capacity { memory: MemoryBytes::mib(4096), cpu: CpuMillis(1000) }, "x".parse().unwrap());
    let runtime = RuntimeKind::Docker;
    apply(&mut state, now, RegisterHost { name: host.clone(), site, incarnation: Incarnation(1), capacity, runtime });
    let job = Job { schedule: schedule.into(), command: "tidy".into(), timezone: None, timeout_secs: Some(600) };
    let processes = [(ProcessName::web(), Process { command: "serve".into() })].into();
    let settings = ReleaseSettings { jobs: [("tidy".to_owned(), job)].into(), ..ReleaseSettings::default() };
    let deployment = build(&mut state, now, processes, settings);
    let (process, size) = (ProcessName::web(), Size::default());
    let op = pontoon_core::Op::PlaceServo { app, process, deployment, host: host.clone(), size };
    apply(&mut state, now, ApplyPlan { ops: vec![op] });
    let servo = state.servos().next().unwrap().id;
    report(&mut state, now, servo, ServoStatus::Ready, 0);
    let version = state.deployment(deployment).unwrap().version;
    apply(&mut state, now, ApplyPlan { ops: vec![pontoon_core::Op::SwitchDeployment { deployment, version }] });
    (state, now)
}

/// Builds a release of the app in [`cluster`], and returns the deployment that this starts.
pub(crate) fn build(
    state: &mut State,
    now: Timestamp,
    processes: BTreeMap<ProcessName, Process>,
    settings: ReleaseSettings,
) -> DeploymentId {
    let (app, host): (AppName, HostName) = ("shop".parse().unwrap(), "a".parse().unwrap());
    let blob = BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1) };
    let source = BuildSource {
        app,
        source: blob,
        language: Language::Python,
        processes,
        health: HealthCheck::default(),
        settings: settings.into(),
        beside: None,
    };
    let Reply::Build(build) = apply(state, now, source) else { panic!("no build has started") };
    let place = pontoon_core::Op::PlaceBuild { build, version: state.index(), host: host.clone() };
    apply(state, now, ApplyPlan { ops: vec![place] });
    let outcome = BuildOutcome::Succeeded { bundle: blob };
    let Reply::Release { deployment, .. } = apply(state, now, ReportBuild { host, build, outcome }) else {
        panic!("the build has made no release")
    };
    deployment
}

/// As the agent of the host in [`cluster`].
pub(super) fn report(state: &mut State, now: Timestamp, servo: ServoId, status: ServoStatus, restarts: u32) {
    let report =
        ServoReport { servo, status, address: None, restarts, limits_enforced: true, waits_for: None, other_ports: 0 };
    apply(state, now, ReportServos { host: "a".parse().unwrap(), incarnation: Incarnation(1), reports: vec![report] });
}

pub(super) fn exited(code: i32, reason: &str) -> ServoStatus {
    ServoStatus::exited(Exit { code, reason: reason.into(), last_lines: Vec::new() })
}
