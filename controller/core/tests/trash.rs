//! What is deleted can be brought back for 48 hours, and protected apps cannot be deleted.

mod after_other_steps;
mod rollbacks;

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::{RejectedKind, State};
use pontoon_model::*;

use crate::common::{World, refused};
use crate::rescue::{before, name, running, snapshot};

/// As in the tests of rescues, and `shop` is attached to `db`, and has a domain and a password.
fn world() -> World {
    let mut world = before();
    let link = Link { variable: Some("DATABASE_URL".into()), ..Link::to(name("db")) };
    let env = [("DATABASE_URL".into(), Secret::from("url"))].into();
    world
        .apply(ChangeLinks { app: name("shop"), set: [("db".into(), link)].into(), unset: vec![], env, stage: false })
        .unwrap();
    world.apply(AddDomain::new(name("shop"), name("shop.example.org"))).unwrap();
    let access = Access { allow_from: vec![name("10.0.0.1")], ..Access::default() };
    world.apply(SetAccess { app: name("shop"), access, after: None }).unwrap();
    world.converge();
    world
}

/// What users would miss.
fn contents(state: &State) -> Vec<String> {
    let of_app = |app: &std::sync::Arc<App>| {
        let (name, copies) = (&app.name, state.copies_of(&app.name).cloned().unwrap_or_default());
        let releases = Vec::from_iter(state.releases(name).map(|release| release.bundle));
        let domains = Vec::from_iter(state.edge().domains_of(name).map(|row| &row.domain));
        let edge = (domains, state.edge().access_of(name).0, Vec::from_iter(state.links_of(name)));
        let data = (state.volumes_of(name), copies.snapshots, copies.leftovers);
        format!(
            "{:?}",
            (name, &app.project, &app.env, &app.scale, app.live.map(|live| live.release), releases, edge, data)
        )
    };
    state.apps().map(of_app).collect()
}

pub fn last(world: &World) -> DeletionId {
    world.state.trash().next_back().unwrap().id
}

pub fn destroy(world: &mut World, app: &str) -> DeletionId {
    world.apply(DestroyApp { name: name(app) }).unwrap();
    world.converge();
    last(world)
}

pub fn prune(world: &mut World, app: &str) -> DeletionId {
    world.apply(PruneVolumes { app: name(app), snapshots: true }).unwrap();
    last(world)
}

/// As a controller makes it. Here the URL of a service is its password, or `url` if it has none.
fn with_variables(state: &State, deletion: DeletionId) -> Undelete {
    let ((returning, restored), mut command) = (state.returning(deletion).unwrap(), Undelete::new(deletion));
    for one in returning.links {
        let password = restored.app(&one.link.app).unwrap().env.get(ServiceSettings::PASSWORD).cloned();
        let url = one.link.variable.map(|variable| (variable, password.unwrap_or("url".into())));
        command.variables.entry(one.from).or_default().urls.extend(url);
    }
    for app in returning.apps {
        let Some(project) = restored.project(&restored.app(&app).unwrap().project_name()) else { continue };
        let shared = project.shared.iter().map(|name| (name.clone(), project.variables[name].clone()));
        command.variables.entry(app).or_default().shared.extend(shared);
    }
    command
}

/// After a restart of the controller. Returns the notes.
pub fn undelete(world: &mut World, deletion: DeletionId) -> String {
    let read = State::from_records(world.state.to_records().map(Result::unwrap)).unwrap();
    assert_eq!(read, world.state);
    let command = with_variables(&world.state, deletion);
    let notes = world.state.preview_undelete(&command).unwrap();
    world.apply(command).unwrap();
    world.converge();
    notes.join("; ")
}

fn files_to_delete(world: &World) -> usize {
    world.state.copies().flat_map(|row| &row.copies.leftovers).filter(|one| one.delete_at.is_some()).count()
}

#[test]
fn apps_and_databases_come_back_whole_in_any_order_after_all_their_data_was_pruned() {
    for order in [[0, 1, 2], [2, 1, 0]] {
        let mut world = world();
        let (expected, blobs) = (contents(&world.state), world.state.kept_blobs::<BTreeSet<_>>());
        let deletions = ["shop", "db", "blog"].map(|app| destroy(&mut world, app));
        world.apply(RemoveVolume { app: name("blog"), volume: "data".into() }).unwrap();
        prune(&mut world, "db");
        prune(&mut world, "blog");
        assert_eq!((world.state.copies().count(), world.state.volumes().count()), (0, 0));
        assert!(world.state.kept_blobs::<BTreeSet<_>>().is_superset(&blobs));

        order.into_iter().for_each(|position| drop(undelete(&mut world, deletions[position])));
        assert_eq!(contents(&world.state), expected);
        assert_eq!((running(&world), world.state.trash().count()), (vec!["blog", "db", "shop"], 0));
    }
}

#[test]
fn an_app_that_came_back_before_its_database_is_restarted_to_reach_it() {
    let mut world = world();
    let [app, database] = ["shop", "db"].map(|app| destroy(&mut world, app));
    undelete(&mut world, app);
    let servos = |world: &World| Vec::from_iter(world.state.servos_of(&name("shop")).map(|servo| servo.id));
    let without_link = servos(&world);
    undelete(&mut world, database);
    assert!(!servos(&world).is_empty() && servos(&world).iter().all(|id| !without_link.contains(id)));
}

#[test]
fn a_deployment_comes_back_with_the_time_at_which_it_ended() {
    let mut world = world();
    let id = world.state.app(&name("blog")).unwrap().live.unwrap().deployment;
    let ended = world.state.deployment(id).unwrap().phase.clone();
    world.tick(Duration::from_secs(3600));
    let deletion = destroy(&mut world, "blog");
    undelete(&mut world, deletion);
    assert_eq!(world.state.deployment(id).unwrap().phase, ended);
}

#[test]
fn earlier_deployments_come_back_too_since_they_have_the_restore_points() {
    let mut world = world();
    let ids = |world: &World| Vec::from_iter(world.state.deployments().map(|row| row.id));
    let before = ids(&world);
    let deletion = destroy(&mut world, "shop");
    assert_eq!(ids(&world).len() + 2, before.len());
    undelete(&mut world, deletion);
    assert_eq!(ids(&world), before);
}

#[test]
fn pruned_files_are_deleted_after_48_hours_and_no_sooner() {
    let mut world = world();
    let deletion = prune(&mut world, "blog");
    world.tick(Deletion::KEPT - Duration::from_secs(1));
    refused(world.apply(Purge { deletion, reason: PurgeReason::Expired }), RejectedKind::Conflict, "48 hours");
    let reason = PurgeReason::SecondFactor { admin: name("nobody@example.org"), code: Code::Step(1) };
    refused(world.apply(Purge { deletion, reason }), RejectedKind::Conflict, "second factor");
    assert_eq!(files_to_delete(&world), 0);
    world.tick(Duration::from_secs(1));
    world.apply(Purge { deletion, reason: PurgeReason::Expired }).unwrap();
    assert_eq!(files_to_delete(&world), 2);
    refused(world.apply(Undelete::new(deletion)), RejectedKind::NotFound, "not in the trash");
}

#[test]
fn pruned_snapshots_come_back_beside_newer_ones() {
    let mut world = world();
    let deletion = prune(&mut world, "blog");
    snapshot(&mut world, "blog");
    undelete(&mut world, deletion);
    let numbers = world.state.copies_of(&name("blog")).unwrap().snapshots.iter().map(|snapshot| snapshot.number);
    assert_eq!(Vec::from_iter(numbers), [1, 2, 3]);
}

#[test]
fn a_successor_does_not_take_the_numbers_of_pruned_snapshots() {
    let mut world = world();
    ["shop", "db"].into_iter().for_each(|app| _ = destroy(&mut world, app));
    let deletion = prune(&mut world, "db");
    world.service("db", "old", ServiceSettings::default());
    snapshot(&mut world, "db");
    undelete(&mut world, deletion);
    let numbers = world.state.copies_of(&name("db")).unwrap().snapshots.iter().map(|snapshot| snapshot.number);
    assert_eq!(Vec::from_iter(numbers), [1, 2, 3]);
}

#[test]
fn what_has_passed_to_others_meanwhile_stays_theirs() {
    let mut world = world();
    let (shop, _) = (destroy(&mut world, "shop"), destroy(&mut world, "db"));
    let files = prune(&mut world, "db");
    world.tick(Duration::from_secs(1));
    world.apply(CreateProject { project: name("other"), copy: None }).unwrap();
    for app in ["db", "shop"] {
        world
            .apply(AddToProject { project: name("other"), app: name(app), create: true, env: [].into(), keep: false })
            .unwrap();
    }
    refused(world.apply(Undelete::new(files)), RejectedKind::Conflict, "belongs to another project now");
    refused(world.apply(Undelete::new(shop)), RejectedKind::Conflict, "in use again");
    destroy(&mut world, "shop");
    world.apply(AddDomain::new(name("blog"), name("shop.example.org"))).unwrap();
    let notes = undelete(&mut world, shop);
    assert!(
        notes.contains("shop does not get shop.example.org back") && notes.contains("shop does not reach db"),
        "{notes}"
    );
    assert_eq!(world.state.links_of(&name("shop")).count(), 0);
}

#[test]
fn a_removed_volume_comes_back_only_while_its_app_is_stopped() {
    let mut world = world();
    let scale = |world: &mut World, count| {
        let (in_site, memory, cpu) = (None, None, None);
        world
            .apply(SetScale {
                app: name("blog"),
                process: ProcessName::web(),
                anywhere: Some(count),
                in_site,
                memory,
                cpu,
            })
            .unwrap();
        world.converge();
    };
    let volume = world.state.volumes_of(&name("blog")).cloned();
    scale(&mut world, 0);
    world.apply(RemoveVolume { app: name("blog"), volume: "data".into() }).unwrap();
    let deletion = last(&world);
    scale(&mut world, 1);
    refused(world.apply(Undelete::new(deletion)), RejectedKind::Conflict, "scale blog to 0 first");
    scale(&mut world, 0);
    undelete(&mut world, deletion);
    assert_eq!(world.state.volumes_of(&name("blog")).cloned(), volume);
    assert_eq!(world.state.copies_of(&name("blog")).unwrap().leftovers.len(), 1, "the files in between are set aside");
    let in_between = last(&world);
    assert!(undelete(&mut world, in_between).contains("brings those back"));
    assert_ne!(world.state.volumes_of(&name("blog")).cloned(), volume);
}

#[test]
fn nothing_deletes_a_protected_app_or_its_data() {
    let mut world = world();
    let app = || name::<AppName>("blog");
    world.apply(ProtectApp { app: app(), is_protected: true }).unwrap();
    for command in [
        Command::from(DestroyApp { name: app() }),
        StartVolumeTask::new(app(), VolumeAction::Destroy).into(),
        RemoveVolume { app: app(), volume: "data".into() }.into(),
        PruneVolumes { app: app(), snapshots: true }.into(),
    ] {
        refused(world.apply(command), RejectedKind::Conflict, "blog is locked");
    }
    world.apply(ProtectApp { app: app(), is_protected: false }).unwrap();
    destroy(&mut world, "blog");
}

#[test]
fn a_deploy_that_keeps_fewer_snapshots_deletes_none_for_48_hours() {
    let mut world = world();
    let mut settings = world.state.live_release(&name("blog")).unwrap().settings.clone();
    settings.snapshots = Some(SnapshotSchedule { keep: 1, ..SnapshotSchedule::default() });
    world.build_with(&name("blog"), HealthCheck::default(), settings).unwrap();
    world.converge();
    // The new one is on request, so it does not count yet.
    for (waited, kept) in [(Duration::ZERO, 3), (Deletion::KEPT, 2)] {
        world.tick(waited);
        snapshot(&mut world, "blog");
        assert_eq!(world.state.copies_of(&name("blog")).unwrap().snapshots.len(), kept);
    }
}
