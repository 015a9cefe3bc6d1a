//! What a build gets from the live release, and what its release knows of the build.

use pontoon_core::apps::built_in;
use pontoon_core::command::*;
use pontoon_core::{Reply, view};
use pontoon_model::*;

use crate::accounts::name;
use crate::common::{World, assignment};
use crate::data_folders::{blob, queue, world};

/// Its plan names `PUBLIC_*`, and it finds the value of `API` in its files.
fn deploy(world: &mut World) -> BuildSpec {
    let settings = ReleaseSettings { built_in: ["PUBLIC_*".into()].into(), ..ReleaseSettings::default() };
    let Ok(Reply::Build(build)) = queue(world, &settings, None) else { panic!("no build") };
    world.settle();
    let spec = assignment(&world.state, &name("a")).builds.remove(0);
    assert!(spec.previous.is_none_or(|bundle| view::needs_blob(&world.state, &name("a"), &bundle.digest)));
    let report = Some(ScriptReport { toolchains: vec!["Node.js 24.1.0".into()], built_in: vec!["API".into()] });
    let (outcome, facts) = (BuildOutcome::Succeeded { bundle: blob() }, BuildFacts { report, ..Default::default() });
    world.apply(EndBuild { host: name("a"), build, outcome, facts }).unwrap();
    world.converge();
    spec
}

fn warning(world: &World) -> Option<String> {
    built_in::warning(&world.state, world.state.live_release(&name("shop")).unwrap())
}

#[test]
fn a_changed_variable_in_the_built_files_is_named_until_the_next_build() {
    let mut world = world();
    deploy(&mut world);
    for variable in ["API", "PUBLIC_URL", "VITE_KEY", "API_TOKEN"] {
        world
            .apply(ChangeEnv { app: name("shop"), set: [(variable.into(), "new".into())].into(), unset: vec![] })
            .unwrap();
        world.converge();
    }
    assert!(warning(&world).unwrap().starts_with("the change of API, PUBLIC_URL, VITE_KEY has no effect"));
    deploy(&mut world);
    assert_eq!(warning(&world), None);
    world.apply(ChangeEnv { app: name("shop"), set: [].into(), unset: vec!["API".into()] }).unwrap();
    world.converge();
    assert!(warning(&world).unwrap().contains("pontoon deploy --app shop"));
}

#[test]
fn a_build_knows_the_domain_and_the_live_bundle() {
    let mut world = world();
    assert_eq!(deploy(&mut world).previous, None);
    world.apply(AddDomain::new(name("shop"), name("shop.example.org"))).unwrap();
    let spec = deploy(&mut world);
    assert_eq!((spec.previous, spec.env[ServoSpec::DOMAIN].as_str()), (Some(blob()), "shop.example.org"));
    assert_eq!(world.state.live_release(&name("shop")).unwrap().settings.toolchains, ["Node.js 24.1.0"]);
}

#[test]
fn a_preview_whose_own_variable_is_in_its_files_is_not_promoted() {
    for (variable, is_promoted) in [("VITE_API", false), ("DATABASE_URL", true)] {
        let mut world = world();
        deploy(&mut world);
        let (env, own_variables) = ([(variable.into(), "staging".into())].into(), [variable.into()].into());
        world.build_preview(&name("shop"), PreviewPlan { env, own_variables, ..Default::default() }).unwrap();
        world.converge();
        let outcome = world.apply(EndSideRelease { app: name("shop"), release: ReleaseNumber(2), promote: true });
        assert_eq!(outcome.is_ok(), is_promoted, "{outcome:?}");
    }
}

/// Deploys a source that can be built again, and changes `variable`. Returns the builds that its host has then.
fn change(world: &mut World, variable: &str) -> Vec<BuildSpec> {
    let settings = ReleaseSettings { source: Some(blob()), version: Some("1.0".into()), ..ReleaseSettings::default() };
    world.build_with(&name("shop"), HealthCheck::default(), settings).unwrap();
    world.converge();
    world.apply(ChangeEnv { app: name("shop"), set: [(variable.into(), "new".into())].into(), unset: vec![] }).unwrap();
    world.converge();
    assignment(&world.state, &name("a")).builds
}

fn finish(world: &mut World, build: &BuildSpec) {
    let bundle = BlobRef { digest: Digest([8; 32]), ..blob() };
    world.apply(ReportBuild { host: name("a"), build: build.id, outcome: BuildOutcome::Succeeded { bundle } }).unwrap();
    world.converge();
}

#[test]
fn a_changed_variable_in_the_built_files_builds_them_again_once() {
    assert_eq!(change(&mut world(), "API_TOKEN"), []);
    let mut world = world();
    let build = change(&mut world, "VITE_KEY").remove(0);
    assert_eq!(build.env["VITE_KEY"], "new");
    assert!(warning(&world).unwrap().contains("is making them again"));
    finish(&mut world, &build);
    let live = world.state.live_release(&name("shop")).unwrap();
    assert_eq!((live.number, live.settings.version.as_deref(), warning(&world)), (ReleaseNumber(3), Some("1.0"), None));
    assert_eq!(assignment(&world.state, &name("a")).builds, []);
}

#[test]
fn that_build_undoes_no_rollback() {
    let mut world = world();
    let build = change(&mut world, "VITE_KEY").remove(0);
    world.apply(Rollback { app: name("shop"), to: Some(ReleaseNumber(1)) }).unwrap();
    finish(&mut world, &build);
    assert_eq!(world.state.live_release(&name("shop")).unwrap().bundle, blob());
    assert_eq!(world.state.failed_deploy(&name("shop")), None);
}

#[test]
fn a_plain_rollback_after_that_build_revives_no_old_value() {
    let mut world = world();
    let settings =
        ReleaseSettings { source: Some(BlobRef { digest: Digest([5; 32]), ..blob() }), ..Default::default() };
    let Ok(Reply::Build(first)) = queue(&mut world, &settings, None) else { panic!("no build") };
    world.settle();
    let outcome = BuildOutcome::Succeeded { bundle: BlobRef { digest: Digest([6; 32]), ..blob() } };
    world.apply(ReportBuild { host: name("a"), build: first, outcome }).unwrap();
    world.converge();
    let build = change(&mut world, "VITE_KEY").remove(0);
    finish(&mut world, &build);
    let refusal = world.state.check_plain_rollback(world.state.app(&name("shop")).unwrap()).unwrap_err().to_string();
    for part in ["v4 of shop changed only variables", "rollback v1 --app", "rollback v2 --with-env"] {
        assert!(refusal.contains(part), "{refusal}");
    }
}
