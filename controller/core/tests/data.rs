//! Volumes that move and are restored, links, and failovers. The tests take the steps of the leader themselves.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::volumes;
use pontoon_core::view::internal_names;
use pontoon_core::{Outcome, RejectedKind, Reply, level};
use pontoon_model::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::common::{World, assignment, refused};

fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

/// Hosts `a` and `b` in one site and `c` in another, with the service `db` on `a`.
fn world() -> World {
    world_at(level::NEWEST)
}

fn world_at(level: u32) -> World {
    let mut world = World::new();
    (2..=level).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    for (host, site) in [("a", "east"), ("b", "east"), ("c", "west")] {
        world.host(host, site, MemoryBytes::mib(4096));
        let incarnation = world.state.host(&name(host)).unwrap().incarnation;
        let facts = HostFacts { architecture: Some(name("amd64")), privileged: true, ..HostFacts::default() };
        world.apply(DescribeHost { host: name(host), incarnation, facts }).unwrap();
    }
    service(&mut world, "db", "a");
    world
}

fn service(world: &mut World, app: &str, host: &str) {
    let (connect, restore) = (Some("psql".into()), Some("load".into()));
    world.service(app, host, ServiceSettings { connect, restore, ..Default::default() });
}

fn start(world: &mut World, action: VolumeAction) -> Outcome {
    world.apply(StartVolumeTask::new(name("db"), action))
}

fn attempt(world: &World) -> u64 {
    world.state.volume_task(&name("db")).map_or(0, |task| task.attempt)
}

fn step(world: &mut World, step: TaskStep) -> Outcome {
    world.apply(AdvanceVolumeTask { app: name("db"), attempt: attempt(world), step })
}

fn copied() -> TaskStep {
    TaskStep::Copied(["data".into()].into())
}

fn snapshot(world: &mut World, unverified: Option<&str>) -> Outcome {
    start(world, VolumeAction::Snapshot)?;
    store_snapshot(world, unverified)
}

fn store_snapshot(world: &mut World, unverified: Option<&str>) -> Outcome {
    let location = Location::on(&name("c"), format!("db/_snapshot.{}", attempt(world)));
    step(world, TaskStep::Reserve(vec![location.clone()]))?;
    let taken =
        VolumeSnapshot { at: world.input().now, location, unverified: unverified.map(Into::into), ..any_snapshot() };
    step(world, TaskStep::Stored(taken.into()))
}

fn any_snapshot() -> VolumeSnapshot {
    let location = Location::on(&name("c"), String::new());
    let of_files = VolumeSnapshot::new(Timestamp(0), location, 1, Digest::of(b""), ["data".into()].into());
    VolumeSnapshot { dump_of: Some("postgres".into()), ..of_files }
}

fn copies(world: &World) -> Copies {
    world.state.copies_of(&name("db")).cloned().unwrap_or_default()
}

fn volume(world: &World) -> Location {
    let row = world.state.volumes_of(&name("db")).unwrap();
    Location::on(&row.host, row.folder("data").unwrap())
}

fn hosts_of(world: &World, app: &str) -> Vec<String> {
    world.state.servos_of(&name(app)).map(|servo| servo.host.to_string()).collect()
}

fn due(world: &World, after_minutes: u64) -> Option<VolumeAction> {
    let now = world.input().now.plus(Duration::from_secs(after_minutes * 60));
    volumes::next_task(&world.state, now).map(|task| task.action)
}

fn link(world: &mut World, app: &str, link: Link) {
    let env = link.variable.iter().map(|variable| (variable.clone(), Secret::from("url"))).collect();
    world
        .apply(ChangeLinks { app: name(app), set: [("db".into(), link)].into(), unset: vec![], env, stage: false })
        .unwrap();
    world.converge();
}

fn attach_shop(world: &mut World) {
    world.apply(CreateApp { name: name("shop") }).unwrap();
    world.build(&name("shop")).unwrap();
    world.converge();
    link(world, "shop", Link { variable: Some("URL".into()), ..Link::to(name("db")) });
}

#[test]
fn a_drain_moves_volumes_within_the_site_once_their_servos_have_stopped() {
    let mut world = world();
    world.apply(DrainHost { host: name("a"), drain: true }).unwrap();
    let action = due(&world, 0).unwrap();
    start(&mut world, action).unwrap();
    step(&mut world, TaskStep::Halt).unwrap();
    refused(step(&mut world, copied()), RejectedKind::Conflict, "still use");
    world.converge();
    refused(world.apply(RunOneOff { app: name("db"), command: "ls".into() }), RejectedKind::Conflict, "being moved");
    step(&mut world, copied()).unwrap();
    world.converge();
    assert_eq!(hosts_of(&world, "db"), ["b"]);
    assert!(copies(&world).leftovers[0].delete_at > Some(world.input().now));
}

#[test]
fn the_source_of_a_service_is_kept_for_its_copies() {
    let mut world = world();
    attach_shop(&mut world);
    let source = world.state.builds().find(|build| build.app == name("db")).unwrap().source;
    assert_eq!(world.state.service_sources().collect::<Vec<_>>(), [source]);
}

#[test]
fn a_renamed_process_is_not_placed_beside_the_old_one_that_still_runs() {
    let mut world = world();
    world.build_renamed(&name("db"), "server").unwrap();
    world.converge();
    let (process, anywhere) = (name("server"), Some(1));
    world.apply(SetScale { app: name("db"), process, anywhere, in_site: None, memory: None, cpu: None }).unwrap();
    world.converge();
    world.build_renamed(&name("db"), "web").unwrap();
    world.settle();
    let running = |world: &World| -> Vec<String> {
        let servos = assignment(&world.state, &name("a")).servos.into_iter();
        servos.filter(|spec| spec.desired.is_run()).map(|spec| spec.process.to_string()).collect()
    };
    assert_eq!(running(&world), ["web"]);

    let new = world.state.servos_of(&name("db")).find(|servo| servo.desired.is_run()).unwrap().id;
    world.report(new, ServoStatus::exited(Exit { code: 1, reason: "ended".into(), last_lines: vec![] }));
    world.converge();
    assert_eq!(running(&world), ["server"], "the live release comes back");
}

#[test]
fn an_ordinary_app_cannot_be_deployed_onto_a_service() {
    refused(world().build_with_volume(&name("db")), RejectedKind::Conflict, "db is a postgres service");
}

#[test]
fn after_a_failed_move_the_app_runs_again_on_its_drained_host() {
    let mut world = world();
    let before = volume(&world);
    snapshot(&mut world, None).unwrap();
    world.apply(DrainHost { host: name("a"), drain: true }).unwrap();
    start(&mut world, VolumeAction::Move { to: None }).unwrap();
    step(&mut world, TaskStep::Halt).unwrap();
    world.converge();
    step(&mut world, TaskStep::Fail("no room".into())).unwrap();
    world.converge();
    assert_eq!((hosts_of(&world, "db"), volume(&world)), (vec!["a".to_owned()], before));
    assert_eq!((due(&world, 4), due(&world, 6)), (None, Some(VolumeAction::Move { to: None })));
}

#[test]
fn a_former_leader_cannot_finish_a_task() {
    let mut world = world();
    start(&mut world, VolumeAction::Move { to: None }).unwrap();
    step(&mut world, TaskStep::Halt).unwrap();
    world.converge();
    let former = attempt(&world);
    step(&mut world, TaskStep::Begin).unwrap();
    refused(
        world.apply(AdvanceVolumeTask { app: name("db"), attempt: former, step: copied() }),
        RejectedKind::Conflict,
        "was restarted",
    );
}

fn numbers(world: &World) -> Vec<u32> {
    copies(world).snapshots.iter().map(|snapshot| snapshot.number).collect()
}

fn set_schedule(world: &mut World, every_minutes: u32, keep: u32) {
    let mut settings = world.state.live_release(&name("db")).unwrap().settings.clone();
    settings.snapshots = Some(SnapshotSchedule { every_secs: every_minutes * 60, keep, ..Default::default() });
    world.build_with(&name("db"), HealthCheck::default(), settings).unwrap();
    world.converge();
}

fn snapshot_after(world: &mut World, minutes: u64, scheduled: bool) {
    world.tick(Duration::from_mins(minutes));
    world.apply(StartVolumeTask { scheduled, ..StartVolumeTask::new(name("db"), VolumeAction::Snapshot) }).unwrap();
    store_snapshot(world, None).unwrap();
}

#[test]
fn neither_new_settings_nor_a_burst_delete_a_snapshot_within_48_hours() {
    const WEEK: u32 = 7 * 24 * 60;
    for (before, was_scheduled) in [(WEEK, true), (WEEK, false), (0, false)] {
        for (every, keep, is_scheduled) in [(1, 2, true), (1, 1, true), (1, 1, false), (before, 2, false)] {
            let (mut world, case) = (world(), (before, was_scheduled, every, keep, is_scheduled));
            set_schedule(&mut world, before, 2);
            (0..2).for_each(|_| snapshot_after(&mut world, before.into(), was_scheduled));
            set_schedule(&mut world, every, keep);
            for minutes in [1, 1, 1, 1, 47 * 60, 1] {
                snapshot_after(&mut world, minutes, is_scheduled);
                assert_eq!(numbers(&world)[..2], [1, 2], "{case:?}");
            }
            (0..2).for_each(|_| snapshot_after(&mut world, 60, true));
            assert!(numbers(&world)[0] > 2, "{case:?}");
        }
    }
}

#[test]
fn a_steady_schedule_keeps_no_more_snapshots_than_it_says() {
    let mut world = world();
    set_schedule(&mut world, 1, 2);
    (0..6).for_each(|_| snapshot_after(&mut world, 1, true));
    assert_eq!(numbers(&world), [5, 6]);
}

#[test]
fn a_long_burst_of_snapshots_loses_only_its_own() {
    let mut world = world();
    (0..110).for_each(|_| snapshot_after(&mut world, 0, false));
    assert_eq!(numbers(&world), Vec::from_iter((1..=100).chain([109, 110])));
}

#[test]
fn at_level_6_snapshots_on_request_push_out_each_other_but_no_scheduled_one() {
    let mut world = world_at(6);
    snapshot_after(&mut world, 0, true);
    (0..5).for_each(|_| snapshot_after(&mut world, 0, false));
    assert_eq!(numbers(&world), [1, 5, 6]);
    snapshot_after(&mut world, 48 * 60, false);
    assert_eq!(numbers(&world), [5, 6, 7]);

    world.apply(RaiseFeatureLevel { to: pontoon_core::level::OLDEST }).unwrap();
    set_schedule(&mut world, 1, 2);
    (0..4).for_each(|_| snapshot_after(&mut world, 1, true));
    assert_eq!(numbers(&world), [5, 6, 7, 10, 11]);
}

#[test]
fn the_database_of_an_image_is_dumped_once_a_day_and_on_request() {
    let (mut world, app, host): (_, AppName, HostName) = (world(), name("wiki"), name("b"));
    let (incarnation, facts) = world.state.host(&host).map(|row| (row.incarnation, row.facts.clone())).unwrap();
    world.apply(DescribeHost { host: host.clone(), incarnation, facts: HostFacts { level: 6, ..facts } }).unwrap();
    world.apply(CreateApp { name: app.clone() }).unwrap();
    world.apply(PlaceVolumes { app: app.clone(), host: host.clone() }).unwrap();
    let data = VolumeSettings { path: "/var/lib/postgresql/data".into(), ..Default::default() };
    let (volumes, runtime) = ([("data".into(), data)].into(), Some(Runtime::new("dockerfile", &[])));
    world.build_with(&app, HealthCheck::default(), ReleaseSettings { volumes, runtime, ..Default::default() }).unwrap();
    world.converge();
    let mut is_dumped = |hours_later, scheduled| {
        world.tick(Duration::from_hours(hours_later));
        world
            .apply(StartVolumeTask { app: app.clone(), action: VolumeAction::Snapshot, scheduled, only: [].into() })
            .unwrap();
        let due = volumes::dumps::due(&world.state, world.state.volumes_of(&app).unwrap(), world.now);
        let dumps =
            Vec::from_iter(due.iter().map(|_| Dump { app: app.clone(), state: DumpState::Verified, error: None }));
        let (location, is_dumped) =
            (Location::on(&host, format!("wiki/_snapshot.{}", world.state.index())), !dumps.is_empty());
        let taken =
            VolumeSnapshot { at: world.now, location: location.clone(), dump_of: None, dumps, ..any_snapshot() };
        for step in [TaskStep::Begin, TaskStep::Reserve(vec![location]), TaskStep::Stored(taken.into())] {
            let attempt = world.state.volume_task(&app).unwrap().attempt;
            world.apply(AdvanceVolumeTask { app: app.clone(), attempt, step }).unwrap();
        }
        is_dumped
    };
    let snapshots = [(0, true), (1, true), (0, false), (24, true), (1, true)];
    assert_eq!(
        snapshots.map(|(hours_later, scheduled)| is_dumped(hours_later, scheduled)),
        [true, false, true, true, false]
    );
}

#[test]
fn snapshots_follow_their_schedule_go_to_another_site_and_keep_a_good_one() {
    let mut world = world();
    assert_eq!((due(&world, 0), due(&world, 1)), (None, Some(VolumeAction::Snapshot)));
    assert_eq!(
        volumes::snapshot_place(&world.state, world.state.volumes_of(&name("db")).unwrap()),
        Place::Host(name("c"))
    );
    for unverified in [None, None, Some("bad"), Some("bad"), Some("bad")] {
        world.tick(Duration::from_hours(24));
        let scheduled = StartVolumeTask { scheduled: true, ..StartVolumeTask::new(name("db"), VolumeAction::Snapshot) };
        world.apply(scheduled).unwrap();
        store_snapshot(&mut world, unverified).unwrap();
    }
    assert_eq!(copies(&world).snapshots.iter().map(|snapshot| snapshot.number).collect::<Vec<_>>(), [2, 4, 5]);
    assert_eq!((due(&world, 23 * 60), due(&world, 24 * 60)), (None, Some(VolumeAction::Snapshot)));
}

#[test]
fn hourly_dumps_still_reach_back_a_week() {
    let mut world = world();
    let mut settings = world.state.live_release(&name("db")).unwrap().settings.clone();
    settings.snapshots = None;
    world.build_with(&name("db"), HealthCheck::default(), settings).unwrap();
    world.converge();
    for _ in 0..10 * 24 {
        world.tick(Duration::from_hours(1));
        assert_eq!(due(&world, 0), Some(VolumeAction::Snapshot));
        let scheduled = StartVolumeTask { scheduled: true, ..StartVolumeTask::new(name("db"), VolumeAction::Snapshot) };
        world.apply(scheduled).unwrap();
        store_snapshot(&mut world, None).unwrap();
    }
    let ages = Vec::from_iter(copies(&world).snapshots.iter().map(|one| world.now.since(one.at).as_secs() / 3600));
    assert!(ages.len() <= 15 && ages[0] >= 6 * 24 && ages.ends_with(&[3, 2, 1, 0]), "{ages:?}");
}

#[test]
fn a_dump_whose_test_restore_fails_is_repeated_twice() {
    let mut world = world();
    let lost = Some("the host was lost");
    for (unverified, is_repeated) in [(lost, true), (None, false), (lost, true), (lost, true), (lost, false)] {
        snapshot(&mut world, unverified).unwrap();
        assert_eq!((due(&world, 1), due(&world, 2).is_some()), (None, is_repeated));
    }
}

#[test]
fn an_outage_counts_on_the_newest_good_snapshot_that_it_leaves() {
    use pontoon_core::data::recovery::DataCopy;
    use pontoon_core::what_if::outage::Effect;
    let mut world = world();
    let (host, good) = (world.state.volumes_of(&name("db")).unwrap().host.clone(), world.now);
    for unverified in [None, Some("bad")] {
        snapshot(&mut world, unverified).unwrap();
        world.tick(Duration::from_secs(1));
    }
    let has = |hosts: &[&str], copy| {
        crate::outages::effects(&world, hosts, true).contains(&Effect::LosesVolumes { copy, why: None })
    };
    assert!(has(&[host.as_str()], Some(DataCopy::Snapshot(good))));
    assert!(has(&[host.as_str(), "c"], None));

    service(&mut world, "standby", "c");
    link(&mut world, "standby", Link { standby: true, ..Link::to(name("db")) });
    let copy = Some(DataCopy::Standby(name("standby")));
    assert_eq!(crate::outages::effects(&world, &["a"], true), [Effect::LosesVolumes { copy, why: None }]);
    assert_eq!(crate::outages::effects(&world, &["c"], true), []);
}

#[test]
fn failed_snapshots_are_repeated_ever_later_until_their_host_returns() {
    let mut world = world();
    world.tick(Duration::from_secs(3600));
    for _ in 0..3 {
        start(&mut world, VolumeAction::Snapshot).unwrap();
        step(&mut world, TaskStep::Fail("a is lost".into())).unwrap();
    }
    assert_eq!((due(&world, 19), due(&world, 21)), (None, Some(VolumeAction::Snapshot)));
    world.tick(Duration::from_secs(1));
    world.host("a", "east", MemoryBytes::mib(4096));
    assert_eq!((due(&world, 4), due(&world, 6)), (None, Some(VolumeAction::Snapshot)));
}

#[test]
fn apps_take_turns_with_their_snapshots() {
    let mut world = world();
    service(&mut world, "other", "b");
    snapshot(&mut world, None).unwrap();
    world.tick(Duration::from_secs(48 * 3600));
    let next = volumes::next_task(&world.state, world.now).unwrap();
    assert_eq!(next.app.as_str(), "other");
    world.apply(next).unwrap();
    assert_eq!(due(&world, 9), None);
    assert_eq!(due(&world, 11), Some(VolumeAction::Snapshot), "a slow one keeps no other waiting");
}

#[test]
fn a_scheduled_snapshot_gives_way_to_commands_and_one_that_was_asked_for_does_not() {
    let commands: [Command; 4] = [
        StartVolumeTask::new(name("db"), VolumeAction::Snapshot).into(),
        StartVolumeTask::new(name("db"), VolumeAction::Move { to: None }).into(),
        StartVolumeTask::new(name("db"), VolumeAction::restore(1, None)).into(),
        PruneVolumes { app: name("db"), snapshots: true }.into(),
    ];
    for command in commands {
        let mut world = world();
        snapshot(&mut world, None).unwrap();
        let later = world.input().now.plus(Duration::from_secs(48 * 3600));
        let scheduled = volumes::next_task(&world.state, later).unwrap();
        world.apply(scheduled.clone()).unwrap();
        refused(world.apply(scheduled), RejectedKind::Conflict, "busy taking a snapshot");
        let (former, written) = (attempt(&world), Location::on(&name("c"), "db/half".into()));
        step(&mut world, TaskStep::Reserve(vec![written.clone()])).unwrap();

        world.apply(command.clone()).unwrap();
        assert_ne!(attempt(&world), former);
        assert!(copies(&world).leftovers.iter().any(|leftover| leftover.location == written));
        assert_eq!(copies(&world).failures(&VolumeAction::Snapshot).count(), 0);

        let _ = step(&mut world, TaskStep::Fail("cancelled".into()));
        start(&mut world, VolumeAction::Snapshot).unwrap();
        refused(world.apply(command), RejectedKind::Conflict, "busy taking a snapshot");
    }
}

#[test]
fn the_servo_that_loads_a_dump_never_gets_the_live_volume() {
    let mut world = world();
    start(&mut world, VolumeAction::Snapshot).unwrap();
    let Ok(Reply::Servo(loader)) = step(&mut world, TaskStep::Load(name("a"))) else { panic!("no loader") };
    let mounts = |world: &World| {
        assignment(&world.state, &name("a")).servos.iter().find(|spec| spec.id == loader).unwrap().volumes.clone()
    };
    assert_ne!(mounts(&world)["/data"].folder, volume(&world).path);
    step(&mut world, TaskStep::Fail("cancelled".into())).unwrap();
    assert!(mounts(&world).is_empty());
}

#[test]
fn an_attached_service_survives_a_rollback_and_cannot_be_destroyed() {
    let mut world = world();
    attach_shop(&mut world);
    world.apply(Rollback { app: name("shop"), to: None }).unwrap();
    world.converge();
    assert!(world.state.live_release(&name("shop")).unwrap().env.contains_key("URL"));
    refused(world.apply(DestroyApp { name: name("db") }), RejectedKind::Conflict, "attached to shop");
    let detach =
        ChangeLinks { app: name("shop"), set: [].into(), unset: vec!["db".into()], env: [].into(), stage: false };
    world.apply(detach).unwrap();
    assert!(world.state.app(&name("shop")).unwrap().env.is_empty());
    let files = volume(&world);
    world.apply(DestroyApp { name: name("db") }).unwrap();
    assert!(
        matches!(&copies(&world).leftovers[..], [Leftover { location, delete_at: None, .. }] if *location == files)
    );
}

#[test]
fn a_failover_keeps_the_name_and_leaves_the_old_primary_stopped() {
    let mut world = world();
    attach_shop(&mut world);
    assert_eq!(volumes::standby_host(&world.state, &name("db"), None), Ok(name("c")));
    service(&mut world, "standby", "c");
    link(&mut world, "standby", Link { standby: true, ..Link::to(name("db")) });
    let reached = |world: &World| {
        let table = internal_names::table(&world.state, &name(&hosts_of(world, "shop")[0]));
        table.apps[&name::<AppName>("shop")].names["db"]
            .iter()
            .map(|target| target.host.to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(reached(&world), ["a"]);
    start(&mut world, VolumeAction::Failover { lossless: false }).unwrap();
    refused(step(&mut world, TaskStep::Promoted), RejectedKind::Conflict, "still use");
    step(&mut world, TaskStep::Halt).unwrap();
    world.converge();
    step(&mut world, TaskStep::Promoted).unwrap();
    world.converge();
    assert_eq!(reached(&world), ["c"]);
    assert!(hosts_of(&world, "db").is_empty() && world.state.primary_of(&name("standby")).is_none());
    let outage = pontoon_core::what_if::outage::Outage { hosts: [name("a")].into(), has_quorum: true };
    assert_eq!(
        pontoon_core::what_if::outage::effects(&world.state, &outage, world.now).get(&name::<AppName>("db")),
        None
    );
}

#[test]
fn a_lock_follows_the_data_to_the_standby() {
    for is_protected in [true, false] {
        let mut world = world();
        service(&mut world, "standby", "c");
        link(&mut world, "standby", Link { standby: true, ..Link::to(name("db")) });
        world.apply(ProtectApp { app: name("db"), is_protected }).unwrap();
        start(&mut world, VolumeAction::Failover { lossless: false }).unwrap();
        step(&mut world, TaskStep::Halt).unwrap();
        world.converge();
        step(&mut world, TaskStep::Promoted).unwrap();
        assert_eq!(world.apply(DestroyApp { name: name("standby") }).is_err(), is_protected);
    }
}

#[test]
fn a_failover_from_a_running_primary_is_lossless_and_one_that_must_be_is_refused_otherwise() {
    let mut world = world();
    service(&mut world, "standby", "c");
    link(&mut world, "standby", Link { standby: true, ..Link::to(name("db")) });
    let started = |world: &mut World| {
        start(world, VolumeAction::Failover { lossless: false }).unwrap();
        step(world, TaskStep::Fail("cancelled".into())).unwrap();
        copies(world).ended.pop().unwrap().action
    };
    assert_eq!(started(&mut world), VolumeAction::Failover { lossless: true });
    world.silent.push(name("a"));
    world.tick(Duration::from_secs(10));
    world.converge();
    refused(start(&mut world, VolumeAction::Failover { lossless: true }), RejectedKind::Conflict, "db is not running");
    assert_eq!(started(&mut world), VolumeAction::Failover { lossless: false });
}

#[test]
fn volumes_that_move_to_their_newest_snapshot_get_another_at_once() {
    let mut world = world();
    let is_at_risk =
        |world: &World| volumes::has_only_local_snapshots(&world.state, world.state.volumes_of(&name("db")).unwrap());
    snapshot(&mut world, None).unwrap();
    assert_eq!((due(&world, 1), is_at_risk(&world)), (None, false));
    start(&mut world, VolumeAction::Move { to: Some(name("c")) }).unwrap();
    step(&mut world, TaskStep::Halt).unwrap();
    world.converge();
    step(&mut world, copied()).unwrap();
    assert_eq!(due(&world, 0), None, "its servo is not placed yet");
    world.settle();
    assert_eq!(due(&world, 1), None, "its servo is starting");
    world.converge();
    assert_eq!((due(&world, 1), is_at_risk(&world)), (Some(VolumeAction::Snapshot), true));
    for host in ["a", "b"] {
        world.apply(DrainHost { host: name(host), drain: true }).unwrap();
    }
    assert_eq!(due(&world, 1), None, "no other host could take it");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_order_of_steps_deletes_data_in_use_or_starts_a_servo_without_it(steps in prop::collection::vec(0..13_u8, 60)) {
        let mut world = world();
        for which in steps {
            let (app, newest) = (name::<AppName>("db"), copies(&world).snapshots_made);
            let new = ["a", "b", "c"].map(|host| Location::on(&name(host), format!("db/data.{}", attempt(&world))));
            // Most orders are wrong, and are refused.
            let _ = match which {
                0 => snapshot(&mut world, None),
                1 => start(&mut world, VolumeAction::Move { to: None }),
                2 => start(&mut world, VolumeAction::restore(newest, None)),
                3 => step(&mut world, TaskStep::Begin),
                4 => step(&mut world, TaskStep::Reserve(new.into())),
                5 => step(&mut world, TaskStep::Halt),
                6 | 7 => step(&mut world, copied()),
                8 => step(&mut world, TaskStep::Fail("why".into())),
                9 => world.apply(Restart { app: app.clone() }),
                10 => world.apply(DrainHost { host: name("a"), drain: !world.state.is_left(&name("a")) }),
                _ => {
                    world.converge();
                    Ok(Reply::Done)
                }
            };
            let (Copies { snapshots, leftovers, .. }, volume) = (copies(&world), volume(&world));
            prop_assert!(world.state.volume_users(&app).all(|servo| Place::Host(servo.host.clone()) == volume.place));
            let used: Vec<Location> = snapshots.into_iter().map(|snapshot| snapshot.location).chain([volume]).collect();
            prop_assert!(leftovers.iter().all(|leftover| !used.contains(&leftover.location)));
        }
    }
}

#[test]
fn files_and_snapshots_in_the_trash_do_not_count_against_a_quota() {
    let (mut world, project) = (world(), name::<ProjectName>("team"));
    world.apply(CreateProject { project: project.clone(), copy: None }).unwrap();
    let app = name("db");
    world.apply(AddToProject { project: project.clone(), app, create: false, env: [].into(), keep: false }).unwrap();
    world.converge();
    snapshot(&mut world, None).unwrap();
    world.apply(DestroyApp { name: name("db") }).unwrap();
    let Copies { leftovers, snapshots, .. } = copies(&world);
    let (files, backup) = (&leftovers[0].location.path, &snapshots[0].location.path);
    let counted = |world: &World| {
        let folders = volumes::disk_use::CountedFolders::of(&world.state, &project);
        [("a", files), ("c", backup), ("b", files)].map(|(host, folder)| folders.contains(&name(host), folder))
    };
    assert_eq!(counted(&world), [true; 3]);
    for (snapshots, expected) in [(false, [false, true, true]), (true, [false, false, true])] {
        world.apply(PruneVolumes { app: name("db"), snapshots }).unwrap();
        assert_eq!(counted(&world), expected);
    }
}

#[test]
fn backups_know_the_last_extensions_of_their_service_after_the_trash_has_forgotten_it() {
    let mut world = world();
    snapshot_after(&mut world, 1, false);
    let mut settings = world.state.live_release(&name("db")).unwrap().settings.clone();
    settings.runtime = Some(Runtime::new("procfile-13", &["postgis".into()]));
    world.build_with(&name("db"), HealthCheck::default(), settings).unwrap();
    world.converge();
    world.apply(DestroyApp { name: name("db") }).unwrap();
    world.tick(Deletion::KEPT);
    world.apply(Purge { deletion: DeletionId(1), reason: PurgeReason::Expired }).unwrap();

    service(&mut world, "db", "a");
    snapshot_after(&mut world, 1, false);
    world.apply(DestroyApp { name: name("db") }).unwrap();
    let setups = copies(&world).snapshots.into_iter().map(|snapshot| snapshot.service.unwrap());
    assert_eq!(Vec::from_iter(setups.map(|setup| setup.packages.contains("postgis"))), [true, false]);
}

#[test]
fn no_waiting_servo_takes_the_memory_of_a_service_that_is_being_restored() {
    let (mut world, app) = (world(), name::<AppName>("web"));
    snapshot(&mut world, None).unwrap();
    world.apply(CreateApp { name: app.clone() }).unwrap();
    world.build(&app).unwrap();
    world.converge();
    // The three hosts have room for 47 of them.
    let (process, anywhere) = (ProcessName::web(), Some(48));
    world.apply(SetScale { app: app.clone(), process, anywhere, in_site: None, memory: None, cpu: None }).unwrap();
    world.converge();
    start(&mut world, VolumeAction::restore(1, None)).unwrap();
    step(&mut world, TaskStep::Halt).unwrap();
    world.converge();
    world.tick(Duration::from_secs(2));
    world.converge();
    let counts = |world: &World| [&name("db"), &app].map(|app| world.state.servos_of(app).count());
    assert_eq!(counts(&world), [0, 47]);
    step(&mut world, copied()).unwrap();
    world.converge();
    assert_eq!(counts(&world), [1, 47]);
}
