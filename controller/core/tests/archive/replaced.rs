//! The files that a restore has replaced.

use pontoon_core::operations::{Next, next, steps};
use pontoon_model::operations::{Author, ImportSource, Operation, StepResult};

use super::*;
use crate::operations::{operation, store};

#[test]
fn replaced_files_can_be_restored_until_they_are_pruned() {
    let mut world = world();
    first_base(&mut world);
    let folders = world.state.volumes_of(&name("db")).unwrap().folders();
    restore(&mut world, 1);
    assert_eq!(world.state.replaced_volumes(&name("db"), 2).unwrap().folders, folders);
    restore(&mut world, 2);
    restore(&mut world, 3);
    assert_eq!(copies(&world).snapshots.len(), 1, "a rescue would take them for the newest data");
    let later = VolumeAction::Restore { snapshot: 2, to: None, until: Some(RecoveryTarget::Latest), from: None };
    refused(start(&mut world, "db", later), RejectedKind::Conflict, "no archived WAL");
    world.apply(PruneVolumes { app: name("db"), snapshots: false }).unwrap();
    refused(start(&mut world, "db", VolumeAction::restore(2, None)), RejectedKind::NotFound, "no snapshot 2");
}

#[test]
fn an_import_records_the_moment_of_its_switch() {
    let mut world = world();
    first_base(&mut world);
    let plan = steps::import(&world.state, &name("db"), ImportSource::Dump, true, Author::Cluster);
    let id = store(&mut world, plan, None);
    while let row @ Operation { outcome: None, .. } = operation(&world, id) {
        if let Some(servo) = row.current_begun().and_then(|begun| begun.servo) {
            let last_lines = vec!["replaced_at=1234".into(), "NOTICE: a = b".into()];
            world.report(servo, ServoStatus::exited(Exit { code: 0, reason: "exited".into(), last_lines }));
        }
        let Next::Advance(advance) = next(&world.state, &row, &world.input()) else { panic!("it waits") };
        world.apply(AdvanceOperation { operation: id, step: row.step, advance }).unwrap();
    }
    assert_eq!(operation(&world, id).begun.pop().unwrap().result, Some(StepResult::ReplacedAt(Timestamp(1234))));
}
