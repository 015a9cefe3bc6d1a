//! Hosts that run members as agents and their servers do, with lists of numbers as their WAL. Every step can be
//! delayed or lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::replication::Members;
use pontoon_core::planner::op::ReplicationChange;
use pontoon_core::{Op, level, plan};
use pontoon_model::DeploymentId;
use pontoon_model::*;

use crate::common::{World, assignment};

pub fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

/// A rule that is broken on purpose, to show that the checks notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sabotage {
    Asynchronous,
    WrongStandby,
    /// Standbys report their position, and go on replicating.
    NoFence,
    /// A primary obeys an outdated order to commit alone.
    ForgetsResuming,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Record {
    timeline: u32,
    /// Differs for all records ever written.
    number: u64,
}

#[derive(Debug, Default)]
struct Disk {
    wal: Vec<Record>,
    epoch: u64,
    /// The last epoch in which it has served as the primary.
    served: Option<u64>,
    /// The last suspension that it has ended.
    resumed: u64,
    /// Whether it was promoted, and has not replicated since.
    is_of_primary: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
enum Role {
    #[default]
    Unknown,
    Detached,
    Following,
    Leading(Leading),
    Stopped,
}

#[derive(Debug, Clone, Default, PartialEq)]
struct Leading {
    timeline: u32,
    slots: BTreeSet<MemberId>,
    is_synchronous: bool,
    /// How much of its WAL a voter has.
    replicated: usize,
    awaited: Option<(u32, usize)>,
    confirmed: Option<u32>,
    is_open: bool,
}

#[derive(Debug)]
struct Running {
    host: HostName,
    servo: ServoId,
    orders: MemberOrders,
    role: Role,
    /// Whom its server replicates from, and whether as a voter.
    upstream: Option<(MemberId, bool)>,
    report: Option<MemberReport>,
    /// The last orders that let it commit alone.
    suspended: Option<Term>,
    /// Whether it has replicated or led since its start. Only then does Valkey know its offset.
    has_offset: bool,
    is_checked: bool,
}

pub struct Cluster {
    pub world: World,
    pub hosts: Vec<HostName>,
    pub sabotage: Option<Sabotage>,
    /// Whether clients of Valkey count a write only once `WAIT 1` has confirmed it.
    pub clients_wait: bool,
    pub has_unlogged_table: bool,
    /// Hosts that reach no other host. `world.silent` has those that reach no controller.
    pub cut_off: BTreeSet<HostName>,
    pub acknowledged: BTreeSet<u64>,
    pub changes: Vec<ReplicationChange>,
    /// The servos of this deployment go down as soon as they are promoted.
    pub bad_deployment: Option<DeploymentId>,
    running: BTreeMap<MemberId, Running>,
    disks: BTreeMap<MemberId, Disk>,
    written: u64,
}

impl Cluster {
    /// The service `db` on the first host, which is about to get its members. Each host is `NAME/SITE`.
    pub fn new(hosts: &[&str]) -> Self {
        Self::with_layout(hosts, Layout::Three)
    }

    pub fn with_layout(hosts: &[&str], layout: Layout) -> Self {
        Self::of(Engine::Postgres, hosts, layout)
    }

    pub fn of(engine: Engine, hosts: &[&str], layout: Layout) -> Self {
        let mut world = Self::single_of(engine, hosts);
        world.apply(SetReplicated::new(name("db"), Some(layout))).unwrap();
        Self::around(world)
    }

    pub fn with_default_standby(hosts: &[&str]) -> Self {
        let mut world = Self::single(hosts);
        crate::protection::note_sites(&mut world, Some(Failover::Auto));
        world.apply(Protect { owner: name("db") }).unwrap();
        Self::around(world)
    }

    pub fn around(world: World) -> Self {
        let first = Disk { wal: vec![Record { timeline: 1, number: 0 }], ..Disk::default() };
        Self {
            hosts: world.state.hosts().map(|host| host.name.clone()).collect(),
            world,
            sabotage: None,
            clients_wait: true,
            has_unlogged_table: false,
            cut_off: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            changes: Vec::new(),
            bad_deployment: None,
            running: BTreeMap::new(),
            disks: [(MemberId(1), first)].into(),
            written: 0,
        }
    }

    pub fn single(hosts: &[&str]) -> World {
        Self::single_of(Engine::Postgres, hosts)
    }

    fn single_of(engine: Engine, hosts: &[&str]) -> World {
        let mut world = World::new();
        (2..=level::NEWEST).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
        hosts.iter().for_each(|host| add_host(&mut world, host));
        world.apply(CreateApp { name: name("db") }).unwrap();
        world.apply(PlaceVolumes { app: name("db"), host: name(&hosts[0][..1]) }).unwrap();
        let supports = [Capability::Replicas].into();
        let kind = if engine == Engine::Valkey { ServiceSettings::VALKEY } else { ServiceSettings::POSTGRES };
        let service = ServiceSettings {
            kind: kind.into(),
            connect: Some("psql".into()),
            supports,
            revision: Some(ServiceSettings::REVISION),
            ..Default::default()
        };
        let volumes = [("data".into(), VolumeSettings { path: "/data".into(), ..Default::default() })].into();
        let settings = ReleaseSettings { volumes, service: Some(service), in_place: Some(true), ..Default::default() };
        world.build_with(&name("db"), HealthCheck::default(), settings).unwrap();
        world.converge();
        world
    }

    pub fn members(&self) -> Members<'_> {
        Members { state: &self.world.state, row: self.world.state.replication_of(&name("db")).unwrap() }
    }

    pub fn primary_host(&self) -> Option<&str> {
        self.members().row.primary().map(|member| member.host.as_str())
    }

    pub fn member_hosts(&self) -> Vec<&str> {
        let hosts: BTreeSet<_> = self.members().all().map(|(_, member)| member.host.as_str()).collect();
        hosts.into_iter().collect()
    }

    pub fn plan(&mut self) {
        let mut ops = plan(&self.world.state, &self.world.observed, &self.world.input()).ops;
        for op in &mut ops {
            let Op::Replicate { change, .. } = op else { continue };
            if let ReplicationChange::Elect { member, fork, .. } = change
                && self.sabotage == Some(Sabotage::WrongStandby)
            {
                let members = self.members();
                (*fork, *member) =
                    members.voters().filter_map(|(id, row)| Some((members.position(row)?, id))).min().unwrap();
            }
            self.changes.push(change.clone());
        }
        if !ops.is_empty() {
            self.world.apply_unchecked(ApplyPlan { ops }).unwrap();
        }
    }

    /// The agent gets its assignment, and starts and stops servos.
    pub fn assign(&mut self, host: &HostName) {
        if self.world.silent.contains(host) {
            return;
        }
        let specs = assignment(&self.world.state, host).servos;
        let stays = |running: &Running| specs.iter().any(|spec| spec.id == running.servo && spec.desired.is_run());
        self.running.retain(|_, running| running.host != *host || stays(running));
        for spec in specs {
            let status = if spec.desired.is_run() { ServoStatus::Ready } else { ServoStatus::Gone };
            if self.world.state.servo(spec.id).unwrap().status != status {
                self.world.report(spec.id, status);
            }
            let Some(orders) = spec.member.filter(|_| spec.desired.is_run()) else { continue };
            let (host, servo, role) = (host.clone(), spec.id, Role::Unknown);
            let new = Running {
                host,
                servo,
                orders: orders.clone(),
                role,
                upstream: None,
                report: None,
                suspended: None,
                has_offset: false,
                is_checked: false,
            };
            let running = self.running.entry(orders.member).or_insert(new);
            running.orders.clone_from(&orders);
            if matches!(orders.term.protection, Protection::Suspended { .. }) {
                running.suspended = Some(orders.term);
            }
        }
    }

    /// The agent gets the order to commit alone again, from a controller that is behind.
    pub fn repeat_suspension(&mut self, host: &HostName) {
        for running in self.running.values_mut().filter(|running| running.host == *host) {
            if let Some(old) = running.suspended.filter(|old| old.epoch == running.orders.term.epoch) {
                running.orders.term.protection = old.protection;
            }
        }
    }

    pub fn report(&mut self, host: &HostName) {
        let state = &self.world.state;
        let news = |running: &Running| {
            let (row, id) = state.member_on(host, running.servo)?;
            Some((
                running.servo,
                running.report.clone().filter(|report| row.members[&id].report.as_ref() != Some(report))?,
            ))
        };
        let reports: BTreeMap<_, _> = self.running.values().filter_map(news).collect();
        if !reports.is_empty() && !self.world.silent.contains(host) {
            let incarnation = state.host(host).unwrap().incarnation;
            self.world.apply_unchecked(ReportMembers { host: host.clone(), incarnation, reports }).unwrap();
        }
    }

    fn on(&self, host: &HostName) -> Vec<MemberId> {
        self.running.iter().filter(|(_, running)| running.host == *host).map(|(id, _)| *id).collect()
    }

    /// The server crashes, and keeps its disk.
    pub fn crash(&mut self, host: &HostName) {
        for running in self.running.values_mut().filter(|running| running.host == *host) {
            (running.role, running.upstream) = (Role::Unknown, None);
            (running.has_offset, running.is_checked) = (false, false);
        }
    }

    /// A primary that is down has waited in vain for a new epoch, and starts again in its own.
    pub fn resume(&mut self, host: &HostName) {
        for (id, running) in self.running.iter_mut().filter(|(_, running)| running.host == *host) {
            let term = running.orders.term;
            let has_served =
                self.disks.get(id).is_some_and(|disk| disk.served == Some(term.epoch) && disk.epoch == term.epoch);
            if running.role == Role::Stopped
                && has_served
                && running.orders.engine == Engine::Postgres
                && term.stage == Stage::Protected
                && !running.orders.standalone
            {
                running.role =
                    Role::Leading(Leading { timeline: term.timeline, is_synchronous: true, ..Leading::default() });
            }
        }
    }

    /// The server crashes, and its disk is as before its last `records`.
    pub fn go_back(&mut self, host: &HostName, records: usize) {
        self.crash(host);
        for id in self.on(host) {
            let wal = &mut self.disks.get_mut(&id).unwrap().wal;
            wal.truncate(wal.len() - records);
        }
    }

    pub fn wipe(&mut self, host: &HostName) {
        self.crash(host);
        self.on(host).iter().for_each(|id| drop(self.disks.remove(id)));
    }

    /// The agent takes a step with each of its members.
    pub fn step(&mut self, host: &HostName) {
        for id in self.on(host) {
            let mut running = self.running.remove(&id).unwrap();
            let disk = self.disks.entry(id).or_default();
            if running.orders.term.epoch > disk.epoch {
                (disk.epoch, running.role) = (running.orders.term.epoch, Role::Unknown);
            }
            let epoch = disk.epoch;
            if let Some(state) = self.next_state(id, &mut running) {
                running.is_checked |= matches!(state, MemberState::Streaming | MemberState::Serving { .. });
                let has_progress =
                    running.orders.engine == Engine::Valkey && matches!(state, MemberState::Detached { .. });
                let progress = has_progress.then(|| self.disks[&id].wal.len() as u64);
                let has_unreplicated_data = self.has_unlogged_table && matches!(state, MemberState::Serving { .. });
                let disk = MemberDisk { is_unchecked: !running.is_checked, progress, has_unreplicated_data };
                running.report =
                    Some(MemberReport { epoch, state, unreachable: BTreeSet::new(), notes: Default::default(), disk });
            }
            self.running.insert(id, running);
        }
    }

    fn next_state(&mut self, id: MemberId, running: &mut Running) -> Option<MemberState> {
        let (orders, wal) = (running.orders.clone(), self.disks[&id].wal.clone());
        let (term, why) = (orders.term, "simulated".to_owned());
        let (leads, has_primary) = (term.primary == id, term.stage != Stage::Electing);
        let is_valkey = orders.engine == Engine::Valkey;
        let lsn = match (is_valkey, running.has_offset) {
            (false, _) => wal.len() as u64,
            (true, true) => WalPosition::RESTARTED_PRIMARY + wal.len() as u64,
            (true, false) => WalPosition::RESTARTED_PRIMARY * u64::from(self.disks[&id].is_of_primary),
        };
        let position = wal.last().map(|last| WalPosition { timeline: last.timeline, lsn });
        let source =
            self.source(running, term.primary).filter(|_| has_primary && orders.standbys.contains(&id)).cloned();
        let deployment = self.world.state.servo(running.servo).map(|servo| servo.deployment);
        let is_first = matches!(term.stage, Stage::Single | Stage::Securing);
        let must_restart = orders.standalone && !(is_valkey && running.has_offset);
        let (role, state) = match (running.role.clone(), position) {
            _ if term.epoch < self.disks[&id].epoch => (Role::Unknown, MemberState::Starting),
            (Role::Stopped, _) => return None,
            (Role::Unknown, None) if orders.votes => (Role::Stopped, MemberState::Broken { why }),
            (Role::Unknown, None) if is_valkey && source.is_none() => (Role::Unknown, MemberState::Copying),
            (Role::Unknown, None) => {
                running.has_offset = true;
                self.disks.get_mut(&id)?.wal = source?;
                (Role::Following, MemberState::Starting)
            }
            // It pauses writes, and gives the standby one step to catch up.
            (Role::Leading(leading), _) if term.stage == Stage::HandingOver && is_valkey && leading.is_open => {
                running.role = Role::Leading(Leading { is_open: false, ..leading });
                return None;
            }
            (Role::Leading(_), _) if term.stage == Stage::HandingOver => (Role::Stopped, MemberState::handed_over()),
            (Role::Leading(_), _) if deployment.is_some() && deployment == self.bad_deployment => {
                (Role::Stopped, MemberState::Down { why })
            }
            (Role::Leading(leading), _) => self.lead(leading, &orders, &wal),
            (Role::Detached, _) if leads && has_primary => {
                self.append(id, term.timeline);
                (running.has_offset, running.is_checked, self.disks.get_mut(&id)?.is_of_primary) = (true, true, true);
                (
                    Role::Leading(Leading { timeline: term.timeline, is_synchronous: true, ..Leading::default() }),
                    MemberState::Isolated,
                )
            }
            (_, Some(end)) if leads && has_primary && orders.standalone && (!is_valkey || is_first) => {
                (running.has_offset, self.disks.get_mut(&id)?.is_of_primary) = (true, true);
                (Role::Leading(Leading { timeline: end.timeline, ..Leading::default() }), MemberState::Starting)
            }
            _ if must_restart || (leads && has_primary) => (Role::Stopped, MemberState::Down { why }),
            (Role::Unknown, Some(position)) => {
                running.upstream = running.upstream.filter(|_| self.sabotage == Some(Sabotage::NoFence));
                (Role::Detached, MemberState::Detached { position, newest_timeline: position.timeline })
            }
            (Role::Detached, _) if !has_primary => return None,
            (Role::Detached, Some(end)) if is_valkey || term.is_continuation_of(end) => {
                (Role::Following, MemberState::Connecting)
            }
            (Role::Detached, _) => {
                self.disks.get_mut(&id)?.wal = source?;
                (Role::Following, MemberState::Starting)
            }
            (Role::Following, _) => {
                running.upstream = Some((term.primary, orders.votes));
                (Role::Following, if source.is_some() { MemberState::Streaming } else { MemberState::Connecting })
            }
        };
        if matches!(state, MemberState::Serving { .. }) && term.stage == Stage::Protected {
            self.disks.get_mut(&id)?.served = Some(term.epoch);
        }
        running.role = role;
        Some(state)
    }

    fn lead(&mut self, mut leading: Leading, orders: &MemberOrders, wal: &[Record]) -> (Role, MemberState) {
        let (revision, length) = (orders.term.revision, wal.len());
        let resumed = &mut self.disks.get_mut(&orders.member).unwrap().resumed;
        if let Protection::Resuming { since } = orders.term.protection
            && self.sabotage != Some(Sabotage::ForgetsResuming)
        {
            *resumed = since;
        }
        if orders.term.stage == Stage::Single {
            leading.is_open = true;
        } else if matches!(orders.term.protection, Protection::Suspended { since } if since > *resumed) {
            leading = Leading { timeline: leading.timeline, is_open: true, ..Leading::default() };
            // Those that were waiting.
            self.acknowledged.extend(wal.iter().map(|record| record.number));
        } else if !leading.is_synchronous {
            leading.is_synchronous = true;
        } else if leading.slots == orders.standbys && leading.awaited.is_none_or(|(awaited, _)| awaited != revision) {
            leading.awaited = Some((revision, length));
        } else if let Some((revision, _)) = leading.awaited.filter(|(_, length)| leading.replicated >= *length) {
            (leading.confirmed, leading.is_open) = (Some(revision), true);
        }
        leading.slots = orders.standbys.clone();
        let state =
            if leading.is_open { MemberState::Serving { confirmed: leading.confirmed } } else { MemberState::Isolated };
        (Role::Leading(leading), state)
    }

    /// The WAL of `primary`, if `standby` can connect to it.
    fn source(&self, standby: &Running, primary: MemberId) -> Option<&Vec<Record>> {
        let running = self.running.get(&primary)?;
        let is_open = matches!(&running.role, Role::Leading(leading) if leading.slots.contains(&standby.orders.member));
        (is_open && !self.cut_off.contains(&standby.host) && !self.cut_off.contains(&running.host))
            .then(|| &self.disks[&primary].wal)
    }

    /// Each standby of the host receives up to `most` records.
    pub fn replicate(&mut self, host: &HostName, most: usize) {
        for id in self.on(host) {
            let Some((primary, votes)) = self.running[&id].upstream else { continue };
            let Some(source) = self.source(&self.running[&id], primary).cloned() else { continue };
            let (running, disk) = (self.running.get_mut(&id).unwrap(), self.disks.get_mut(&id).unwrap());
            let (wal, is_valkey) = (&mut disk.wal, running.orders.engine == Engine::Valkey);
            let is_new_timeline = wal.last().map(|last| last.timeline) != source.last().map(|last| last.timeline);
            if is_valkey && (!running.has_offset || is_new_timeline || !source.starts_with(wal)) {
                wal.clone_from(&source);
            }
            (running.has_offset, disk.is_of_primary) = (true, false);
            if !source.starts_with(wal) {
                // PostgreSQL refuses it, too. That the standby stays behind for good is noticed at the end.
                continue;
            }
            *wal = source[..source.len().min(wal.len().saturating_add(most))].to_vec();
            if let Role::Leading(leading) = &mut self.running.get_mut(&primary).unwrap().role
                && (votes || is_valkey)
            {
                leading.replicated = leading.replicated.max(if votes { wal.len() } else { 0 });
                // Clients see all that is before, too.
                self.acknowledged.extend(wal.iter().filter(|_| leading.is_open).map(|record| record.number));
            }
        }
    }

    fn append(&mut self, id: MemberId, timeline: u32) {
        self.written += 1;
        self.disks.get_mut(&id).unwrap().wal.push(Record { timeline, number: self.written });
    }

    /// A client commits on every server that takes clients, also on one that was deposed.
    pub fn write(&mut self) {
        let open = |(id, running): (&MemberId, &Running)| match &running.role {
            Role::Leading(leading) if leading.is_open => Some((*id, leading.clone())),
            _ => None,
        };
        for (id, leading) in self.running.iter().filter_map(open).collect::<Vec<_>>() {
            self.append(id, leading.timeline);
            if !leading.is_synchronous || !self.clients_wait || self.sabotage == Some(Sabotage::Asynchronous) {
                self.acknowledged.insert(self.written);
            }
        }
    }

    /// The acknowledged commits that the current primary lacks.
    pub fn lost(&self) -> Vec<u64> {
        let term = self.members().row.term;
        let is_serving = |running: &&Running| {
            running.orders.term.epoch == term.epoch
                && matches!(&running.role, Role::Leading(leading) if leading.is_open)
        };
        let Some(primary) = self
            .running
            .get(&term.primary)
            .filter(is_serving)
            .filter(|_| self.disks[&term.primary].epoch == term.epoch)
        else {
            return Vec::new();
        };
        let has: BTreeSet<u64> = self.disks[&primary.orders.member].wal.iter().map(|record| record.number).collect();
        self.acknowledged.difference(&has).copied().collect()
    }

    /// Whether every member has the WAL of the primary.
    pub fn is_identical(&self) -> bool {
        let wal = |id| self.disks.get(&id).map(|disk| &disk.wal);
        self.members().all().all(|(id, _)| wal(id) == wal(self.members().row.term.primary))
    }

    /// Everything works promptly for this long, in rounds of 250 ms.
    pub fn run(&mut self, seconds: u32) {
        for _ in 0..seconds * 4 {
            self.world.tick(Duration::from_millis(250));
            self.write();
            self.plan();
            self.hosts.clone().iter().for_each(|host| self.work(host));
        }
    }

    /// Lets the agents work until the planner makes such a change, which none of them has seen yet.
    #[track_caller]
    pub fn run_until(&mut self, is_wanted: fn(&ReplicationChange) -> bool) {
        self.changes.clear();
        for _ in 0..200 {
            self.world.tick(Duration::from_millis(250));
            self.plan();
            if self.changes.iter().any(is_wanted) {
                return;
            }
            self.hosts.clone().iter().for_each(|host| self.work(host));
        }
        panic!("only {:?}", self.changes);
    }

    pub fn work(&mut self, host: &HostName) {
        self.assign(host);
        self.step(host);
        self.replicate(host, usize::MAX);
        self.report(host);
    }

    pub fn lose(&mut self, host: &str) {
        self.world.silent.push(name(host));
        self.cut_off.insert(name(host));
    }

    pub fn mend(&mut self) {
        self.world.silent.clear();
        self.cut_off.clear();
    }
}

pub fn add_host(world: &mut World, host_and_site: &str) {
    let (host, site) = host_and_site.split_once('/').unwrap();
    world.host(host, site, MemoryBytes::mib(2048));
    let (architecture, instance) = (Some(name("amd64")), Some(Digest::of(host.as_bytes())));
    let facts = HostFacts { architecture, privileged: true, instance, level: level::NEWEST, ..HostFacts::default() };
    world.apply(DescribeHost { host: name(host), incarnation: Incarnation(1), facts }).unwrap();
}
