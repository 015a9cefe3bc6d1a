//! Previews of pull requests share nothing with their app, and promotions only its build.

use pontoon_core::command::*;
use pontoon_core::{Outcome, RejectedKind};
use pontoon_model::git::{Forge, ForgeKind, GitRemote, GitSource, PreviewRules};
use pontoon_model::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::common::{World, refused};

fn name(text: &str) -> AppName {
    text.parse().unwrap()
}

pub fn remote(url: &str) -> GitRemote {
    GitRemote {
        url: url.into(),
        token: Some("token".into()),
        deploy_key: Some("key".into()),
        host_key: Some("forge ssh-ed25519 AAAA".into()),
        forge: Some(Forge { kind: ForgeKind::Gitea, api: "https://forge/api".into() }),
        webhook_secret: "secret".into(),
        webhook_url: Some("https://controller/git/shop/events".into()),
        poll_secs: 60,
    }
}

pub fn rules() -> PreviewRules {
    PreviewRules {
        limit: 2,
        sleep_after_secs: 60,
        env: [("KEY".into(), "test".into())].into(),
        processes: [].into(),
        login: None,
        fork: None,
        members: false,
        is_fork_empty: false,
    }
}

fn change(world: &mut World, change: GitChange) -> Outcome {
    world.apply(ChangeGit { app: name("shop"), change })
}

fn note(world: &mut World, note: GitNote) -> Outcome {
    let generation = world.state.git_of(&name("shop")).map_or(0, |row| row.generation);
    world.apply(NoteGit { app: name("shop"), generation, note: note.into() })
}

fn open(world: &mut World, number: u32, trusted: bool) -> Outcome {
    note(world, GitNote::OpenPreview { number, trusted, env: rules().env })
}

fn set(world: &mut World, app: &str, variable: &str) {
    world.apply(ChangeEnv { app: name(app), set: [(variable.into(), app.into())].into(), unset: Vec::new() }).unwrap();
}

fn with_previews() -> World {
    let mut world = World::with_apps();
    world.host("a", "east", MemoryBytes::mib(64 * 1024));
    let facts = HostFacts { architecture: Some("amd64".parse().unwrap()), privileged: true, ..HostFacts::default() };
    world.apply(DescribeHost { host: "a".parse().unwrap(), incarnation: Incarnation(1), facts }).unwrap();
    set(&mut world, "shop", "SECRET");
    change(&mut world, GitChange::Connect(GitSource::default(), remote("one").into())).unwrap();
    change(&mut world, GitChange::Previews(Some(rules().into()))).unwrap();
    world
}

#[test]
fn a_preview_never_takes_over_an_app_or_its_data() {
    let (mut world, other) = (with_previews(), name("shop-pr-1"));
    world.apply(CreateApp { name: other.clone() }).unwrap();
    world.build_with_volume(&other).unwrap();
    world.converge();
    refused(open(&mut world, 1, true), RejectedKind::Invalid, "another app");
    note(&mut world, GitNote::Forget(1)).unwrap();
    world.apply(DestroyApp { name: other.clone() }).unwrap();
    refused(open(&mut world, 1, true), RejectedKind::Invalid, "its data");
    assert!(world.state.volumes_of(&other).is_some());
}

#[test]
fn a_preview_stays_small_and_leaves_no_data() {
    let (mut world, preview, web) = (with_previews(), name("shop-pr-1"), ProcessName::web());
    open(&mut world, 1, true).unwrap();
    let settings = ReleaseSettings {
        initial_scale: [(web.clone(), Scale { count: Count::anywhere(9), size: Size::default() })].into(),
        autoscale: [(web.clone(), AutoscaleRules { min: 9, max: 9, cpu: Some(50), ..Default::default() })].into(),
        ..Default::default()
    };
    world.build_with(&preview, HealthCheck::default(), settings).unwrap();
    world.converge();
    assert_eq!(world.state.servos_of(&preview).count(), 1);
    assert_eq!(world.state.autoscale_of(&preview).unwrap().rules[&web].sleep_after_s, Some(60));
    world.build_with_volume(&preview).unwrap();
    world.converge();
    world.apply(DestroyApp { name: name("shop") }).unwrap();
    assert!(world.state.app(&preview).is_none() && world.state.volumes_of(&preview).is_none());
    assert!(matches!(&world.state.copies_of(&preview).unwrap().leftovers[..], [volume] if volume.delete_at.is_some()));
}

#[test]
fn a_release_of_a_sleeping_app_goes_live_only_once_it_has_started() {
    let (mut world, preview) = (with_previews(), name("shop-pr-1"));
    let live = |world: &World| world.state.live_release(&preview).unwrap().number.0;
    open(&mut world, 1, true).unwrap();
    world.build(&preview).unwrap();
    world.converge();
    world.apply(ScaleByRules { app: preview.clone(), process: ProcessName::web(), to: 0, why: "idle".into() }).unwrap();
    world.converge();
    world.build(&preview).unwrap();
    world.settle();
    let new = world.state.servos_of(&preview).filter(|servo| servo.release == ReleaseNumber(2)).count();
    assert_eq!((live(&world), new), (1, 1));
    world.converge();
    assert_eq!(live(&world), 2);
}

#[test]
fn what_the_leader_found_with_earlier_settings_is_refused() {
    let mut world = with_previews();
    let generation = world.state.git_of(&name("shop")).unwrap().generation;
    change(&mut world, GitChange::Connect(GitSource::default(), remote("another").into())).unwrap();
    assert_eq!(world.state.git_of(&name("shop")).unwrap().previews, None, "its members are other people");
    refused(
        world.apply(NoteGit { app: name("shop"), generation, note: GitNote::Forget(1).into() }),
        RejectedKind::Conflict,
        "have changed",
    );
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn previews_keep_to_their_limit_and_their_variables(steps in prop::collection::vec((0..12u8, 1..5u32, any::<bool>()), 1..25)) {
        let mut world = with_previews();
        for (step, number, flag) in steps {
            let outcome = match step {
                0 => change(&mut world, GitChange::Disconnect),
                1 => change(&mut world, GitChange::Connect(GitSource::default(), remote(if flag { "one" } else { "two" }).into())),
                2 | 3 => change(&mut world, GitChange::Previews((flag || step == 2).then(|| rules().into()))),
                4 => note(&mut world, GitNote::Forget(number)),
                5 => world.apply(DestroyApp { name: name(&format!("shop-pr-{number}")) }),
                _ => open(&mut world, number, flag),
            };
            let row = world.state.git_of(&name("shop")).unwrap();
            let previews: Vec<_> = world.state.apps().filter_map(|app| app.preview_of.as_ref()).collect();
            let most = if row.previews.is_some() { 2 } else { 0 };
            prop_assert!(previews.len() <= most);
            prop_assert!(previews.iter().all(|of| row.pulls.contains_key(&of.number)), "nobody would remove it");
            if step > 5 && outcome.is_ok() {
                let env = &world.state.preview_apps(&row.app, number)[0].unwrap().env;
                prop_assert_eq!(env.clone(), if flag { rules().env } else { [].into() });
            }
        }
    }
}

#[test]
fn a_promoted_build_runs_with_the_variables_of_its_new_app_and_outlives_the_old_one() {
    let (mut world, shop, blog) = (with_previews(), name("shop"), name("blog"));
    let settings = ReleaseSettings { required_env: ["SECRET".into()].into(), ..Default::default() };
    world.build_with(&shop, HealthCheck::default(), settings).unwrap();
    world.converge();
    let bundle = world.state.live_release(&shop).unwrap().bundle;
    let promote = PromoteRelease { app: blog.clone(), from: shop.clone(), release: ReleaseNumber(1), version: None };
    refused(world.apply(promote.clone()), RejectedKind::Invalid, "needs SECRET");
    set(&mut world, "blog", "SECRET");
    world.apply(promote).unwrap();
    world.apply(DestroyApp { name: shop }).unwrap();
    world.converge();
    let live = world.state.live_release(&blog).unwrap();
    assert_eq!((live.bundle, &live.env["SECRET"]), (bundle, &"blog".into()));
    assert!(world.state.build_of(&blog, bundle.digest).is_some(), "other architectures need its source");
}

#[test]
fn a_preview_is_for_the_members_of_its_project_and_can_wake_within_the_quota() {
    let (mut world, preview, project) = (with_previews(), name("shop-pr-1"), "team".parse::<ProjectName>().unwrap());
    let private = || GitChange::Previews(Some(PreviewRules { members: true, ..rules() }.into()));
    refused(change(&mut world, private()), RejectedKind::Invalid, "needs an address for the dashboard");
    world.apply(ChangeSignIn { change: SignInChange::Address("pontoon.localhost".parse().ok()) }).unwrap();
    change(&mut world, private()).unwrap();
    refused(
        world.apply(ChangeSignIn { change: SignInChange::Address(None) }),
        RejectedKind::Conflict,
        "members sign in",
    );
    open(&mut world, 1, true).unwrap();
    world.apply(CreateProject { project: project.clone(), copy: None }).unwrap();
    world
        .apply(AddToProject { project: project.clone(), app: name("shop"), create: false, env: [].into(), keep: false })
        .unwrap();
    assert!(world.state.apps_for_members().eq([&preview]) && world.state.apps_in(&project).count() == 2);

    world.apply(SetQuota { project, quota: Quota { servos: Some(2), ..Quota::default() } }).unwrap();
    world.build(&preview).unwrap();
    world.converge();
    for to in [0, 1] {
        world
            .apply(ScaleByRules { app: preview.clone(), process: ProcessName::web(), to, why: "test".into() })
            .unwrap();
        assert_eq!(world.state.app(&preview).unwrap().scale_of(&ProcessName::web()).count.total(), to);
        refused(open(&mut world, 2, true), RejectedKind::Conflict, "3 servos, and may have 2");
    }
}
