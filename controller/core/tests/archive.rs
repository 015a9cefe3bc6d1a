//! The WAL archive of a service. The tests take the steps of the leader themselves.

mod data_rollback;
mod replaced;
mod target;
mod transfers;

use std::ops::Range;
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::{recovery, volumes, wal_archive};
use pontoon_core::{Outcome, RejectedKind, level};
use pontoon_model::*;

use crate::backups;
use crate::common::{World, refused};

fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

/// The hosts `a`, `b` and `c`, and the service `db` on `a`, which keeps two backups and has begun its archive.
fn world() -> World {
    world_at(level::NEWEST)
}

fn world_at(level: u32) -> World {
    let mut world = hosts_at(level);
    service(&mut world, "db", &[Capability::WalArchive]);
    begin(&mut world).unwrap();
    world
}

pub(crate) fn hosts_at(level: u32) -> World {
    let mut world = World::new();
    (2..=level).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    for host in ["a", "b", "c"] {
        world.host(host, "east", MemoryBytes::mib(4096));
        let incarnation = world.state.host(&name(host)).unwrap().incarnation;
        let facts = HostFacts { architecture: Some(name("amd64")), privileged: true, ..HostFacts::default() };
        world.apply(DescribeHost { host: name(host), incarnation, facts }).unwrap();
    }
    world
}

fn service(world: &mut World, app: &str, supports: &[Capability]) {
    world.service(app, "a", ServiceSettings { supports: supports.iter().copied().collect(), ..Default::default() });
}

fn copies(world: &World) -> Copies {
    world.state.copies_of(&name("db")).cloned().unwrap_or_default()
}

fn open(world: &World) -> WalHistory {
    copies(world).archive.open().unwrap().clone()
}

fn advance(world: &mut World, step: ArchiveStep) -> Outcome {
    world.apply(AdvanceWalArchive { app: name("db"), step })
}

fn beginning(world: &World) -> ArchiveStep {
    let (server, after) =
        (world.state.server_of(&name("db")).unwrap().id, copies(world).archive.open().map(|open| open.id));
    ArchiveStep::Begin { server, after, position: ArchivePosition { system: 1, timeline: 1, lsn: 0 } }
}

fn begin(world: &mut World) -> Outcome {
    advance(world, beginning(world))
}

fn begin_series(world: &mut World, host: &str) {
    advance(world, ArchiveStep::BeginSeries { history: open(world).id, place: Place::Host(name(host)) }).unwrap();
}

fn next_chunk(world: &World) -> ArchiveStep {
    let WalHistory { end: from, series, .. } = open(world);
    let chunk = ChunkHeader { at: world.input().now, from, to: ArchivePosition { lsn: from.lsn + 1, ..from } };
    ArchiveStep::Append { series: series.last().unwrap().id, chunk }
}

fn append(world: &mut World, count: usize) {
    for _ in 0..count {
        world.tick(Duration::from_secs(1));
        advance(world, next_chunk(world)).unwrap();
    }
}

fn start(world: &mut World, app: &str, action: VolumeAction) -> Outcome {
    world.apply(StartVolumeTask::new(name(app), action))
}

fn step(world: &mut World, step: TaskStep) {
    world.apply(AdvanceVolumeTask { app: name("db"), attempt: copies(world).task.unwrap().attempt, step }).unwrap();
}

fn finish_base(world: &mut World) {
    finish_base_in(world, Place::Host(name("c")));
}

fn finish_base_in(world: &mut World, place: Place) {
    let (at, open) = (world.input().now, open(world));
    let base = BaseBackup {
        finished_at: at,
        wal: Some(WalStart { history: open.id, chunk: open.next_chunk }),
        reason: BaseReason::Regular,
    };
    let location = Location { place, path: format!("db/_snapshot.{}", world.state.index()) };
    let (digest, volumes, dump_of) = (Digest::of(b""), ["data".into()].into(), Some("postgres".into()));
    let snapshot =
        VolumeSnapshot { dump_of, base: Some(base), ..VolumeSnapshot::new(at, location, 1, digest, volumes) };
    step(world, TaskStep::Stored(snapshot.into()));
}

fn base(world: &mut World) {
    start(world, "db", VolumeAction::Snapshot).unwrap();
    finish_base(world);
}

fn first_base(world: &mut World) {
    advance(world, ArchiveStep::TakeFirstBase).unwrap();
    finish_base(world);
}

fn restore(world: &mut World, snapshot: u32) {
    start(world, "db", VolumeAction::restore(snapshot, None)).unwrap();
    step(world, TaskStep::Halt);
    world.converge();
    step(world, TaskStep::Copied(["data".into()].into()));
    world.converge();
}

fn expired(world: &World) -> Vec<Range<u64>> {
    wal_archive::expired(&world.state, &name("db")).into_iter().map(|(_, chunks)| chunks).collect()
}

fn delete_expired(world: &mut World) {
    let state = world.state.clone();
    for (series, chunks) in wal_archive::expired(&state, &name("db")) {
        advance(world, ArchiveStep::Deleted { series: series.id, before: chunks.end }).unwrap();
    }
}

fn later(world: &World, seconds: u64) -> Timestamp {
    world.input().now.plus(Duration::from_secs(seconds))
}

#[test]
fn a_history_grows_only_by_the_chunk_that_continues_it() {
    let mut world = world();
    begin_series(&mut world, "b");
    let first = next_chunk(&world);
    advance(&mut world, first.clone()).unwrap();
    refused(advance(&mut world, first), RejectedKind::Conflict, "has changed");
    let of_former_leader = next_chunk(&world);
    begin_series(&mut world, "b");
    refused(advance(&mut world, of_former_leader), RejectedKind::Conflict, "has changed");
    let size = |world: &World| wire::encode(&CopiesRow { app: name("db"), copies: copies(world) }).unwrap().len();
    let before = size(&world);
    append(&mut world, 300);
    assert_eq!(open(&world).next_chunk, 301);
    assert!(size(&world) < before + 20, "the state does not grow with the chunks");
}

#[test]
fn a_restore_ends_the_history_and_the_replaced_server_adds_nothing() {
    let mut world = world();
    base(&mut world);
    begin_series(&mut world, "b");
    append(&mut world, 2);
    let (chunk, server) = (next_chunk(&world), world.state.server_of(&name("db")).unwrap().id);
    restore(&mut world, 1);
    refused(advance(&mut world, chunk), RejectedKind::Conflict, "has changed");
    let stale =
        ArchiveStep::Begin { server, after: None, position: ArchivePosition { system: 1, timeline: 1, lsn: 2 } };
    refused(advance(&mut world, stale), RejectedKind::Conflict, "has changed");
    begin(&mut world).unwrap();
    assert!(!open(&world).follows_gap);
    let range = copies(&world).restorable().next().unwrap();
    assert!(!range.is_open && range.until > range.from && expired(&world).is_empty(), "{range:?}");
}

#[test]
fn wal_is_deleted_once_no_base_backup_needs_it() {
    let mut world = world();
    begin_series(&mut world, "b");
    for _ in 0..2 {
        base(&mut world);
        append(&mut world, 3);
    }
    assert_eq!(expired(&world), []);
    world.tick(Duration::from_hours(48));
    let scheduled = StartVolumeTask { scheduled: true, ..StartVolumeTask::new(name("db"), VolumeAction::Snapshot) };
    world.apply(scheduled).unwrap();
    finish_base(&mut world);
    assert_eq!(expired(&world), [Range { start: 0, end: 3 }]);
    service(&mut world, "copy", &[Capability::WalArchive]);
    let from = Some(name("db"));
    start(&mut world, "copy", VolumeAction::Restore { snapshot: 2, to: None, until: Some(RecoveryTarget::Now), from })
        .unwrap();
    assert_eq!(expired(&world), [], "another service reads the archive");
    world.apply(DestroyApp { name: name("copy") }).unwrap();
    delete_expired(&mut world);
    assert_eq!(expired(&world), []);

    world.apply(DestroyApp { name: name("db") }).unwrap();
    assert_eq!((copies(&world).restorable().count(), expired(&world)), (2, vec![]));
    world.apply(PruneVolumes { app: name("db"), snapshots: true }).unwrap();
    assert_eq!(expired(&world), [], "it is in the trash");
    let deletion = world.state.trash().next_back().unwrap().id;
    world.apply(Purge { deletion, reason: PurgeReason::OnController }).unwrap();
    assert_eq!(expired(&world), [Range { start: 3, end: 7 }], "with what an interrupted upload may have left");
    delete_expired(&mut world);
    assert_eq!(copies(&world).archive, WalArchive::default());
}

#[test]
fn the_first_base_backup_comes_soon_is_retried_and_gives_way() {
    let mut world = world();
    let is_due =
        |world: &World, seconds| wal_archive::is_first_base_due(&world.state, &name("db"), later(world, seconds));
    assert!(!is_due(&world, 0) && is_due(&world, 15));
    assert_eq!(volumes::next_task(&world.state, later(&world, 7200)), None);
    advance(&mut world, ArchiveStep::TakeFirstBase).unwrap();
    step(&mut world, TaskStep::Fail("why".into()));
    assert!(!is_due(&world, 19) && is_due(&world, 20));

    advance(&mut world, ArchiveStep::TakeFirstBase).unwrap();
    step(&mut world, TaskStep::Reserve(vec![Location::on(&name("c"), "db/_snapshot.1".into())]));
    start(&mut world, "db", VolumeAction::Snapshot).unwrap();
    assert_eq!(copies(&world).leftovers.len(), 1);
    refused(start(&mut world, "db", VolumeAction::Snapshot), RejectedKind::Conflict, "busy");
    finish_base(&mut world);
    assert!(!is_due(&world, 3600) && copies(&world).snapshots[0].reason() == BaseReason::Regular);
}

#[test]
fn after_a_gap_a_base_backup_follows_when_archiving_works_again() {
    let mut world = world();
    base(&mut world);
    advance(&mut world, ArchiveStep::Fail("unreachable".into())).unwrap();
    for _ in 0..3 {
        begin(&mut world).unwrap();
    }
    assert!(open(&world).follows_gap && copies(&world).archive.histories.len() == 2);
    assert!(!wal_archive::is_first_base_due(&world.state, &name("db"), later(&world, 60)));
    begin_series(&mut world, "b");
    append(&mut world, 1);
    assert!(wal_archive::is_first_base_due(&world.state, &name("db"), later(&world, 60)));
}

#[test]
fn first_base_backups_push_out_no_regular_one() {
    let mut world = world();
    let kept = |world: &World| -> Vec<_> {
        copies(world).snapshots.iter().map(|snapshot| (snapshot.number, snapshot.reason())).collect()
    };
    base(&mut world);
    base(&mut world);
    world.apply(DestroyApp { name: name("db") }).unwrap();
    world.tick(Duration::from_secs(1));
    service(&mut world, "db", &[Capability::WalArchive]);
    begin(&mut world).unwrap();
    first_base(&mut world);
    use BaseReason::*;
    assert_eq!(kept(&world), [(1, Regular), (2, Regular), (3, NewService)]);
    for _ in 0..3 {
        // Until then, one that is pushed out stays.
        world.tick(Deletion::KEPT);
        restore(&mut world, 1);
        begin(&mut world).unwrap();
        first_base(&mut world);
    }
    assert_eq!(kept(&world), [(1, Regular), (2, Regular), (7, NewHistory), (9, NewHistory)]);
    base(&mut world);
    base(&mut world);
    // Those on request count only then.
    world.tick(Deletion::KEPT);
    base(&mut world);
    assert_eq!(kept(&world), [(10, Regular), (11, Regular), (12, Regular)]);
}

#[test]
fn a_time_outside_the_archive_and_a_service_that_cannot_load_it_are_refused() {
    let mut world = world();
    world.tick(Duration::from_secs(1));
    base(&mut world);
    let range = copies(&world).restorable().next().unwrap();
    let to =
        |time| VolumeAction::Restore { snapshot: 1, to: None, until: Some(RecoveryTarget::Time(time)), from: None };
    world.tick(Duration::from_secs(1));
    let (now, future) = (world.input().now, later(&world, 60));
    refused(start(&mut world, "db", to(Timestamp(range.from.0 - 1))), RejectedKind::Conflict, "made after that time");
    refused(start(&mut world, "db", to(future)), RejectedKind::Conflict, "in the future");
    assert!(world.state.checked_action(&name("db"), &to(now)).is_ok(), "the running server has the rest");
    begin(&mut world).unwrap();
    refused(start(&mut world, "db", to(now)), RejectedKind::Conflict, "ends before that time");

    service(&mut world, "old", &[]);
    let copy = VolumeAction::Restore { snapshot: 1, to: None, until: None, from: Some(name("db")) };
    refused(start(&mut world, "old", copy), RejectedKind::Conflict, "pontoon db update old");
}

#[test]
fn chunks_stay_on_their_host_and_its_loss_brings_a_new_base_backup() {
    let mut world = world();
    let place = |world: &World| wal_archive::chunk_place(&world.state, world.state.volumes_of(&name("db")).unwrap());
    begin_series(&mut world, "c");
    base(&mut world);
    assert_eq!(place(&world), Place::Host(name("c")));
    begin_series(&mut world, "b");
    append(&mut world, 1);
    let due = |world: &World| volumes::next_task(&world.state, later(world, 10)).map(|task| task.action);
    assert_eq!(due(&world), None);
    world.silent.push(name("b"));
    world.tick(Duration::from_secs(9));
    world.converge();
    assert_eq!((place(&world), due(&world)), (Place::Host(name("c")), Some(VolumeAction::Snapshot)));
}

#[test]
fn what_is_missing_from_the_target_is_not_restorable_and_is_replaced() {
    let mut world = world();
    backups::set_target(&mut world);
    begin_series(&mut world, "c");
    start(&mut world, "db", VolumeAction::Snapshot).unwrap();
    finish_base(&mut world);
    append(&mut world, 5);
    let whole = copies(&world).restorable().next().unwrap();
    let note = |world: &mut World, loss| {
        let (url, losses) = (backups::URL.into(), [(name("db"), [(1, loss)].into())].into());
        world.apply(NoteTargetCheck { url, files_at: Some(world.now), findings: Default::default(), losses }).unwrap();
        copies(world).restorable().next()
    };
    let restore = |until| VolumeAction::Restore { snapshot: 1, to: None, until, from: None };

    let hole = whole.from.plus(Duration::from_secs(2));
    assert_eq!(
        note(&mut world, Some(Loss::WalAfter(hole))),
        Some(RestorableRange { until: hole, is_open: false, ..whole })
    );
    let beyond = restore(Some(RecoveryTarget::Time(whole.until)));
    refused(start(&mut world, "db", beyond), RejectedKind::Conflict, "ends before that time");
    assert_eq!(note(&mut world, Some(Loss::Files)), None);
    refused(start(&mut world, "db", restore(None)), RejectedKind::Conflict, "snapshot 1 of db is missing from");
    assert_eq!(volumes::next_task(&world.state, world.now).map(|task| task.action), Some(VolumeAction::Snapshot));
    assert_eq!(note(&mut world, None), Some(whole), "its drive is mounted again");
}

#[test]
fn a_state_that_has_gone_back_in_time_does_not_know_the_latest_commit() {
    let mut world = world();
    begin_series(&mut world, "c");
    start(&mut world, "db", VolumeAction::Snapshot).unwrap();
    finish_base(&mut world);
    append(&mut world, 5);
    let known = copies(&world).restorable().next().unwrap().until;
    world.apply(NoteNewerPlace { place: Place::Host(name("c")) }).unwrap();

    let restore = |until| VolumeAction::Restore { snapshot: 1, to: None, until: Some(until), from: None };
    refused(start(&mut world, "db", restore(RecoveryTarget::Latest)), RejectedKind::Conflict, "gone back in time");
    start(&mut world, "db", restore(RecoveryTarget::Time(known))).unwrap();
}

#[test]
fn advice_names_the_archive_and_not_only_its_base_backup() {
    let mut world = world();
    begin_series(&mut world, "c");
    start(&mut world, "db", VolumeAction::Snapshot).unwrap();
    finish_base(&mut world);
    append(&mut world, 2);
    let latest = "`pontoon db restore db --latest`";
    assert!(recovery::advice(&world.state, &name("db")).text.contains(latest));
    crate::replica::lose(&mut world, "a");
    refused(start(&mut world, "db", VolumeAction::Snapshot), RejectedKind::Conflict, latest);
    let failover = VolumeAction::UseReplica { how: Takeover::Forced, synced_at: None };
    refused(start(&mut world, "db", failover), RejectedKind::Conflict, latest);
}

#[test]
fn the_files_of_postgresql_keep_to_their_architecture_unless_a_host_is_named() {
    let mut world = world();
    start(&mut world, "db", VolumeAction::Snapshot).unwrap();
    finish_base(&mut world);
    assert_eq!(copies(&world).snapshots[0].architecture, Some(name("amd64")));
    let becomes_arm = |world: &mut World, host: &str| {
        let incarnation = world.state.host(&name(host)).unwrap().incarnation;
        let facts = HostFacts { architecture: Some(name("arm64")), privileged: true, ..HostFacts::default() };
        world.apply(DescribeHost { host: name(host), incarnation, facts }).unwrap();
    };
    let checked = |world: &World, action| world.state.checked_action(&name("db"), &action);
    // The volumes now count as written on ARM, and the snapshot still as written on x86.
    becomes_arm(&mut world, "a");
    assert!(checked(&world, VolumeAction::Move { to: None }).unwrap_err().message.contains("were written on arm64"));
    assert!(checked(&world, VolumeAction::Move { to: Some(name("b")) }).is_ok());
    let restore = checked(&world, VolumeAction::restore(1, None)).unwrap();
    assert!(matches!(&restore, VolumeAction::Restore { to: Some(host), .. } if *host != name("a")), "{restore:?}");
    assert!(checked(&world, VolumeAction::restore(1, Some(name("a")))).is_ok());
}

#[test]
fn the_wal_after_a_base_backup_counts_towards_its_size() {
    let mut world = world();
    begin_series(&mut world, "b");
    append(&mut world, 2);
    first_base(&mut world);
    append(&mut world, 3);
    let copies = copies(&world);
    assert_eq!(copies.wal_bytes_after(&copies.snapshots[0]), 3);
}

/// One with a base backup and some WAL after it.
fn archiving() -> World {
    let mut world = world();
    begin_series(&mut world, "c");
    first_base(&mut world);
    append(&mut world, 3);
    world
}

#[test]
fn an_older_server_is_restored_to_the_end_of_its_archive() {
    let mut world = archiving();
    let (kind, late) = (CopyKind::Wal { history: open(&world).id }, next_chunk(&world));
    let note = crate::older_disks::older_on(&mut world, "db", "a", kind);
    world.apply(note).unwrap();
    let (to, until) = (Some(name("a")), Some(RecoveryTarget::Latest));
    assert_eq!(copies(&world).task.unwrap().action, VolumeAction::Restore { snapshot: 1, to, until, from: None });
    refused(advance(&mut world, late), RejectedKind::Conflict, "has changed");
    assert!(!wal_archive::is_wanted(&world.state, &name("db")));
}

#[test]
fn the_time_that_an_older_state_has_missed_is_not_restorable() {
    let mut world = archiving();
    let (history, missed) = (open(&world).id, later(&world, 2));
    world.tick(Duration::from_secs(4));
    world.apply(NoteNewerPlace { place: Place::Host(name("c")) }).unwrap();
    let idle = ArchiveStep::Idle { history, at: world.input().now };
    refused(advance(&mut world, idle), RejectedKind::Conflict, "has changed");
    let action = VolumeAction::Restore { snapshot: 1, to: None, until: Some(RecoveryTarget::Time(missed)), from: None };
    refused(start(&mut world, "db", action), RejectedKind::Conflict, "ends before that time");
}
