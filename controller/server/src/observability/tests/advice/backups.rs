//! Causes the problems of the backup target. Where its fault is outside Pontoon, it is mended before the action.

use pontoon_core::command::*;
use pontoon_model::*;

use super::scene::{Scene, shop};

const URL: &str = "/mnt/backups";

fn set_target(scene: &mut Scene) {
    let (endpoint, region, access_key, secret_key, host_key) = Default::default();
    let (url, passphrase, every_s, bundles) = (URL.into(), scene.sim.new_secret(), 86_400, true);
    let target = BackupTarget { url, endpoint, region, access_key, secret_key, passphrase, every_s, bundles, host_key };
    scene.apply(SetBackups { target: Some(target) });
}

pub(super) fn the_first_backup_fails(scene: &mut Scene) {
    set_target(scene);
    let trouble = Trouble { failures: 3, error: "the disk is full".into(), at: scene.sim.now };
    scene.apply(NoteBackup { stored: None, trouble: Some(trouble) });
}

pub(super) fn the_first_snapshot_fails(scene: &mut Scene) {
    scene.deploy_with_volume();
    scene.sim.fails_next_task = true;
    set_target(scene);
}

pub(super) fn files_are_in_no_volume(scene: &mut Scene) {
    super::volumes::files_are_set_aside(scene);
    set_target(scene);
}

/// A check finds the target empty.
fn unmount_for_a_check(scene: &mut Scene) {
    set_target(scene);
    scene.sim.settle();
    let content = scene.sim.targets.remove(URL).unwrap();
    scene.sim.check_target();
    scene.sim.targets.insert(URL.into(), content);
}

pub(super) fn a_drive_with_snapshots_is_not_mounted(scene: &mut Scene) {
    scene.deploy_with_volume();
    unmount_for_a_check(scene);
    assert!(scene.sim.state.copies_of(&shop()).unwrap().snapshots.iter().any(|one| one.is_missing()));
}

pub(super) fn a_drive_with_backups_is_not_mounted(scene: &mut Scene) {
    unmount_for_a_check(scene);
}

pub(super) fn a_check_fails(scene: &mut Scene) {
    set_target(scene);
    scene.sim.settle();
    let findings = TargetFindings { error: Some("it did not respond".into()), ..TargetFindings::default() };
    scene.apply(NoteTargetCheck { url: URL.into(), files_at: Some(scene.sim.now), findings, losses: [].into() });
}
