//! Projects: their deploys, their groups and their grants.

mod previews;
mod properties;
mod writers;

use std::collections::{BTreeMap, BTreeSet};

use pontoon_core::command::*;
use pontoon_core::placement::groups;
use pontoon_core::{Outcome, RejectedKind};
use pontoon_model::*;

use crate::common::{World, assignment, refused};
use crate::replica::{cluster, lose, name};

/// A service that is deployed.
#[derive(Clone)]
struct Service {
    name: &'static str,
    count: u32,
    needs: Option<&'static str>,
    settings: ReleaseSettings,
}

fn service(name: &'static str) -> Service {
    Service { name, count: 1, needs: None, settings: ReleaseSettings { watch_secs: Some(0), ..Default::default() } }
}

impl Service {
    fn after(self, other: &'static str) -> Self {
        Self { needs: Some(other), ..self }
    }

    fn with_volume(mut self) -> Self {
        self.settings.volumes.insert("files".into(), VolumeSettings { path: "/files".into(), size: None });
        self
    }

    fn with_gpus(mut self) -> Self {
        self.settings.container.host.gpus = true;
        self
    }

    fn plan(&self, value: &str) -> ServicePlan {
        let (app, process) = (app(self.name), name::<ProcessName>("server"));
        let source = BuildSource {
            app: app.clone(),
            source: BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) },
            language: Language::Python,
            processes: [(process.clone(), Process { command: "serve".into() })].into(),
            health: HealthCheck::default(),
            settings: self.settings.clone().into(),
            beside: None,
        };
        let change = ServiceChange {
            needs: self.needs.iter().map(|need| ((*need).into(), Condition::Ready)).collect(),
            env: [("V".into(), value.into())].into(),
            process,
            scale: Scale { count: Count::anywhere(self.count), size: Size::default() },
            deployed: Deployed {
                image: "a".into(),
                variables: ["V".into()].into(),
                fingerprint: Digest([1; 32]),
                bundle: None,
            },
        };
        let action = ServiceAction::Deploy(Box::new((source, change)));
        ServicePlan {
            app,
            aliases: [self.name.into()].into(),
            domains: Vec::new(),
            action,
            restarts_with: [].into(),
            admission: Default::default(),
            forwarding: Default::default(),
        }
    }
}

fn app(service: &str) -> AppName {
    name(&format!("shop-{service}"))
}

fn world() -> World {
    cluster(&["a/east", "b/west", "c/north"])
}

fn project(world: &World) -> Project {
    Project::clone(world.state.project(&name("shop")).unwrap())
}

/// Each service gets the variable `V` with `value`.
fn begin(world: &mut World, services: &[Service], value: &str) -> Outcome {
    let services: BTreeMap<_, _> = services.iter().map(|one| (one.name.to_owned(), one.plan(value))).collect();
    let is_group = groups::would_be_group(&world.state, &name("shop"), services.values().map(|plan| &plan.app));
    deploy_plans(world, services, is_group)
}

fn deploy_plans(world: &mut World, services: BTreeMap<String, ServicePlan>, is_group: bool) -> Outcome {
    let (project, (variables, local_variables, copies, template)) = (name("shop"), Default::default());
    world.apply(DeployProject {
        near: [].into(),
        project,
        is_group,
        services,
        variables,
        local_variables,
        copies,
        template,
        compose: Default::default(),
    })
}

fn finish_builds(world: &mut World, failing: &str) {
    loop {
        world.settle();
        let running = world.state.builds().filter(|build| matches!(build.state, BuildState::Running { .. }));
        let Some(build) = running.min_by_key(|build| build.app == app(failing)).cloned() else { return };
        let outcome = match build.app == app(failing) {
            true => BuildOutcome::Failed { reason: "why".into(), last_lines: Vec::new() },
            false => BuildOutcome::Succeeded { bundle: build.source },
        };
        world.apply(ReportBuild { host: build.host.clone().unwrap(), build: build.id, outcome }).unwrap();
    }
}

fn deploy(world: &mut World, services: &[Service], value: &str) {
    begin(world, services, value).unwrap();
    finish_builds(world, "none");
    world.converge();
    assert!(states(world).iter().all(|state| *state == StepState::Done), "{:?}", states(world));
}

fn states(world: &World) -> Vec<StepState> {
    project(world).deploy.unwrap().steps.into_values().map(|step| step.state).collect()
}

fn hosts(world: &World, service: &str) -> BTreeSet<HostName> {
    let app = app(service);
    let servos =
        world.state.servos_of(&app).filter(|servo| servo.desired.is_run() && !world.silent.contains(&servo.host));
    servos.map(|servo| servo.host.clone()).collect()
}

fn home(world: &World) -> HostName {
    project(world).group.unwrap().host.unwrap()
}

fn value(world: &World, service: &str) -> String {
    world.state.app(&app(service)).unwrap().env["V"].0.to_string()
}

fn grant(world: &mut World, service: &str, host: &str) -> Outcome {
    let grant = [(service.into(), Grant { host: name(host), privileges: [Privilege::Gpu].into() })].into();
    world.apply(ChangeProject {
        project: name("shop"),
        variables: [].into(),
        grant,
        revoke: [].into(),
        copies: [].into(),
        lock: None,
        addresses: Default::default(),
    })
}

#[test]
fn services_start_together_unless_one_needs_another() {
    let mut world = world();
    begin(&mut world, &[service("a"), service("b"), service("c").after("a")], "1").unwrap();
    refused(begin(&mut world, &[service("a")], "1"), RejectedKind::Conflict, "is being deployed");
    finish_builds(&mut world, "none");
    assert_eq!(states(&world), [StepState::Starting, StepState::Starting, StepState::Built(ReleaseNumber(1))]);
    world.converge();
    assert_eq!(["a", "b", "c"].map(|service| hosts(&world, service)), [0; 3].map(|_| [home(&world)].into()));
}

#[test]
fn a_failed_build_changes_nothing() {
    let (mut world, all) = (world(), [service("a"), service("b"), service("c")]);
    deploy(&mut world, &all, "1");
    begin(&mut world, &all, "2").unwrap();
    finish_builds(&mut world, "c");
    world.converge();
    assert_eq!(
        states(&world),
        [StepState::Skipped, StepState::Skipped, StepState::Failed("its build failed: why".into())]
    );
    assert_eq!(["a", "b", "c"].map(|service| value(&world, service)), ["1"; 3]);
}

#[test]
fn a_service_that_fails_keeps_its_variables_and_stops_those_after_it() {
    let (mut world, all) = (world(), [service("a"), service("b").after("a"), service("c").after("b")]);
    deploy(&mut world, &all, "1");
    begin(&mut world, &all, "2").unwrap();
    finish_builds(&mut world, "none");
    while states(&world)[1] != StepState::Starting {
        world.obey();
        world.hear();
        world.settle();
    }
    let new = world.state.servos_of(&app("b")).map(|servo| servo.id).max().unwrap();
    world.report(
        new,
        ServoStatus::exited(Exit { code: 1, reason: "exited with code 1".into(), last_lines: Vec::new() }),
    );
    world.converge();
    assert!(
        matches!(&states(&world)[..], [StepState::Done, StepState::Failed(_), StepState::Skipped]),
        "{:?}",
        states(&world)
    );
    assert_eq!(["a", "b", "c"].map(|service| value(&world, service)), ["2", "1", "1"]);
}

#[test]
fn a_deploy_removes_what_a_rollback_has_brought_back_and_keeps_what_was_set_by_hand() {
    let (mut world, all) = (world(), [service("a")]);
    let change = |set: &[&str], unset: &[&str]| ChangeEnv {
        app: app("a"),
        set: set.iter().map(|name| ((*name).into(), "1".into())).collect(),
        unset: unset.iter().map(|name| (*name).into()).collect(),
    };
    deploy(&mut world, &all, "1");
    for command in [change(&["MINE", "OLD"], &[]), change(&[], &["OLD"])] {
        world.apply(command).unwrap();
        world.converge();
    }
    world.apply(Rollback { app: app("a"), to: Some(ReleaseNumber(2)) }).unwrap();
    world.converge();
    deploy(&mut world, &all, "2");
    assert_eq!(Vec::from_iter(world.state.app(&app("a")).unwrap().env.keys()), ["MINE", "V"]);
}

#[test]
fn only_further_servos_leave_the_host_and_a_group_without_volumes_moves_as_one() {
    let mut world = world();
    deploy(&mut world, &[service("a"), Service { count: 3, ..service("b") }], "1");
    let first = home(&world);
    assert_eq!((hosts(&world, "a"), hosts(&world, "b").len()), ([first.clone()].into(), 3));
    lose(&mut world, first.as_str());
    assert_ne!(home(&world), first);
    assert_eq!(hosts(&world, "a"), [home(&world)].into());
    assert!(hosts(&world, "b").contains(&home(&world)));
}

#[test]
fn without_an_agent_that_runs_as_root_all_servos_of_a_group_share_its_host() {
    let mut world = world();
    for host in world.state.hosts().cloned().collect::<Vec<_>>() {
        let facts = HostFacts { privileged: false, ..HostFacts::clone(&host.facts) };
        world.apply(DescribeHost { host: host.name.clone(), incarnation: host.incarnation, facts }).unwrap();
    }
    deploy(&mut world, &[service("a"), Service { count: 3, ..service("b") }], "1");
    assert_eq!(["a", "b"].map(|service| hosts(&world, service)), [0; 2].map(|_| [home(&world)].into()));
}

fn servo_at_home(world: &World, service: &str) -> ServoId {
    let (app, home) = (app(service), home(world));
    world.state.servos_of(&app).find(|servo| servo.host == home).unwrap().id
}

#[test]
fn an_unhealthy_servo_is_replaced_where_the_other_services_look_for_it() {
    let (mut world, mut checked) = (world(), service("a"));
    checked.settings.health_command = Some("check".into());
    deploy(&mut world, &[checked, service("b")], "1");
    let old = servo_at_home(&world, "a");
    world.report(old, ServoStatus::Unhealthy { http_status: None });
    world.converge();
    assert_ne!(servo_at_home(&world, "a"), old);
    assert_eq!(hosts(&world, "a"), [home(&world)].into());
}

#[test]
fn a_group_without_volumes_leaves_a_host_that_no_longer_starts_its_servos() {
    let mut world = world();
    deploy(&mut world, &[service("a"), service("b")], "1");
    let first = home(&world);
    let exit = Exit { code: Exit::NOT_STARTED, reason: "has no space".into(), last_lines: Vec::new() };
    world.report(servo_at_home(&world, "a"), ServoStatus::exited(exit));
    world.converge();
    assert_ne!(home(&world), first);
    assert_eq!(["a", "b"].map(|service| hosts(&world, service)), [0; 2].map(|_| [home(&world)].into()));
}

#[test]
fn a_shared_volume_is_one_folder_that_moves_with_all_services_and_outlives_them() {
    let (mut world, all) = (world(), [service("a").with_volume(), service("b").with_volume(), service("c")]);
    deploy(&mut world, &all, "1");
    let folders = |world: &World| -> BTreeSet<_> {
        let servos = assignment(&world.state, &home(world)).servos;
        servos.iter().flat_map(|spec| spec.volumes.values()).map(|mount| mount.folder.clone()).collect()
    };
    assert_eq!(folders(&world).len(), 1);

    let (owner, to) = (name::<AppName>("shop"), name::<HostName>(if home(&world) == name("a") { "b" } else { "a" }));
    world.apply(StartVolumeTask::new(owner.clone(), VolumeAction::Move { to: Some(to.clone()) })).unwrap();
    for step in [TaskStep::Halt, TaskStep::Copied(["files".into()].into())] {
        let attempt = world.state.volume_task(&owner).unwrap().attempt;
        world.apply(AdvanceVolumeTask { app: owner.clone(), attempt, step }).unwrap();
        world.converge();
    }
    assert_eq!(["a", "b", "c"].map(|service| hosts(&world, service)), [0; 3].map(|_| [to.clone()].into()));

    let before = folders(&world);
    world.apply(DestroyProject { project: name("shop"), volumes: false }).unwrap();
    world.converge();
    refused(world.apply(CreateApp { name: owner }), RejectedKind::Conflict, "shop");
    deploy(&mut world, &all, "1");
    assert_eq!(folders(&world), before);
}

#[test]
fn what_a_service_has_adopted_is_mounted_by_the_next_one_of_its_name() {
    let (mut world, all, owner) = (world(), [service("a"), service("b")], name::<AppName>("shop"));
    deploy(&mut world, &all, "1");
    let (host, row) = (home(&world), App::clone(world.state.app(&app("a")).unwrap()));
    let facts = HostFacts { level: NEWEST_LEVEL, ..world.state.host(&host).unwrap().facts.clone() };
    world.apply(DescribeHost { host: host.clone(), incarnation: Incarnation(1), facts }).unwrap();
    let kept = vec![Written { path: "/uploads".into(), ..Written::default() }];
    let copy = SetAside { folder: format!("{}/s1", SetAside::PARENT), app: row.id, kept, ..SetAside::default() };
    let found = [(host, WrittenOnHost { in_servos: [].into(), set_aside: vec![copy] })].into();
    world.apply(StartVolumeTask::new(owner.clone(), VolumeAction::Adopt(Adoption::automatic(row.name)))).unwrap();
    for step in [TaskStep::Halt, TaskStep::Found(found), TaskStep::AddVolumes, TaskStep::Adopted([].into())] {
        let attempt = world.state.volume_task(&owner).unwrap().attempt;
        world.apply(AdvanceVolumeTask { app: owner.clone(), attempt, step }).unwrap();
        world.converge();
    }
    let volumes =
        |world: &World| ["a", "b"].map(|one| world.state.live_release(&app(one)).unwrap().settings.volumes.len());
    assert_eq!(volumes(&world), [1, 0]);

    world.apply(DestroyProject { project: name("shop"), volumes: false }).unwrap();
    world.converge();
    deploy(&mut world, &all, "1");
    assert_eq!(volumes(&world), [1, 0]);
}

#[test]
fn passwords_outlive_the_volumes_that_were_set_aside_until_the_project_is_destroyed_again() {
    let mut world = world();
    let (variables, grant, revoke) = ([("KEY".into(), Some("1".into()))].into(), [].into(), [].into());
    world
        .apply(ChangeProject {
            project: name("shop"),
            variables,
            grant,
            revoke,
            copies: [].into(),
            lock: None,
            addresses: Default::default(),
        })
        .unwrap();
    deploy(&mut world, &[service("a").with_volume()], "1");
    world.apply(DestroyProject { project: name("shop"), volumes: true }).unwrap();
    assert_eq!((project(&world).variables.len(), world.state.volumes().count()), (1, 0));
    world.apply(DestroyProject { project: name("shop"), volumes: false }).unwrap();
    assert_eq!(world.state.projects().count(), 0);
}

#[test]
fn apps_with_volumes_of_their_own_keep_them_and_their_hosts() {
    let (mut world, all) = (world(), [service("a").with_volume(), service("b").with_volume()]);
    for (service, host) in [("a", "a"), ("b", "b")] {
        world.apply(CreateApp { name: app(service) }).unwrap();
        world.apply(PlaceVolumes { app: app(service), host: name(host) }).unwrap();
    }
    deploy(&mut world, &all, "1");
    assert_eq!(
        (project(&world).group, hosts(&world, "a"), hosts(&world, "b")),
        (None, [name("a")].into(), [name("b")].into())
    );
    assert_eq!(world.state.links_of(&app("a")).count(), 2);
}

#[test]
fn a_grant_is_for_one_service_on_one_host_until_it_is_revoked() {
    let (mut world, all) = (world(), [service("a").with_gpus(), service("b")]);
    refused(begin(&mut world, &all, "1"), RejectedKind::Conflict, "needs gpu");
    assert_eq!(world.state.apps().count(), 0, "a refused deploy leaves nothing");
    grant(&mut world, "a", "c").unwrap();
    refused(grant(&mut world, "b", "a"), RejectedKind::Conflict, "has grants for c");
    refused(begin(&mut world, &[service("b").with_gpus()], "1"), RejectedKind::Conflict, "needs gpu");
    deploy(&mut world, &all, "1");
    assert_eq!([hosts(&world, "a"), hosts(&world, "b")], [0; 2].map(|_| [name("c")].into()));

    world
        .apply(ChangeProject {
            project: name("shop"),
            variables: [].into(),
            grant: [].into(),
            revoke: ["a".into()].into(),
            copies: [].into(),
            lock: None,
            addresses: Default::default(),
        })
        .unwrap();
    world.converge();
    assert_eq!((hosts(&world, "a").len(), hosts(&world, "b").len()), (0, 1));
}

#[test]
fn a_group_with_a_grant_waits_for_its_host() {
    let mut world = world();
    grant(&mut world, "a", "c").unwrap();
    deploy(&mut world, &[service("a").with_gpus(), service("b")], "1");
    lose(&mut world, "c");
    assert_eq!((home(&world), hosts(&world, "a").len(), hosts(&world, "b").len()), (name("c"), 0, 0));
}

#[test]
fn overrides_follow_their_release_from_a_variable_into_its_settings_and_to_a_new_sealing_key() {
    let (mut world, app) = (world(), app("a"));
    let overrides = |command: &str| Overrides { command: Some(vec![command.into()]), ..Default::default() }.to_value();
    let live = |world: &World| world.state.live_release(&app).unwrap().overrides().cloned().unwrap();
    let mut compose = service("a");
    compose.settings.build_env.insert(Runtime::DOCKERFILE.into(), Runtime::COMPOSE_DOCKERFILE.into());

    // As a controller below level 6 deploys it.
    let mut plan = compose.plan("1");
    let ServiceAction::Deploy(both) = &mut plan.action else { unreachable!() };
    both.1.env.insert(Overrides::VARIABLE.into(), Secret(overrides("old")));
    both.1.deployed.variables.insert(Overrides::VARIABLE.into());
    deploy_plans(&mut world, [("a".into(), plan)].into(), true).unwrap();
    finish_builds(&mut world, "none");
    world.converge();
    assert_eq!(live(&world).0, overrides("old"));

    compose.settings.overrides = Some(Secret(overrides("new")));
    deploy(&mut world, &[compose], "2");
    assert_eq!(live(&world).0, overrides("new"));
    assert!(!world.state.app(&app).unwrap().env.contains_key(Overrides::VARIABLE));

    world.apply(RollbackFiles { app: app.clone(), to: Some(ReleaseNumber(1)) }).unwrap();
    world.converge();
    assert_eq!(live(&world).0, overrides("old"));

    let key = SealingKeyId(1);
    world.apply(AdoptSealingKey { follows: None, id: key }).unwrap();
    let reseal = |(place, from): (SecretPlace, &Secret)| Resealed {
        place,
        from: from.clone(),
        to: Secret::sealed(key, &[&[0; Secret::SEAL], from.0.as_bytes()].concat()),
    };
    let values = world.state.secrets().map(reseal).collect();
    world.apply(Reseal { values }).unwrap();
    assert!(live(&world).is_sealed() && world.state.secrets().all(|(_, secret)| secret.is_sealed()));
}

#[test]
fn a_service_that_is_only_reconfigured_is_not_built() {
    let mut world = world();
    begin(&mut world, &[service("db").with_volume()], "old").unwrap();
    finish_builds(&mut world, "none");
    world.converge();
    let mut plan = service("db").plan("new");
    let ServiceAction::Deploy(both) = plan.action else { unreachable!() };
    plan.action = ServiceAction::Reconfigure(both);
    deploy_plans(&mut world, [("db".into(), plan)].into(), true).unwrap();
    world.converge();
    let live = world.state.live_release(&app("db")).unwrap();
    assert_eq!((&live.env["V"], live.settings.volumes.len(), world.state.builds().count()), (&"new".into(), 1, 1));
    assert_eq!(project(&world).services["db"].deployed.as_ref().unwrap().bundle, Some(live.bundle.digest));
}
