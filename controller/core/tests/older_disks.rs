//! Hosts and states that have gone back in time. The tests take the steps of the leader themselves.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::older_volumes::{Holder, Role};
use pontoon_core::data::volumes::{self, Disposal};
use pontoon_core::{Command, RejectedKind, State};
use pontoon_model::*;

use crate::backups::{URL, set_target};
use crate::common::{World, refused};
use crate::replica::{advance, app, copies, finish, host, lose, name, pass, replicated, start, step, use_replica};

/// Records a copy that began at serial 10 and ended at 12. Returns what the leader says if `host` then has 5.
pub fn older_on(world: &mut World, app: &str, host: &str, kind: CopyKind) -> NoteOlderFolders {
    let (app, copy) = (name(app), LastCopy { kind, began: 10, serial: 12 });
    let all = Holder::all(&world.state, &app);
    world.apply(NoteCopy { app: app.clone(), folders: all.iter().flat_map(Holder::paths).collect(), copy }).unwrap();
    let folders = all.iter().find(|holder| holder.host.as_str() == host).unwrap().paths();
    NoteOlderFolders { app, folders, found: 5, of_replica: 0, may_have_changed: false }
}

fn with_older(host: &str) -> (World, NoteOlderFolders) {
    let mut world = replicated(Failover::Manual);
    let note = older_on(&mut world, "notes", host, CopyKind::Replica);
    (world, note)
}

#[test]
fn older_volumes_that_nothing_has_used_give_way_to_the_replica() {
    let (mut world, note) = with_older("a");
    let synced_at = copies(&world).replica.unwrap().synced_at;
    start(&mut world, VolumeAction::Snapshot).unwrap();
    world.apply(note).unwrap();
    assert!(copies(&world).task.unwrap().halted, "the app must not start on the older files meanwhile");
    finish(&mut world).unwrap();
    let old = copies(&world).leftovers.remove(0);
    assert_eq!((old.delete_at, old.has_writes_after, old.replaced_by_copy_of), (None, None, synced_at));
    assert!(host(&world) == name("c") && advance(&mut world));
}

#[test]
fn older_volumes_that_may_have_something_new_wait_for_a_person() {
    let (_, note) = with_older("a");
    for (case, note) in [
        ("used", NoteOlderFolders { may_have_changed: true, ..note.clone() }),
        ("from during the copy", NoteOlderFolders { found: 10, ..note.clone() }),
        ("without a serial", NoteOlderFolders { found: 0, ..note.clone() }),
        ("with an older state", NoteOlderFolders { found: 12, of_replica: 20, ..note }),
    ] {
        let (mut world, _) = with_older("a");
        world.apply(note).unwrap();
        pass(&mut world, Duration::from_secs(48 * 3600));
        assert!(!advance(&mut world) && copies(&world).task.is_none(), "{case}");
        assert_eq!(volumes::next_task(&world.state, world.input().now), None, "{case}");
        for action in [VolumeAction::Snapshot, VolumeAction::Move { to: None }, use_replica(Takeover::Planned)] {
            refused(start(&mut world, action), RejectedKind::Conflict, "gone back in time");
        }
        start(&mut world, use_replica(Takeover::Forced)).unwrap();
        finish(&mut world).unwrap();
        assert!(world.state.older_volumes(&app()).is_none(), "{case}");
    }
}

#[test]
fn a_snapshot_and_its_serial_are_recorded_together_or_not_at_all() {
    let mut world = replicated(Failover::Manual);
    let source = Holder::source(world.state.volumes_of(&app()).unwrap());
    let location = Location::on(&name("c"), "notes/_snapshot.1".to_owned());
    let snapshot = VolumeSnapshot::new(world.now, location, 1, Digest::of(b""), ["data".into()].into());
    let stored = TaskStep::StoredWithSerial { snapshot: snapshot.into(), folders: source.paths(), serial: 90 };
    let before = source.last_copy(&world.state);
    start(&mut world, VolumeAction::Snapshot).unwrap();
    let late = AdvanceVolumeTask { app: app(), attempt: u64::MAX, step: stored.clone() };
    refused(world.apply(late), RejectedKind::Conflict, "was restarted");
    assert_eq!(source.last_copy(&world.state), before);
    step(&mut world, stored).unwrap();
    assert_eq!(source.last_copy(&world.state), Some(LastCopy::at(90, CopyKind::Snapshot)));
    assert_eq!(copies(&world).snapshots.len(), 1);
}

#[test]
fn keeping_older_volumes_sets_the_newer_replica_aside() {
    let (mut world, note) = with_older("a");
    refused(world.apply(KeepOlderVolumes { app: app() }), RejectedKind::Conflict, "nothing to choose");
    let newer = Holder::replica(&world.state, &app()).unwrap().paths();
    world.apply(note.clone()).unwrap();
    refused(world.apply(KeepOlderVolumes { app: app() }), RejectedKind::Conflict, "is busy");
    step(&mut world, TaskStep::Fail(TaskError::Cancelled.into())).unwrap();
    world.apply(KeepOlderVolumes { app: app() }).unwrap();
    refused(world.apply(note), RejectedKind::Conflict, "changed meanwhile");
    let kept = copies(&world).leftovers.remove(0);
    assert_eq!((vec![kept.location.path], kept.delete_at), (newer.clone(), None));
    assert!(advance(&mut world) && Holder::replica(&world.state, &app()).unwrap().paths() != newer);
}

#[test]
fn an_older_replica_does_not_take_over() {
    let (mut world, note) = with_older("c");
    start(&mut world, use_replica(Takeover::Forced)).unwrap();
    world.apply(note).unwrap();
    refused(finish(&mut world), RejectedKind::Conflict, "gone back in time");
    step(&mut world, TaskStep::Fail("refused".into())).unwrap();
    assert!(advance(&mut world), "it is updated at once");

    let (mut world, note) = with_older("c");
    lose(&mut world, "a");
    world.apply(note).unwrap();
    assert!(Holder::all(&world.state, &app()).iter().all(|holder| holder.role != Role::Replica));
    assert_eq!(copies(&world).leftovers[0].delete_at, None);
}

#[test]
fn an_older_state_leaves_a_newer_place_alone_until_its_next_epoch() {
    for place in [Place::Storage(URL.into()), Place::Host(name("c"))] {
        let mut world = replicated(Failover::Manual);
        set_target(&mut world);
        world.apply(RaiseSerial { place: place.clone() }).unwrap();
        world.apply(NoteNewerPlace { place: place.clone() }).unwrap();
        world.apply(SetBackups { target: None }).unwrap();
        set_target(&mut world);
        let file = Location { place: place.clone(), path: "notes/file".into() };
        assert_eq!(volumes::disposal(&world.state, &file), Disposal::Wait);
        let mut writes = vec![Command::from(RaiseSerial { place: place.clone() })];
        if matches!(place, Place::Storage(_)) {
            writes.extend([AskBackup {}.into(), StartVolumeTask::new(app(), VolumeAction::Snapshot).into()]);
        }
        for command in writes {
            refused(world.apply(command), RejectedKind::Conflict, "gone back in time");
        }
        refused(world.apply(KeepOlderVolumes { app: app() }), RejectedKind::Conflict, "the whole cluster");
        let stored = State::from_records(world.state.to_records().map(Result::unwrap)).unwrap();
        assert_eq!(stored.serial_of(&place), PlaceSerial { issued: 1, is_newer: true });
        assert_eq!(stored.into_next_epoch(None, world.input().now).newer_places().count(), 0);
    }
}
