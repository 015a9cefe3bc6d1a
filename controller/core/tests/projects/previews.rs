//! Connected compose files, whose previews are projects.

use pontoon_model::git::{GitSource, PreviewRules};

use super::*;
use crate::git::{remote, rules};

fn change(world: &mut World, change: GitChange) -> Outcome {
    world.apply(ChangeGit { app: name("shop"), change })
}

fn note(world: &mut World, note: GitNote) -> Outcome {
    let generation = world.state.git_of(&name("shop")).unwrap().generation;
    world.apply(NoteGit { app: name("shop"), generation, note: note.into() })
}

fn connected() -> World {
    let mut world = world();
    world.apply(CreateProject { project: name("shop"), copy: None }).unwrap();
    change(&mut world, GitChange::Connect(GitSource::default(), remote("one").into())).unwrap();
    change(&mut world, GitChange::Previews(Some(rules().into()))).unwrap();
    world
}

/// Its service `db` has a volume.
fn deploy_preview(world: &mut World, trusted: bool) {
    note(world, GitNote::OpenPreview { number: 1, trusted, env: rules().env }).unwrap();
    let services = [("db".to_owned(), service("pr-1-db").with_volume().plan("1"))].into();
    let (variables, local_variables, copies, template) = Default::default();
    let project = name("shop-pr-1");
    world
        .apply(DeployProject {
            near: [].into(),
            project,
            is_group: true,
            services,
            variables,
            local_variables,
            copies,
            template,
            compose: Default::default(),
        })
        .unwrap();
    finish_builds(world, "none");
    world.converge();
    assert!(world.state.live_release(&app("pr-1-db")).is_some() && world.state.volumes().count() == 1);
}

#[test]
fn nobody_else_can_take_the_name_of_a_connected_project() {
    refused(connected().apply(CreateApp { name: name("shop") }), RejectedKind::Conflict, "uses the name");
}

#[test]
fn a_preview_is_open_to_the_members_of_its_project_and_gives_outsiders_no_variables() {
    let mut world = connected();
    let variables = |world: &World| world.state.project(&name("shop-pr-1")).unwrap().variables.len();
    deploy_preview(&mut world, true);
    assert!(world.state.names_in(&name("shop")).any(|known| *known == app("pr-1-db")));
    assert_eq!(variables(&world), 1);
    deploy_preview(&mut world, false);
    assert_eq!(variables(&world), 0);
}

#[test]
fn a_preview_leaves_nothing_however_it_ends() {
    let endings: [fn(&mut World) -> Outcome; 4] = [
        |world| note(world, GitNote::Forget(1)),
        |world| change(world, GitChange::Disconnect),
        |world| world.apply(DestroyProject { project: name("shop"), volumes: false }),
        |world| world.apply(DestroyProject { project: name("shop-pr-1"), volumes: false }),
    ];
    for end in endings {
        let mut world = connected();
        deploy_preview(&mut world, true);
        end(&mut world).unwrap();
        let state = &world.state;
        assert!(state.project(&name("shop-pr-1")).is_none() && state.app(&app("pr-1-db")).is_none());
        assert_eq!(state.volumes().count(), 0);
        assert!(state.copies().flat_map(|row| &row.copies.leftovers).all(|left| left.delete_at.is_some()));
    }
}

#[test]
fn a_preview_takes_over_no_project_and_gets_around_no_password_or_quota() {
    let mut world = connected();
    world.apply(CreateProject { project: name("shop-pr-2"), copy: None }).unwrap();
    let open = |number| GitNote::OpenPreview { number, trusted: true, env: [].into() };
    refused(note(&mut world, open(2)), RejectedKind::Invalid, "another project");
    note(&mut world, GitNote::Forget(2)).unwrap();
    assert!(world.state.project(&name("shop-pr-2")).is_some());

    begin(&mut world, &[service("site")], "1").unwrap();
    let login = Some(Login::new("me", "hash"));
    let access = Access { login: login.clone(), ..Access::default() };
    world.apply(SetAccess { app: app("site"), access, after: None }).unwrap();
    deploy_preview(&mut world, true);
    assert_eq!(world.state.edge().access_of(&app("pr-1-db")).0.login, login);

    let forking = PreviewRules { fork: Some(name("db")), ..rules() };
    refused(change(&mut world, GitChange::Previews(Some(forking.into()))), RejectedKind::Invalid, "empty volumes");
    world.apply(SetQuota { project: name("shop"), quota: Quota { apps: Some(9), ..Quota::default() } }).unwrap();
    refused(note(&mut world, open(3)), RejectedKind::Conflict, "has a quota");
}
