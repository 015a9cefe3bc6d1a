//! States of any size in which the planner has nothing left to do, built with the commands that a cluster would apply.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use pontoon_core::command::{
    ApplyPlan, Command, CreateApp, RegisterHost, ReportBuild, ReportServos, SetScale, StartBuild,
};
use pontoon_core::{Entry, HostHeartbeat, KeyedCommand, Observed, Op, PlanInput, Reply, State, plan};
use pontoon_model::{
    AppName, BlobRef, BuildId, BuildOutcome, Capacity, CpuMillis, DeploymentId, Desired, Digest, Exit, HealthCheck,
    HostName, IdempotencyKey, Incarnation, Language, MemoryBytes, Process, ProcessName, RuntimeKind, Servo,
    ServoReport, ServoStatus, Size, Timestamp,
};

/// Maximum number of ops or reports in one command.
const MAX_PER_COMMAND: usize = 1_000;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) apps: usize,
    pub(crate) hosts: usize,
    pub(crate) servos_per_app: usize,
}

impl Extent {
    /// A million servos: 1,000 apps with 1,000 each, on 10,000 hosts.
    pub(crate) const MILLION: Self = Self { apps: 1_000, hosts: 10_000, servos_per_app: 1_000 };

    pub(crate) fn servos(self) -> usize {
        self.apps * self.servos_per_app
    }
}

/// A state that is being built.
struct StateBuilder {
    state: State,
    /// Zero unless time is simulated.
    now: Timestamp,
}

/// A state of this size: every app is live and its servos are ready, spread evenly over all hosts.
pub(crate) fn state(extent: Extent) -> Result<State> {
    let mut builder = StateBuilder::on(State::default());
    for n in 0..extent.hosts {
        builder.apply(RegisterHost {
            name: host(n),
            site: format!("bench.site-{}", n % 10).parse()?,
            incarnation: Incarnation(1),
            capacity: Capacity { memory: MemoryBytes::mib(1024 * 1024), cpu: CpuMillis(64_000) },
            runtime: RuntimeKind::Docker,
        })?;
    }
    for n in 0..extent.apps {
        builder.app(n, extent)?;
    }
    ensure!(builder.state.servos().count() == extent.servos(), "not all servos were placed");
    Ok(builder.state)
}

/// The same state after one servo has exited and was removed from its route.
pub(crate) fn with_one_servo_silent(state: &State) -> Result<State> {
    let servo = state.servos().next().map(|servo| (servo.id, servo.host.clone()));
    let (id, host) = servo.ok_or_else(|| anyhow::anyhow!("no servo"))?;
    let mut builder = StateBuilder::on(state.clone());
    let exit = Exit { code: 1, reason: "ended".into(), last_lines: Vec::new() };
    let status = ServoStatus::exited(exit);
    let report = ServoReport {
        servo: id,
        status,
        address: None,
        restarts: 1,
        limits_enforced: true,
        waits_for: None,
        other_ports: 0,
    };
    builder.apply(ReportServos { host, incarnation: Incarnation(1), reports: vec![report] })?;
    Ok(builder.state)
}

/// The same state after each of its apps was scaled to `servos`, before the planner has placed any.
pub(crate) fn scaled(state: &State, apps: usize, servos: usize) -> Result<State> {
    let mut builder = StateBuilder::on(state.clone());
    for n in 0..apps {
        builder.scale(app_name(n), u32::try_from(servos)?)?;
    }
    Ok(builder.state)
}

/// One app on ten hosts, in simulated time. The planner places and stops its servos; their agents do as they are told.
pub(crate) struct Simulation {
    builder: StateBuilder,
    is_settled: bool,
}

impl Simulation {
    pub(crate) fn new(servos: usize) -> Result<Self> {
        let extent = Extent { apps: 1, hosts: 10, servos_per_app: servos };
        Ok(Self { builder: StateBuilder::on(state(extent)?), is_settled: true })
    }

    /// How many servos are wanted, and how many take requests.
    pub(crate) fn servos(&self) -> (u32, u32) {
        let state = &self.builder.state;
        let wanted = state.apps().map(|app| app.scale_of(&ProcessName::web()).count.total()).sum();
        (wanted, state.servos().filter(|servo| servo.takes_requests()).count() as u32)
    }

    pub(crate) fn scale(&mut self, servos: u32) -> Result<()> {
        self.is_settled = false;
        self.builder.scale(app_name(0), servos)
    }

    /// Lets the time pass until `now`. A servo is ready when `start` has passed since it was placed.
    pub(crate) fn advance(&mut self, now: Timestamp, start: Duration) -> Result<()> {
        self.builder.now = now;
        while !self.is_settled {
            let state = self.builder.state.clone();
            let plan = plan(&state, &observed(&state, now), &PlanInput { now, leader_since: Timestamp(0) });
            for command in plan.into_commands() {
                self.builder.apply(command)?;
            }
            for servo in state.servos() {
                if servo.desired == Desired::Stop {
                    self.builder.report(servo, ServoStatus::Gone)?;
                } else if !servo.status.is_up() && now.since(servo.created_at) >= start {
                    self.builder.report(servo, ServoStatus::Ready)?;
                }
            }
            if self.builder.state.index() == state.index() {
                self.is_settled = state.servos().all(|servo| servo.takes_requests());
                break;
            }
        }
        Ok(())
    }
}

/// What a leader has observed if all hosts of a state are alive.
pub(crate) fn observed(state: &State, now: Timestamp) -> Observed {
    let sign = |incarnation| HostHeartbeat { incarnation, heard_at: now, free_memory: MemoryBytes::mib(1024) };
    let hosts = state.hosts().map(|host| (host.name.clone(), sign(host.incarnation))).collect();
    Observed { hosts, ..Observed::default() }
}

fn host(n: usize) -> HostName {
    format!("host-{n}").parse().expect("a host name")
}

/// The name of an app that the benches write to.
pub(crate) fn app_name(n: usize) -> AppName {
    crate::workload::app(n).parse().expect("an app name")
}

impl StateBuilder {
    fn on(state: State) -> Self {
        Self { state, now: Timestamp(0) }
    }

    fn scale(&mut self, app: AppName, servos: u32) -> Result<()> {
        let (process, anywhere) = (ProcessName::web(), Some(servos));
        self.apply(SetScale { app, process, anywhere, in_site: None, memory: None, cpu: None }).map(drop)
    }

    fn apply(&mut self, command: impl Into<Command>) -> Result<Reply> {
        let index = self.state.index() + 1;
        let commands = vec![KeyedCommand { key: IdempotencyKey(index.into()), command: command.into() }];
        let outcome = self.state.apply(index, &Entry { time: self.now.max(Timestamp(index)), commands }).remove(0);
        outcome.map_err(|rejected| anyhow::anyhow!("{rejected:?}"))
    }

    /// Creates an app and deploys it until its last servo is ready.
    fn app(&mut self, n: usize, extent: Extent) -> Result<()> {
        let (app, process) = (app_name(n), ProcessName::web());
        let count = extent.servos_per_app;
        self.apply(CreateApp { name: app.clone() })?;
        let (anywhere, memory) = (Some(u32::try_from(count)?), Some(MemoryBytes::mib(64)));
        let scale = SetScale { app: app.clone(), process: process.clone(), anywhere, in_site: None, memory, cpu: None };
        self.apply(scale)?;
        let deployment = self.deploy(&app)?;
        let size = Size { memory: MemoryBytes::mib(64), ..Size::default() };
        let place = |at: usize| Op::PlaceServo {
            app: app.clone(),
            process: process.clone(),
            deployment,
            host: host((n + at * extent.hosts / count) % extent.hosts),
            size,
        };
        let ops: Vec<_> = (0..count).map(place).collect();
        for ops in ops.chunks(MAX_PER_COMMAND) {
            self.apply(ApplyPlan { ops: ops.to_vec() })?;
        }
        self.report_ready(&app)?;
        let version = |state: &State| state.deployment(deployment).map_or(0, |row| row.version);
        let switch = Op::SwitchDeployment { deployment, version: version(&self.state) };
        self.apply(ApplyPlan { ops: vec![switch] })?;
        let finish = Op::FinishDeployment { deployment, version: version(&self.state) };
        self.apply(ApplyPlan { ops: vec![finish] })?;
        Ok(())
    }

    fn deploy(&mut self, app: &AppName) -> Result<DeploymentId> {
        let source = BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1_000) };
        let processes = BTreeMap::from([(ProcessName::web(), Process { command: "serve".into() })]);
        let build = StartBuild {
            app: app.clone(),
            source,
            language: Language::Python,
            processes,
            health: HealthCheck::default(),
        };
        let Reply::Build(build) = self.apply(build)? else { anyhow::bail!("no build") };
        self.place_build(build)?;
        let outcome = BuildOutcome::Succeeded { bundle: source };
        self.apply(ReportBuild { host: host(0), build, outcome })?;
        let row = self.state.app(app).and_then(|app| app.deployment);
        row.ok_or_else(|| anyhow::anyhow!("no deployment"))
    }

    fn place_build(&mut self, build: BuildId) -> Result<()> {
        let version = self.state.build(build).map_or(0, |row| row.version);
        self.apply(ApplyPlan { ops: vec![Op::PlaceBuild { build, version, host: host(0) }] }).map(drop)
    }

    fn report_ready(&mut self, app: &AppName) -> Result<()> {
        let servos: Vec<_> = self.state.servos_of(app).cloned().collect();
        servos.iter().try_for_each(|servo| self.report(servo, ServoStatus::Ready))
    }

    fn report(&mut self, servo: &Servo, status: ServoStatus) -> Result<()> {
        // Each of the 10,000 hosts has its own address, so ports may repeat.
        let n = servo.id.0;
        let address = Some(SocketAddr::from(([10, (n >> 16) as u8, (n >> 8) as u8, n as u8], 20_000)));
        let reports = vec![ServoReport {
            servo: servo.id,
            status,
            address,
            restarts: 0,
            limits_enforced: true,
            waits_for: None,
            other_ports: 0,
        }];
        self.apply(ReportServos { host: servo.host.clone(), incarnation: Incarnation(1), reports }).map(drop)
    }
}
