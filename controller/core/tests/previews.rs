//! A preview leaves the live release's databases alone, and has a name that strangers cannot guess.

use pontoon_core::RejectedKind::Conflict;
use pontoon_core::command::*;
use pontoon_core::state::host_names::host_of_beside;
use pontoon_core::{Op, Reply};
use pontoon_model::*;

use crate::accounts::name;
use crate::common::{World, refused};
use crate::data_folders::blob;

const PREVIEW: ReleaseNumber = ReleaseNumber(2);

fn world(variables: &[&str]) -> World {
    let mut world = crate::data_folders::world();
    world.apply(RotateEdgeKeys { follows: None, key: "random".into() }).unwrap();
    let set = variables.iter().map(|variable| ((*variable).to_owned(), "production".into())).collect();
    world.apply(ChangeEnv { app: name("shop"), set, unset: vec![] }).unwrap();
    world.build(&name("shop")).unwrap();
    world.converge();
    world
}

fn migrates(world: &mut World) -> bool {
    world.converge().iter().any(|op| matches!(op, Op::RunReleaseCommand { .. }))
}

/// Starts v2, which has a release command, beside the live release.
fn deploy(world: &mut World, share: u8, preview: Option<PreviewPlan>) {
    let command = BuildSource {
        app: name("shop"),
        source: blob(),
        language: Language::Procfile,
        processes: ["web", "release"].map(|process| (name(process), Process { command: "run".into() })).into(),
        health: HealthCheck::default(),
        settings: Box::new(ReleaseSettings { preview, ..ReleaseSettings::default() }),
        beside: Some(RunSideRelease { share, count: None }),
    };
    let Ok(Reply::Build(build)) = world.apply(command) else { panic!("no build") };
    world.settle();
    world.apply(ReportBuild { host: name("a"), build, outcome: BuildOutcome::Succeeded { bundle: blob() } }).unwrap();
}

#[test]
fn it_migrates_only_if_asked_to_or_if_all_databases_are_its_own() {
    let own = |variable: &str| {
        let env = [(variable.to_owned(), "staging".into())].into();
        Some(PreviewPlan { env, own_variables: [variable.to_owned()].into(), ..PreviewPlan::default() })
    };
    for (case, (variables, share, plan, expected)) in [
        (&["DATABASE_URL"][..], 0, None, false),
        (&[], 0, own("COLOUR"), false),
        (&["DATABASE_URL", "DIRECT_URL"], 0, own("DATABASE_URL"), false),
        (&["DATABASE_URL"], 0, own("DATABASE_URL"), true),
        (&["DATABASE_URL"], 0, Some(PreviewPlan { migrates: true, ..PreviewPlan::default() }), true),
        (&["DATABASE_URL"], 10, None, true),
    ]
    .into_iter()
    .enumerate()
    {
        let mut world = world(variables);
        deploy(&mut world, share, plan);
        assert_eq!(migrates(&mut world), expected, "case {case}");
    }
}

#[test]
fn it_gets_visitors_only_after_its_release_command() {
    let mut world = world(&["DATABASE_URL"]);
    deploy(&mut world, 0, None);
    world.converge();
    let canary = SetSideRelease { app: name("shop"), release: PREVIEW, share: 10, count: None };
    refused(world.apply(canary), Conflict, "has not run");
    world.apply(EndSideRelease { app: name("shop"), release: PREVIEW, promote: true }).unwrap();
    assert!(migrates(&mut world));
}

#[test]
fn its_host_name_depends_on_a_secret_and_nobody_else_can_take_it() {
    let mut world = world(&[]);
    deploy(&mut world, 0, None);
    let host = host_of_beside(&world.state, &name("shop"), PREVIEW);
    let label = host.strip_suffix(".localhost").unwrap();
    assert_eq!(label.strip_prefix("shop--v2-").map(str::len), Some(16), "{host}");
    refused(world.apply(CreateApp { name: name(label) }), Conflict, "preview host name");
    refused(world.apply(AddDomain::new(name("blog"), name(&host))), Conflict, "a host name of app shop");

    let mut other = self::world(&[]);
    other.apply(RotateEdgeKeys { follows: Some(Digest::of(b"random")), key: "another".into() }).unwrap();
    deploy(&mut other, 0, None);
    assert_ne!(host_of_beside(&other.state, &name("shop"), PREVIEW), host);
}

#[test]
fn finalizing_an_upgrade_makes_no_files_of_a_former_canary_test_data() {
    for (plan, keeps_files) in [(None, true), (Some(PreviewPlan::default()), false)] {
        let mut world = crate::replica::cluster_at(7, &["a/east"]);
        world.apply(CreateApp { name: name("shop") }).unwrap();
        world.build(&name("shop")).unwrap();
        world.converge();
        deploy(&mut world, 0, plan);
        world.converge();
        world.apply(RaiseFeatureLevel { to: 8 }).unwrap();
        let servo = world.state.servos().find(|servo| servo.release == PREVIEW && servo.one_off.is_none()).unwrap();
        assert_eq!(world.state.keeps_files_for(servo).is_some(), keeps_files);
    }
}
