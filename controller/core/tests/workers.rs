//! Process types without a port: when their servos count as started, and what their builds get.

use pontoon_core::Reply;
use pontoon_core::command::*;
use pontoon_model::*;

use crate::common::{World, assignment};

fn world() -> World {
    let mut world = World::with_apps();
    world.host("a", "east", MemoryBytes::mib(4096));
    world
}

fn shop() -> AppName {
    "shop".parse().unwrap()
}

fn build_env(name: &str, value: &str) -> ReleaseSettings {
    ReleaseSettings { build_env: [(name.to_owned(), value.to_owned())].into(), ..ReleaseSettings::default() }
}

/// Starts the build of a source with only this process type, and places it.
fn start_build(world: &mut World, process: &ProcessName, settings: ReleaseSettings) -> BuildId {
    let build = BuildSource {
        app: shop(),
        source: BlobRef { digest: Digest([7; 32]), size: MemoryBytes(1000) },
        language: Language::Procfile,
        processes: [(process.clone(), Process { command: "work".into() })].into(),
        health: HealthCheck::default(),
        settings: settings.into(),
        beside: None,
    };
    let Ok(Reply::Build(id)) = world.apply(build) else { panic!("no build") };
    world.settle();
    id
}

/// Deploys until the first servo is placed.
fn deploy(world: &mut World, process: &str, settings: ReleaseSettings) -> ServoSpec {
    let (host, process): (HostName, ProcessName) = ("a".parse().unwrap(), process.parse().unwrap());
    let scale =
        SetScale { app: shop(), process: process.clone(), anywhere: Some(1), in_site: None, memory: None, cpu: None };
    world.apply(scale).unwrap();
    let build = start_build(world, &process, settings);
    let outcome = BuildOutcome::Succeeded { bundle: BlobRef { digest: Digest([8; 32]), size: MemoryBytes(1000) } };
    world.apply(EndBuild { host: host.clone(), build, outcome, facts: BuildFacts::default() }).unwrap();
    world.settle();
    assignment(&world.state, &host).servos.pop().unwrap()
}

fn exit(world: &mut World, servo: ServoId, code: i32) {
    world.report(servo, ServoStatus::exited(Exit { code, reason: "exited".into(), last_lines: Vec::new() }));
    world.settle();
}

#[test]
fn only_servos_without_a_health_check_have_a_minimum_uptime() {
    let checked = ReleaseSettings { health_command: Some("true".into()), ..ReleaseSettings::default() };
    let has_one = |process, settings| deploy(&mut world(), process, settings).min_uptime.is_some();
    assert!(has_one("worker", ReleaseSettings::default()));
    assert!(!has_one("worker", checked) && !has_one("web", ReleaseSettings::default()));
}

#[test]
fn an_early_exit_fails_the_deployment_except_code_0_of_a_compose_service_without_a_port() {
    let compose = || build_env(Runtime::DOCKERFILE, Runtime::COMPOSE_DOCKERFILE);
    for (process, settings, code, goes_live) in [
        ("server", compose(), 0, true),
        ("server", compose(), 127, false),
        ("web", compose(), 0, false),
        ("worker", ReleaseSettings::default(), 0, false),
    ] {
        let mut world = world();
        let servo = deploy(&mut world, process, settings);
        exit(&mut world, servo.id, code);
        let has_failed = matches!(world.state.deployment(servo.deployment).unwrap().phase, Phase::Failed { .. });
        assert_eq!(
            (world.state.live_release(&shop()).is_some(), has_failed),
            (goes_live, !goes_live),
            "{process} {code}"
        );
    }
}

#[test]
fn a_one_shot_service_is_also_replaced_in_place() {
    let mut world = world();
    let settings =
        ReleaseSettings { in_place: Some(true), ..build_env(Runtime::DOCKERFILE, Runtime::COMPOSE_DOCKERFILE) };
    for number in [1, 2] {
        let servo = deploy(&mut world, "server", settings.clone());
        exit(&mut world, servo.id, 0);
        assert_eq!(world.state.live_release(&shop()).unwrap().number, ReleaseNumber(number));
    }
}

#[test]
fn a_build_without_variables_gets_only_the_registry_logins() {
    let mut world = world();
    let set = ["TOKEN", BuildSpec::REGISTRY_LOGINS].map(|name| (name.to_owned(), Secret::from("x"))).into();
    world.apply(ChangeEnv { app: shop(), set, unset: Vec::new() }).unwrap();
    start_build(
        &mut world,
        &ProcessName::web(),
        ReleaseSettings { build_without_variables: true, ..ReleaseSettings::default() },
    );
    let env = assignment(&world.state, &"a".parse().unwrap()).builds.remove(0).env;
    assert!(env.contains_key(BuildSpec::REGISTRY_LOGINS) && !env.contains_key("TOKEN"), "{env:?}");
}

#[test]
fn a_command_that_has_ended_leaves_its_memory_to_the_next_one() {
    for (level, is_free) in [(4, false), (5, true)] {
        let (mut world, app) = (World::new(), "shop".parse::<AppName>().unwrap());
        (2..=level).for_each(|to| drop(world.apply(RaiseFeatureLevel { to })));
        world.host("a", "east", MemoryBytes::mib(1024));
        world.apply(CreateApp { name: app.clone() }).unwrap();
        world.build(&app).unwrap();
        world.converge();
        let mut run = || {
            let Ok(Reply::Servo(id)) = world.apply(RunOneOff { app: app.clone(), command: "true".into() }) else {
                return false;
            };
            world.report(id, ServoStatus::exited(Exit { code: 0, reason: "ended".into(), last_lines: Vec::new() }));
            true
        };
        assert_eq!((0..10).all(|_| run()), is_free, "at level {level}");
    }
}

#[test]
fn variables_of_the_source_yield_to_those_of_the_app_and_a_generated_one_is_never_replaced() {
    let mut world = world();
    let secrets =
        |all: &[(&str, &str)]| all.iter().map(|(name, value)| ((*name).to_owned(), Secret::from(*value))).collect();
    world
        .apply(ChangeEnv { app: shop(), set: secrets(&[("MODE", "own"), ("KEY", "first")]), unset: Vec::new() })
        .unwrap();
    let settings = ReleaseSettings {
        env: [("MODE", "source"), ("COLOUR", "green")].map(|(name, value)| (name.into(), value.into())).into(),
        generated_env: secrets(&[("KEY", "second"), ("SALT", "new")]),
        commit: pontoon_model::Commit::new(&"a".repeat(40), "Tea", "Add tea").ok(),
        ..ReleaseSettings::default()
    };
    let servo = deploy(&mut world, "worker", settings);
    let values = ["MODE", "COLOUR", "KEY", "SALT", "PONTOON_COMMIT"].map(|name| servo.env[name].as_str());
    assert_eq!(values, ["own", "green", "first", "new", &"a".repeat(40)]);
    assert!(
        world.state.builds().all(|build| build.settings.generated_env.is_empty()),
        "a new key would not seal it again"
    );
}

#[test]
fn an_agent_of_a_released_version_gets_no_build_with_a_command() {
    let (mut world, host) = (world(), "a".parse::<HostName>().unwrap());
    let describe = |world: &mut World, instance| {
        let row = world.state.host(&host).unwrap().clone();
        let facts = pontoon_model::HostFacts { instance, ..row.facts.clone() };
        world
            .apply(pontoon_core::command::DescribeHost { host: host.clone(), incarnation: row.incarnation, facts })
            .unwrap();
        world.settle();
    };
    describe(&mut world, None);
    start_build(&mut world, &ProcessName::web(), build_env("PONTOON_COMMAND", "make"));
    assert_eq!(assignment(&world.state, &host).builds.len(), 0);
    describe(&mut world, Some(Digest([1; 32])));
    assert_eq!(assignment(&world.state, &host).builds.len(), 1);
}
