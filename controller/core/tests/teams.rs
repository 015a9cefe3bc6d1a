//! Projects with apps of their own: quotas, shared variables, members and copies.

use pontoon_core::Outcome;
use pontoon_core::RejectedKind::Conflict;
use pontoon_core::command::*;
use pontoon_model::accounts::Role;
use pontoon_model::*;

use crate::accounts::{self, email, name};
use crate::common::{World, refused};

fn add(app: &str) -> AddToProject {
    AddToProject { project: name("team"), app: name(app), create: true, env: [].into(), keep: false }
}

/// `one` and `two` run in the project `team`.
fn world() -> World {
    let mut world = accounts::world();
    world.apply(CreateProject { project: name("team"), copy: None }).unwrap();
    for app in ["one", "two"] {
        world.apply(add(app)).unwrap();
        world.build(&name(app)).unwrap();
    }
    world.converge();
    world
}

fn scale(world: &mut World, app: &str, count: u32) -> Outcome {
    world.apply(SetScale {
        app: name(app),
        process: name("web"),
        anywhere: Some(count),
        in_site: None,
        memory: None,
        cpu: None,
    })
}

#[test]
fn a_quota_counts_all_apps_together_and_allows_shrinking() {
    let mut world = world();
    let quota = |apps, servos| SetQuota {
        project: name("team"),
        quota: Quota { apps: Some(apps), servos: Some(servos), ..Quota::default() },
    };
    world.apply(quota(2, 4)).unwrap();
    refused(world.apply(add("three")), Conflict, "3 apps and databases, and may have 2");
    scale(&mut world, "one", 3).unwrap();
    refused(scale(&mut world, "two", 2), Conflict, "5 servos, and may have 4");
    refused(world.apply(RunOneOff { app: name("two"), command: "true".into() }), Conflict, "5 servos");
    world.apply(quota(9, 1)).unwrap();
    refused(world.apply(AddToProject { create: false, ..add("shop") }), Conflict, "5 servos");
    scale(&mut world, "one", 2).unwrap();
}

#[test]
fn apps_follow_a_shared_variable_until_they_set_their_own() {
    let mut world = world();
    let share = |world: &mut World, value: Option<&str>| {
        let copies = ["one", "two"]
            .map(|app| (name(app), value.map(|value| ("KEY".into(), value.into())).into_iter().collect()))
            .into();
        let variables = [("KEY".into(), value.map(Secret::from))].into();
        world
            .apply(ChangeProject {
                project: name("team"),
                variables,
                grant: [].into(),
                revoke: [].into(),
                copies,
                lock: None,
                addresses: Default::default(),
            })
            .unwrap();
        world.converge();
        let live = ["one", "two"].map(|app| world.state.live_release(&name(app)).unwrap());
        live.map(|release| format!("{} {}", release.number, release.env.get("KEY").map_or("-", |value| &value.0)))
    };
    assert_eq!(share(&mut world, Some("a")), ["v2 a", "v2 a"]);
    assert_eq!(share(&mut world, Some("a")), ["v2 a", "v2 a"]);
    world.apply(ChangeEnv { app: name("two"), set: [("KEY".into(), "own".into())].into(), unset: Vec::new() }).unwrap();
    assert_eq!(share(&mut world, Some("b")), ["v3 b", "v3 own"]);
    assert_eq!(share(&mut world, None), ["v4 -", "v3 own"]);
}

#[test]
fn members_pass_to_a_copy_but_not_to_the_next_project_of_the_name() {
    let mut world = world();
    world.person("lead", false);
    let role = |role| UserChange::SetRole { project: name("team"), role, force: false };
    world.change("lead", role(Some(Role::Admin))).unwrap();
    refused(world.change("lead", role(None)), Conflict, "the last admin of team");
    let copy = |app| {
        let copy = ProjectCopy {
            of: name("team"),
            variables: [].into(),
            apps: [(name("one"), (name(app), [].into()))].into(),
        };
        CreateProject { project: name("staging"), copy: Some(copy) }
    };
    refused(world.apply(copy("shop")), Conflict, "exists already");
    world.apply(copy("staging-one")).unwrap();
    let destroy = DestroyProject { project: name("team"), volumes: true };
    refused(world.apply(destroy.clone()), Conflict, "still has one, two");
    for app in ["one", "two"] {
        world.apply(DestroyApp { name: name(app) }).unwrap();
    }
    world.apply(destroy).unwrap();
    assert_eq!(world.state.user(&email("lead")).unwrap().roles.to_string(), "admin of staging");
}

#[test]
fn a_command_that_is_applied_as_a_whole_keeps_the_changes_before_it_in_its_entry() {
    let mut state = World::with_apps().state;
    let first = CreateApp { name: "first".parse().unwrap() }.into();
    let second = CreateProject { project: "team".parse().unwrap(), copy: None }.into();
    let keyed = |(key, command)| pontoon_core::KeyedCommand { key: IdempotencyKey(key), command };
    let entry = pontoon_core::Entry { time: state.time(), commands: [(901, first), (902, second)].map(keyed).into() };
    assert!(state.apply(state.index() + 1, &entry).iter().all(Result::is_ok));
    let changed = Vec::from_iter(state.take_changes().into_iter().map(|change| change.key));
    assert_eq!(changed, [pontoon_core::RowKey::App("first".parse().unwrap())]);
}
