//! `World`: a simulated cluster with a state, the leader's observations, and a clock that tests advance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::plan::{HostsSeen, plan_again, plan_everything};
use pontoon_core::{
    BalancerStatus, Command, Entry, HostHeartbeat, KeyedCommand, Observed, Op, Outcome, Plan, PlanInput, RejectedKind,
    Reply, Row, RowKey, State, check, level, plan, view,
};
use pontoon_model::*;

/// A plan must settle within this many passes.
pub const MOST_PASSES: usize = 60;

/// Asserts that a command was rejected with this kind, and a message that contains `part`.
#[track_caller]
pub fn refused(outcome: Outcome, kind: RejectedKind, part: &str) {
    let rejected = outcome.expect_err(part);
    assert_eq!(rejected.kind, kind, "{rejected}");
    assert!(rejected.message.contains(part), "{part}: {rejected}");
}

pub struct World {
    pub state: State,
    pub observed: Observed,
    pub now: Timestamp,
    pub leader_since: Timestamp,
    pub silent: Vec<HostName>,
    pub deaf: Vec<BalancerName>,
    /// Servos with requests in flight that do not end.
    pub busy: Vec<ServoId>,
    /// Servos that were replaced in place, each with its successor.
    pub replaced: BTreeSet<(ServoId, ServoId)>,
    seen: Option<HostsSeen>,
    /// The rows as reconstructed from the changes of each entry.
    mirror: BTreeMap<RowKey, Row>,
    next_key: u128,
    next_port: u16,
}

/// Removes the generation of hosts, whose changes are not reported.
fn seen(row: Row) -> Row {
    match row {
        Row::Host(host) => Row::Host(Host { generation: 0, ..Host::clone(&host) }.into()),
        row => row,
    }
}

fn rows(state: &State, mirror: &BTreeMap<RowKey, Row>) -> BTreeMap<RowKey, Row> {
    let apps = state.apps().cloned().map(|row| (RowKey::App(row.name.clone()), Row::App(row)));
    let releases = state.apps().flat_map(|app| state.releases(&app.name)).cloned();
    let releases = releases.map(|row| (RowKey::Release(row.app.clone(), row.number), Row::Release(row)));
    let builds = state.builds().cloned().map(|row| (RowKey::Build(row.id), Row::Build(row)));
    let deployments = state.deployments().cloned().map(|row| (RowKey::Deployment(row.id), Row::Deployment(row)));
    let servos = state.servos().cloned().map(|row| (RowKey::Servo(row.id), Row::Servo(row)));
    let hosts = state.hosts().cloned().map(|row| (RowKey::Host(row.name.clone()), seen(Row::Host(row))));
    let balancers = state.balancers().cloned().map(|row| (RowKey::Balancer(row.name.clone()), Row::Balancer(row)));
    let controllers = state.controllers().cloned().map(|row| (RowKey::Controller(row.id), Row::Controller(row)));
    let certificates = state.edge().certificates().cloned();
    let certificates = certificates.map(|row| (RowKey::Certificate(row.fingerprint), Row::Certificate(row)));
    let orders = state.acme().orders().cloned().map(|row| (RowKey::Order(row.host.clone()), Row::Order(row)));
    let domains = state.edge().domains().cloned().map(|row| (RowKey::Domain(row.domain.clone()), Row::Domain(row)));
    let ports = state.edge().ports().cloned();
    let ports = ports.map(|row| (RowKey::Port(row.app.clone(), row.process.clone()), Row::Port(row)));
    let traffic = state.edge().traffic().cloned().map(|row| (RowKey::Traffic(row.app.clone()), Row::Traffic(row)));
    let access = state.edge().access().cloned().map(|row| (RowKey::Access(row.app.clone()), Row::Access(row)));
    let beside =
        state.edge().beside().cloned().map(|row| (RowKey::SideRelease(row.app.clone()), Row::SideRelease(row)));
    // This row always exists, but is only reported when it changes.
    let cluster = Row::Cluster(state.settings().clone(), state.feature_level());
    let cluster = mirror.contains_key(&RowKey::Cluster).then_some((RowKey::Cluster, cluster));
    let all = apps.chain(releases).chain(builds).chain(deployments).chain(servos);
    all.chain(hosts)
        .chain(balancers)
        .chain(controllers)
        .chain(certificates)
        .chain(orders)
        .chain(cluster)
        .chain(domains)
        .chain(ports)
        .chain(traffic)
        .chain(access)
        .chain(beside)
        .collect()
}

impl World {
    /// A world with the apps `shop` and `blog`, at the newest feature level.
    pub fn with_apps() -> Self {
        let mut world = Self::new();
        for to in 2..=level::NEWEST {
            world.apply(RaiseFeatureLevel { to }).unwrap();
        }
        for app in ["shop", "blog"] {
            world.apply(CreateApp { name: app.parse().unwrap() }).unwrap();
        }
        world
    }

    pub fn new() -> Self {
        Self {
            state: State::default(),
            observed: Observed::default(),
            now: Timestamp(1_000_000),
            leader_since: Timestamp(1_000_000),
            silent: Vec::new(),
            deaf: Vec::new(),
            busy: Vec::new(),
            seen: None,
            mirror: BTreeMap::new(),
            next_key: 0,
            replaced: BTreeSet::new(),
            next_port: 20_000,
        }
    }

    /// Applies a command without checks, which are slow in a large state.
    pub fn apply_unchecked(&mut self, command: impl Into<Command>) -> Outcome {
        let entry = self.entry(command);
        let outcome = self.state.apply(self.state.index() + 1, &entry).remove(0);
        self.follow(&entry);
        outcome
    }

    /// As the owner of `token`.
    pub fn apply_as(&mut self, token: pontoon_model::TokenId, command: impl Into<Command>) -> Outcome {
        let mut entry = self.entry(pontoon_core::command::ActAs { token, commands: 1 });
        entry.commands.extend(self.entry(command).commands);
        let outcome = self.state.apply(self.state.index() + 1, &entry).remove(1);
        self.follow(&entry);
        outcome
    }

    fn entry(&mut self, command: impl Into<Command>) -> Entry {
        self.next_key += 1;
        let key = IdempotencyKey(self.next_key);
        Entry { time: self.now, commands: vec![KeyedCommand { key, command: command.into() }] }
    }

    /// Goes on with a state that no entry has led to, as after a restore.
    pub fn restart_from(&mut self, state: State) {
        self.mirror = rows(&state, &self.mirror);
        self.state = state;
    }

    /// Applies the changes of the newest entry to the mirror.
    fn follow(&mut self, entry: &Entry) {
        for change in self.state.take_changes() {
            if matches!(change.key, RowKey::Build(_) | RowKey::Deployment(_) | RowKey::Servo(_) | RowKey::Domain(_)) {
                assert!(change.app().is_some(), "{change:?} says whose it is or was, after {entry:?}");
            }
            match change.row {
                Some(row) => self.mirror.insert(change.key, seen(row)),
                None => self.mirror.remove(&change.key),
            };
        }
    }

    pub fn apply(&mut self, command: impl Into<Command>) -> Outcome {
        let entry = self.entry(command);
        // Encode and decode the entry, as the log does.
        let entry = Entry::decode(&entry.encode().unwrap()).unwrap();
        let (before, mut replica) = (self.state.clone(), self.state.clone());
        let outcome = self.state.apply(self.state.index() + 1, &entry).remove(0);
        self.follow(&entry);
        let pair = |row: &Arc<Deployment>| match row.phase {
            Phase::InPlace { old, new } => Some((old, new)),
            _ => None,
        };
        self.replaced.extend(self.state.deployments().filter_map(pair));
        assert_eq!(self.mirror, rows(&self.state, &self.mirror), "changes tell of every row, after {entry:?}");
        replica.apply(replica.index() + 1, &entry);
        assert_eq!(replica, self.state, "two replicas differ after {entry:?}");
        assert_eq!(check::violations(&self.state), Vec::<String>::new(), "after {entry:?}");
        let routes = view::route_table_after(&view::route_table(&before), &before, &self.state);
        assert_eq!(routes, view::route_table(&self.state), "the routes after {entry:?}");
        let (older, newer) = (view::edge_table(&before), view::edge_table(&self.state));
        assert_eq!(view::edge_table_after(&older, &before, &self.state), newer, "the edge after {entry:?}");
        let mut edge: BTreeMap<EdgeKey, _> = older.entries.iter().map(|entry| (entry.key(), entry.clone())).collect();
        let (changed, removed) = view::edge_delta(&older, &newer);
        assert_eq!(older.version == newer.version, changed.is_empty() && removed.is_empty(), "after {entry:?}");
        removed.iter().for_each(|gone| assert!(edge.remove(gone).is_some()));
        edge.extend(changed.into_iter().map(|entry| (entry.key(), entry)));
        assert!(edge.into_values().eq(newer.entries), "the difference leads to the newer, after {entry:?}");
        outcome
    }

    pub fn input(&self) -> PlanInput {
        PlanInput { now: self.now, leader_since: self.leader_since }
    }

    /// Runs a PostgreSQL service that keeps two backups.
    pub fn service(&mut self, app: &str, host: &str, service: ServiceSettings) {
        let app: AppName = app.parse().unwrap();
        self.apply(CreateApp { name: app.clone() }).unwrap();
        self.apply(PlaceVolumes { app: app.clone(), host: host.parse().unwrap() }).unwrap();
        let settings = ReleaseSettings {
            volumes: [("data".into(), VolumeSettings { path: "/data".into(), ..Default::default() })].into(),
            service: Some(ServiceSettings { kind: "postgres".into(), ..service }),
            snapshots: Some(SnapshotSchedule { keep: 2, ..Default::default() }),
            in_place: Some(true),
            ..Default::default()
        };
        self.build_with(&app, HealthCheck::default(), settings).unwrap();
        self.converge();
    }

    /// Plans once with each of the three functions, whose results must agree.
    pub fn plan(&mut self) -> Plan {
        let input = self.input();
        let plan = plan(&self.state, &self.observed, &input);
        let everything = plan_everything(&self.state, &self.observed, &input);
        assert_eq!(plan, everything, "the index of what is unsettled lacks something");
        let again = plan_again(&self.state, &self.observed, &input, &mut self.seen);
        assert_eq!((&again.ops, &again.waiting), (&plan.ops, &plan.waiting), "a host was not looked at");
        let earlier = again.wake_at.zip(plan.wake_at).is_none_or(|(again, plan)| again <= plan);
        assert!(earlier && again.wake_at.is_some() == plan.wake_at.is_some(), "{again:?} wakes later than {plan:?}");
        plan
    }

    /// Plans and applies until there is nothing left to do; returns the ops.
    pub fn settle(&mut self) -> Vec<Op> {
        let mut ops = Vec::new();
        for _ in 0..MOST_PASSES {
            let plan = self.plan();
            if plan.ops.is_empty() {
                return ops;
            }
            ops.extend(plan.ops.clone());
            for command in plan.into_commands() {
                self.apply(command).unwrap();
            }
        }
        panic!("the plan does not settle: {:?}", plan(&self.state, &self.observed, &self.input()).ops);
    }

    /// Advances the clock, with heartbeats of all machines that are not silent.
    pub fn tick(&mut self, duration: Duration) {
        self.now = self.now.plus(duration);
        self.hear();
    }

    pub fn hear(&mut self) {
        let hosts: Vec<_> = self.state.hosts().cloned().collect();
        for host in hosts.iter().filter(|host| !self.silent.contains(&host.name)) {
            let sign = HostHeartbeat { incarnation: host.incarnation, heard_at: self.now, free_memory: MemoryBytes(0) };
            self.observed.hosts.insert(host.name.clone(), sign);
        }
        let version = self.state.route_version();
        let balancers: Vec<_> = self.state.balancers().cloned().collect();
        for balancer in balancers.iter().filter(|balancer| !self.deaf.contains(&balancer.name)) {
            let is_busy =
                |servo: &Servo| self.busy.contains(&servo.id) && matches!(servo.desired, Desired::Drain { .. });
            let busy: BTreeSet<_> = self.state.servos().filter(|servo| is_busy(servo)).map(|servo| servo.id).collect();
            let drained = if busy.is_empty() { version } else { RouteVersion(0) };
            let sign = BalancerStatus { applied: version, drained, busy: Some(busy), heard_at: self.now };
            self.observed.balancers.insert(balancer.name.clone(), sign);
        }
    }

    pub fn host(&mut self, name: &str, site: &str, memory: MemoryBytes) {
        self.host_offering(name, site, Capacity { memory, cpu: CpuMillis(2000) });
    }

    pub fn host_offering(&mut self, name: &str, site: &str, capacity: Capacity) {
        let (name, site) = (name.parse().unwrap(), site.parse().unwrap());
        let incarnation = Incarnation(1);
        self.apply(RegisterHost { name, site, incarnation, capacity, runtime: RuntimeKind::Docker }).unwrap();
        self.hear();
    }

    pub fn balancer(&mut self, name: &str, site: &str) {
        let listen = "127.0.0.1:8000".parse().unwrap();
        self.apply(RegisterBalancer { name: name.parse().unwrap(), site: site.parse().unwrap(), listen }).unwrap();
        self.hear();
    }

    /// Builds a source and reports the bundle, as an agent would.
    pub fn build(&mut self, app: &AppName) -> Outcome {
        self.build_of(app, &["web"])
    }

    /// Like [`World::build`], with these process types.
    pub fn build_of(&mut self, app: &AppName, processes: &[&str]) -> Outcome {
        let reply = self.start(app, processes)?;
        self.built(reply)
    }

    /// Starts a build that does not end.
    pub fn start_build(&mut self, app: &AppName) -> Outcome {
        self.start(app, &["web"])
    }

    fn start(&mut self, app: &AppName, processes: &[&str]) -> Outcome {
        let process = |name: &&str| (name.parse().unwrap(), Process { command: "serve".into() });
        self.apply(StartBuild {
            app: app.clone(),
            source: BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) },
            language: Language::Python,
            processes: processes.iter().map(process).collect(),
            health: HealthCheck::default(),
        })
    }

    /// Like [`World::build`], with a health path.
    pub fn build_checked(&mut self, app: &AppName, path: &str) -> Outcome {
        let health = HealthCheck { path: Some(path.into()), ..HealthCheck::default() };
        self.build_with(app, health, ReleaseSettings::default())
    }

    /// Like [`World::build`], with `[deploy] strategy`.
    pub fn build_in_place(&mut self, app: &AppName, in_place: bool) -> Outcome {
        let settings = ReleaseSettings { in_place: Some(in_place), ..ReleaseSettings::default() };
        self.build_with(app, HealthCheck::default(), settings)
    }

    /// Like [`World::build`], with `[deploy] postdeploy`.
    pub fn build_with_postdeploy(&mut self, app: &AppName) -> Outcome {
        let settings = ReleaseSettings { postdeploy: Some("check".into()), ..ReleaseSettings::default() };
        self.build_with(app, HealthCheck::default(), settings)
    }

    /// Like [`World::build`], with `[placement]`.
    pub fn build_placed(&mut self, app: &AppName, placement: PlacementRules) -> Outcome {
        self.build_with(app, HealthCheck::default(), ReleaseSettings { placement, ..ReleaseSettings::default() })
    }

    /// Like [`World::build`], with a job.
    pub fn build_with_job(&mut self, app: &AppName, job: &str) -> Outcome {
        let tidy = Job { schedule: "@daily".into(), command: "tidy up".into(), timezone: None, timeout_secs: None };
        let settings = ReleaseSettings { jobs: [(job.to_owned(), tidy)].into(), ..ReleaseSettings::default() };
        self.build_with(app, HealthCheck::default(), settings)
    }

    /// Like [`World::build`], with the volume `data`.
    pub fn build_with_volume(&mut self, app: &AppName) -> Outcome {
        let data = VolumeSettings { path: "/data".into(), ..VolumeSettings::default() };
        let volumes = [("data".to_owned(), data)].into();
        let settings = ReleaseSettings { volumes, in_place: Some(true), ..ReleaseSettings::default() };
        self.build_with(app, HealthCheck::default(), settings)
    }

    /// Starts the build of an uploaded image.
    pub fn upload_image(&mut self, app: &AppName, architecture: Architecture) -> Outcome {
        let settings = ReleaseSettings { architecture: Some(architecture), ..ReleaseSettings::default() };
        self.start_with(app, HealthCheck::default(), settings)
    }

    pub fn build_with(&mut self, app: &AppName, health: HealthCheck, settings: ReleaseSettings) -> Outcome {
        let reply = self.start_with(app, health, settings)?;
        self.built(reply)
    }

    fn start_with(&mut self, app: &AppName, health: HealthCheck, settings: ReleaseSettings) -> Outcome {
        self.start_as(app, ProcessName::web(), health, settings)
    }

    /// Builds the live release again, with another name for its process type.
    pub fn build_renamed(&mut self, app: &AppName, process: &str) -> Outcome {
        let settings = self.state.live_release(app).unwrap().settings.clone();
        let reply = self.start_as(app, process.parse().unwrap(), HealthCheck::default(), settings)?;
        self.built(reply)
    }

    fn start_as(
        &mut self,
        app: &AppName,
        process: ProcessName,
        health: HealthCheck,
        settings: ReleaseSettings,
    ) -> Outcome {
        self.apply(BuildSource {
            app: app.clone(),
            source: BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) },
            language: Language::Python,
            processes: [(process, Process { command: "serve".into() })].into(),
            health,
            settings: settings.into(),
            beside: None,
        })
    }

    /// Builds a preview with something of its own.
    pub fn build_preview(&mut self, app: &AppName, plan: PreviewPlan) -> Outcome {
        let process = |name: &str| (name.parse().unwrap(), Process { command: "serve".into() });
        let reply = self.apply(BuildSource {
            app: app.clone(),
            source: BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) },
            language: Language::Python,
            processes: ["web", "worker"].map(process).into(),
            health: HealthCheck::default(),
            settings: Box::new(ReleaseSettings { preview: Some(plan), ..ReleaseSettings::default() }),
            beside: Some(RunSideRelease { share: 0, count: None }),
        })?;
        self.built(reply)
    }

    /// Like [`World::build`], but the result becomes a side release.
    pub fn build_beside(&mut self, app: &AppName, share: u8, count: Option<u32>) -> Outcome {
        let process = |name: &str| (name.parse().unwrap(), Process { command: "serve".into() });
        let reply = self.apply(StartSideBuild {
            app: app.clone(),
            source: BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) },
            language: Language::Python,
            processes: ["web", "worker"].map(process).into(),
            health: HealthCheck::default(),
            share,
            count,
        })?;
        self.built(reply)
    }

    fn built(&mut self, reply: Reply) -> Outcome {
        let blob = BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) };
        let Reply::Build(build) = reply else { panic!("{reply:?}") };
        self.settle();
        let row = self.state.build(build).unwrap().clone();
        let Some(host) = row.host.clone() else { return Ok(reply) };
        self.apply(ReportBuild { host, build, outcome: BuildOutcome::Succeeded { bundle: blob } })
    }

    pub fn report(&mut self, servo: ServoId, status: ServoStatus) {
        let Some(row) = self.state.servo(servo).cloned() else { return };
        let host = self.state.host(&row.host).unwrap().clone();
        let address = status.is_up().then(|| {
            row.address.unwrap_or_else(|| {
                self.next_port += 1;
                ([127, 0, 0, 1], self.next_port).into()
            })
        });
        let report = ServoReport {
            servo,
            status,
            address,
            restarts: row.restarts,
            limits_enforced: true,
            waits_for: None,
            other_ports: 0,
        };
        self.apply(ReportServos { host: host.name.clone(), incarnation: host.incarnation, reports: vec![report] })
            .unwrap();
    }

    /// Reports what agents of live hosts would: servos that should run are ready, those that should stop are gone.
    pub fn obey(&mut self) {
        let hosts: Vec<_> = self.state.hosts().filter(|host| !self.silent.contains(&host.name)).cloned().collect();
        for host in hosts {
            for spec in assignment(&self.state, &host.name).servos {
                let status = self.state.servo(spec.id).unwrap().status.clone();
                match (spec.desired, status) {
                    (Desired::Run, ServoStatus::Placed | ServoStatus::Starting | ServoStatus::Ready)
                        if spec.one_off
                            && [ProcessName::release(), ProcessName::postdeploy()].contains(&spec.process) =>
                    {
                        let exit = Exit { code: 0, reason: "exited with code 0".into(), last_lines: vec![] };
                        self.report(spec.id, ServoStatus::exited(exit));
                    }
                    // It starts when the servo before it has ended.
                    (Desired::Run, ServoStatus::Placed | ServoStatus::Starting | ServoStatus::Prepared)
                        if spec.replaces.is_some() =>
                    {
                        self.report(spec.id, ServoStatus::Prepared)
                    }
                    (Desired::Run, ServoStatus::Placed | ServoStatus::Starting | ServoStatus::Prepared) => {
                        self.report(spec.id, ServoStatus::Ready)
                    }
                    (Desired::Stop, _) => self.report(spec.id, ServoStatus::Gone),
                    _ => {}
                }
            }
        }
    }

    /// Ends all builds for other architectures.
    fn end_rebuilds(&mut self) {
        let running = self.state.builds().filter(|build| matches!(build.state, BuildState::Running { .. })).cloned();
        for build in running.filter(|build| build.settings.rebuilds.is_some()).collect::<Vec<_>>() {
            let host = build.host.clone().unwrap();
            let bundle = BlobRef { digest: Digest::of(&build.id.0.to_le_bytes()), size: MemoryBytes(1000) };
            self.apply(ReportBuild { host, build: build.id, outcome: BuildOutcome::Succeeded { bundle } }).unwrap();
        }
    }

    /// Alternates planning and agents' reports until neither has anything left to do.
    pub fn converge(&mut self) -> Vec<Op> {
        let mut ops = Vec::new();
        for _ in 0..MOST_PASSES {
            let before = self.state.index();
            ops.extend(self.settle());
            self.hear();
            self.obey();
            self.end_rebuilds();
            if self.state.index() == before {
                return ops;
            }
        }
        panic!("plan and agents do not converge");
    }
}

/// The assignment of a host, with values as they are stored.
pub fn assignment(state: &State, host: &HostName) -> Assignment {
    let as_kept = |_: &SecretPlace, value: &Secret| Ok::<_, std::convert::Infallible>(value.0.clone());
    view::assignment(state, host, as_kept).unwrap()
}

/// The edge table without the entry that every cluster has.
pub fn edge_table(state: &State) -> pontoon_model::EdgeTable {
    let mut table = view::edge_table(state);
    table.entries.retain(|entry| entry.key() != pontoon_model::EdgeKey::Https);
    table
}
