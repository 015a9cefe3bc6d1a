//! Every kind of operation, interrupted at every step. The tests play the leader and the agents.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::operations::steps::{self, Clones, NewService};
use pontoon_core::operations::{Next, next};
use pontoon_core::{RejectedKind, Reply, State};
use pontoon_model::operations::drill::Drill;
use pontoon_model::operations::{Author, ImportSource, Kind, Operation, Plan, ServiceUpdate, Step, Stop};
use pontoon_model::*;

use crate::common::{World, refused};
use crate::replica::{cluster, name};

const KINDS: [Kind; 8] = [
    Kind::CreateService,
    Kind::ForkService,
    Kind::ImportService,
    Kind::UpdateService,
    Kind::RotatePassword,
    Kind::CloneProject,
    Kind::DeployProject,
    Kind::VolumeTask,
];
/// No operation here needs more.
const MOST_MOVES: usize = 60;

pub(crate) fn source(app: &AppName, settings: ReleaseSettings) -> BuildSource {
    BuildSource {
        app: app.clone(),
        source: BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) },
        language: Language::Python,
        processes: [(ProcessName::web(), Process { command: "serve".into() })].into(),
        health: HealthCheck::default(),
        settings: Box::new(ReleaseSettings { watch_secs: Some(0), ..settings }),
        beside: None,
    }
}

fn service_source(app: &AppName) -> StepCommand {
    let settings = ReleaseSettings {
        volumes: [("data".into(), VolumeSettings { path: "/data".into(), ..Default::default() })].into(),
        service: Some(ServiceSettings { kind: "own".into(), ..Default::default() }),
        in_place: Some(true),
        ..Default::default()
    };
    source(app, settings).into()
}

fn add_to_project(app: &str) -> AddToProject {
    AddToProject { project: name("shop"), app: name(app), create: true, env: [].into(), keep: false }
}

fn set(app: &AppName, variable: &str) -> StepCommand {
    ChangeEnv { app: app.clone(), set: [(variable.into(), "value".into())].into(), unset: Vec::new() }.into()
}

fn attach(service: &str, variable: &str) -> Step {
    let link = Link { variable: Some(variable.into()), ..Link::to(name(service)) };
    Step::Link { app: name("web"), links: [(service.to_owned(), link)].into(), replace: false, stage: false }
}

/// Stands in for what the leader makes with its keys and files.
fn prepare(step: &Step) -> Vec<StepCommand> {
    match step {
        Step::Create { service, .. } | Step::Update { service, .. } => vec![service_source(service)],
        Step::Link { app, links, stage, .. } => {
            let env = links.values().filter_map(|link| Some((link.variable.clone()?, "url".into()))).collect();
            vec![ChangeLinks { app: app.clone(), set: links.clone(), unset: Vec::new(), env, stage: *stage }.into()]
        }
        Step::AddPassword { service } => vec![set(service, ServiceSettings::PREVIOUS_PASSWORD)],
        Step::GivePassword { .. } => vec![set(&name("web"), "DATABASE_URL")],
        _ => panic!("{step:?} needs no preparation"),
    }
}

/// The project `shop`, in which the service `db` is attached to the app `web`.
fn world() -> World {
    let mut world = cluster(&["a/east", "b/west"]);
    world.apply(CreateProject { project: name("shop"), copy: None }).unwrap();
    world.apply(add_to_project("web")).unwrap();
    world.apply(source(&name("web"), ReleaseSettings::default())).unwrap();
    work(&mut world);
    let id = create(&mut world, "db", NewService { attach: Some(attach("db", "DATABASE_URL")), ..Default::default() });
    while take_move(&mut world, id).is_some() {}
    assert_eq!(operation(&world, id).outcome.unwrap().stop, None);
    world
}

pub(crate) fn store(world: &mut World, plan: Plan, commands: Option<Vec<StepCommand>>) -> OperationId {
    match world.apply(StartOperation { plan, commands }) {
        Ok(Reply::Operation(id)) => id,
        other => panic!("{other:?}"),
    }
}

fn create(world: &mut World, service: &str, new: NewService) -> OperationId {
    let plan =
        steps::create_service(&name(service), name("shop"), NewService { is_undone: true, ..new }, Author::Cluster);
    store(world, plan, Some(vec![add_to_project(service).into(), service_source(&name(service))]))
}

fn start(world: &mut World, kind: Kind) -> OperationId {
    let (state, db, author) = (world.state.clone(), name::<AppName>("db"), Author::Cluster);
    match kind {
        Kind::CreateService => {
            create(world, "new", NewService { attach: Some(attach("new", "NEW_URL")), ..Default::default() })
        }
        Kind::ForkService => create(world, "new", NewService { data: Some((db, None)), ..Default::default() }),
        Kind::ImportService => store(world, steps::import(&state, &db, ImportSource::Dump, true, author), None),
        Kind::UpdateService => {
            store(world, steps::update_service(&state, &db, &ServiceUpdate::default(), true, author), None)
        }
        Kind::RotatePassword => store(world, steps::rotate_password(&state, &db, false, author), None),
        Kind::VolumeTask => store(world, steps::volume_task(&state, &db, VolumeAction::Snapshot, author), None),
        Kind::CloneProject => {
            let apps: BTreeMap<AppName, AppName> = [(name("web"), name("copy-web"))].into();
            let databases: BTreeMap<AppName, AppName> = [(db, name("copy-db"))].into();
            let clones = Clones { apps: &apps, databases: &databases, with_data: true };
            let plan = steps::clone_project(&state, &name("shop"), &name("copy"), clones, author);
            let all = apps.iter().chain(&databases).map(|(old, new)| (old.clone(), (new.clone(), [].into())));
            let copy = ProjectCopy { of: name("shop"), variables: [].into(), apps: all.collect() };
            store(world, plan, Some(vec![CreateProject { project: name("copy"), copy: Some(copy) }.into()]))
        }
        Kind::DeployProject => {
            store(world, steps::deploy_project(&name("wiki"), author), Some(compose_with_database()))
        }
        Kind::Drill => unreachable!("a new leader does not resume it"),
        Kind::Rescue | Kind::Undelete | Kind::RollBackWithData | Kind::UpdateImage | Kind::UpgradeService => {
            unreachable!("it needs a cluster with a past, and has its own tests")
        }
    }
}

fn compose_with_database() -> Vec<StepCommand> {
    let (app, db) = (name::<AppName>("wiki-app"), name::<AppName>("wiki-db"));
    let change = ServiceChange {
        needs: [("db".into(), Condition::Ready)].into(),
        env: [].into(),
        process: ProcessName::web(),
        scale: Scale { count: Count::anywhere(1), size: Size::default() },
        deployed: Deployed { image: "a".into(), variables: [].into(), fingerprint: Digest([1; 32]), bundle: None },
    };
    let plan = |alias: &str, app: &AppName, action| {
        (
            alias.to_owned(),
            ServicePlan {
                app: app.clone(),
                aliases: [alias.into()].into(),
                domains: Vec::new(),
                action,
                restarts_with: [].into(),
                admission: Default::default(),
                forwarding: Default::default(),
            },
        )
    };
    let action = ServiceAction::Deploy(Box::new((source(&app, ReleaseSettings::default()), change)));
    let deploy = DeployProject {
        near: [].into(),
        project: name("wiki"),
        is_group: true,
        services: [plan("app", &app, action), plan("db", &db, ServiceAction::Managed)].into(),
        variables: Default::default(),
        local_variables: Default::default(),
        copies: Default::default(),
        template: None,
        compose: Default::default(),
    };
    vec![CreateApp { name: db.clone() }.into(), service_source(&db), deploy.into()]
}

pub(crate) fn operation(world: &World, id: OperationId) -> Operation {
    Operation::clone(world.state.operation(id).unwrap())
}

pub(crate) fn running_builds(world: &World) -> Vec<Build> {
    let running = world.state.builds().filter(|build| !matches!(build.state, BuildState::Ended { .. }));
    running.map(|build| Build::clone(build)).collect()
}

pub(crate) fn volume_tasks(world: &World) -> Vec<(AppName, VolumeTask)> {
    world.state.copies().filter_map(|row| Some((row.app.clone(), row.copies.task.clone()?))).collect()
}

/// Agents and the copier finish what they were given.
fn work(world: &mut World) {
    world.converge();
    for build in running_builds(world) {
        let Some(host) = build.host else { continue };
        world
            .apply(ReportBuild { host, build: build.id, outcome: BuildOutcome::Succeeded { bundle: build.source } })
            .unwrap();
    }
    for (app, task) in volume_tasks(world) {
        finish_task(world, &app, &task);
    }
    let loaders = world
        .state
        .servos()
        .filter(|servo| servo.one_off.is_some() && servo.app.as_str() != "web" && servo.status.is_up());
    for loader in Vec::from_iter(loaders.map(|servo| servo.id)) {
        world.report(loader, ServoStatus::exited(Exit { code: 0, reason: "exited".into(), last_lines: Vec::new() }));
    }
    world.converge();
    world.tick(Duration::from_secs(2));
}

pub(crate) fn finish_task(world: &mut World, app: &AppName, task: &VolumeTask) {
    let mut volumes = BTreeSet::from(["data".to_owned()]);
    volumes.extend(world.state.volumes_of(app).iter().flat_map(|row| row.volumes.keys()).cloned());
    let steps = if task.action == VolumeAction::Snapshot {
        let location = Location::on(&name("b"), format!("{app}/_snapshot.{}", task.attempt));
        let snapshot = VolumeSnapshot::new(world.now, location.clone(), 1, Digest::of(b""), volumes);
        [TaskStep::Reserve(vec![location]), TaskStep::Stored(snapshot.into())]
    } else {
        [TaskStep::Halt, TaskStep::Copied(volumes)]
    };
    for step in steps {
        world.apply(AdvanceVolumeTask { app: app.clone(), attempt: task.attempt, step }).unwrap();
        world.converge();
    }
}

/// Waits for the next command of the leader, and applies it. `None` if the operation has ended.
fn take_move(world: &mut World, id: OperationId) -> Option<AdvanceOperation> {
    let row = operation(world, id);
    let step = row.current()?;
    for _ in 0..MOST_MOVES {
        let advance = match next(&world.state, &row, &world.input()) {
            Next::Advance(advance) => advance,
            Next::Prepare => Advance::Begin(prepare(step)),
            Next::Wait(_) | Next::Trouble(_) | Next::Pipe { .. } | Next::Drill => {
                work(world);
                continue;
            }
        };
        let command = AdvanceOperation { operation: id, step: row.step, advance };
        world.apply(command.clone()).unwrap_or_else(|rejected| panic!("{step}: {rejected}"));
        return Some(command);
    }
    panic!("{step} is stuck: {:?}", next(&world.state, &row, &world.input()));
}

/// The next leader has only what is stored, and takes over after an election.
pub(crate) fn replace_leader(world: &mut World) {
    let records: Vec<Vec<u8>> = world.state.to_records().map(Result::unwrap).collect();
    world.restart_from(State::from_records(&records).unwrap());
    world.tick(Duration::from_secs(5));
    world.leader_since = world.now;
}

/// The number of releases of each app. A step that is taken twice or skipped changes it.
fn releases(world: &World) -> BTreeMap<AppName, u32> {
    world.state.apps().map(|app| (app.name.clone(), app.releases_made)).collect()
}

#[test]
fn each_kind_finishes_once_although_its_leader_dies_after_every_command() {
    for kind in KINDS {
        let mut calm = world();
        let id = start(&mut calm, kind);
        while take_move(&mut calm, id).is_some() {}

        let mut world = world();
        let id = start(&mut world, kind);
        replace_leader(&mut world);
        while let Some(taken) = take_move(&mut world, id) {
            replace_leader(&mut world);
            // The former leader has not seen its command succeed.
            assert_eq!(world.apply(taken).unwrap_err().kind, RejectedKind::Conflict, "{kind:?}");
        }
        let ended = operation(&world, id);
        assert_eq!((ended.plan.kind, ended.outcome.unwrap().stop), (kind, None));
        assert_eq!(releases(&world), releases(&calm), "{kind:?}");
    }
}

#[test]
fn each_kind_is_undone_or_says_what_is_left_wherever_it_is_cancelled() {
    for kind in KINDS {
        for moves in 0.. {
            let mut world = world();
            let before = releases(&world).into_keys().collect::<Vec<_>>();
            let id = start(&mut world, kind);
            let taken = (0..moves).map_while(|_| take_move(&mut world, id)).count();
            let Some(step) = operation(&world, id).current().cloned() else {
                assert!(taken > 0);
                break;
            };
            replace_leader(&mut world);
            if let Err(rejected) = world.apply(CancelOperation { operation: id }) {
                assert!(rejected.message.contains("has just succeeded"), "{kind:?}, {step}: {rejected}");
                continue;
            }
            world.converge();
            let outcome = operation(&world, id).outcome.unwrap();
            assert!(outcome.stop == Some(Stop::Cancelled) && outcome.left.is_some(), "{kind:?}, {step}: {outcome:?}");
            assert_eq!(volume_tasks(&world), [], "{kind:?}, {step}");
            // A service that is ready is kept, and so is the database of a compose file.
            if kind != Kind::DeployProject && !matches!(step, Step::Link { stage: false, .. }) {
                assert_eq!(running_builds(&world), [], "{kind:?}, {step}");
                assert_eq!(releases(&world).into_keys().collect::<Vec<_>>(), before, "{kind:?}, {step}");
                assert!(world.state.project(&name("copy")).is_none());
            }
            assert!(world.state.running_server_of(&name("db")).is_some(), "{kind:?}, {step}");
        }
    }
}

#[test]
fn a_failed_build_removes_the_new_service_and_says_why() {
    let mut world = world();
    let id = start(&mut world, Kind::ForkService);
    world.converge();
    let build = running_builds(&world).remove(0);
    let outcome = BuildOutcome::Failed { reason: "no disk".into(), last_lines: vec!["full".into()] };
    world.apply(ReportBuild { host: build.host.unwrap(), build: build.id, outcome }).unwrap();
    take_move(&mut world, id);
    let outcome = operation(&world, id).outcome.unwrap();
    let (reason, cause) = ("the build of new failed: no disk".into(), pontoon_model::operations::Cause::Build);
    let stop = Stop::Failed { reason, last_lines: vec!["full".into()], cause };
    assert_eq!((outcome.stop, outcome.left.as_deref()), (Some(stop), Some("new was removed again")));
    assert!(world.state.app(&name("new")).is_none());
}

#[test]
fn a_start_with_one_refused_command_changes_nothing() {
    let mut world = world();
    let plan = steps::create_service(&name("new"), name("shop"), NewService::default(), Author::Cluster);
    let commands = vec![add_to_project("new").into(), service_source(&name("none"))];
    refused(world.apply(StartOperation { plan, commands: Some(commands) }), RejectedKind::NotFound, "none");
    assert!(world.state.app(&name("new")).is_none() && world.state.running_operations().next().is_none());
}

#[test]
fn an_operation_does_not_go_on_with_another_app_of_the_same_name() {
    let mut world = world();
    let id = start(&mut world, Kind::CreateService);
    world.apply(DestroyApp { name: name("new") }).unwrap();
    world.apply(CreateApp { name: name("new") }).unwrap();
    take_move(&mut world, id);
    assert!(matches!(operation(&world, id).outcome.unwrap().stop, Some(Stop::Failed { .. })));
    assert!(world.state.app(&name("new")).is_some(), "it is somebody else's");
}

#[test]
fn a_step_fails_at_its_time_limit_unless_there_was_no_leader() {
    let mut world = world();
    let id = start(&mut world, Kind::CreateService);
    world.tick(Duration::from_secs(2 * 3_600));
    let Next::Advance(Advance::Stop(Stop::Failed { reason, .. })) =
        next(&world.state, &operation(&world, id), &world.input())
    else {
        panic!("it goes on");
    };
    assert!(reason.starts_with("building and starting new took over 120 minutes"), "{reason}");
    world.leader_since = world.now;
    assert!(matches!(next(&world.state, &operation(&world, id), &world.input()), Next::Wait(_)));
}

#[test]
fn a_rotation_waits_for_a_servo_that_drains_but_not_for_one_that_stays() {
    let is_waiting =
        |row: Operation| matches!(row.current(), Some(Step::AwaitOldServos { .. })) && row.current_begun().is_some();
    let [draining, staying] = [false, true].map(|has_one_off| {
        let mut world = world();
        world.balancer("lb", "east");
        world.busy = world.state.servos_of(&name("web")).map(|servo| servo.id).collect();
        if has_one_off {
            world.apply(RunOneOff { app: name("web"), command: "sleep infinity".into() }).unwrap();
        }
        let id = start(&mut world, Kind::RotatePassword);
        while !is_waiting(operation(&world, id)) {
            take_move(&mut world, id).unwrap();
        }
        world.tick(Duration::from_secs(10 * 60));
        next(&world.state, &operation(&world, id), &world.input())
    });
    assert!(matches!(&draining, Next::Wait(why) if why.contains("WebSockets")), "{draining:?}");
    assert!(matches!(staying, Next::Advance(Advance::Stop(_))), "{staying:?}");
}

#[test]
fn what_would_break_a_running_operation_is_refused() {
    use Kind::{ImportService, RotatePassword, UpdateService};
    for (first, second) in [
        (RotatePassword, RotatePassword),
        (ImportService, ImportService),
        (ImportService, RotatePassword),
        (ImportService, UpdateService),
        (UpdateService, ImportService),
        (RotatePassword, ImportService),
    ] {
        let mut other = world();
        let id = start(&mut other, second);
        let (mut world, plan) = (world(), operation(&other, id).plan);
        start(&mut world, first);
        refused(world.apply(StartOperation { plan, commands: None }), RejectedKind::Conflict, "the cluster is already");
    }
}

#[test]
fn a_cancelled_fork_names_the_files_that_it_leaves() {
    let mut world = world();
    let id = start(&mut world, Kind::ForkService);
    take_move(&mut world, id);
    world.apply(CancelOperation { operation: id }).unwrap();
    let left = operation(&world, id).outcome.unwrap().left.unwrap();
    assert_eq!(left, "new was removed again; `pontoon volume prune --app new` deletes the files that it had");
}

#[test]
fn the_last_drill_that_a_site_has_survived_is_kept_and_so_is_a_later_failure() {
    let mut world = world();
    let mut drill = |site: &str, end: Advance| {
        let drill = Drill { site: name(site), predicted: Vec::new(), probes: Vec::new(), unprobed: Vec::new() };
        let operation = store(&mut world, steps::drill(drill, Author::Cluster), Some(Vec::new()));
        for (step, advance) in [(0, Advance::Complete), (1, Advance::Begin(Vec::new())), (1, end)] {
            world.apply(AdvanceOperation { operation, step, advance }).unwrap();
        }
        operation
    };
    let (former, last) = (drill("east", Advance::Complete), drill("east", Advance::Complete));
    let failed = drill("east", Advance::Stop(Stop::failed("too slow")));
    drill("east", Advance::Stop(Stop::Cancelled));
    drill("west", Advance::Stop(Stop::failed("too slow")));
    for _ in 0..201 {
        drill("west", Advance::Complete);
    }
    assert_eq!(world.state.last_survived(&name("east")).map(|drill| drill.id), Some(last));
    assert_eq!(
        ["east", "west"].map(|site| world.state.failed_drill(&name(site)).map(|drill| drill.id)),
        [Some(failed), None]
    );
    assert!(world.state.operation(former).is_none());
}
