//! Updates to the newest image of a tag. The leader is replaced after every command.

mod care;

use std::time::Duration;

use pontoon_core::RejectedKind;
use pontoon_core::command::*;
use pontoon_core::operations::{Next, image_update, next};
use pontoon_model::operations::{Author, Outcome, Step, Stop};
use pontoon_model::*;

use crate::common::{World, assignment, refused};
use crate::operations::{finish_task, operation, replace_leader, running_builds, source, store, volume_tasks};
use crate::replica::{cluster, name};

/// The digest of an image that keeps its data in another folder.
const MOVED: &str = "sha256:moved";

fn app() -> AppName {
    name("wiki")
}

/// The app runs the image `sha256:old`.
fn world(has_volume: bool) -> World {
    with_app(cluster(&["a/east", "b/west"]), has_volume)
}

fn with_app(mut world: World, has_volume: bool) -> World {
    world.apply(CreateApp { name: app() }).unwrap();
    let data = VolumeSettings { path: "/data".into(), ..Default::default() };
    let volumes = has_volume.then(|| ("data".to_owned(), data)).into_iter().collect();
    let settings = ReleaseSettings { volumes, in_place: Some(has_volume), ..Default::default() };
    let mut build = source(&app(), settings);
    build.settings.watch_secs = None;
    build.settings.data_folders = Some([].into());
    world.apply(build).unwrap();
    end_build(&mut world, "sha256:old");
    world.converge();
    world.tick(Duration::from_secs(60));
    world.converge();
    world
}

fn end_build(world: &mut World, digest: &str) {
    world.settle();
    for build in running_builds(world).into_iter().filter(|build| build.host.is_some()) {
        let bundle = BlobRef { digest: Digest::of(digest.as_bytes()), size: MemoryBytes(1000) };
        let tag = Some(ImageTag { name: "wiki:2".into(), digest: Some(digest.into()) });
        let volumes = if digest == MOVED { vec!["/var/lib/wiki".into()] } else { Vec::new() };
        let facts = BuildFacts { image: Some(ImageFacts { tag, volumes, ..Default::default() }), ..Default::default() };
        let outcome = BuildOutcome::Succeeded { bundle };
        world.apply(EndBuild { host: build.host.unwrap(), build: build.id, outcome, facts }).unwrap();
    }
}

fn start(world: &mut World) -> OperationId {
    let plan = image_update::plan(&world.state, &app(), Author::Cluster).unwrap();
    store(world, plan, None)
}

/// Plays leader and hosts until the operation is at `until`, or has ended. The registry has the image `digest`.
fn run(world: &mut World, id: OperationId, digest: &str, until: fn(&Step) -> bool) -> Option<Outcome> {
    for _ in 0..100 {
        let row = operation(world, id);
        if row.current().is_none_or(|step| until(step) && row.current_begun().is_some()) {
            return row.outcome;
        }
        match next(&world.state, &row, &world.input()) {
            Next::Advance(advance) => {
                let command = AdvanceOperation { operation: id, step: row.step, advance };
                world.apply(command.clone()).unwrap();
                replace_leader(world);
                assert_eq!(world.apply(command).unwrap_err().kind, RejectedKind::Conflict);
            }
            _ => {
                end_build(world, digest);
                volume_tasks(world).iter().for_each(|(owner, task)| finish_task(world, owner, task));
                world.converge();
                world.tick(Duration::from_secs(2));
            }
        }
    }
    panic!("it is stuck: {:?}", next(&world.state, &operation(world, id), &world.input()));
}

fn run_to_end(world: &mut World, id: OperationId, digest: &str) -> Outcome {
    run(world, id, digest, |_| false).unwrap()
}

fn run_to_deploy(world: &mut World) -> OperationId {
    let id = start(world);
    run(world, id, "sha256:new", |step| matches!(step, Step::DeployImage { .. }));
    world.settle();
    id
}

/// The old servo stops if it has to, and the new one exits.
fn crash_new_servo(world: &mut World) {
    let stopping = world.state.servos().filter(|servo| !servo.desired.is_run()).map(|servo| servo.id);
    Vec::from_iter(stopping).into_iter().for_each(|old| world.report(old, ServoStatus::Gone));
    let new = world.state.servos().last().unwrap().id;
    if world.state.volumes_of(&app()).is_some() && world.state.servos().count() > 1 {
        world.report(new, ServoStatus::Prepared);
        for _ in 0..3 {
            world.settle();
            world.hear();
            let stopping = world.state.servos().filter(|servo| servo.desired == Desired::Stop).map(|servo| servo.id);
            Vec::from_iter(stopping).into_iter().for_each(|old| world.report(old, ServoStatus::Gone));
        }
    }
    let exit = Exit { code: 3, reason: "exited with code 3".into(), last_lines: Vec::new() };
    world.report(new, ServoStatus::exited(exit));
    world.settle();
}

fn live_digest(world: &World) -> &str {
    world.state.image_tag(&app()).unwrap().digest.as_deref().unwrap()
}

fn has_restored(world: &World) -> bool {
    let ended = world.state.copies_of(&app()).into_iter().flat_map(|copies| &copies.ended);
    ended.into_iter().any(|task| matches!(task.action, VolumeAction::Restore { snapshot: 1, .. }))
}

#[test]
fn an_update_takes_its_snapshot_after_the_pull_and_changes_only_the_image() {
    let mut world = world(true);
    world.apply(StageEnv { app: app(), set: [("LATER".into(), "1".into())].into(), unset: Vec::new() }).unwrap();
    let id = start(&mut world);
    run(&mut world, id, "sha256:new", |step| matches!(step, Step::BackUp { .. }));
    assert_eq!((live_digest(&world), world.state.app(&app()).unwrap().deployment), ("sha256:old", None));
    assert_eq!(run_to_end(&mut world, id, "sha256:new").stop, None);
    let live = world.state.live_release(&app()).unwrap();
    assert_eq!((live_digest(&world), live.env.len(), live.settings.volumes.len()), ("sha256:new", 0, 1));
    assert_eq!(world.state.copies_of(&app()).unwrap().snapshots.len(), 1);
    let host = &world.state.servos().next().unwrap().host;
    assert_eq!(assignment(&world.state, host).servos[0].image_tag.as_deref(), Some("wiki:2"));
}

#[test]
fn an_app_that_has_the_newest_image_is_not_restarted() {
    let mut world = world(true);
    let servo = world.state.servos().next().unwrap().id;
    let id = start(&mut world);
    let outcome = run_to_end(&mut world, id, "sha256:old");
    assert_eq!((outcome.stop, outcome.left.unwrap()), (None, "wiki already runs the newest image of its tag".into()));
    assert_eq!(Vec::from_iter(world.state.servos().map(|servo| servo.id)), [servo]);
}

#[test]
fn an_image_that_never_becomes_healthy_is_replaced_by_the_previous_one_with_its_data() {
    let mut world = world(true);
    world.apply(SetImageUpdates { app: app(), is_automatic: true }).unwrap();
    let id = run_to_deploy(&mut world);
    crash_new_servo(&mut world);
    let outcome = run_to_end(&mut world, id, "sha256:new");
    assert!(matches!(&outcome.stop, Some(Stop::Failed { reason, .. }) if reason.contains("code 3")), "{outcome:?}");
    assert!(outcome.left.unwrap().contains("previous image and the data of snapshot 1"));
    assert_eq!((live_digest(&world), has_restored(&world)), ("sha256:old", true));
    assert!(world.state.servos().any(|servo| servo.status == ServoStatus::Ready));

    world.apply(source(&app(), ReleaseSettings::default())).unwrap();
    world.settle();
    let host = running_builds(&world)[0].host.clone().unwrap();
    assert_eq!(assignment(&world.state, &host).builds[0].pinned.as_ref(), world.state.image_tag(&app()));
    world.apply(CancelBuild { app: app(), build: running_builds(&world)[0].id }).unwrap();

    world.tick(Duration::from_hours(7 * 24));
    world.converge();
    let is_due = |digest| world.state.is_image_update_due(world.state.app(&app()).unwrap(), digest, world.now);
    assert_eq!(["sha256:old", "sha256:new", "sha256:fixed"].map(is_due), [false, false, true]);
}

#[test]
fn writes_that_the_app_has_served_are_never_discarded() {
    type Failure = fn(&mut World);
    let failures: [(&str, Failure); 3] = [
        ("the old servo never stopped", |world| {
            let deployment = world.state.app(&app()).unwrap().deployment.unwrap();
            let old = world.state.servos().next().unwrap().clone();
            assert!(old.desired.is_run());
            world.apply(CancelDeployment { app: app(), deployment }).unwrap();
        }),
        ("the new image was live", |world| {
            world.converge();
            crash_new_servo(world);
        }),
        ("the old image has run again for long", |world| {
            crash_new_servo(world);
            world.converge();
            world.tick(Duration::from_secs(600));
        }),
    ];
    for (case, fail) in failures {
        let mut world = world(true);
        let id = run_to_deploy(&mut world);
        fail(&mut world);
        let left = run_to_end(&mut world, id, "sha256:new").left.unwrap();
        world.converge();
        assert!(left.contains("its current data") && left.contains("volume restore 1"), "{case}: {left}");
        assert_eq!((live_digest(&world), has_restored(&world)), ("sha256:old", false), "{case}");
    }
}

#[test]
fn an_update_does_not_undo_a_deploy_that_overtakes_it() {
    let mut world = world(true);
    let id = start(&mut world);
    run(&mut world, id, "sha256:new", |step| matches!(step, Step::BackUp { .. }));
    world.apply(ChangeEnv { app: app(), set: [("NEW".into(), "1".into())].into(), unset: Vec::new() }).unwrap();
    world.converge();
    let build = operation(&world, id).begun[0].build.unwrap();
    refused(world.apply(DeployImage { app: app(), build }), RejectedKind::Conflict, "meanwhile");
    world.apply(CancelOperation { operation: id }).unwrap();
    assert_eq!(operation(&world, id).outcome.unwrap().left.unwrap(), "wiki is unchanged");
    assert!(live_digest(&world) == "sha256:old" && !world.state.has_tried_image(&app(), "sha256:new"));
}

#[test]
fn only_apps_that_run_a_tag_and_have_asked_for_it_are_updated() {
    let mut world = world(false);
    let is_due = |world: &World| world.state.is_image_update_due(world.state.app(&app()).unwrap(), "new", world.now);
    assert!(!is_due(&world));
    world.apply(SetImageUpdates { app: app(), is_automatic: true }).unwrap();
    assert!(is_due(&world));
    let id = start(&mut world);
    assert!(!is_due(&world));
    run_to_end(&mut world, id, "sha256:old");
    assert!(!is_due(&world), "a pull that has found nothing would be repeated for the whole window");
    world.tick(Duration::from_hours(22));
    world.converge();
    assert!(is_due(&world));

    let other: AppName = name("own");
    world.apply(CreateApp { name: other.clone() }).unwrap();
    world.build(&other).unwrap();
    world.converge();
    refused(
        world.apply(SetImageUpdates { app: other, is_automatic: true }),
        RejectedKind::Invalid,
        "does not run a tag",
    );
}

#[test]
fn a_deploy_of_a_new_image_waits_for_a_snapshot_and_fails_without_it() {
    for fails in [false, true] {
        let mut world = world(true);
        let settings = world.state.live_release(&app()).unwrap().settings.clone();
        let (volumes, in_place) = (settings.volumes, settings.in_place);
        let mut build = source(&app(), ReleaseSettings { volumes, in_place, ..Default::default() });
        build.settings.watch_secs = None;
        world.apply(build).unwrap();
        end_build(&mut world, "sha256:new");
        world.converge();
        assert_eq!((live_digest(&world), world.state.servos().count()), ("sha256:old", 1));

        let start = pontoon_core::data::volumes::next_task(&world.state, world.now).expect("a snapshot is due");
        world.apply(start).unwrap();
        let task = world.state.volume_task(&app()).unwrap().clone();
        if fails {
            let step = TaskStep::Fail("the disk is full".into());
            world.apply(AdvanceVolumeTask { app: app(), attempt: task.attempt, step }).unwrap();
        } else {
            finish_task(&mut world, &app(), &task);
        }
        world.converge();
        assert_eq!(live_digest(&world), if fails { "sha256:old" } else { "sha256:new" });
        let phase = format!("{:?}", world.state.deployments().last().unwrap().phase);
        assert_eq!(phase.contains("the disk is full"), fails, "{phase}");
    }
}
