//! A cluster is rebuilt from its backup target. The tests take the steps of the leader themselves.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::volumes::{Disposal, disposal, next_task};
use pontoon_core::operations::rescue::{Circumstances, inventory};
use pontoon_core::operations::{Next, next, steps};
use pontoon_core::{RejectedKind, State};
use pontoon_model::operations::rescue::Inventory;
use pontoon_model::operations::{Author, Stop};
use pontoon_model::*;

use crate::backups::{URL, set_target};
use crate::common::{World, assignment, refused};
use crate::operations::{finish_task, operation, store, volume_tasks};

pub fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

pub fn add_host(world: &mut World, host: &str) {
    world.host(host, "home", MemoryBytes::mib(4096));
    let incarnation = world.state.host(&name(host)).unwrap().incarnation;
    let facts = HostFacts { architecture: Some(name("amd64")), privileged: true, ..HostFacts::default() };
    world.apply(DescribeHost { host: name(host), incarnation, facts }).unwrap();
}

fn step(world: &mut World, app: &str, step: TaskStep) {
    let attempt = world.state.volume_task(&name(app)).unwrap().attempt;
    world.apply(AdvanceVolumeTask { app: name(app), attempt, step }).unwrap();
}

pub fn snapshot(world: &mut World, app: &str) {
    world.tick(Duration::from_secs(1));
    world.apply(StartVolumeTask::new(name(app), VolumeAction::Snapshot)).unwrap();
    let location = Location { place: Place::Storage(URL.into()), path: format!("{app}/{}", world.now.0) };
    let snapshot = VolumeSnapshot::new(world.now, location, 1, Digest::of(b""), ["data".into()].into());
    step(world, app, TaskStep::Stored(snapshot.into()));
}

/// On the host `old`: `shop` without data, `blog` with a volume, and the service `db`. Both have two snapshots.
pub fn before() -> World {
    let mut world = World::with_apps();
    add_host(&mut world, "old");
    set_target(&mut world);
    world.service("db", "old", ServiceSettings::default());
    world.build(&name("shop")).unwrap();
    world.converge();
    world.build_with_volume(&name("blog")).unwrap();
    world.converge();
    ["db", "blog", "db", "blog"].into_iter().for_each(|app| snapshot(&mut world, app));
    world
}

/// The bucket has been copied to another.
pub fn circumstances(world: &World, is_rehearsal: bool) -> Circumstances {
    let target = BackupTarget { url: "s3://copy".into(), ..world.state.backups().unwrap().target.clone() };
    Circumstances { is_rehearsal, target, sites: [name("home")].into(), base_domain: None }
}

/// With the host `host`, and before the operation.
fn rebuilt(host: &str, is_rehearsal: bool) -> World {
    rebuilt_from(before(), host, is_rehearsal)
}

fn rebuilt_from(mut world: World, host: &str, is_rehearsal: bool) -> World {
    let state = world.state.clone().into_next_epoch(None, world.now).into_rescue(&circumstances(&world, is_rehearsal));
    world.restart_from(State::from_records(state.to_records().map(Result::unwrap)).unwrap());
    world.silent.push(name("old"));
    world.tick(Duration::from_secs(9));
    world.converge();
    world.silent.retain(|silent| silent.as_str() != host);
    add_host(&mut world, host);
    let (url, files_at) = ("s3://copy".into(), Some(world.now));
    world.apply(NoteTargetCheck { url, files_at, findings: Default::default(), losses: [].into() }).unwrap();
    world.converge();
    world
}

pub fn running(world: &World) -> Vec<&str> {
    let runs = |app: &&AppName| world.state.servos_of(app).any(|servo| servo.desired.is_run() && servo.status.is_up());
    world.state.apps().map(|app| &app.name).filter(runs).map(AppName::as_str).collect()
}

/// Runs a rescue to its end, in which the restore of `damaged` fails. Returns the apps that ran before each restore, and how it ended.
fn rescue(world: &mut World, damaged: &str) -> (Vec<String>, Option<Stop>) {
    let start = StartOperation { plan: steps::rescue(Author::Cluster), commands: Some(Vec::new()) };
    let Ok(pontoon_core::Reply::Operation(id)) = world.apply(start) else { panic!("no operation") };
    let mut seen = Vec::new();
    for _ in 0..100 {
        world.converge();
        let operation = world.state.operation(id).unwrap().clone();
        if let Some(outcome) = &operation.outcome {
            return (seen, outcome.stop.clone());
        }
        if let Next::Advance(advance) = next(&world.state, &operation, &world.input()) {
            world.apply(AdvanceOperation { operation: id, step: operation.step, advance }).unwrap();
        } else if let Some(task) = next_task(&world.state, world.now) {
            let app = task.app.to_string();
            assert!(matches!(task.action, VolumeAction::Restore { snapshot: 2, .. }), "{task:?}");
            seen.push(format!("{app} after {:?}", running(world)));
            world.apply(task).unwrap();
            step(world, &app, TaskStep::Halt);
            let copied = TaskStep::Copied(["data".into()].into());
            step(world, &app, if app == damaged { TaskStep::Fail("it is damaged".into()) } else { copied });
        }
    }
    panic!("the rescue does not end");
}

#[test]
fn databases_come_back_first_then_volumes_then_the_other_apps() {
    // A new machine often has the name of the lost one.
    for host in ["new", "old"] {
        let mut world = rebuilt(host, false);
        assert_eq!((running(&world), next_task(&world.state, world.now)), (vec![], None));
        let (seen, stop) = rescue(&mut world, "");
        assert_eq!((seen.join(", "), stop), (r#"db after [], blog after ["db"]"#.to_owned(), None));
        assert_eq!(running(&world), ["blog", "db", "shop"]);
    }
}

#[test]
fn a_restore_that_fails_stops_no_other_and_is_the_only_one_to_be_repeated() {
    let mut world = rebuilt("new", false);
    let Some(Stop::Failed { reason, .. }) = rescue(&mut world, "db").1 else { panic!("it has not failed") };
    assert!(reason.starts_with("db has no data: it is damaged") && reason.contains("db restore db"), "{reason}");
    assert_eq!(running(&world), ["blog", "shop"]);
    assert_eq!(rescue(&mut world, ""), (vec![r#"db after ["blog", "shop"]"#.to_owned()], None));
}

#[test]
fn a_rehearsal_has_offline_servos_and_leaves_the_target_alone() {
    let mut world = rebuilt("new", true);
    assert_eq!(rescue(&mut world, "").1, None);
    let servos = assignment(&world.state, &name("new")).servos;
    assert!(servos.len() == 3 && servos.iter().all(|servo| servo.wall.as_ref().is_some_and(|wall| wall.is_offline)));
    assert_eq!(next_task(&world.state, world.now.plus(Duration::from_secs(7 * 86_400))), None);
    let own = format!("{}/file", world.state.backup_writer().folder);
    assert_eq!(
        disposal(&world.state, &Location { place: Place::Storage("s3://copy".into()), path: own }),
        Disposal::Wait
    );
    refused(world.apply(AskBackup {}), RejectedKind::Conflict, "rehearsal");
}

#[test]
fn the_inventory_names_what_is_missing_from_the_target() {
    let world = before();
    let of = |missing: &[u32], has_bundles: bool| -> Inventory {
        let losses =
            BTreeMap::from([(name("blog"), missing.iter().map(|number| (*number, Some(Loss::Files))).collect())]);
        let state = world.state.clone().into_next_epoch(None, world.now);
        inventory(&state, &circumstances(&world, false), &losses, &|_| has_bundles, world.now)
    };
    let whole = of(&[], true);
    let parts = Vec::from_iter(whole.parts.iter().map(|part| (part.name.as_str(), part.data_at.is_some())));
    assert_eq!((parts, whole.gaps.len()), (vec![("blog", true), ("db", true), ("shop", false)], 0));
    assert!(of(&[1], true).gaps.is_empty());
    assert!(of(&[2], true).gaps.concat().starts_with("blog gets older data"));
    assert!(of(&[1, 2], true).gaps.concat().starts_with("blog stays down"));
    for gap in [of(&[2], false).gaps, of(&[1, 2], true).gaps].concat() {
        assert!(gap.contains("pontoon "), "no way to the rest: {gap}");
    }
    assert_eq!(of(&[], false).gaps.iter().filter(|gap| gap.contains("until it is deployed again")).count(), 3);
}

#[test]
fn names_below_the_name_servers_need_no_records_and_the_lost_servers_are_forgotten() {
    let mut world = before();
    world.apply(ChangeSettings { base_domain: "apps.example.org".into() }).unwrap();
    world.apply(ServeZone { is_on: true }).unwrap();
    let lost = ZoneBalancer { addresses: [name("192.0.2.1")].into(), port: 80, is_name_server: true };
    let zone = Zone { name: "apps.example.org".into(), balancers: [(name("old"), lost)].into(), ..Zone::default() };
    world.apply(NoteZone { zone }).unwrap();
    for domain in ["example.org", "my.store.apps.example.org"] {
        world.apply(AddDomain::new(name("shop"), name(domain))).unwrap();
    }
    let (state, circumstances) = (world.state.clone().into_next_epoch(None, world.now), circumstances(&world, false));
    let found = inventory(&state, &circumstances, &[].into(), &|_| true, world.now);
    assert_eq!(Vec::from_iter(found.host_names), ["example.org"]);
    assert_eq!(state.into_rescue(&circumstances).edge().zone().unwrap().name_servers().count(), 0);
}

/// Rescues `world` with `blog` in the trash, and takes that out. Returns how that has ended; no time passes.
fn undelete_after_rescue(mut world: World, host: &str, is_rehearsal: bool) -> (World, Option<Stop>) {
    world.apply(DestroyApp { name: name("blog") }).unwrap();
    world.converge();
    let mut world = rebuilt_from(world, host, is_rehearsal);
    assert_eq!(rescue(&mut world, "").1, None);
    let deletion = world.state.trash().next().unwrap().clone();
    let commands = vec![Undelete::new(deletion.id).into()];
    let plan = steps::undelete(&world.state.after(&commands).unwrap(), &deletion, vec![name("blog")], Author::Cluster);
    let id = store(&mut world, plan, Some(commands));
    for _ in 0..20 {
        world.converge();
        volume_tasks(&world).iter().for_each(|(app, task)| finish_task(&mut world, app, task));
        let row = operation(&world, id);
        if let Some(outcome) = row.outcome {
            return (world, outcome.stop);
        }
        if let Next::Advance(advance) = next(&world.state, &row, &world.input()) {
            world.apply(AdvanceOperation { operation: id, step: row.step, advance }).unwrap();
        }
    }
    panic!("it is stuck: {:?}", next(&world.state, &operation(&world, id), &world.input()));
}

#[test]
fn an_app_that_was_in_the_trash_of_the_lost_cluster_gets_its_data_from_the_target() {
    for (host, is_rehearsal) in [("new", true), ("new", false), ("old", false)] {
        let (world, stop) = undelete_after_rescue(before(), host, is_rehearsal);
        assert_eq!((stop, running(&world)), (None, vec!["blog", "db", "shop"]));
        let last = world.state.copies_of(&name("blog")).unwrap().ended.last().unwrap();
        assert!(matches!(last.action, VolumeAction::Restore { snapshot: 2, .. }), "{last:?}");
    }
}

#[test]
fn an_app_from_that_trash_without_a_backup_fails_at_once_and_says_what_to_do() {
    let mut world = World::with_apps();
    add_host(&mut world, "old");
    set_target(&mut world);
    world.build_with_volume(&name("blog")).unwrap();
    world.converge();
    let (mut world, Some(Stop::Failed { reason, .. })) = undelete_after_rescue(world, "new", false) else {
        panic!("it runs")
    };
    assert!(reason.starts_with("blog has no data") && reason.contains("volume remove data --app blog"), "{reason}");
    world.apply(RemoveVolume { app: name("blog"), volume: "data".into() }).unwrap();
    world.converge();
    assert_eq!(running(&world), ["blog"]);
}
