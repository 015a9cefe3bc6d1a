//! What a rescue would bring back, and what stays restorable, when the backup target is set, changed or turned off.

use pontoon_core::data::{readiness, restorable};
use pontoon_model::Readiness::{Copying, Excluded, Missing, Pending, Stored};

use super::*;

const OTHER: &str = "s3://other/home";
const SECOND: Duration = Duration::from_secs(1);

/// With all that the leader does at once: the check, a backup and the latest state.
fn set_target(world: &mut World, url: &str) {
    world.tick(SECOND);
    let target = BackupTarget { url: url.into(), bundles: true, ..backups::target() };
    world.apply(SetBackups { target: Some(target) }).unwrap();
    let (findings, losses) = Default::default();
    world.apply(NoteTargetCheck { url: url.into(), files_at: Some(world.now), findings, losses }).unwrap();
    let stored = StoredBackup { name: "home.backup".into(), at: world.now, size: 1 };
    world.apply(NoteBackup { stored: Some(stored), trouble: None }).unwrap();
    store_state(world, true);
}

fn store_state(world: &mut World, has_bundles: bool) {
    let since = world.state.backups().unwrap().progress.since;
    let stored = Some(readiness::stored_state(&world.state, &|_| has_bundles));
    world.apply(NoteStoredState { since, stored }).unwrap();
}

fn part(world: &World, kind: RescuePartKind) -> RescuePart {
    readiness::parts(&world.state, &[].into(), world.now).into_iter().find(|part| part.kind == kind).unwrap()
}

fn database(world: &World) -> RescuePart {
    part(world, RescuePartKind::Database)
}

fn archive_to_best_place(world: &mut World) {
    let place = wal_archive::chunk_place(&world.state, world.state.volumes_of(&name("db")).unwrap());
    advance(world, ArchiveStep::BeginSeries { history: open(world).id, place }).unwrap();
    append(world, 5);
}

fn start_due_snapshot(world: &mut World) {
    world.tick(5 * SECOND);
    let task = volumes::next_task(&world.state, world.now).expect("a snapshot is due");
    assert_eq!(task.action, VolumeAction::Snapshot);
    world.apply(task).unwrap();
}

fn take_due_base(world: &mut World) {
    start_due_snapshot(world);
    let place = volumes::snapshot_place(&world.state, world.state.volumes_of(&name("db")).unwrap());
    finish_base_in(world, place);
    archive_to_best_place(world);
}

/// Its first base backup and its WAL are on the host `c`.
fn with_backup_on_host() -> World {
    let mut world = world();
    begin_series(&mut world, "c");
    first_base(&mut world);
    append(&mut world, 5);
    world
}

fn with_backup_in_target() -> World {
    let mut world = with_backup_on_host();
    set_target(&mut world, backups::URL);
    archive_to_best_place(&mut world);
    take_due_base(&mut world);
    store_state(&mut world, true);
    world
}

fn shown(world: &World) -> Vec<RestorableRange> {
    restorable::copies(&world.state, &name("db")).restorable().collect()
}

#[test]
fn a_database_that_is_older_than_the_target_is_a_problem_until_a_rescue_would_find_it() {
    let mut world = with_backup_on_host();
    assert_eq!(readiness::parts(&world.state, &[].into(), world.now), []);
    set_target(&mut world, backups::URL);
    archive_to_best_place(&mut world);
    assert_eq!((database(&world).state, database(&world).data_at), (Copying, None), "WAL alone restores nothing");

    take_due_base(&mut world);
    assert_eq!((database(&world).state, database(&world).data_at), (Pending, None), "no stored state lists it");
    assert!(readiness::is_stored_state_behind(&world.state));
    store_state(&mut world, true);
    let until = open(&world).until;
    append(&mut world, 5);
    assert_eq!((database(&world).state, database(&world).data_at), (Stored, Some(until)));
    assert!(!readiness::is_stored_state_behind(&world.state));
    assert_eq!(volumes::next_task(&world.state, world.now), None);
}

#[test]
fn a_failed_copy_needs_a_person_and_is_tried_again_when_the_target_is_set() {
    let mut world = with_backup_on_host();
    set_target(&mut world, backups::URL);
    start_due_snapshot(&mut world);
    step(&mut world, TaskStep::Fail("the bucket is full".into()));
    let failed = database(&world);
    assert_eq!(failed.state, Missing);
    assert!(failed.explanation().contains("the bucket is full; fix that, then run `pontoon db backup db`"));
    world.tick(5 * SECOND);
    assert_eq!(volumes::next_task(&world.state, world.now), None);

    set_target(&mut world, OTHER);
    start_due_snapshot(&mut world);
    set_target(&mut world, backups::URL);
    assert_eq!(copies(&world).task, None, "it was on its way to the former target");
}

#[test]
fn a_volume_goes_to_a_new_target_at_once_and_a_later_one_is_no_problem_at_first() {
    let with_volume = |world: &mut World| {
        world.tick(SECOND);
        world.build_with_volume(&name("blog")).unwrap();
        world.converge();
    };
    let mut older = World::with_apps();
    crate::rescue::add_host(&mut older, "a");
    let mut newer = World::with_apps();
    crate::rescue::add_host(&mut newer, "a");

    with_volume(&mut older);
    set_target(&mut older, backups::URL);
    assert_eq!(part(&older, RescuePartKind::Volumes).state, Copying);
    start_due_snapshot(&mut older);

    set_target(&mut newer, backups::URL);
    with_volume(&mut newer);
    let states = |world: &World| [RescuePartKind::Volumes, RescuePartKind::Build].map(|kind| part(world, kind).state);
    store_state(&mut newer, false);
    assert_eq!(states(&newer), [Pending; 2]);
    newer.tick(Duration::from_mins(31));
    assert_eq!(states(&newer), [Copying; 2]);
    backups::set_target(&mut newer);
    assert_eq!(part(&newer, RescuePartKind::Build).state, Excluded);
}

#[test]
fn a_copy_that_is_lost_or_too_old_is_a_problem_again() {
    let mut world = with_backup_in_target();
    world.now = world.now.plus(Duration::from_hours(50));
    assert!(database(&world).state.is_problem() && database(&world).explanation().contains("50 h old"));

    let mut world = with_backup_in_target();
    world.apply(NoteLosses { losses: [(name("db"), [(2, Some(Loss::Files))].into())].into() }).unwrap();
    assert_eq!((database(&world).state, database(&world).data_at), (Copying, None));
}

#[test]
fn the_state_and_the_kit_are_parts_of_the_answer() {
    let mut world = with_backup_in_target();
    let states = |world: &World| [RescuePartKind::State, RescuePartKind::Kit].map(|kind| part(world, kind).state);
    assert_eq!(states(&world), [Stored, Missing]);
    world.apply(ConfirmRecoveryKit {}).unwrap();
    world.apply(NoteLatestBackup { error: Some("the key has expired".into()) }).unwrap();
    assert_eq!(states(&world), [Missing, Stored]);
}

#[test]
fn times_in_a_former_target_are_named_beforehand_and_are_not_restorable_until_it_returns() {
    let mut world = with_backup_in_target();
    let (before, left) = (shown(&world), restorable::only_in_target(&world.state));
    let on_hosts = before[0].from.plus(5 * SECOND);
    let (app, snapshots, until) = (name("db"), vec![2], before[1].until);
    assert_eq!(left, [TargetHistory { app, in_trash: false, snapshots, from: on_hosts, until, has_wal: true }]);

    set_target(&mut world, OTHER);
    assert_eq!(shown(&world), [RestorableRange { until: on_hosts, is_open: false, ..before[0] }]);
    assert_eq!(database(&world).state, Copying);
    let at =
        |snapshot| VolumeAction::Restore { snapshot, to: None, until: Some(RecoveryTarget::Time(until)), from: None };
    refused(start(&mut world, "db", at(2)), RejectedKind::Conflict, "is no longer the backup target");
    refused(start(&mut world, "db", at(1)), RejectedKind::Conflict, "ends before that time");

    set_target(&mut world, backups::URL);
    assert_eq!(shown(&world), before);
}

#[test]
fn backups_under_a_forgotten_passphrase_do_not_count_when_the_same_target_is_set_again() {
    let mut world = with_backup_in_target();
    world.apply(SetBackups { target: None }).unwrap();
    set_target(&mut world, backups::URL);
    assert_eq!((database(&world).state, database(&world).data_at), (Copying, None));
    assert!(restorable::obstacles(&world.state, &name("db"))[&2].contains("passphrase"));
    take_due_base(&mut world);
    store_state(&mut world, true);
    assert_eq!(database(&world).state, Stored);
}

#[test]
fn copies_that_return_from_the_trash_count_as_stored_only_after_a_check() {
    let mut world = with_backup_on_host();
    set_target(&mut world, OTHER);
    take_due_base(&mut world);
    store_state(&mut world, true);
    assert_eq!(database(&world).state, Stored);
    world.apply(PruneVolumes { app: name("db"), snapshots: true }).unwrap();
    world.apply(Undelete::new(DeletionId(1))).unwrap();
    assert!(world.state.backups().unwrap().check.is_due(world.now));
    assert_ne!(database(&world).state, Stored);
}

#[test]
fn a_restored_database_is_not_stored_since_a_rescue_would_undo_the_restore() {
    let mut world = with_backup_in_target();
    assert_eq!(database(&world).state, Stored);
    world.tick(SECOND);
    let newest = copies(&world).snapshots.last().unwrap().number;
    restore(&mut world, newest);
    assert_eq!(database(&world).state, Pending);
}
