//! What a cluster may do in a backup target, and what it knows of the files there.

use pontoon_core::command::*;
use pontoon_core::data::volumes::{Disposal, disposal, schedule};
use pontoon_core::{RejectedKind, State};
use pontoon_model::*;

use crate::common::{World, refused};

pub const URL: &str = "s3://backups/home";

pub fn target() -> BackupTarget {
    let (url, passphrase) = (URL.to_owned(), "secret".into());
    let (endpoint, region, access_key, secret_key) = (None, None, None, None);
    BackupTarget {
        url,
        endpoint,
        region,
        access_key,
        secret_key,
        passphrase,
        every_s: 86_400,
        bundles: false,
        host_key: None,
    }
}

pub fn set_target(world: &mut World) {
    world.apply(SetBackups { target: Some(target()) }).unwrap();
}

fn of_file(state: &State, path: &str) -> Disposal {
    disposal(state, &Location { place: Place::Storage(URL.into()), path: path.into() })
}

#[test]
fn a_restored_cluster_deletes_nothing_of_its_predecessor_until_it_takes_over() {
    // The backup is of a released version.
    let mut world = World::new();
    (2..6).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    set_target(&mut world);
    let stored = StoredBackup { name: "home.backup".into(), at: world.now, size: 1 };
    world.apply(NoteBackup { stored: Some(stored), trouble: None }).unwrap();
    let inherited = "home-volumes/db/base";
    assert_eq!(of_file(&world.state, inherited), Disposal::Delete);

    let restored = world.state.clone().into_next_epoch(None, world.now);
    world.restart_from(State::from_records(restored.to_records().map(Result::unwrap)).unwrap());
    let own = format!("{}/{inherited}", world.state.backup_writer().folder);
    assert_eq!([inherited, &own].map(|path| of_file(&world.state, path)), [Disposal::Wait, Disposal::Delete]);
    assert!(world.state.backups().unwrap().is_due(world.now), "its own folder has no backup yet");

    world.apply(TakeOverBackups {}).unwrap();
    assert_eq!(of_file(&world.state, inherited), Disposal::Delete);
    let copy = world.state.clone().into_next_epoch(None, Timestamp(world.now.0 + 1));
    assert_eq!([inherited, &own].map(|path| of_file(&copy, path)), [Disposal::Wait; 2]);
}

#[test]
fn volumes_go_to_a_new_target_every_hour_and_to_an_earlier_one_as_before() {
    let every = |world: &World| schedule(&world.state, &"shop".parse().unwrap()).every_secs;
    assert_eq!(every(&World::with_apps()), 3_600, "from level 8 on, also without a target");
    let mut world = World::new();
    (2..8).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    assert_eq!(every(&world), 86_400);
    set_target(&mut world);
    assert_eq!(every(&world), 3_600);

    let mut world = World::new();
    (2..6).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    set_target(&mut world);
    world.apply(RaiseFeatureLevel { to: 6 }).unwrap();
    set_target(&mut world);
    assert_eq!(every(&world), 86_400);
}

#[test]
fn a_recovery_kit_stays_saved_until_the_target_or_its_keys_change() {
    let mut world = World::with_apps();
    set_target(&mut world);
    let target = world.state.backups().unwrap().target.clone();
    for (changed, is_saved) in [
        (BackupTarget { every_s: 3_600, ..target.clone() }, true),
        (BackupTarget { access_key: Some("new".into()), ..target.clone() }, false),
        (BackupTarget { url: "/mnt/backups".into(), ..target }, false),
    ] {
        set_target(&mut world);
        world.apply(ConfirmRecoveryKit {}).unwrap();
        world.apply(SetBackups { target: Some(changed) }).unwrap();
        assert_eq!(world.state.backups().unwrap().kit_saved_at.is_some(), is_saved);
    }
}

#[test]
fn a_fenced_cluster_neither_writes_to_the_target_nor_deletes_there() {
    let mut world = World::with_apps();
    set_target(&mut world);
    world.apply(NoteFence { url: URL.into(), is_fenced: true }).unwrap();
    set_target(&mut world);
    assert_eq!(of_file(&world.state, "home-volumes/db/base"), Disposal::Wait);
    let snapshot = StartVolumeTask::new("shop".parse().unwrap(), VolumeAction::Snapshot);
    for command in [AskBackup {}.into(), TakeOverBackups {}.into(), Command::from(snapshot)] {
        refused(world.apply(command), RejectedKind::Conflict, "a rescue has replaced this cluster");
    }
    world.apply(NoteFence { url: URL.into(), is_fenced: false }).unwrap();
    world.apply(AskBackup {}).unwrap();
}
