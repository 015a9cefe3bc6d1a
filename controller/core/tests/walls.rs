//! What belongs to a project stays with it (decision 0050).

use pontoon_core::Op;
use pontoon_core::RejectedKind::Conflict;
use pontoon_core::command::*;
use pontoon_core::view::internal_names;
use pontoon_core::{Outcome, Reply, Work};
use pontoon_model::accounts::Role;
use pontoon_model::*;

use crate::accounts::{self, name};
use crate::common::{World, refused};

/// With the projects `ours` and `theirs`, and an agent that carries links.
fn world() -> World {
    let mut world = accounts::world();
    world.apply(RaiseFeatureLevel { to: 6 }).unwrap();
    let incarnation = world.state.host(&name("a")).unwrap().incarnation;
    let facts = HostFacts {
        architecture: Some(name("amd64")),
        privileged: true,
        instance: Some(Digest([1; 32])),
        ..HostFacts::default()
    };
    world.apply(DescribeHost { host: name("a"), incarnation, facts }).unwrap();
    for project in ["ours", "theirs"] {
        world.apply(CreateProject { project: name(project), copy: None }).unwrap();
    }
    world
}

fn moving(app: &str, project: &str) -> AddToProject {
    AddToProject { project: name(project), app: name(app), create: false, env: [].into(), keep: false }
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

/// `site` runs in `ours`, and `store` in `theirs`.
fn running() -> World {
    let mut world = world();
    for (app, project) in [("site", "ours"), ("store", "theirs")] {
        create(&mut world, app, project).unwrap();
        world.build(&name(app)).unwrap();
    }
    world.converge();
    world
}

fn set_role(world: &mut World, project: &str, role: Option<Role>) {
    world.change("dev", UserChange::SetRole { project: name(project), role, force: true }).unwrap();
}

/// A developer of both projects. Returns their session.
fn contractor(world: &mut World) -> TokenId {
    world.person("dev", false);
    ["ours", "theirs"].into_iter().for_each(|project| set_role(world, project, Some(Role::Developer)));
    world.state.tokens_of(&accounts::email("dev")).next().unwrap().id
}

fn link() -> ChangeLinks {
    let set = [("store".to_owned(), Link::to(name("store")))].into();
    ChangeLinks { app: name("site"), set, unset: Vec::new(), env: [].into(), stage: true }
}

#[test]
fn the_repository_jobs_and_one_offs_of_a_person_stop_with_their_role() {
    let mut world = running();
    let (dev, site) = (contractor(&mut world), name::<AppName>("site"));
    let remote = git::GitRemote {
        url: "https://example.org/site".into(),
        token: None,
        deploy_key: None,
        host_key: None,
        forge: None,
        webhook_secret: "s".into(),
        webhook_url: None,
        poll_secs: 60,
    };
    let change_git = |change| ChangeGit { app: name("site"), change };
    let connect = change_git(GitChange::Connect(git::GitSource::default(), remote.into()));
    let job = Job { schedule: "0 3 * * *".into(), command: "tidy".into(), timezone: None, timeout_secs: None };
    let set_job = SetJob { app: site.clone(), name: "tidy".into(), job: Some(job) };
    let run_job = RunJob { app: site.clone(), job: "tidy".into(), planned: world.state.time() };
    world.apply_as(dev, connect.clone()).unwrap();
    world.apply_as(dev, set_job.clone()).unwrap();
    let started = world.apply_as(dev, RunOneOff { app: site.clone(), command: "sleep 9999".into() });
    let Ok(Reply::Servo(one_off)) = started else { panic!("{started:?}") };
    world.apply(change_git(GitChange::Sync)).unwrap();

    set_role(&mut world, "ours", Some(Role::Viewer));
    assert_eq!(world.state.servo(one_off).unwrap().desired, Desired::Stop);
    refused(world.apply(run_job.clone()), Conflict, "is paused, because dev@example.org");
    refused(world.apply(change_git(GitChange::Sync)), Conflict, "is paused, because dev@example.org");

    world.apply(connect).unwrap();
    world.apply(set_job).unwrap();
    assert_eq!(world.state.paused(world.state.app(&site).unwrap()).count(), 0);
    world.apply(run_job).unwrap();
}

#[test]
fn a_link_to_another_project_works_while_its_author_has_a_role_in_both() {
    let mut world = running();
    let dev = contractor(&mut world);
    let works = |world: &World| {
        internal_names::table(&world.state, &name("a")).apps[&name::<AppName>("site")].names.contains_key("store")
    };
    world.apply_as(dev, link()).unwrap();
    assert!(works(&world));
    for project in ["ours", "theirs"] {
        set_role(&mut world, project, None);
        assert!(!works(&world) && world.state.paused_for(&name("site"), Work::Link(&name("store"))).is_some());
        set_role(&mut world, project, Some(Role::Developer));
        assert!(works(&world));
    }
    world.change("dev", UserChange::Remove { force: false }).unwrap();
    assert!(!works(&world));
}

#[test]
fn a_new_project_is_closed_and_a_released_one_stays_open_until_an_admin_closes_it() {
    let mut world = accounts::world();
    world.apply(CreateProject { project: name("old"), copy: None }).unwrap();
    world.apply(RaiseFeatureLevel { to: 6 }).unwrap();
    world.apply(CreateProject { project: name("new"), copy: None }).unwrap();
    for app in ["old", "new"] {
        create(&mut world, app, app).unwrap();
        world.build(&name(app)).unwrap();
    }
    world.converge();
    let servo = |world: &World, app: &str| {
        crate::common::assignment(&world.state, &name("a"))
            .servos
            .into_iter()
            .find(|spec| spec.app.as_str() == app)
            .unwrap()
    };
    assert_eq!(servo(&world, "new").wall, Some(Wall { project: name("new"), allowed: [].into(), is_offline: false }));
    let open = servo(&world, "old");
    assert_eq!(open.wall, None);

    world.apply(SetProjectNetwork { project: name("old"), allowed: [name("host:5432")].into() }).unwrap();
    world.converge();
    let closed = servo(&world, "old");
    assert!(closed.id != open.id && closed.wall.is_some_and(|wall| wall.allowed == [name("host:5432")].into()));
}

#[test]
fn a_move_takes_the_variables_and_links_of_a_project_along_only_when_told_to() {
    let mut world = running();
    let site = name::<AppName>("site");
    create(&mut world, "api", "ours").unwrap();
    let value = || [("KEY".to_owned(), Secret::from("secret"))].into();
    let (variables, copies) =
        ([("KEY".into(), Some("secret".into()))].into(), [(site.clone(), value()), (name("api"), value())].into());
    world
        .apply(ChangeProject {
            project: name("ours"),
            variables,
            grant: [].into(),
            revoke: [].into(),
            copies,
            lock: None,
            addresses: Default::default(),
        })
        .unwrap();
    world.converge();
    world.apply(ChangeLinks { set: [("api".to_owned(), Link::to(name("api")))].into(), ..link() }).unwrap();

    let steps = "pontoon env unset KEY --app site\n  pontoon link remove api --app site";
    refused(world.apply(moving("site", "theirs")), Conflict, steps);
    refused(world.apply(moving("api", "theirs")), Conflict, "pontoon link remove api --app site");
    world.apply(StageEnv { app: site.clone(), set: [].into(), unset: vec!["KEY".into()] }).unwrap();
    refused(world.apply(moving("site", "theirs")), Conflict, steps);
    world.apply(ChangeEnv { app: site.clone(), set: [].into(), unset: vec!["KEY".into()] }).unwrap();
    world.converge();
    world.apply(AddToProject { keep: true, ..moving("api", "theirs") }).unwrap();
    world.apply(moving("site", "theirs")).unwrap();
    world.converge();

    world.apply(Rollback { app: site.clone(), to: Some(ReleaseNumber(2)) }).unwrap();
    assert!(world.state.releases(&site).all(|release| release.env.is_empty()));
}

fn limit_memory(world: &mut World, mib: u64) {
    let quota = Quota { memory: Some(MemoryBytes::mib(mib)), ..Quota::default() };
    world.apply(SetQuota { project: name("ours"), quota }).unwrap();
}

fn scale(world: &mut World, process: &str, count: Option<u32>, mib: Option<u64>) -> Outcome {
    let memory = mib.map(MemoryBytes::mib);
    world.apply(SetScale {
        app: name("site"),
        process: name(process),
        anywhere: count,
        in_site: None,
        memory,
        cpu: None,
    })
}

#[test]
fn a_memory_quota_gives_every_servo_a_limit() {
    let mut world = running();
    let container = ContainerSettings { has_no_memory_limit: true, ..Default::default() };
    world
        .build_with(&name("site"), HealthCheck::default(), ReleaseSettings { container, ..Default::default() })
        .unwrap();
    let servo = |world: &mut World| {
        world.converge();
        let servos = crate::common::assignment(&world.state, &name("a")).servos;
        servos.into_iter().find(|spec| spec.app.as_str() == "site").unwrap()
    };
    let free = servo(&mut world);
    assert!(free.container.has_no_memory_limit);
    limit_memory(&mut world, 512);
    let bound = servo(&mut world);
    assert!(!bound.container.has_no_memory_limit && bound.id != free.id);
}

#[test]
fn a_quota_counts_previews_hooks_one_offs_and_what_a_failure_restores() {
    let (mut world, site) = (running(), name::<AppName>("site"));
    world.build_of(&site, &["web", "worker"]).unwrap();
    world.converge();
    limit_memory(&mut world, 1024);
    let mut attempt = |part: &str, steps: &dyn Fn(&mut World) -> Outcome| {
        let before = world.state.clone();
        refused(steps(&mut world), Conflict, part);
        world.restart_from(before);
    };
    attempt("may have 1G", &|world| {
        world.build_preview(&site, PreviewPlan { processes: [(name("worker"), 9)].into(), ..Default::default() })
    });
    attempt("may have 1G", &|world| {
        let beside =
            |count| SetSideRelease { app: name("site"), release: ReleaseNumber(1), share: 0, count: Some(count) };
        world.apply(beside(1)).unwrap();
        world.apply(beside(9))
    });
    attempt("would have 4G", &|world| scale(world, "worker", Some(0), Some(4096)));
    attempt("may have 1G", &|world| {
        scale(world, "web", None, Some(64)).unwrap();
        scale(world, "web", Some(16), None)
    });
    attempt("may have 1G", &|world| {
        scale(world, "web", Some(0), Some(768)).unwrap();
        world.converge();
        world.apply(RunOneOff { app: name("site"), command: "sleep 9999".into() }).unwrap();
        scale(world, "worker", Some(2), None)
    });
}

#[test]
fn a_locked_project_keeps_its_apps_and_data_also_those_that_come_later() {
    let mut world = world();
    world.apply(RaiseFeatureLevel { to: pontoon_core::level::OLDEST }).unwrap();
    leave_data(&mut world);
    let lock = |project: &str, is_locked| ChangeProject::lock(name(project), is_locked);
    refused(world.apply(lock("none", true)), pontoon_core::RejectedKind::NotFound, "no project none");
    refused(world.apply(lock("default", true)), pontoon_core::RejectedKind::Invalid, "app lock");
    world.apply(lock("theirs", true)).unwrap();
    for (app, project) in [("later", "theirs"), ("moved", "ours"), ("free", "ours")] {
        create(&mut world, app, project).unwrap();
    }
    world.apply(moving("moved", "theirs")).unwrap();
    world.apply(ProtectApp { app: name("later"), is_protected: false }).unwrap();
    let locked = ["files", "later", "moved", "free"].map(|app| world.state.is_locked(&name(app)));
    assert_eq!(locked, [true, true, true, false]);
    let commands = [
        Command::from(DestroyApp { name: name("later") }),
        PruneVolumes { app: name("files"), snapshots: true }.into(),
        PruneVolumes { app: name("files"), snapshots: false }.into(),
        RemoveVolume { app: name("files"), volume: "data".into() }.into(),
        moving("files", "ours").into(),
        moving("moved", "default").into(),
        DestroyProject { project: name("theirs"), volumes: true }.into(),
    ];
    for command in commands.clone() {
        refused(world.apply(command), Conflict, "`pontoon project unlock theirs`");
    }
    world.apply(lock("theirs", false)).unwrap();
    for command in commands {
        world.apply(command).unwrap();
    }
}

#[test]
fn a_project_above_its_disk_quota_gets_no_builds_and_imports() {
    let (mut world, site) = (running(), name::<AppName>("site"));
    world.build_with_volume(&site).unwrap();
    world.converge();
    let quota = Quota { disk: Some(MemoryBytes::mib(100)), ..Quota::default() };
    world.apply(SetQuota { project: name("ours"), quota }).unwrap();
    let note = |mib| NoteDiskUse { project: name("ours"), used: MemoryBytes::mib(mib) };
    world.apply(note(101)).unwrap();
    let volume = world.state.volumes_of(&site).unwrap().volumes.keys().next().unwrap().clone();
    refused(world.start_build(&site), Conflict, "uses 101M of disk space, and may use 100M");
    refused(world.apply(BeginImport { app: site.clone(), volume }), Conflict, "disk space");
    world.start_build(&name("store")).unwrap();
    world.apply(note(100)).unwrap();
    world.start_build(&site).unwrap();
}

#[test]
fn a_push_does_not_wait_behind_the_new_apps_of_any_project() {
    let mut world = running();
    world.host("b", "east", MemoryBytes::mib(16_384));
    for (number, project) in (0..3).flat_map(|number| [(number, "ours"), (number, "theirs")]) {
        let app = format!("{project}-{number}");
        create(&mut world, &app, project).unwrap();
        world.start_build(&name(&app)).unwrap();
    }
    world.start_build(&name("site")).unwrap();
    let placed = |op: &Op| match op {
        Op::PlaceBuild { build, .. } => Some(*build),
        _ => None,
    };
    let order = Vec::from_iter(world.plan().ops.iter().filter_map(placed));
    let apps = Vec::from_iter(order.iter().map(|id| world.state.build(*id).unwrap().app.as_str()));
    assert!(apps.len() >= 2 && apps[..2].contains(&"site") && apps[..2].contains(&"theirs-0"), "{apps:?}");
}

#[test]
fn default_has_a_wall_in_a_new_cluster_and_gets_one_on_request_after_an_upgrade() {
    let (shop, default) = (name("shop"), ProjectName::of_other_apps());
    let wall = Wall { project: default.clone(), allowed: [].into(), is_offline: false };
    assert_eq!(World::with_apps().state.wall_of(&shop), Some(wall.clone()));

    let mut world = World::new();
    (2..=7).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
    world.apply(CreateApp { name: shop.clone() }).unwrap();
    let close = SetProjectNetwork { project: default, allowed: [name("host:11434")].into() };
    assert!(world.apply(close.clone()).is_err());
    world.apply(RaiseFeatureLevel { to: 8 }).unwrap();
    assert_eq!(world.state.wall_of(&shop), None);
    world.apply(close.clone()).unwrap();
    assert_eq!(world.state.wall_of(&shop), Some(Wall { allowed: close.allowed, ..wall }));
}
