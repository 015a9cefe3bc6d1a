//! What the planner does with the leader's verdict on a new release.

use pontoon_core::apps::plan::comparison;
use pontoon_core::command::*;
use pontoon_core::planner::observed::Verdict;
use pontoon_core::{Outcome, Reply};
use pontoon_model::*;

use crate::accounts::name;
use crate::common::{World, assignment};
use crate::data_folders::{blob, queue};

/// `shop` is live with v1, and a leader compares from now on.
fn world() -> World {
    let mut world = crate::data_folders::world();
    world.build(&name("shop")).unwrap();
    world.converge();
    world.observed.verdicts = Some([].into());
    world
}

fn deploy(world: &mut World, settings: ReleaseSettings) {
    world.build_with(&name("shop"), HealthCheck::default(), settings).unwrap();
    world.converge();
}

fn set_env(world: &mut World) -> Outcome {
    world.apply(ChangeEnv { app: name("shop"), set: [("A".into(), "1".into())].into(), unset: vec![] })
}

fn live(world: &World) -> u32 {
    world.state.live_release(&name("shop")).unwrap().number.0
}

/// Gives the verdict on the only deployment that needs one. Returns why that has failed, if it has.
fn judge(world: &mut World, verdict: Verdict) -> Option<String> {
    let id = comparison::due(&world.state).next().expect("a deployment needs a verdict").id;
    world.observed.verdicts = Some([(id, verdict)].into());
    world.converge();
    let Phase::Failed { reason, last_lines, .. } = &world.state.deployment(id)?.phase else { return None };
    Some(format!("{reason} {last_lines:?}"))
}

fn worse() -> Verdict {
    Verdict::Worse { evidence: "it answers 404".into(), last_lines: vec!["no route".into()], finding: None }
}

#[test]
fn a_release_waits_for_its_verdict_and_a_worse_one_does_not_go_live() {
    let mut world = world();
    deploy(&mut world, ReleaseSettings::default());
    assert_eq!(live(&world), 1);
    assert!(world.plan().waiting[&name::<AppName>("shop")][0].contains("v2 is being visited"));
    let failure = judge(&mut world, worse()).unwrap();
    assert!(
        ["it answers 404", "deploy --retry --force", "no route"].iter().all(|part| failure.contains(part)),
        "{failure}"
    );
    assert_eq!(live(&world), 1);

    set_env(&mut world).unwrap();
    world.converge();
    assert!(judge(&mut world, worse()).unwrap().contains("--stage"));
    assert!(world.state.app(&name("shop")).unwrap().env.is_empty());
}

#[test]
fn one_that_turns_out_worse_while_it_is_watched_is_rolled_back() {
    let mut world = world();
    deploy(&mut world, ReleaseSettings::default());
    assert_eq!((judge(&mut world, Verdict::Passed), live(&world)), (None, 2));
    assert!(judge(&mut world, worse()).unwrap().starts_with("v1 goes live again, since it answers 404"));
    let back = world.state.live_release(&name("shop")).unwrap();
    assert_eq!(back.reason, ReleaseReason::Rollback { to: ReleaseNumber(1) });
    assert_eq!(comparison::due(&world.state).count(), 0);
}

#[test]
fn restarts_previews_and_forced_deploys_wait_for_no_verdict_but_canaries_do() {
    let mut world = world();
    world.apply(Restart { app: name("shop") }).unwrap();
    assert_eq!(comparison::due(&world.state).count(), 0);
    deploy(&mut world, ReleaseSettings { is_forced: true, ..ReleaseSettings::default() });
    assert_eq!((live(&world), comparison::due(&world.state).count()), (2, 0));
    for (share, is_serving) in [(0, true), (10, false)] {
        world.build_beside(&name("shop"), share, None).unwrap();
        world.converge();
        assert_eq!(world.state.edge().beside_of(&name("shop")).last().unwrap().is_serving(), is_serving);
    }
    assert!(judge(&mut world, worse()).is_some());
    set_env(&mut world).unwrap();
    assert_eq!(comparison::due(&world.state).count(), 1, "the force was for one deploy");
}

#[test]
fn the_healthcheck_of_an_image_counts_unless_the_app_has_a_check_or_is_forced() {
    let usual = ReleaseSettings::default;
    for (settings, counts) in [
        (usual(), true),
        (ReleaseSettings { tcp_check: true, ..usual() }, false),
        (ReleaseSettings { is_forced: true, ..usual() }, false),
    ] {
        let mut world = crate::data_folders::world();
        let Ok(Reply::Build(build)) = queue(&mut world, &settings, None) else { panic!("no build") };
        world.settle();
        let image = Some(ImageFacts { health_command: Some("probe".into()), ..ImageFacts::default() });
        let (outcome, facts) = (BuildOutcome::Succeeded { bundle: blob() }, BuildFacts { image, ..Default::default() });
        world.apply(EndBuild { host: name("a"), build, outcome, facts }).unwrap();
        world.converge();
        let servo = assignment(&world.state, &name("a")).servos.remove(0);
        assert_eq!((servo.image_check.is_some(), servo.health_command), (counts, None));
    }
}

/// The running servos of a release, and whether their files count.
fn servos_of(world: &World, release: ReleaseNumber) -> Vec<(ServoId, bool)> {
    let shop = name("shop");
    let own = world.state.servos_of(&shop).filter(|servo| servo.release == release && servo.desired.is_run());
    own.map(|servo| (servo.id, world.state.keeps_files_for(servo).is_some())).collect()
}

#[test]
fn visitors_never_get_the_servos_of_a_preview_and_only_their_files_count() {
    let (app, release) = (name::<AppName>("shop"), ReleaseNumber(2));
    let canary = SetSideRelease { app: app.clone(), release, share: 10, count: None };
    let promotion = EndSideRelease { app: app.clone(), release, promote: true };
    for command in [Command::from(canary), promotion.into()] {
        let mut world = world();
        world.build_beside(&app, 0, None).unwrap();
        world.converge();
        let [(tested, false)] = servos_of(&world, release)[..] else { panic!("its files count") };
        world.apply(command).unwrap();
        world.converge();
        assert_eq!(judge(&mut world, Verdict::Passed), None);
        assert!(matches!(servos_of(&world, release)[..], [(servo, true)] if servo != tested));
    }
}

#[test]
fn what_a_preview_of_a_former_release_writes_does_not_count() {
    let mut world = world();
    deploy(&mut world, ReleaseSettings { is_forced: true, ..ReleaseSettings::default() });
    let release = ReleaseNumber(1);
    world.apply(SetSideRelease { app: name("shop"), release, share: 0, count: None }).unwrap();
    world.converge();
    assert!(matches!(servos_of(&world, release)[..], [(_, false)]));
}

#[test]
fn a_release_that_nobody_could_look_at_goes_live_with_a_record_of_that() {
    for (verdict, is_unchecked) in [(Verdict::Passed, false), (Verdict::Unchecked, true)] {
        let mut world = world();
        deploy(&mut world, ReleaseSettings::default());
        assert_eq!((judge(&mut world, verdict), live(&world)), (None, 2));
        let id = world.state.app(&name("shop")).unwrap().live.unwrap().deployment;
        assert_eq!(world.state.deployment(id).unwrap().is_unchecked, is_unchecked);
    }
}
