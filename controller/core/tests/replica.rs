//! Replicas of volumes, their leases, and incremental snapshots. The tests take the steps of the leader themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::{volume_replica, volumes};
use pontoon_core::{Outcome, RejectedKind, level};
use pontoon_model::*;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

use crate::common::{World, assignment, refused};

const MINUTE: Duration = Duration::from_secs(60);

pub fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

pub fn app() -> AppName {
    name("notes")
}

/// Each host is `NAME/SITE`.
pub fn cluster(hosts: &[&str]) -> World {
    cluster_at(level::NEWEST, hosts)
}

pub fn cluster_at(level: u32, hosts: &[&str]) -> World {
    let mut world = World::new();
    (2..=level).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    for (host, site) in hosts.iter().map(|host| host.split_once('/').unwrap()) {
        world.host(host, site, MemoryBytes::mib(4096));
        let (incarnation, instance) =
            (world.state.host(&name(host)).unwrap().incarnation, Some(Digest::of(host.as_bytes())));
        let facts = HostFacts { architecture: Some(name("amd64")), privileged: true, instance, ..HostFacts::default() };
        world.apply(DescribeHost { host: name(host), incarnation, facts }).unwrap();
    }
    world
}

/// The app is on `a`.
pub fn world(hosts: &[&str]) -> World {
    let mut world = cluster(hosts);
    world.apply(CreateApp { name: app() }).unwrap();
    world.apply(PlaceVolumes { app: app(), host: name("a") }).unwrap();
    world
}

pub fn deploy(world: &mut World, replica: Option<Failover>) -> Outcome {
    let volumes = [("data".into(), VolumeSettings { path: "/data".into(), ..Default::default() })].into();
    let settings =
        ReleaseSettings { volumes, replica, in_place: Some(true), watch_secs: Some(0), ..Default::default() };
    world.build_with(&app(), HealthCheck::default(), settings).inspect(|_| drop(world.converge()))
}

pub fn copies(world: &World) -> Copies {
    world.state.copies_of(&app()).cloned().unwrap_or_default()
}

pub fn host(world: &World) -> HostName {
    world.state.volumes_of(&app()).unwrap().host.clone()
}

/// Adds, removes and updates the replica as far as that is due. Returns whether it was updated.
pub fn advance(world: &mut World) -> bool {
    while let Some(step) = volume_replica::next_step(&world.state, &app(), world.input().now) {
        world.apply(AdvanceReplica { app: app(), step }).unwrap();
    }
    let due = volume_replica::due(&world.state, &app(), world.input().now);
    let due = due.filter(|replica| ![&replica.host, &host(world)].iter().any(|host| world.silent.contains(host)));
    let step = due.map(|replica| ReplicaStep::Synced { generation: replica.generation, at: world.input().now });
    step.is_some_and(|step| world.apply(AdvanceReplica { app: app(), step }).is_ok())
}

pub fn replicated(failover: Failover) -> World {
    let mut world = world(&["a/east", "b/east", "c/west", "d/north"]);
    deploy(&mut world, Some(failover)).unwrap();
    assert!(advance(&mut world));
    world
}

pub fn pass(world: &mut World, time: Duration) {
    for _ in 0..3 {
        world.tick(time / 3);
        world.converge();
    }
}

pub fn lose(world: &mut World, host: &str) {
    world.silent.push(name(host));
    pass(world, Duration::from_secs(15));
}

pub fn start(world: &mut World, action: VolumeAction) -> Outcome {
    world.apply(StartVolumeTask::new(app(), action))
}

pub fn step(world: &mut World, step: TaskStep) -> Outcome {
    world.apply(AdvanceVolumeTask { app: app(), attempt: copies(world).task.unwrap().attempt, step })
}

pub fn finish(world: &mut World) -> Outcome {
    step(world, TaskStep::Halt)?;
    world.converge();
    step(world, TaskStep::Copied(["data".into()].into())).inspect(|_| drop(world.converge()))
}

pub fn use_replica(how: Takeover) -> VolumeAction {
    VolumeAction::UseReplica { how, synced_at: None }
}

pub fn fails_over(world: &World) -> bool {
    volumes::next_task(&world.state, world.input().now)
        .is_some_and(|task| task.action == use_replica(Takeover::Automatic))
}

#[test]
fn a_replica_needs_a_second_site_and_follows_the_setting() {
    refused(deploy(&mut world(&["a/east", "b/east"]), Some(Failover::Manual)), RejectedKind::Conflict, "second site");
    let mut world = replicated(Failover::Manual);
    assert_eq!(copies(&world).replica.unwrap().host.as_str(), "c");
    assert!(!advance(&mut world));
    pass(&mut world, MINUTE);
    assert!(advance(&mut world));
    deploy(&mut world, None).unwrap();
    advance(&mut world);
    assert!(copies(&world).replica.is_none() && copies(&world).leftovers[0].delete_at > Some(world.input().now));
}

#[test]
fn slow_updates_make_the_interval_grow() {
    let mut world = replicated(Failover::Manual);
    let (generation, at) = (copies(&world).replica.unwrap().generation, world.input().now);
    pass(&mut world, 3 * MINUTE);
    world.apply(AdvanceReplica { app: app(), step: ReplicaStep::Synced { generation, at } }).unwrap();
    assert_eq!(copies(&world).replica.unwrap().interval(), 6 * MINUTE);
}

#[test]
fn a_person_fails_over_and_the_newer_files_are_kept() {
    let mut world = replicated(Failover::Manual);
    let known = copies(&world).replica.unwrap();
    start(&mut world, VolumeAction::Snapshot).unwrap();
    world.balancer("lb", "east");
    world.hear();
    world.deaf.push(name("lb"));
    lose(&mut world, "a");
    assert!(!fails_over(&world));
    start(&mut world, use_replica(Takeover::Forced)).unwrap();
    let late = ReplicaStep::Synced { generation: known.generation, at: world.input().now };
    refused(world.apply(AdvanceReplica { app: app(), step: late }), RejectedKind::Conflict, "has changed");
    finish(&mut world).unwrap();
    let spec = assignment(&world.state, &name("c")).servos.remove(0);
    assert_eq!(spec.volumes["/data"], VolumeMount { folder: known.folders(&app())["data"].clone(), must_exist: true });
    let leftover = copies(&world).leftovers.remove(0);
    assert_eq!(
        (leftover.location.place, leftover.delete_at, leftover.has_writes_after),
        (Place::Host(name("a")), None, known.synced_at)
    );
    assert!(advance(&mut world), "it gets a new replica");
}

#[test]
fn a_host_that_returns_during_a_failover_hands_over_its_last_writes() {
    let mut world = replicated(Failover::Auto);
    lose(&mut world, "a");
    start(&mut world, use_replica(Takeover::Automatic)).unwrap();
    refused(step(&mut world, TaskStep::CaughtUp), RejectedKind::Conflict, "still use its volumes");
    step(&mut world, TaskStep::Halt).unwrap();
    world.silent.clear();
    pass(&mut world, Duration::from_secs(3));
    step(&mut world, TaskStep::CaughtUp).unwrap();
    finish(&mut world).unwrap();
    let leftover = copies(&world).leftovers.remove(0);
    assert!(
        host(&world) == name("c") && leftover.has_writes_after.is_none() && leftover.delete_at.is_some(),
        "{leftover:?}"
    );
}

#[test]
fn without_its_host_a_snapshot_points_to_the_replica() {
    let mut world = replicated(Failover::Manual);
    let old = host(&world);
    lose(&mut world, old.as_str());
    refused(start(&mut world, VolumeAction::Snapshot), RejectedKind::Conflict, "pontoon volume failover");
}

#[test]
fn a_planned_failover_needs_the_host_and_keeps_its_lease() {
    let mut world = replicated(Failover::Auto);
    start(&mut world, use_replica(Takeover::Planned)).unwrap();
    assert_eq!(volume_replica::lease_holder(&world.state, &app()), Some(&name("a")));
    finish(&mut world).unwrap();
    assert_eq!((host(&world), copies(&world).leftovers[0].has_writes_after), (name("c"), None));
    advance(&mut world);
    lose(&mut world, "c");
    refused(start(&mut world, use_replica(Takeover::Planned)), RejectedKind::Conflict, "is down");
}

#[test]
fn the_cluster_fails_over_only_to_a_recent_replica_of_servos_with_leases() {
    let mut world = replicated(Failover::Auto);
    assert!(!fails_over(&world) && assignment(&world.state, &name("a")).servos[0].leased);
    lose(&mut world, "a");
    assert!(fails_over(&world));
    pass(&mut world, 60 * MINUTE);
    advance(&mut world);
    assert!(!fails_over(&world) && start(&mut world, use_replica(Takeover::Forced)).is_ok());
    assert_eq!(volume_replica::lease_holder(&world.state, &app()), None);

    // A servo of the release in between needs no lease, and nobody knows that it has stopped.
    let mut world = replicated(Failover::Auto);
    deploy(&mut world, Some(Failover::Manual)).unwrap();
    deploy(&mut world, Some(Failover::Auto)).unwrap();
    lose(&mut world, "a");
    assert!(!fails_over(&world));
}

#[test]
fn a_replica_that_stays_away_is_replaced_unless_it_is_all_that_is_left() {
    for is_source_lost in [false, true] {
        let mut world = replicated(Failover::Manual);
        lose(&mut world, "c");
        assert!(!advance(&mut world));
        if is_source_lost {
            lose(&mut world, "a");
        }
        pass(&mut world, 31 * MINUTE);
        advance(&mut world);
        assert_eq!(copies(&world).replica.unwrap().host.as_str(), if is_source_lost { "c" } else { "d" });
    }
}

#[test]
fn an_import_switches_to_its_upload_unless_that_was_pruned() {
    for is_pruned in [false, true] {
        let mut world = replicated(Failover::Manual);
        refused(
            world.apply(BeginImport { app: app(), volume: "other".into() }),
            RejectedKind::Conflict,
            "no volume other",
        );
        world.apply(BeginImport { app: app(), volume: "data".into() }).unwrap();
        let generation = world.state.index();
        start(&mut world, VolumeAction::Import { volume: "data".into(), generation }).unwrap();
        if is_pruned {
            world.apply(PruneVolumes { app: app(), snapshots: false }).unwrap();
            refused(finish(&mut world), RejectedKind::Conflict, "pruned");
            continue;
        }
        finish(&mut world).unwrap();
        assert_eq!(world.state.volumes_of(&app()).unwrap().volumes["data"].generation, generation);
        assert!(matches!(&copies(&world).leftovers[..], [Leftover { delete_at: None, .. }]));
        refused(start(&mut world, use_replica(Takeover::Forced)), RejectedKind::Conflict, "no replica");
    }
}

/// Takes a snapshot as the leader does, and returns its repository.
pub fn snapshot(world: &mut World) -> Location {
    world
        .apply(StartVolumeTask { app: app(), action: VolumeAction::Snapshot, scheduled: true, only: [].into() })
        .unwrap();
    let place = volumes::snapshot_place(&world.state, world.state.volumes_of(&app()).unwrap());
    let known = volumes::open_repository(&world.state, &app(), &place).map(|known| known.location.clone());
    let location = known.unwrap_or_else(|| {
        let location = Location { place, path: format!("notes/_repository.{}", world.state.index()) };
        let new =
            Repository { location: location.clone(), password: "p".into(), epoch: world.state.epoch(), damaged: false };
        step(world, TaskStep::Create(new.into())).map(|_| location).unwrap()
    });
    let (at, digest, volumes) = (world.input().now, Digest::of(b""), ["data".into()].into());
    let made = VolumeSnapshot { added: Some(1), ..VolumeSnapshot::new(at, location.clone(), 1, digest, volumes) };
    step(world, TaskStep::Stored(made.into())).map(|_| location).unwrap()
}

#[test]
fn a_failover_without_its_replica_does_not_block_a_restore() {
    for has_found_replica in [false, true] {
        let mut world = replicated(Failover::Auto);
        snapshot(&mut world);
        lose(&mut world, "a");
        start(&mut world, use_replica(Takeover::Automatic)).unwrap();
        assert_eq!(volumes::missing_host(&world.state, &app()), None);
        if has_found_replica {
            step(&mut world, TaskStep::Halt).unwrap();
            refused(start(&mut world, VolumeAction::restore(1, None)), RejectedKind::Conflict, "busy failing over");
            lose(&mut world, "c");
            assert_eq!(volumes::missing_host(&world.state, &app()), Some(&name("c")));
        } else {
            start(&mut world, VolumeAction::restore(1, None)).unwrap();
        }
    }
}

#[test]
fn advice_passes_over_a_replica_that_is_older_or_has_failed() {
    let advice = |world: &World| pontoon_core::data::recovery::advice(&world.state, &app()).text;
    let mut world = replicated(Failover::Manual);
    pass(&mut world, MINUTE);
    snapshot(&mut world);
    assert!(advice(&world).contains("volume restore"));
    pass(&mut world, MINUTE);
    advance(&mut world);
    lose(&mut world, "a");
    assert!(advice(&world).contains("volume failover"));
    start(&mut world, use_replica(Takeover::Forced)).unwrap();
    step(&mut world, TaskStep::Fail("it has no whole copy of the volumes".into())).unwrap();
    assert!(advice(&world).contains("volume restore"));
}

#[test]
fn a_move_ends_when_either_of_its_hosts_is_lost() {
    for lost in ["a", "b"] {
        let mut world = replicated(Failover::Auto);
        start(&mut world, VolumeAction::Move { to: Some(name("b")) }).unwrap();
        lose(&mut world, lost);
        assert_eq!(volumes::missing_host(&world.state, &app()), Some(&name(lost)));
    }
}

#[test]
fn hourly_snapshots_share_a_repository_and_thin_out_by_age() {
    let mut world = replicated(Failover::Manual);
    let mut settings = world.state.live_release(&app()).unwrap().settings.clone();
    settings.snapshots = Some(SnapshotSchedule { every_secs: 3600, ..Default::default() });
    world.build_with(&app(), HealthCheck::default(), settings).unwrap();
    world.converge();
    let first = snapshot(&mut world);
    for _ in 0..40 * 24 {
        world.tick(60 * MINUTE);
        assert_eq!(snapshot(&mut world), first);
    }
    let (now, Copies { snapshots, leftovers, .. }) = (world.input().now, copies(&world));
    let within =
        |days: u32| snapshots.iter().filter(|snapshot| now.since(snapshot.at) < days * 24 * 60 * MINUTE).count();
    assert!(
        matches!([1, 7, 30].map(within), [24, 30, 33 | 34]) && within(30) == snapshots.len(),
        "{:?}",
        [1, 7, 30, 99].map(within)
    );
    assert!(leftovers.is_empty());
}

#[test]
fn a_damaged_repository_gets_no_more_snapshots_and_goes_with_its_last() {
    let mut world = replicated(Failover::Manual);
    let first = snapshot(&mut world);
    world.apply(NoteDamaged { app: app(), location: first.clone(), why: "a pack is missing".into() }).unwrap();
    assert!(copies(&world).snapshots[0].describe().contains("a pack is missing"));
    for day in 1..=30 {
        assert!(copies(&world).leftovers.is_empty(), "{day}");
        world.tick(24 * 60 * MINUTE);
        assert_ne!(snapshot(&mut world), first);
    }
    assert!(matches!(&copies(&world).leftovers[..], [only] if only.location == first && only.delete_at.is_some()));
}

/// What the agents know and do, while hosts lose the controllers and each other at random.
#[derive(Default)]
struct Machines {
    /// The hosts whose last assignment has a servo of the app.
    assigned: BTreeSet<HostName>,
    leases: BTreeMap<HostName, Timestamp>,
    grantors: BTreeMap<HostName, Replica>,
    /// By the generation of the replica.
    sealed: BTreeMap<u64, Timestamp>,
    are_apart: bool,
}

impl Machines {
    fn renew(&mut self, world: &World, host: &HostName) {
        let is_connected = !world.silent.contains(host);
        if is_connected && assignment(&world.state, host).servos.iter().any(|servo| servo.desired != Desired::Stop) {
            self.assigned.insert(host.clone());
        } else if is_connected {
            self.assigned.remove(host);
        }
        let by_leader = is_connected && volume_replica::lease_holder(&world.state, &app()) == Some(host);
        let by_replica = !self.are_apart
            && self.grantors.get(host).is_some_and(|grantor| !self.sealed.contains_key(&grantor.generation));
        if by_leader || by_replica {
            self.leases.insert(host.clone(), world.input().now.plus(Replica::LEASE));
        }
    }

    /// Returns whether it has finished a failover.
    fn lead(&mut self, world: &mut World, wait: Duration) -> bool {
        if copies(world).task.is_none() && advance(world) {
            self.grantors.insert(host(world), copies(world).replica.unwrap());
        }
        if fails_over(world) {
            start(world, use_replica(Takeover::Automatic)).unwrap();
        }
        let Copies { task: Some(_), replica: Some(replica), .. } = copies(world) else { return false };
        let now = world.input().now;
        if world.silent.contains(&replica.host) {
            step(world, TaskStep::Fail("it does not answer".into())).unwrap();
            return false;
        }
        now.since(*self.sealed.entry(replica.generation).or_insert(now)) >= wait && finish(world).is_ok()
    }
}

/// Returns the number of failovers; `None` if two hosts ran the app at once.
fn simulate(seed: u64, wait: Duration) -> Option<u32> {
    let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed.to_le_bytes(); 4].concat());
    let (mut world, mut machines, mut failovers) = (replicated(Failover::Auto), Machines::default(), 0);
    let hosts = ["a", "b", "c", "d"].map(name::<HostName>);
    for _ in 0..400 {
        match random.next_u32() % 40 {
            0 => world.silent.push(host(&world)),
            1 => world.silent.push(hosts[random.next_u32() as usize % 4].clone()),
            2 | 3 => world.silent.clear(),
            4 | 5 => machines.are_apart ^= true,
            _ => {}
        }
        world.tick(Duration::from_secs(2));
        world.converge();
        if let Some(used) = copies(&world).replica.filter(|replica| machines.sealed.contains_key(&replica.generation)) {
            let step = ReplicaStep::Unusable { generation: used.generation, why: "it is sealed".into() };
            // Refused during a failover.
            let _ = (!world.silent.contains(&host(&world))).then(|| world.apply(AdvanceReplica { app: app(), step }));
        }
        if copies(&world).task.is_none() {
            // A later attempt waits again.
            machines.sealed.values_mut().for_each(|at| *at = world.input().now);
        }
        failovers += u32::from(machines.lead(&mut world, wait));
        hosts.iter().for_each(|host| machines.renew(&world, host));
        let running = machines.assigned.iter().filter(|host| machines.leases.get(*host) > Some(&world.input().now));
        (running.count() <= 1).then_some(())?;
    }
    Some(failovers)
}

#[test]
fn two_hosts_never_run_the_app_at_once() {
    let failovers = (0..12).map(|seed| simulate(seed, Replica::LEASE).unwrap_or_else(|| panic!("seed {seed}")));
    assert!(failovers.sum::<u32>() >= 12);
    assert!((0..12).any(|seed| simulate(seed, Replica::LEASE / 2).is_none()), "the control: half a lease is too short");
}

#[test]
fn a_replica_that_a_person_has_asked_for_outlives_deploys() {
    let (mut world, notes) = (world(&["a/east"]), app());
    let set = |replica| SetVolumeReplica { app: app(), replica };
    world.build_with_volume(&notes).unwrap();
    world.converge();
    refused(world.apply(set(Some(Failover::Manual))), RejectedKind::Conflict, "second site");
    assert_eq!(world.state.app(&notes).unwrap().replica, None);
    world.host("b", "west", MemoryBytes::mib(4096));
    for replica in [Some(Failover::Manual), None] {
        world.apply(set(replica)).unwrap();
        world.converge();
        assert_eq!(world.state.live_release(&notes).unwrap().settings.replica, replica);
        world.build_with_volume(&notes).unwrap();
        world.converge();
        assert_eq!(world.state.live_release(&notes).unwrap().settings.replica, replica);
    }
}
