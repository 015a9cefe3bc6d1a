use std::collections::BTreeSet;

use pontoon_model::{MachineTemplate, MemoryBytes, PoolSettings, Provider, Secret, Trouble};

use super::*;

const MINUTE: u64 = 60_000;

/// A provider that answers badly, and the cluster around it.
struct World {
    pool: PoolRow,
    memory: Memory,
    now: Timestamp,
    next: u64,
    /// What the provider really has: id, name, and when it was made.
    machines: Vec<(Listed, Timestamp)>,
    servos: usize,
    ended: usize,
    /// Machines up to this id are broken: their hosts are silent.
    silent_upto: u64,
    joins: bool,
    /// Whether the provider's list is empty, whatever it has.
    forgets: bool,
    has_files: bool,
    events: Vec<String>,
}

/// How the provider answers the nth request for a machine.
enum Answer {
    Made,
    Refused,
    /// It has made the machine, but the answer was lost.
    Lost,
}

impl World {
    fn new(min: u32, max: u32) -> Self {
        let template = MachineTemplate {
            provider: Provider::Hetzner,
            site: "fsn".parse().unwrap(),
            region: "fsn1".into(),
            kind: "cx23".into(),
            image: "debian-12".into(),
            options: BTreeMap::new(),
            endpoint: None,
        };
        let (secret, dry_run) = (Secret::from(""), false);
        let settings = PoolSettings { template, min, max, account: None, secret, version: 1, dry_run };
        let pool = PoolRow {
            name: "p".into(),
            settings,
            machines: vec![],
            trouble: None,
            unreachable: None,
            events: Default::default(),
        };
        let (memory, now) = (Memory::default(), Timestamp(0));
        Self {
            pool,
            memory,
            now,
            next: 0,
            machines: vec![],
            servos: 1,
            ended: 0,
            silent_upto: 0,
            joins: true,
            forgets: false,
            has_files: false,
            events: vec![],
        }
    }

    /// A pass every minute. Machines join three minutes after they were made.
    fn pass(&mut self, lacks_room: bool, answer: impl Fn(u64) -> Answer) {
        self.now = Timestamp(self.now.0 + MINUTE);
        let joined = self.machines.iter().filter(|(_, made)| self.joins && self.now.since(*made).as_secs() >= 180);
        let hosts = joined.map(|(listed, _)| {
            let name: HostName = listed.name.parse().unwrap();
            let is_drained = !self.pool.staying().any(|machine| machine.name == name);
            let servos = if is_drained { 0 } else { self.servos };
            let is_up = listed.id.parse::<u64>().unwrap() > self.silent_upto;
            (name, Seen { is_up, servos, has_files: self.has_files, fits_elsewhere: !lacks_room || servos == 0 })
        });
        let hosts = hosts.collect();
        let listed: Vec<Listed> =
            self.machines.iter().filter(|_| !self.forgets).map(|(listed, _)| listed.clone()).collect();
        let shortage = Shortage { app: "shop".parse().unwrap(), memory: MemoryBytes::mib(8192), site: None };
        let shortages = Vec::from_iter(lacks_room.then_some(&shortage));
        for action in self.memory.decide(&self.pool, &hosts, &listed, &shortages, self.now) {
            match action {
                Action::Note(change, why) => {
                    self.events.push(why);
                    self.note(change);
                }
                Action::End { id, .. } => {
                    self.machines.retain(|(listed, _)| listed.id != id);
                    self.ended += 1;
                }
                Action::Create(name) => {
                    self.next += 1;
                    let (id, now) = (self.next.to_string(), self.now);
                    let listed = Listed { id: id.clone(), name: name.to_string() };
                    match answer(self.next) {
                        Answer::Refused => self.fail(),
                        Answer::Lost => {
                            self.machines.push((listed, now));
                            self.fail();
                        }
                        Answer::Made => {
                            self.machines.push((listed, now));
                            self.note(PoolChange::Made { machine: name, id });
                        }
                    }
                }
            }
        }
    }

    fn fail(&mut self) {
        let failures = self.pool.trouble.as_ref().map_or(0, |trouble| trouble.failures) + 1;
        self.pool.trouble = Some(Trouble { failures, error: "no".into(), at: self.now });
    }

    fn note(&mut self, change: PoolChange) {
        let (now, machines) = (self.now, &mut self.pool.machines);
        let mut step = |name: &HostName, stage: MachineStage| {
            let machine = machines.iter_mut().find(|machine| machine.name == *name).unwrap();
            (machine.stage, machine.since) = (stage, now);
            machine.id.clone()
        };
        match change {
            PoolChange::Want { replaces } => {
                self.next += 1;
                let (name, version) = (format!("p-{}", self.next).parse().unwrap(), self.pool.settings.version);
                machines.push(PoolMachine {
                    name,
                    stage: MachineStage::Wanted,
                    since: now,
                    id: None,
                    version,
                    replaces,
                });
            }
            PoolChange::Made { machine, id } => {
                step(&machine, MachineStage::Starting);
                machines.iter_mut().find(|known| known.name == machine).unwrap().id = Some(id);
            }
            PoolChange::Joined { machine } => {
                step(&machine, MachineStage::Joined);
                self.pool.trouble = None;
            }
            PoolChange::Leave { machine } => drop(step(&machine, MachineStage::Leaving)),
            PoolChange::Gone { machine } => machines.retain(|known| known.name != machine),
            PoolChange::Failed { .. } | PoolChange::SoldOut { .. } => self.fail(),
            PoolChange::Reached { .. } | PoolChange::Told => {}
        }
    }

    fn run(&mut self, minutes: u32, lacks_room: bool) {
        (0..minutes).for_each(|_| self.pass(lacks_room, |_| Answer::Made));
    }

    fn has_told(&self, part: &str) -> bool {
        self.events.iter().any(|event| event.contains(part))
    }

    fn joined(&self) -> usize {
        self.pool.machines.iter().filter(|machine| machine.stage == MachineStage::Joined).count()
    }

    /// What the provider has and the state does not.
    fn leaked(&self) -> usize {
        let known: BTreeSet<&str> = self.pool.machines.iter().map(|machine| machine.name.as_str()).collect();
        self.machines.iter().filter(|(listed, _)| !known.contains(listed.name.as_str())).count()
    }
}

#[test]
fn a_pool_grows_for_waiting_apps_and_shrinks_when_their_servos_fit_elsewhere() {
    let mut world = World::new(1, 4);
    world.run(10, false);
    assert_eq!(world.joined(), 1);
    world.run(40, true);
    assert_eq!((world.joined(), world.machines.len()), (4, 4), "{:?}", world.pool.machines);
    world.run(90, false);
    assert_eq!((world.joined(), world.machines.len()), (1, 1), "{:?}", world.pool.machines);
}

#[test]
fn another_template_replaces_each_machine_after_the_new_one_has_joined() {
    let mut world = World::new(2, 2);
    world.run(20, false);
    assert_eq!(world.joined(), 2);
    world.pool.settings.version = 2;
    for _ in 0..60 {
        world.pass(false, |_| Answer::Made);
        assert!(world.joined() >= 2, "{:?}", world.pool.machines);
    }
    assert!(world.pool.machines.iter().all(|machine| machine.version == 2) && world.machines.len() == 2);
}

#[test]
fn a_thousand_faulty_requests_leak_no_machine() {
    let mut world = World::new(0, 3);
    let mut faults = 0;
    while faults < 1_000 {
        let before = world.pool.trouble.clone();
        let lacks_room = world.now.0 / MINUTE % 60 < 30;
        world.pass(lacks_room, |number| match number % 7 {
            0 | 3 => Answer::Lost,
            1 | 5 => Answer::Refused,
            _ => Answer::Made,
        });
        faults += u32::from(world.pool.trouble.is_some() && world.pool.trouble != before);
        // A person looks after too many failures.
        if world.pool.trouble.as_ref().is_some_and(|trouble| trouble.failures >= PoolRow::GIVES_UP_AFTER) {
            world.pool.trouble = None;
        }
        assert!(world.machines.len() <= 5, "{:?}", world.machines);
    }
    (world.pool.settings.max, world.servos) = (0, 0);
    world.run(120, false);
    assert_eq!((world.leaked(), world.machines.len(), world.pool.machines.len()), (0, 0, 0));
    assert!(world.ended > 50);
}

#[test]
fn a_provider_that_always_refuses_is_asked_a_few_times_only() {
    let mut world = World::new(1, 1);
    (0..24 * 60).for_each(|_| world.pass(false, |_| Answer::Refused));
    assert_eq!(world.next, 1 + u64::from(PoolRow::GIVES_UP_AFTER));
}

#[test]
fn machines_that_never_join_count_as_failures() {
    let mut world = World { joins: false, ..World::new(1, 1) };
    world.run(24 * 60, false);
    assert_eq!((world.ended, world.machines.len()), (PoolRow::GIVES_UP_AFTER as usize, 0));
    assert!(world.pool.has_given_up() && world.has_told("has not joined within 15 minutes"));
}

#[test]
fn one_machine_is_tried_for_an_app_that_is_too_large_and_one_more_of_another_type() {
    let mut world = World { servos: 0, ..World::new(0, 5) };
    world.run(24 * 60, true);
    assert_eq!((world.ended, world.machines.len()), (1, 0));
    assert!(world.has_told("it needs 8G and does not fit"), "{:?}", world.events);
    world.pool.settings.version = 2;
    world.run(6, true);
    assert_eq!(world.joined(), 1);
}

#[test]
fn a_machine_that_stays_silent_is_replaced() {
    let mut world = World::new(1, 1);
    world.run(10, false);
    world.silent_upto = world.next;
    world.run(15, false);
    assert_eq!(world.ended, 0, "it may be restarting");
    world.run(15, false);
    assert_eq!((world.ended, world.joined(), world.machines.len()), (1, 1, 1));
}

#[test]
fn a_host_that_runs_is_kept_although_the_provider_forgets_it() {
    let mut world = World::new(2, 2);
    world.run(20, false);
    let before = world.pool.machines.clone();
    world.forgets = true;
    world.run(120, false);
    assert_eq!(world.pool.machines, before);
}

#[test]
fn a_refused_machine_is_not_asked_for_again_when_the_need_is_over() {
    let mut world = World::new(0, 1);
    (0..2).for_each(|_| world.pass(true, |_| Answer::Refused));
    assert_eq!(world.pool.machines.len(), 1);
    world.run(60, false);
    assert_eq!((world.pool.machines.len(), world.machines.len(), world.ended), (0, 0, 0));
}

#[test]
fn a_new_leader_waits_for_the_machine_that_the_former_one_may_have_asked_for() {
    let mut world = World::new(1, 1);
    world.run(1, false);
    world.memory = Memory::default();
    world.run(1, false);
    assert!(world.machines.is_empty());
    world.run(1, false);
    assert_eq!(world.machines.len(), 1);
}

#[test]
fn a_machine_stays_while_only_it_has_files_of_an_app() {
    let mut world = World::new(0, 1);
    world.run(10, true);
    world.has_files = true;
    world.run(120, false);
    assert_eq!((world.ended, world.machines.len()), (0, 1));
    world.has_files = false;
    world.run(2, false);
    assert_eq!((world.ended, world.machines.len()), (1, 0));
}
