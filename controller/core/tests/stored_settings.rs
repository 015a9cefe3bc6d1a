//! Stored settings, and which deploy a retry repeats.

use std::time::Duration;

use pontoon_core::RejectedKind::{Conflict, Invalid};
use pontoon_core::command::*;
use pontoon_core::{Outcome, Reply};
use pontoon_model::*;

use crate::accounts::name;
use crate::common::{World, refused};
use crate::data_folders::world;

fn blob(number: u8) -> BlobRef {
    BlobRef { digest: Digest([number; 32]), size: MemoryBytes(1000) }
}

/// As the server plans a source.
fn planned(source: u8, start: &str) -> BuildSource {
    let settings = Box::new(ReleaseSettings {
        source: Some(blob(source)),
        purpose: Some(BuildPurpose::Live),
        effective: [(SettingKey::Start, Setting { value: start.into(), origin: SettingOrigin::Stored })].into(),
        ..ReleaseSettings::default()
    });
    let processes = [(ProcessName::web(), Process { command: start.into() })].into();
    let (language, health) = (Language::Procfile, HealthCheck::default());
    BuildSource { app: name("shop"), source: blob(source), language, processes, health, settings, beside: None }
}

fn id(outcome: Outcome) -> BuildId {
    let Ok(Reply::Build(id)) = outcome else { panic!("{outcome:?}") };
    id
}

/// Without a bundle, it fails.
fn build(world: &mut World, source: BuildSource, bundle: Option<u8>) -> BuildId {
    world.tick(Duration::from_secs(1));
    let build = id(world.apply(source));
    world.settle();
    let failed = BuildOutcome::Failed { reason: "no".into(), last_lines: Vec::new() };
    let outcome = bundle.map_or(failed, |bundle| BuildOutcome::Succeeded { bundle: blob(bundle) });
    world.apply(EndBuild { host: name("a"), build, outcome, facts: BuildFacts::default() }).unwrap();
    build
}

fn running() -> World {
    let mut world = world();
    build(&mut world, planned(1, "serve"), Some(101));
    world.converge();
    world
}

fn store(world: &mut World, start: &str, deploy: Option<BuildSource>) -> Outcome {
    let previous = world.state.app(&name("shop")).unwrap().settings.clone();
    let settings = [(SettingKey::Start, start.into())].into();
    world.apply(StoreSettings { app: name("shop"), previous, settings, deploy: deploy.map(Box::new) })
}

fn unfinished(world: &World) -> Option<BuildId> {
    world.state.unfinished_deploy(&name("shop")).map(|build| build.id)
}

#[test]
fn files_are_used_again_only_if_the_build_has_the_same_input() {
    let mut world = running();
    store(&mut world, "other", Some(planned(1, "other"))).unwrap();
    world.converge();
    let live = world.state.live_release(&name("shop")).unwrap();
    assert_eq!((live.bundle, &*live.processes[&ProcessName::web()].command), (blob(101), "other"));
    assert_eq!(unfinished(&world), None);

    let mut with_command = planned(1, "other");
    with_command.settings.build_env.insert(Runtime::COMMAND.into(), "make".into());
    for (deploy, stages) in [(with_command, false), (planned(2, "other"), false), (planned(1, "other"), true)] {
        let mut world = running();
        if stages {
            world.apply(StageEnv { app: name("shop"), set: [("A".into(), "1".into())].into(), unset: vec![] }).unwrap();
        }
        let build = id(store(&mut world, "other", Some(deploy)));
        assert_eq!(world.state.build(build).unwrap().state, BuildState::Queued);
        assert_eq!(unfinished(&world), Some(build));
    }
}

#[test]
fn a_failed_deploy_and_the_live_source_outlast_other_builds_and_changes_of_variables() {
    let mut world = running();
    let failed = Vec::from_iter((2..15).map(|source| build(&mut world, planned(source, "serve"), None)));
    world.apply(ChangeEnv { app: name("shop"), set: [("A".into(), "1".into())].into(), unset: vec![] }).unwrap();
    world.converge();
    let state = &world.state;
    let retryable = Vec::from_iter(state.builds().filter(|build| state.can_retry(build)).map(|build| build.id));
    assert_eq!((retryable, unfinished(&world)), (vec![failed[12]], Some(failed[12])));
    let kept: Vec<Digest> = state.kept_blobs();
    assert_eq!([1, 13, 14].map(|source| kept.contains(&blob(source).digest)), [true, false, true]);
    assert_eq!(state.live_source(&name("shop")), Some(blob(1)));
}

#[test]
fn a_failed_preview_and_a_cancelled_deploy_are_retried_only_on_request() {
    let mut world = running();
    let mut preview = BuildSource { beside: Some(RunSideRelease { share: 0, count: None }), ..planned(2, "serve") };
    preview.settings.purpose = Some(BuildPurpose::Side { share: 0, count: None });
    let check = |world: &World, build| {
        assert!(world.state.can_retry(world.state.build(build).unwrap()));
        assert_eq!(unfinished(world), None);
    };
    let preview = build(&mut world, preview, None);
    check(&world, preview);

    let cancelled = build(&mut world, planned(3, "serve"), Some(103));
    assert_eq!(unfinished(&world), Some(cancelled));
    let deployment = world.state.app(&name("shop")).unwrap().deployment.unwrap();
    world.apply(CancelDeployment { app: name("shop"), deployment }).unwrap();
    check(&world, cancelled);
}

#[test]
fn invalid_and_outdated_changes_are_refused_and_so_is_a_promotion_without_the_settings() {
    let mut world = running();
    refused(store(&mut world, " ", None), Invalid, "start is empty");
    world.apply(CreateApp { name: name("production") }).unwrap();
    let settings = [(name("volume.data"), "/data".into())].into();
    let command = StoreSettings { app: name("production"), previous: [].into(), settings, deploy: None };
    world.apply(command.clone()).unwrap();
    refused(world.apply(command), Conflict, "have just changed");
    let promote =
        PromoteRelease { app: name("production"), from: name("shop"), release: ReleaseNumber(1), version: None };
    refused(world.apply(promote), Conflict, "volume.data");
}

#[test]
fn an_app_that_answers_with_errors_can_get_a_volume() {
    let fail_checks = |world: &mut World, release| {
        for _ in 0..5 {
            world.settle();
            world.hear();
            world.obey();
            for servo in Vec::from_iter(world.state.servos().cloned()) {
                if servo.release == ReleaseNumber(release) && servo.status == ServoStatus::Ready {
                    world.report(servo.id, ServoStatus::Unhealthy { http_status: Some(500) });
                }
            }
        }
    };
    for (was_unhealthy, expected) in [(true, 2), (false, 1)] {
        let (mut world, mut source) = (running(), planned(2, "serve"));
        if was_unhealthy {
            fail_checks(&mut world, 1);
        }
        source.settings.volumes.insert("data".into(), VolumeSettings { path: "/data".into(), size: None });
        build(&mut world, source, Some(102));
        fail_checks(&mut world, 2);
        assert_eq!(world.state.live_release(&name("shop")).unwrap().number, ReleaseNumber(expected));
    }
}
