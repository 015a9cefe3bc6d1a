//! What belongs to a project stays with it (decision 0050).

use pontoon_core::Outcome;
use pontoon_core::RejectedKind::Conflict;
use pontoon_core::command::*;
use pontoon_model::*;

use crate::accounts::{self, name};
use crate::common::{World, refused};

/// With the projects `ours` and `theirs`, and an agent that carries links.
fn world() -> World {
    let mut world = accounts::world();
    world.apply(RaiseFeatureLevel { to: 6 }).unwrap();
    let incarnation = world.state.host(&name("a")).unwrap().incarnation;
    let facts = HostFacts { privileged: true, instance: Some(Digest([1; 32])), ..HostFacts::default() };
    world.apply(DescribeHost { host: name("a"), incarnation, facts }).unwrap();
    for project in ["ours", "theirs"] {
        world.apply(CreateProject { project: name(project), copy: None }).unwrap();
    }
    world
}

fn moving(app: &str, project: &str) -> AddToProject {
    AddToProject { project: name(project), app: name(app), create: false, env: [].into() }
}

fn create(world: &mut World, app: &str, project: &str) -> Outcome {
    world.apply(AddToProject { create: true, ..moving(app, project) })
}

/// Leaves a volume of `theirs` under the name `files`.
fn leave_data(world: &mut World) {
    create(world, "files", "theirs").unwrap();
    world.build_with_volume(&name("files")).unwrap();
    world.converge();
    world.apply(DestroyApp { name: name("files") }).unwrap();
    assert!(world.state.has_data(&name("files")));
}

#[test]
fn the_data_of_a_destroyed_app_passes_only_to_an_app_of_its_project() {
    let mut world = world();
    leave_data(&mut world);
    refused(create(&mut world, "files", "ours"), Conflict, "is taken by the data");
    refused(world.apply(CreateApp { name: name("files") }), Conflict, "is taken by the data");
    create(&mut world, "files", "theirs").unwrap();
}

#[test]
fn the_data_of_a_removed_project_passes_to_nobody_until_it_is_handed_over() {
    let mut world = world();
    leave_data(&mut world);
    world.apply(DestroyProject { project: name("theirs"), volumes: false }).unwrap();
    world.apply(CreateProject { project: name("theirs"), copy: None }).unwrap();
    refused(create(&mut world, "files", "theirs"), Conflict, "is taken by the data");
    refused(world.apply(CreateApp { name: name("files") }), Conflict, "is taken by the data");
    world.apply(moving("files", "ours")).unwrap();
    create(&mut world, "files", "ours").unwrap();
    assert!(world.state.volumes_of(&name("files")).is_some());
}
