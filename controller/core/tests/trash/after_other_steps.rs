//! The cluster has moved on while something was in the trash.

use pontoon_core::rules::{self, Conflict};

use super::*;
use crate::replica::{cluster, cluster_at};

pub(super) fn create_in(world: &mut World, project: &str, app: &str) {
    if world.state.project(&name(project)).is_none() {
        world.apply(CreateProject { project: name(project), copy: None }).unwrap();
    }
    world
        .apply(AddToProject { project: name(project), app: name(app), create: true, env: [].into(), keep: false })
        .unwrap();
}

pub(super) fn set(world: &mut World, app: &str, variable: &str, value: &str) {
    world.apply(ChangeEnv { app: name(app), set: [(variable.into(), value.into())].into(), unset: vec![] }).unwrap();
    world.converge();
}

pub(super) fn share(world: &mut World, project: &str, variable: &str, value: Option<&str>) {
    let (project, value) = (name(project), value.map(Secret::from));
    let copy = || value.iter().map(|value| (variable.to_owned(), value.clone())).collect();
    let copies = world.state.apps_in(&project).map(|app| (app.name.clone(), copy())).collect();
    let variables = [(variable.to_owned(), value)].into();
    world
        .apply(ChangeProject {
            project,
            variables,
            grant: [].into(),
            revoke: [].into(),
            copies,
            lock: None,
            addresses: Default::default(),
        })
        .unwrap();
    world.converge();
}

/// As `NAME=value …`.
pub(super) fn live_env(world: &World, app: &str) -> String {
    let env = &world.state.live_release(&name(app)).unwrap().env;
    assert_eq!(*env, world.state.app(&name(app)).unwrap().env);
    Vec::from_iter(env.iter().map(|(name, value)| format!("{name}={}", value.0))).join(" ")
}

fn remove_project(world: &mut World, project: &str) -> DeletionId {
    world.apply(DestroyProject { project: name(project), volumes: true }).unwrap();
    last(world)
}

#[test]
fn a_project_gets_nothing_of_a_namesake_even_in_the_same_millisecond_or_across_an_upgrade() {
    for (level, pause) in [(7, Duration::ZERO), (6, Duration::from_secs(1))] {
        let mut world = cluster_at(level, &[]);
        let [(ours, first), (theirs, second)] = ["ours", "theirs"].map(|app| {
            world.tick(pause);
            create_in(&mut world, "client", app);
            (destroy(&mut world, app), remove_project(&mut world, "client"))
        });
        world.apply(Undelete::new(first)).unwrap();
        let seen = |world: &World| [ours, theirs].map(|id| world.state.project_of_deletion(world.state.deletion(id)?));
        if level < 7 {
            world.apply(RaiseFeatureLevel { to: 7 }).unwrap();
        }
        assert!(world.state.returning(theirs).is_err());
        assert_eq!(seen(&world), [Some(name("client")), None]);
        refused(world.apply(Undelete::new(theirs)), RejectedKind::Conflict, &format!("trash restore {second}"));
        assert_eq!(undelete(&mut world, ours), "");
    }
}

#[test]
fn a_project_does_not_get_the_data_that_another_has_left_under_the_name_of_its_app() {
    let mut world = world();
    create_in(&mut world, "first", "notes");
    let (app, project) = (destroy(&mut world, "notes"), remove_project(&mut world, "first"));
    create_in(&mut world, "second", "notes");
    world.build_with_volume(&name("notes")).unwrap();
    world.converge();
    destroy(&mut world, "notes");
    remove_project(&mut world, "second");
    undelete(&mut world, project);
    assert_eq!(world.state.owning_project(&name("notes")), None);
    refused(world.apply(Undelete::new(app)), RejectedKind::Conflict, "another project");
}

/// `login` had `had` and is in the trash, and `store` of another project has `taken`.
fn with_domain_taken(level: u32, had: &str, taken: &str) -> (World, DeletionId) {
    let mut world = cluster_at(level, &[]);
    create_in(&mut world, "a", "login");
    create_in(&mut world, "b", "store");
    world.apply(AddDomain::new(name("login"), name(had))).unwrap();
    let deletion = destroy(&mut world, "login");
    world.apply(AddDomain::new(name("store"), name(taken))).unwrap();
    (world, deletion)
}

#[test]
fn a_domain_near_one_of_another_project_does_not_come_back_and_the_note_names_nobody() {
    for had in ["shop.example.org/login", "shop.example.org", "*.example.org", "www.shop.example.org", "example.org"] {
        let (mut world, deletion) = with_domain_taken(7, had, "shop.example.org");
        let notes = undelete(&mut world, deletion);
        assert!(notes.contains("another project") && !notes.contains("store"), "{notes}");
        assert!(world.apply(AddDomain::new(name("login"), name(had))).is_err());
        assert_eq!(world.state.edge().domains().count(), 1);
    }
}

#[test]
fn a_shared_host_from_level_6_replays_and_is_named_until_an_admin_confirms_it() {
    let (mut world, deletion) = with_domain_taken(6, "shop.example.org/login", "shop.example.org");
    assert!(world.state.returning(deletion).is_err(), "a controller does not propose it");
    world.apply(Undelete::new(deletion)).unwrap();
    world.apply(RaiseFeatureLevel { to: 7 }).unwrap();
    let (app, domain) = (name::<AppName>("login"), name::<Domain>("shop.example.org/login"));
    let conflict = Conflict::SharedHost { domain: domain.clone(), app: app.clone(), other: name("store") };
    assert_eq!(rules::conflicts(&world.state), [conflict].into());
    set(&mut world, "login", "STILL", "works");

    world.apply(AddDomain { near: rules::domains::projects_near(&world.state, &domain), app, domain }).unwrap();
    for app in ["login", "store"] {
        let deletion = destroy(&mut world, app);
        assert_eq!(undelete(&mut world, deletion), "");
    }
    assert_eq!(rules::conflicts(&world.state), [].into());
}

#[test]
fn an_attachment_comes_back_with_the_current_password_or_not_at_all() {
    let mut world = world();
    let deletion = destroy(&mut world, "shop");
    set(&mut world, "db", ServiceSettings::PASSWORD, "second");
    let notes = world.state.preview_undelete(&Undelete::new(deletion)).unwrap().join("; ");
    assert!(notes.contains("pontoon db attach db"), "{notes}");
    assert_eq!(undelete(&mut world, deletion), "");
    assert_eq!(live_env(&world, "shop"), "DATABASE_URL=second");

    let app = destroy(&mut world, "shop");
    set(&mut world, "db", ServiceSettings::PASSWORD, "third");
    let database = destroy(&mut world, "db");
    undelete(&mut world, app);
    undelete(&mut world, database);
    assert_eq!(live_env(&world, "shop"), "DATABASE_URL=third");
}

#[test]
fn an_app_is_not_attached_to_the_replacement_of_its_database() {
    let mut world = world();
    let [app, database] = ["shop", "db"].map(|app| destroy(&mut world, app));
    world.service("db", "old", ServiceSettings::default());
    assert!(undelete(&mut world, app).contains(&format!("trash restore {database}")));
    assert_eq!(world.state.links_of(&name("shop")).count(), 0);
    refused(world.apply(Undelete::new(database)), RejectedKind::Conflict, &format!("trash restore {database}"));
    destroy(&mut world, "db");
    assert_eq!(undelete(&mut world, database), "");
    assert_eq!(world.state.links_of(&name("shop")).count(), 1);
}

#[test]
fn an_app_comes_back_with_the_variables_that_its_project_shares_now() {
    let mut world = world();
    create_in(&mut world, "team", "api");
    ["CHANGED", "REMOVED"].into_iter().for_each(|variable| share(&mut world, "team", variable, Some("old")));
    world.build(&name("api")).unwrap();
    world.converge();
    let deletion = destroy(&mut world, "api");
    for (variable, value) in [("ADDED", Some("new")), ("CHANGED", Some("new")), ("REMOVED", None)] {
        share(&mut world, "team", variable, value);
    }
    undelete(&mut world, deletion);
    assert_eq!(live_env(&world, "api"), "ADDED=new CHANGED=new");
}

#[test]
fn a_replicated_service_comes_back_with_its_replicas() {
    let mut world = cluster(&["a/east", "b/west", "c/north"]);
    world.service("pg", "a", ServiceSettings { connect: Some("psql".into()), ..Default::default() });
    world.apply(SetReplicated::new(name("pg"), Some(Layout::default()))).unwrap();
    let deletion = destroy(&mut world, "pg");
    assert_eq!(undelete(&mut world, deletion), "");
    assert!(!world.state.replication_of(&name("pg")).unwrap().members.is_empty());
}

#[test]
fn neither_a_returning_attachment_nor_a_detached_one_runs_the_migration() {
    let mut world = world();
    world.build_of(&name("shop"), &["web", "release"]).unwrap();
    world.converge();
    let app = destroy(&mut world, "shop");
    set(&mut world, "db", ServiceSettings::PASSWORD, "second");
    let database = destroy(&mut world, "db");
    undelete(&mut world, app);
    assert!(world.state.live_release(&name("shop")).unwrap().processes.contains_key(&ProcessName::release()));
    let detach =
        ChangeLinks { app: name("shop"), set: [].into(), unset: vec!["db".into()], env: [].into(), stage: false };
    for command in [Command::from(with_variables(&world.state, database)), detach.into()] {
        world.apply(command).unwrap();
        let deployment = world.state.app(&name("shop")).unwrap().deployment.unwrap();
        assert_eq!(world.state.deployment(deployment).unwrap().phase, Phase::Starting);
        world.converge();
    }
}

#[test]
fn the_backup_of_a_namesake_is_named_and_does_not_stay_the_newest() {
    let mut world = world();
    let [_, original] = ["shop", "db"].map(|app| destroy(&mut world, app));
    world.service("db", "old", ServiceSettings::default());
    snapshot(&mut world, "db");
    destroy(&mut world, "db");
    let deletion = world.state.deletion(original).unwrap().clone();
    assert_eq!(undelete(&mut world, original), "these snapshots are of the db that existed in between: 3");
    let author = operations::Author::Cluster;
    let plan = pontoon_core::operations::steps::undelete(&world.state, &deletion, vec![name("db")], author);
    assert_eq!(plan.steps.last(), Some(&operations::Step::BackUp { service: name("db") }));
}

#[test]
fn volumes_that_were_replaced_since_a_removal_by_version_1_0_are_named() {
    for (level, is_replaced) in [6, 7].into_iter().flat_map(|level| [(level, false), (level, true)]) {
        let mut world = cluster_at(6, &["a/east"]);
        let deploy = |world: &mut World| {
            world.apply(CreateApp { name: name("notes") }).unwrap();
            let volumes = [("data".into(), VolumeSettings { path: "/data".into(), ..Default::default() })].into();
            let settings = ReleaseSettings { volumes, in_place: Some(true), ..Default::default() };
            world.build_with(&name("notes"), HealthCheck::default(), settings).unwrap();
            world.converge();
        };
        deploy(&mut world);
        let deletion = destroy(&mut world, "notes");
        world.tick(Duration::from_secs(60));
        if is_replaced {
            deploy(&mut world);
            world.apply(BeginImport { app: name("notes"), volume: "data".into() }).unwrap();
            let action = VolumeAction::Import { volume: "data".into(), generation: world.state.index() };
            world.apply(StartVolumeTask::new(name("notes"), action)).unwrap();
            let task = world.state.volume_task(&name("notes")).unwrap().clone();
            crate::operations::finish_task(&mut world, &name("notes"), &task);
            destroy(&mut world, "notes");
        }
        if level > 6 {
            world.apply(RaiseFeatureLevel { to: level }).unwrap();
        }
        let notes = world.state.preview_undelete(&Undelete::new(deletion)).unwrap().join(". ");
        assert_eq!(notes.contains("the volume data of notes"), is_replaced, "{notes}");
    }
}
