//! An update has the checks and the order of a deploy, and rewinds only what nobody else has used.

use pontoon_model::operations::{Cause, StepResult};

use super::*;

/// A compose project. Each service has a name, a process type, the services that it needs, and a volume.
/// Those whose name begins with `cache` restart with what they need. `front` has no volume.
fn project(services: &[(&str, &str, &[&str])]) -> World {
    let mut world = cluster(&["a/east", "b/west"]);
    deploy(&mut world, services, None, "sha256:old");
    world
}

fn deploy(world: &mut World, services: &[(&str, &str, &[&str])], snapshots: Option<SnapshotSchedule>, digest: &str) {
    let plan = |(service, process, needs): &(&str, &str, &[&str])| {
        let volume = if *service == "wiki" { "data" } else { service };
        let volumes = [(volume.to_owned(), VolumeSettings { path: "/data".into(), ..Default::default() })].into();
        let mut build = source(&name(service), ReleaseSettings { volumes, ..Default::default() });
        build.settings.volumes.retain(|name, _| name != "front");
        build.settings.container.uses_image_volumes = true;
        build.processes = [(name(process), Process { command: "serve".into() })].into();
        let change = ServiceChange {
            needs: needs.iter().map(|need| (need.to_string(), Condition::Ready)).collect(),
            env: [].into(),
            process: name(process),
            scale: Scale { count: Count::anywhere((*process != "release").into()), size: Size::default() },
            deployed: Deployed { image: "a".into(), variables: [].into(), fingerprint: Digest([1; 32]), bundle: None },
        };
        let action = ServiceAction::Deploy(Box::new((build, change)));
        let restarts_with = needs.iter().filter(|_| service.starts_with("cache")).map(ToString::to_string).collect();
        let (app, aliases, domains) = (name(service), [].into(), Vec::new());
        (
            service.to_string(),
            ServicePlan {
                app,
                aliases,
                domains,
                action,
                restarts_with,
                admission: Default::default(),
                forwarding: Default::default(),
            },
        )
    };
    let (project, services) = (name("wiki"), services.iter().map(plan).collect());
    let (variables, local_variables, template) = Default::default();
    let copies = CopySettings { snapshots, ..Default::default() };
    let deploy = DeployProject {
        near: [].into(),
        project,
        is_group: true,
        services,
        variables,
        local_variables,
        copies,
        template,
        compose: Default::default(),
    };
    world.apply(deploy).unwrap();
    (0..3).for_each(|_| end_build(world, digest));
    world.converge();
}

#[test]
fn a_service_without_volumes_waits_for_no_snapshot_once_the_file_turns_them_off() {
    let services: [(&str, &str, &[&str]); 2] = [("front", "web", &[]), ("store", "server", &[])];
    let off = SnapshotSchedule { every_secs: 0, ..Default::default() };
    for (snapshots, expected) in [(None, "sha256:old"), (Some(off), "sha256:new")] {
        let mut world = project(&services);
        world.tick(Duration::from_secs(60));
        world.converge();
        deploy(&mut world, &services, snapshots, "sha256:new");
        let tag = world.state.live_release(&name("front")).unwrap().settings.image_tag.clone().unwrap();
        assert_eq!(tag.digest.as_deref(), Some(expected));
    }
}

fn start_by_hand(world: &mut World) -> OperationId {
    let author = Author::Token { id: TokenId::default(), name: "admin".into() };
    store(world, image_update::plan(&world.state, &app(), author).unwrap(), None)
}

fn link_to(world: &mut World, service: &str) {
    let till = AddToProject { project: name("wiki"), app: name("till"), create: true, env: [].into(), keep: false };
    world.apply(till).unwrap();
    let set = [(service.into(), Link::to(name(service)))].into();
    world.apply(ChangeLinks { app: name("till"), set, unset: Vec::new(), env: [].into(), stage: true }).unwrap();
}

#[test]
fn a_failed_update_rewinds_nothing_that_others_can_have_written_to() {
    type Use = fn(&mut World);
    let one_off: Use = |world| {
        world.apply(RunOneOff { app: name("store"), command: "load".into() }).unwrap();
    };
    let cases: [(&str, [&str; 2], Use, &[&str]); 6] = [
        ("a private store", ["web", "server"], |_| (), &["data", "store"]),
        ("an address", ["web", "web"], |_| (), &["data"]),
        ("a link", ["web", "server"], |world| link_to(world, "store"), &["data"]),
        ("a one-off", ["web", "server"], one_off, &["data"]),
        ("a link to the app itself", ["web", "server"], |world| link_to(world, "wiki"), &[]),
        ("the app is behind another", ["server", "web"], |_| (), &[]),
    ];
    for (case, [own, other], make_use, expected) in cases {
        let mut world = project(&[("wiki", own, &[]), ("store", other, &[])]);
        make_use(&mut world);
        let before = world.state.volumes_of(&app()).unwrap().clone();
        let id = run_to_deploy(&mut world);
        crash_new_servo(&mut world);
        assert!(run_to_end(&mut world, id, "sha256:new").stop.is_some(), "{case}");
        let after = &world.state.volumes_of(&app()).unwrap().volumes;
        let replaced = after.iter().filter(|(name, volume)| before.volumes[*name].generation != volume.generation);
        assert_eq!(Vec::from_iter(replaced.map(|(name, _)| name.as_str())), expected, "{case}");
    }
}

#[test]
fn a_new_image_restarts_the_services_that_ask_for_it_in_their_order() {
    let mut world = project(&[
        ("wiki", "web", &[]),
        ("cache-a", "server", &["cache-b"]),
        ("cache-b", "server", &["wiki"]),
        ("other", "server", &["wiki"]),
    ]);
    for (digest, expected) in [("sha256:old", &[][..]), ("sha256:new", &["wiki", "cache-b", "cache-a"])] {
        let (before, id) = (world.state.index(), start_by_hand(&mut world));
        assert_eq!(run_to_end(&mut world, id, digest).stop, None);
        let deployed = world.state.deployments().filter(|row| row.version > before).map(|row| row.app.as_str());
        assert_eq!(Vec::from_iter(deployed), expected);
    }
}

#[test]
fn the_previous_image_serves_nobody_until_its_data_is_back() {
    let mut world = world(true);
    let id = run_to_deploy(&mut world);
    crash_new_servo(&mut world);
    let row = operation(&world, id);
    let Next::Advance(advance) = next(&world.state, &row, &world.input()) else { panic!("it does not revert") };
    world.apply(AdvanceOperation { operation: id, step: row.step, advance }).unwrap();
    world.converge();
    assert_eq!(world.state.servos().count(), 0);
    let stop = run_to_end(&mut world, id, "sha256:new").stop;
    assert!(matches!(stop, Some(Stop::Failed { cause: Cause::Start, .. })), "{stop:?}");
    let results = Vec::from_iter(operation(&world, id).begun.iter().filter_map(|begun| begun.result));
    assert_eq!(results, [StepResult::Snapshot(1), StepResult::Replaced(2)]);
}

#[test]
fn a_new_data_folder_beside_a_volume_stops_every_update() {
    let mut scaled = project(&[("wiki", "web", &[])]);
    let (in_site, memory, cpu) = Default::default();
    scaled.apply(SetScale { app: app(), process: name("web"), anywhere: Some(2), in_site, memory, cpu }).unwrap();
    scaled.converge();
    for mut world in [world(true), project(&[("wiki", "web", &[])]), scaled] {
        for start in [start, start_by_hand] {
            let id = start(&mut world);
            let Some(Stop::Failed { reason, .. }) = run_to_end(&mut world, id, MOVED).stop else { panic!("it ran") };
            assert!(reason.contains("/var/lib/wiki. If it no longer reads /data"), "{reason}");
            assert_eq!(live_digest(&world), "sha256:old");
        }
    }
}

#[test]
fn a_first_data_folder_stops_only_an_unattended_update() {
    let mut world = world(false);
    let id = start(&mut world);
    assert!(run_to_end(&mut world, id, MOVED).stop.is_some());
    let id = start_by_hand(&mut world);
    assert_eq!(run_to_end(&mut world, id, MOVED).stop, None);
    assert!(image_update::warnings(&world.state, &operation(&world, id))[0].contains("/var/lib/wiki"));
}

#[test]
fn a_migration_runs_before_the_app_that_needs_it() {
    let mut world = project(&[("wiki", "web", &["z-migrate"]), ("z-migrate", "release", &[])]);
    let id = start(&mut world);
    assert_eq!(run_to_end(&mut world, id, "sha256:new").stop, None);
    let order = Vec::from_iter(world.state.deployments().map(|row| row.app.as_str()));
    assert_eq!(order, ["z-migrate", "wiki", "z-migrate", "wiki"]);
    let id = start(&mut world);
    assert!(run_to_end(&mut world, id, "sha256:new").left.unwrap().contains("already"));
}

#[test]
fn an_app_without_servos_is_not_said_to_run_the_image() {
    let mut world = world(false);
    let id = run_to_deploy(&mut world);
    crash_new_servo(&mut world);
    run_to_end(&mut world, id, "sha256:new");
    let (process, anywhere) = (ProcessName::web(), Some(0));
    world.apply(SetScale { app: app(), process, anywhere, in_site: None, memory: None, cpu: None }).unwrap();
    world.converge();
    let id = start_by_hand(&mut world);
    assert!(run_to_end(&mut world, id, "sha256:new").stop.is_some());
    assert_eq!(live_digest(&world), "sha256:old");
    let id = start_by_hand(&mut world);
    assert!(run_to_end(&mut world, id, "sha256:fixed").left.unwrap().contains("has not started it"));
}

#[test]
fn services_are_updated_after_those_that_they_need() {
    let world = project(&[("api", "web", &["migrate"]), ("migrate", "release", &["store"]), ("store", "server", &[])]);
    let mut apps = ["api", "migrate", "store"];
    apps.sort_by_key(|app| image_update::position(&world.state, &name(app)));
    assert_eq!(apps, ["store", "migrate", "api"]);
}

#[test]
fn the_writes_of_an_app_that_is_unlinked_during_the_update_stay() {
    let mut world = project(&[("wiki", "web", &[])]);
    let before = world.state.volumes_of(&app()).unwrap().folder("data");
    let id = run_to_deploy(&mut world);
    link_to(&mut world, "wiki");
    world.apply(DestroyApp { name: name("till") }).unwrap();
    crash_new_servo(&mut world);
    assert!(run_to_end(&mut world, id, "sha256:new").stop.is_some());
    assert_eq!(world.state.volumes_of(&app()).unwrap().folder("data"), before);
}
