//! Imports into Valkey, and changes of PostgreSQL's version.

use pontoon_core::operations::data_rollback::{Choice, DataRollback};
use pontoon_core::operations::{Next, import, next, steps};
use pontoon_model::operations::{Author, ImportSource, Operation, Step, StepResult, Stop};

use super::*;
use crate::common::assignment;
use crate::operations::{finish_task, operation, store, volume_tasks};

fn db() -> AppName {
    name("db")
}

/// `db` has 2G, on the host `a`.
fn built_in(level: u32, kind: &str, revision: u32) -> World {
    let mut world = crate::replica::cluster_at(level, &["a/east", "b/west", "c/north"]);
    for host in Vec::from_iter(world.state.hosts().cloned()) {
        let facts = HostFacts { level, ..host.facts.clone() };
        world.apply(DescribeHost { host: host.name.clone(), incarnation: host.incarnation, facts }).unwrap();
    }
    world.apply(CreateApp { name: db() }).unwrap();
    world.apply(PlaceVolumes { app: db(), host: name("a") }).unwrap();
    let supports = [Capability::WalArchive, Capability::Replicas].into_iter().filter(|_| kind == "postgres").collect();
    let size = Size { memory: MemoryBytes::mib(2048), ..Size::default() };
    let (kind, connect, revision) = (kind.into(), Some("connect".into()), Some(revision));
    let settings = ReleaseSettings {
        runtime: Some(Runtime::new("procfile-13", &["postgresql-17".into()])),
        volumes: [("data".into(), VolumeSettings { path: "/data".into(), ..Default::default() })].into(),
        service: Some(ServiceSettings { kind, connect, revision, supports, ..Default::default() }),
        initial_scale: [(name("server"), Scale { count: Count::anywhere(1), size })].into(),
        in_place: Some(true),
        ..Default::default()
    };
    let mut build = crate::operations::source(&db(), settings);
    build.processes = [(name("server"), Process { command: "serve".into() })].into();
    world.apply(build).unwrap();
    world.settle();
    let Build { host, id, source, .. } = crate::operations::running_builds(&world).remove(0);
    let outcome = BuildOutcome::Succeeded { bundle: source };
    world.apply(ReportBuild { host: host.unwrap(), build: id, outcome }).unwrap();
    world.converge();
    world
}

/// Plays the leader until the operation has ended. The one-off of an import exits with `code`.
fn run_import(world: &mut World, code: i32) -> (Operation, ServoSpec) {
    let id = store(world, steps::import(&world.state, &db(), ImportSource::Dump, true, Author::Cluster), None);
    let mut loader = None;
    for _ in 0..30 {
        let row = operation(world, id);
        if row.outcome.is_some() {
            return (row, loader.unwrap());
        }
        if let Next::Advance(advance) = next(&world.state, &row, &world.input()) {
            world.apply(AdvanceOperation { operation: id, step: row.step, advance }).unwrap();
        } else if let Some(servo) = row.current_begun().and_then(|begun| begun.servo) {
            loader = assignment(&world.state, &name("a")).servos.into_iter().find(|spec| spec.id == servo);
            world.report(servo, ServoStatus::exited(Exit { code, reason: "exited".into(), last_lines: Vec::new() }));
        } else {
            volume_tasks(world).iter().for_each(|(owner, task)| finish_task(world, owner, task));
            world.converge();
        }
    }
    panic!("it is stuck: {:?}", next(&world.state, &operation(world, id), &world.input()));
}

fn folders(world: &World) -> std::collections::BTreeMap<String, String> {
    world.state.volumes_of(&db()).unwrap().folders()
}

#[test]
fn an_import_into_valkey_keeps_the_files_of_the_stopped_server() {
    let mut world = built_in(level::NEWEST, "valkey", ServiceSettings::REVISION);
    let before = folders(&world);
    let (ended, loader) = run_import(&mut world, 0);
    assert_eq!((&ended.outcome.as_ref().unwrap().stop, import::warning(&world.state, &ended)), (&None, None));
    assert_eq!(loader.size.memory, MemoryBytes::mib(2048));
    assert_eq!(loader.volumes[&loader.env["PONTOON_NEW_VOLUME"]].folder, folders(&world)["data"]);
    assert_eq!(ended.begun[2].result, Some(StepResult::Replaced(2)));
    assert_eq!(world.state.replaced_volumes(&db(), 2).unwrap().folders, before);
}

#[test]
fn a_failed_import_into_valkey_leaves_no_files() {
    let mut world = built_in(level::NEWEST, "valkey", ServiceSettings::REVISION);
    let before = folders(&world);
    let (ended, loader) = run_import(&mut world, 1);
    assert_eq!(folders(&world), before);
    let new = copies(&world).leftovers.into_iter().find(|one| one.location.path == loader.volumes["/new"].folder);
    assert_eq!(new.unwrap().delete_at, Some(ended.outcome.unwrap().at));
}

#[test]
fn old_scripts_are_updated_first_and_an_old_level_says_what_it_loses() {
    let state = built_in(level::NEWEST, "valkey", 1).state;
    let plan = steps::import(&state, &db(), ImportSource::Dump, false, Author::Cluster);
    assert!(matches!(plan.steps[..], [Step::Update { .. }, Step::Import { .. }]), "{plan:?}");

    let mut world = built_in(pontoon_core::level::OLDEST, "valkey", 1);
    let (ended, _) = run_import(&mut world, TransferCommand::OUT_OF_MEMORY.into());
    assert!(import::warning(&world.state, &ended).unwrap().contains("is lost"));
    let stop = ended.outcome.unwrap().stop;
    assert!(matches!(&stop, Some(Stop::Failed { reason, .. }) if !reason.contains("pontoon scale")), "{stop:?}");
}

#[test]
fn an_upgrade_with_replicas_needs_the_scripts_that_look_for_unlogged_tables() {
    for revision in [1, ServiceSettings::REVISION] {
        let mut world = built_in(level::NEWEST, "postgres", revision);
        let upgrade =
            |world: &World| steps::upgrade_service(&world.state, &db(), PostgresVersion(18), false, Author::Cluster);
        upgrade(&world).unwrap();
        world.apply(SetReplicated::new(db(), Some(Layout::Two))).unwrap();
        assert_eq!(upgrade(&world).is_err_and(|why| why.message.contains("unlogged")), revision == 1);
    }
}

fn upgrade(world: &mut World) {
    let action = VolumeAction::Upgrade { version: PostgresVersion(18), is_rehearsal: false, generation: 0 };
    start(world, "db", action).unwrap();
    volume_tasks(world).iter().for_each(|(owner, task)| finish_task(world, owner, task));
}

fn from_18_to_17() -> Downgrade {
    Downgrade { service: db(), from: PostgresVersion(18), to: PostgresVersion(17) }
}

#[test]
fn a_restore_across_an_upgrade_is_known_before_and_after() {
    let mut world = built_in(level::NEWEST, "postgres", ServiceSettings::REVISION);
    world.observed.is_forecast = true;
    begin(&mut world).unwrap();
    first_base(&mut world);
    super::data_rollback::migrate_twice(&mut world);
    begin_series(&mut world, "b");
    append(&mut world, 1);
    let foreseen = |world: &World| {
        DataRollback::chosen(&world.state, &name("shop"), None, Choice::Only).unwrap().downgrades(&world.state)
    };
    assert_eq!(foreseen(&world), []);
    upgrade(&mut world);
    assert_eq!(foreseen(&world), [from_18_to_17()]);
    assert!(world.state.past_downgrades(&db()).is_empty());

    restore(&mut world, 1);
    let task = copies(&world).ended.last().unwrap().id;
    let versions = [(1, 17), (2, 17), (3, 18)].map(|(number, version)| (number, PostgresVersion(version)));
    assert_eq!(world.state.versions_of_backups(&db()), versions.into());
    restore(&mut world, 3);
    assert_eq!(world.state.past_downgrades(&db()), [(task, from_18_to_17())].into());
}

#[test]
fn a_volume_from_the_trash_names_its_older_version() {
    let mut world = built_in(level::NEWEST, "postgres", ServiceSettings::REVISION);
    let scale_to = |world: &mut World, count| {
        let (in_site, memory, cpu) = Default::default();
        world
            .apply(SetScale { app: db(), process: name("server"), anywhere: Some(count), in_site, memory, cpu })
            .unwrap();
        world.converge();
    };
    scale_to(&mut world, 0);
    world.apply(RemoveVolume { app: db(), volume: "data".into() }).unwrap();
    let id = world.state.trash().next_back().unwrap().id;
    scale_to(&mut world, 1);
    upgrade(&mut world);
    scale_to(&mut world, 0);
    assert_eq!(world.state.downgrade_by_restore(id), Some(from_18_to_17()));
    assert!(world.state.preview_undelete(&Undelete::new(id)).unwrap().contains(&from_18_to_17().as_result()));
}
