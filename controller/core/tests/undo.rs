//! A failed operation leaves every setting as it was.

use std::collections::BTreeMap;

use pontoon_core::command::*;
use pontoon_core::{Command, RejectedKind, Reply, State};
use pontoon_model::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::common::{World, refused};

fn shop() -> AppName {
    "shop".parse().unwrap()
}

/// `shop` exists, but was never deployed.
fn new_world() -> World {
    let mut world = World::with_apps();
    world.host("a", "east", MemoryBytes::mib(64 * 1024));
    let facts = HostFacts { privileged: true, ..HostFacts::default() };
    world.apply(DescribeHost { host: "a".parse().unwrap(), incarnation: Incarnation(1), facts }).unwrap();
    world
}

fn live_world() -> World {
    let mut world = new_world();
    world.build(&shop()).unwrap();
    world.converge();
    world
}

#[derive(Debug, PartialEq)]
struct Settings {
    env: BTreeMap<String, Secret>,
    links: Vec<(String, Link)>,
    scale: BTreeMap<ProcessName, Scale>,
    autoscale: Option<BTreeMap<ProcessName, AutoscaleRules>>,
}

fn settings(world: &World) -> Settings {
    let App { name, env, scale, .. } = App::clone(world.state.app(&shop()).unwrap());
    let links = world.state.links_of(&name).map(|(name, link)| (name.clone(), link.clone())).collect();
    Settings { env, links, scale, autoscale: world.state.autoscale_of(&name).map(|row| row.rules.clone()) }
}

fn rules(max: u32) -> BTreeMap<ProcessName, AutoscaleRules> {
    [(ProcessName::web(), AutoscaleRules { min: 1, max: max + 2, requests: Some(10), ..Default::default() })].into()
}

/// Each has few values, so that operations often meet in one setting.
#[derive(Debug, Clone, Copy)]
enum Operation {
    Set { key: u32, value: Option<u32>, stage: bool },
    Link { key: u32, attach: bool },
    Unlink { key: u32 },
    Scale { count: Option<u32>, memory: Option<u32> },
    Autoscale { max: u32 },
    Deploy { max: u32 },
    Rollback,
}

fn operation() -> impl Strategy<Value = Operation> {
    let some = || prop::option::of(1..3_u32);
    prop_oneof![
        3 => (0..2_u32, some(), any::<bool>()).prop_map(|(key, value, stage)| Operation::Set { key, value, stage }),
        1 => (0..2_u32, any::<bool>()).prop_map(|(key, attach)| Operation::Link { key, attach }),
        1 => (0..2_u32).prop_map(|key| Operation::Unlink { key }),
        1 => (some(), some()).prop_map(|(count, memory)| Operation::Scale { count, memory }),
        1 => (0..2_u32).prop_map(|max| Operation::Autoscale { max }),
        1 => (0..2_u32).prop_map(|max| Operation::Deploy { max }),
        1 => Just(Operation::Rollback),
    ]
}

/// Returns whether it has started a deployment.
fn start(world: &mut World, operation: Operation) -> bool {
    let (app, before) = (shop(), pending(world));
    let command: Command = match operation {
        Operation::Set { key, value, stage } => {
            let set = value.iter().map(|value| (format!("K{key}"), Secret(value.to_string()))).collect();
            let unset = value.is_none().then(|| format!("K{key}")).into_iter().collect();
            if stage { StageEnv { app, set, unset }.into() } else { ChangeEnv { app, set, unset }.into() }
        }
        Operation::Link { key, attach } => {
            let link = Link { variable: attach.then(|| format!("K{key}")), ..Link::to("blog".parse().unwrap()) };
            let env = link.variable.iter().map(|name| (name.clone(), Secret::from("url"))).collect();
            ChangeLinks { app, set: [(format!("l{key}"), link)].into(), unset: vec![], env, stage: false }.into()
        }
        Operation::Unlink { key } => {
            ChangeLinks { app, set: [].into(), unset: vec![format!("l{key}")], env: [].into(), stage: false }.into()
        }
        Operation::Scale { count, memory } => {
            let memory = memory.map(|memory| MemoryBytes::mib(u64::from(memory) * 100));
            SetScale { app, process: ProcessName::web(), anywhere: count, in_site: None, memory, cpu: None }.into()
        }
        Operation::Autoscale { max } => SetAutoscale { app, rules: rules(max) }.into(),
        Operation::Rollback => Rollback { app, to: None }.into(),
        Operation::Deploy { max } => {
            let settings = ReleaseSettings { autoscale: rules(max), ..ReleaseSettings::default() };
            world.build_with(&app, HealthCheck::default(), settings).unwrap();
            return true;
        }
    };
    // Some are refused, such as removing a link that does not exist.
    let _ = world.apply(command);
    pending(world) != before
}

fn pending(world: &World) -> Option<DeploymentId> {
    world.state.app(&shop()).unwrap().deployment
}

#[derive(Debug, Clone, Copy)]
enum Failure {
    Cancelled,
    CrashesAtStart,
    /// If the deployment is watched; otherwise at the start.
    CrashesWhenLive,
}

fn failure() -> impl Strategy<Value = Failure> {
    prop_oneof![Just(Failure::Cancelled), Just(Failure::CrashesAtStart), Just(Failure::CrashesWhenLive)]
}

/// Fails the deployment in progress, and returns its reason.
fn fail(world: &mut World, failure: Failure) -> String {
    let deployment = pending(world).unwrap();
    let release = world.state.release(&shop(), world.state.deployment(deployment).unwrap().release).unwrap();
    let is_watched = !matches!(release.reason, ReleaseReason::Rollback { .. })
        && world.state.live_release(&shop()).is_some_and(|live| live.number != release.number);
    match failure {
        Failure::Cancelled => drop(world.apply(CancelDeployment { app: shop(), deployment }).unwrap()),
        Failure::CrashesWhenLive if is_watched => drop(world.converge()),
        _ => drop(world.settle()),
    }
    let servos = world.state.servos().filter(|servo| servo.deployment == deployment).map(|servo| servo.id);
    for servo in servos.collect::<Vec<_>>() {
        world.report(servo, ServoStatus::exited(Exit { code: 1, reason: "exited".into(), last_lines: vec![] }));
    }
    world.settle();
    let phase = world.state.deployment(deployment).unwrap().phase.clone();
    let Phase::Failed { reason, .. } = phase else { panic!("{failure:?} left it {phase:?}") };
    world.converge();
    reason
}

fn world_after(history: &[Operation]) -> World {
    let mut world = live_world();
    for operation in history {
        start(&mut world, *operation);
        world.converge();
    }
    world
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 120, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_failed_operation_leaves_every_setting_as_it_was(
        history in prop::collection::vec(operation(), 0..5),
        failing in prop::collection::vec((operation(), failure()), 3),
    ) {
        let mut world = world_after(&history);
        for (operation, failure) in failing {
            let (before, running) = (settings(&world), world.state.live_release(&shop()).unwrap().env.clone());
            if start(&mut world, operation) {
                let records: Vec<_> = world.state.to_records().map(Result::unwrap).collect();
                prop_assert_eq!(&State::from_records(records).unwrap(), &world.state);
                fail(&mut world, failure);
                prop_assert_eq!(settings(&world), before, "after {:?}", operation);
                prop_assert_eq!(&world.state.live_release(&shop()).unwrap().env, &running);
            }
        }
    }

    #[test]
    fn superseded_changes_fail_together_and_a_variable_that_is_staged_meanwhile_stays(
        history in prop::collection::vec(operation(), 0..3),
        overlapping in prop::collection::vec(operation(), 1..4),
        key in 0..2_u32,
        failure in failure(),
    ) {
        let mut world = world_after(&history);
        let mut expected = settings(&world);
        for operation in overlapping {
            let before = settings(&world);
            // Changes without a deployment are final; the other property covers them.
            if !start(&mut world, operation) && settings(&world) != before {
                return Ok(());
            }
            if matches!(operation, Operation::Set { stage: true, .. }) {
                return Ok(());
            }
        }
        start(&mut world, Operation::Set { key, value: Some(1), stage: true });
        expected.env.insert(format!("K{key}"), "1".into());
        if pending(&world).is_some() {
            fail(&mut world, failure);
        }
        prop_assert_eq!(settings(&world), expected);
    }
}

#[test]
fn a_failure_says_what_it_has_restored() {
    let mut world = live_world();
    start(&mut world, Operation::Link { key: 0, attach: true });
    let reason = fail(&mut world, Failure::Cancelled);
    assert_eq!(reason, "it was cancelled; the environment is as it was before; the links are as they were before");
}

#[test]
fn a_count_that_is_set_during_a_resize_stays() {
    let mut world = live_world();
    start(&mut world, Operation::Scale { count: Some(2), memory: Some(1) });
    start(&mut world, Operation::Scale { count: Some(3), memory: None });
    fail(&mut world, Failure::CrashesAtStart);
    assert_eq!(settings(&world).scale[&ProcessName::web()], Scale { count: Count::anywhere(3), size: Size::default() });
}

#[test]
fn a_failed_detach_does_not_restore_the_link_to_a_service_that_is_gone() {
    let mut world = world_after(&[Operation::Link { key: 0, attach: true }]);
    start(&mut world, Operation::Unlink { key: 0 });
    world.apply(DestroyApp { name: "blog".parse().unwrap() }).unwrap();
    fail(&mut world, Failure::Cancelled);
    assert_eq!(settings(&world), settings(&live_world()));
}

#[test]
fn setting_a_variable_succeeds_only_once_servos_have_it() {
    let set = |stage| Operation::Set { key: 0, value: Some(1), stage };
    let mut world = world_after(&[set(true)]);
    assert!(start(&mut world, set(false)), "a staged value is deployed");
    let again = ChangeEnv { app: shop(), set: [("K0".into(), "1".into())].into(), unset: vec![] };
    let reply = world.apply(again.clone()).unwrap();
    assert!(matches!(reply, Reply::Release { deployment, .. } if Some(deployment) == pending(&world)), "{reply:?}");
    world.converge();
    assert_eq!(world.apply(again), Ok(Reply::Done));
}

#[test]
fn a_rollback_keeps_staged_variables_for_the_next_release() {
    let set = |key, stage| Operation::Set { key, value: Some(1), stage };
    let world = world_after(&[set(0, false), set(1, true), Operation::Rollback]);
    assert!(world.state.live_release(&shop()).unwrap().env.is_empty());
    assert_eq!(settings(&world).env, [("K1".into(), "1".into())].into());
}

#[test]
fn autoscale_of_the_manifest_applies_when_its_deploy_goes_live() {
    let mut world = live_world();
    start(&mut world, Operation::Deploy { max: 1 });
    assert_eq!(settings(&world).autoscale, None);
    world.converge();
    assert_eq!(settings(&world).autoscale, Some(rules(1)));
    start(&mut world, Operation::Autoscale { max: 5 });
    start(&mut world, Operation::Set { key: 0, value: Some(1), stage: false });
    world.converge();
    assert_eq!(settings(&world).autoscale, Some(rules(5)), "a new variable does not apply the manifest again");
}

#[test]
fn scale_of_the_manifest_counts_until_a_deploy_has_succeeded() {
    let scale = |mib| {
        let size = Size { memory: MemoryBytes::mib(mib), ..Size::default() };
        BTreeMap::from([(ProcessName::web(), Scale { count: Count::anywhere(2), size })])
    };
    let deploy = |world: &mut World, mib| {
        let settings = ReleaseSettings { initial_scale: scale(mib), ..ReleaseSettings::default() };
        world.build_with(&shop(), HealthCheck::default(), settings)
    };
    let mut world = new_world();
    refused(deploy(&mut world, 1 << 20), RejectedKind::Invalid, "[scale] of pontoon.toml: no host has");
    deploy(&mut world, 16).unwrap();
    fail(&mut world, Failure::CrashesAtStart);
    assert_eq!(settings(&world).scale, BTreeMap::new());
    deploy(&mut world, 32).unwrap();
    deploy(&mut world, 64).unwrap();
    world.converge();
    deploy(&mut world, 128).unwrap();
    assert_eq!(settings(&world).scale, scale(64));
}

#[test]
fn the_source_of_a_failed_deploy_is_kept_only_while_nothing_is_live() {
    for (mut world, is_kept) in [(new_world(), true), (live_world(), false)] {
        let before = world.state.kept_blobs::<Vec<_>>().len();
        let Ok(Reply::Build(build)) = world.start_build(&shop()) else { panic!("no build") };
        world.apply(CancelBuild { app: shop(), build }).unwrap();
        assert_eq!(world.state.kept_blobs::<Vec<_>>().len(), before + usize::from(is_kept));
    }
}

#[test]
fn the_first_deployment_of_a_release_is_found_after_a_release_command_and_never_mistaken_for_a_restart() {
    let (mut world, shop) = (World::with_apps(), "shop".parse::<AppName>().unwrap());
    world.host("first", "east", MemoryBytes::mib(4096));
    let Ok(pontoon_core::Reply::Release { number, deployment }) = world.build_of(&shop, &["release", "web"]) else {
        panic!("no release")
    };
    world.tick(std::time::Duration::from_secs(1));
    world.converge();
    let first = |world: &World| world.state.first_deployment_of(&shop, number).map(|row| row.id);
    assert_ne!(
        world.state.deployment(deployment).unwrap().started_at,
        world.state.release(&shop, number).unwrap().created_at
    );
    assert_eq!(first(&world), Some(deployment));
    for _ in 0..12 {
        world.apply(Restart { app: shop.clone() }).unwrap();
        world.converge();
        assert!(first(&world).is_none_or(|id| id == deployment));
    }
    assert_eq!((world.state.deployment(deployment), first(&world)), (None, None));
}

/// Attaches a service, and lets the servos of the new release exit while it is watched.
fn exit_after_attaching(code: i32) -> (World, Settings) {
    let mut world = world_after(&[Operation::Link { key: 0, attach: true }]);
    let attached = settings(&world);
    for servo in Vec::from_iter(world.state.servos_of(&shop()).map(|servo| servo.id)) {
        world.report(servo, ServoStatus::exited(Exit { code, reason: "exited".into(), last_lines: vec![] }));
    }
    world.settle();
    (world, attached)
}

#[test]
fn an_exit_that_the_host_has_caused_rolls_nothing_back() {
    for code in [Exit::NOT_STARTED, Exit::INTERRUPTED] {
        let (world, attached) = exit_after_attaching(code);
        assert_eq!((pending(&world), settings(&world)), (None, attached), "code {code}");
    }
}

#[test]
fn a_release_that_stays_live_after_a_failed_automatic_rollback_keeps_its_settings() {
    for failure in [Failure::CrashesAtStart, Failure::Cancelled] {
        let (mut world, attached) = exit_after_attaching(1);
        assert_eq!(settings(&world).links, []);
        fail(&mut world, failure);
        assert_eq!(world.state.live_release(&shop()).unwrap().env, attached.env);
        assert_eq!(settings(&world), attached, "{failure:?}");
    }
}
