//! A volume has one writer unless the compose file shares it, whichever command would start a second one.

use pontoon_core::rules::{self, Conflict};

use super::*;
use crate::trash::{destroy, last, prune, undelete};

const TWO_WRITERS: &str = "no compose file shares it";

#[test]
fn a_renamed_service_is_neither_deployed_nor_restored_beside_the_other() {
    let mut world = world();
    deploy(&mut world, &[service("db").with_volume()], "1");
    let renamed = [service("postgres").with_volume()];
    refused(begin(&mut world, &renamed, "1"), RejectedKind::Conflict, TWO_WRITERS);
    let old = destroy(&mut world, "shop-db");
    begin(&mut world, &renamed, "1").unwrap();
    refused(world.apply(Undelete::new(old)), RejectedKind::Conflict, TWO_WRITERS);
    finish_builds(&mut world, "none");
    world.converge();
    refused(world.apply(Undelete::new(old)), RejectedKind::Conflict, TWO_WRITERS);
    destroy(&mut world, "shop-postgres");
    assert_eq!(undelete(&mut world, old), "");
}

#[test]
fn services_that_shared_a_volume_come_back_to_it() {
    let mut world = world();
    deploy(&mut world, &[service("web").with_volume(), service("worker").with_volume()], "1");
    let worker = destroy(&mut world, "shop-worker");
    deploy(&mut world, &[service("web").with_volume()], "2");
    assert_eq!(undelete(&mut world, worker), "");
    assert_eq!(rules::conflicts(&world.state), [].into());
}

#[test]
fn a_volume_passes_to_another_service_after_the_first_has_let_go_and_no_rollback_takes_it_back() {
    let mut world = world();
    deploy(&mut world, &[service("a"), service("b").with_volume()], "1");
    begin(&mut world, &[service("a").with_volume(), service("b").after("a")], "2").unwrap();
    finish_builds(&mut world, "none");
    assert!(matches!(states(&world)[..], [StepState::Failed(_), StepState::Skipped]), "{:?}", states(&world));

    begin(&mut world, &[service("a").with_volume(), service("b")], "2").unwrap();
    finish_builds(&mut world, "none");
    assert!(matches!(states(&world)[..], [StepState::Built(_), StepState::Starting]), "{:?}", states(&world));
    world.converge();
    assert_eq!(states(&world), [StepState::Done, StepState::Done]);
    refused(world.apply(Rollback { app: app("b"), to: None }), RejectedKind::Conflict, TWO_WRITERS);
}

#[test]
fn a_project_or_a_service_comes_back_with_the_volume_that_was_pruned_after_it() {
    let mut world = world();
    deploy(&mut world, &[service("db").with_volume(), service("web")], "1");
    let folders = |world: &World| world.state.volumes_of(&name("shop")).unwrap().folders();
    let before = folders(&world);
    let service: [Command; 2] =
        [DestroyApp { name: app("db") }.into(), RemoveVolume { app: name("shop"), volume: "files".into() }.into()];
    for commands in [&service[..], &[DestroyProject { project: name("shop"), volumes: true }.into()]] {
        let remove = |command: &Command| world.apply(command.clone()).map(|_| last(&world)).unwrap();
        let deletions = Vec::from_iter(commands.iter().map(remove));
        prune(&mut world, "shop");
        assert_eq!(undelete(&mut world, deletions[0]), "");
        assert_eq!((folders(&world), world.state.trash().count()), (before.clone(), 0));
    }
}

#[test]
fn a_project_that_was_removed_in_two_steps_comes_back_in_one() {
    let mut world = world();
    deploy(&mut world, &[service("db").with_volume()], "1");
    let before = world.state.volumes_of(&name("shop")).cloned();
    let [first, _] = [false, true].map(|volumes| {
        world.apply(DestroyProject { project: name("shop"), volumes }).unwrap();
        last(&world)
    });
    assert_eq!(undelete(&mut world, first), "");
    assert_eq!(world.state.volumes_of(&name("shop")).cloned(), before);
}

#[test]
fn two_writers_from_level_6_replay_and_are_named_until_one_is_removed() {
    let mut world = crate::replica::cluster_at(6, &["a/east"]);
    deploy(&mut world, &[service("db").with_volume(), service("backup").with_volume()], "1");
    let old = Command::from(Undelete::new(destroy(&mut world, "shop-db")));
    world.tick(std::time::Duration::from_secs(1));
    deploy(&mut world, &[service("postgres").with_volume(), service("backup").with_volume()], "1");
    world.apply(old).unwrap();
    let conflicts = [Conflict::TwoWriters { volume: "files".into(), apps: [app("db"), app("postgres")] }].into();
    world.apply(RaiseFeatureLevel { to: 7 }).unwrap();
    assert_eq!(rules::conflicts(&world.state), conflicts);
    world.apply(Restart { app: app("postgres") }).unwrap();
    destroy(&mut world, "shop-db");
    assert_eq!(rules::conflicts(&world.state), [].into());
}

#[test]
fn a_service_that_returns_to_other_files_says_where_its_own_are() {
    let mut world = world();
    deploy(&mut world, &[service("db").with_volume(), service("web")], "1");
    let first = destroy(&mut world, "shop-db");
    world.apply(RemoveVolume { app: name("shop"), volume: "files".into() }).unwrap();
    let files = last(&world);
    deploy(&mut world, &[service("db").with_volume(), service("web")], "2");
    destroy(&mut world, "shop-db");
    let notes = undelete(&mut world, first);
    assert!(notes.contains("volume files") && notes.contains(&format!("trash restore {files}")), "{notes}");
}

#[test]
fn a_group_does_not_take_the_name_of_an_app_in_the_trash() {
    let mut world = world();
    world.apply(CreateApp { name: name("shop") }).unwrap();
    let deletion = destroy(&mut world, "shop");
    deploy(&mut world, &[service("db").with_volume(), service("web")], "1");
    assert_eq!(undelete(&mut world, deletion), "");
}
