//! Which base images hosts build in advance, what people are told while a servo waits for one, and how apps move to renewed ones.

use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::{RejectedKind, view};
use pontoon_model::*;

use crate::common::{World, assignment, refused};

fn world() -> World {
    let mut world = World::with_apps();
    world.host("a", "east", MemoryBytes::mib(16_384));
    world
}

fn deploy(world: &mut World, app: &str, runtime: &str) -> AppName {
    let name: AppName = app.parse().unwrap();
    world.apply(CreateApp { name: name.clone() }).unwrap();
    let settings = ReleaseSettings { runtime: Some(Runtime::new(runtime, &[])), ..ReleaseSettings::default() };
    world.build_with(&name, HealthCheck::default(), settings).unwrap();
    name
}

#[test]
fn hosts_prepare_the_five_runtimes_that_most_live_apps_use() {
    let mut world = world();
    let runtimes = ["go-1.24", "java-21", "node-24", "php-8.4", "ruby-3.3", "static", "static", "dockerfile"];
    for (number, runtime) in runtimes.into_iter().enumerate() {
        deploy(&mut world, &format!("app{number}"), runtime);
    }
    assert_eq!(view::common_runtimes(&world.state), []);
    world.converge();
    let expected = ["static", "go-1.24", "java-21", "node-24", "php-8.4"];
    assert_eq!(view::common_runtimes(&world.state), expected.map(|name| Runtime::new(name, &[])));
}

#[test]
fn the_planner_says_what_a_starting_servo_waits_for() {
    let mut world = world();
    let app = deploy(&mut world, "cart", "node-24");
    world.settle();
    let servo = world.state.servos_of(&app).next().unwrap().id;
    let host = world.state.hosts().next().unwrap().clone();
    for (waits_for, expected) in [
        (Some(WaitsFor::BaseImage), "host a is building the base image for node-24, which takes some minutes"),
        (Some(WaitsFor::Bundle), "host a is downloading and unpacking v1"),
        (None, ""),
    ] {
        let status = ServoStatus::Starting;
        let reports = vec![ServoReport {
            servo,
            status,
            address: None,
            restarts: 0,
            limits_enforced: true,
            waits_for,
            other_ports: 0,
        }];
        world.apply(ReportServos { host: host.name.clone(), incarnation: host.incarnation, reports }).unwrap();
        assert_eq!(world.plan().waiting.remove(&app).unwrap_or_default().join("; "), expected);
    }
}

/// A world in which the app has been live for a week.
fn after_a_week(app: &AppName, build: impl FnOnce(&mut World) -> pontoon_core::Outcome) -> World {
    let mut world = world();
    let (host, facts) =
        ("a".parse().unwrap(), HostFacts { architecture: "amd64".parse().ok(), ..HostFacts::default() });
    let incarnation = world.state.host(&host).unwrap().incarnation;
    world.apply(DescribeHost { host, incarnation, facts }).unwrap();
    world.apply(CreateApp { name: app.clone() }).unwrap();
    build(&mut world).unwrap();
    world.converge();
    world.tick(Duration::from_hours(7 * 24));
    world.converge();
    world
}

fn times_of_base_images(world: &World) -> Vec<Timestamp> {
    let servos = assignment(&world.state, &"a".parse().unwrap()).servos;
    servos.iter().map(|spec| spec.base_image_of.unwrap()).collect()
}

fn crash_newest_servo(world: &mut World) {
    let servo = world.state.servos().last().unwrap().id;
    let exit = Exit { code: 127, reason: "exited with code 127".into(), last_lines: Vec::new() };
    world.report(servo, ServoStatus::exited(exit));
    world.settle();
}

#[test]
fn an_app_moves_to_a_renewed_base_image_without_a_new_release() {
    let app = "cart".parse().unwrap();
    let mut world = after_a_week(&app, |world| world.build(&app));
    world.apply(RenewBaseImage { app: app.clone() }).unwrap();
    let started = world.state.time();
    refused(world.apply(RenewBaseImage { app: app.clone() }), RejectedKind::Conflict, "is being deployed");
    world.converge();
    assert_eq!((times_of_base_images(&world), world.state.releases(&app).count()), (vec![started], 1));
}

#[test]
fn an_app_that_fails_on_a_renewed_base_image_gets_the_previous_one_again() {
    let app = "cart".parse().unwrap();
    for is_after_switch in [false, true] {
        let mut world = after_a_week(&app, |world| world.build_in_place(&app, true));
        let before = times_of_base_images(&world);
        world.apply(RenewBaseImage { app: app.clone() }).unwrap();
        match is_after_switch {
            true => drop(world.converge()),
            false => drop(world.settle()),
        }
        crash_newest_servo(&mut world);
        world.converge();
        assert_eq!((times_of_base_images(&world), world.state.releases(&app).count()), (before, 1));
        assert!(world.state.servos().all(|servo| servo.status == ServoStatus::Ready));
        let attempt = world.state.last_base_image_move(&app).unwrap();
        assert!(matches!(&attempt.phase, Phase::Failed { reason, .. } if reason.contains("code 127")), "{attempt:?}");
    }
}

#[test]
fn an_app_with_one_servo_or_volumes_waits_for_the_window_and_moves_once_a_week() {
    let app: AppName = "cart".parse().unwrap();
    let due = |world: &World, is_window_open| {
        let replaced = world.state.servos().map(|servo| servo.id).collect();
        world.state.next_base_image_move(&replaced, is_window_open, world.now).is_some()
    };
    for (has_volume, count, needs_window) in [(false, 1, true), (false, 2, false), (true, 2, true)] {
        let mut world = after_a_week(&app, |world| {
            if has_volume { world.build_with_volume(&app) } else { world.build(&app) }.unwrap();
            let (app, process, anywhere) = (app.clone(), ProcessName::web(), Some(count));
            world.apply(SetScale { app, process, anywhere, in_site: None, memory: None, cpu: None })
        });
        assert_eq!((due(&world, false), due(&world, true)), (!needs_window, true));
        assert_eq!(world.state.next_base_image_move(&[].into(), true, world.now), None);

        world.apply(RenewBaseImage { app: app.clone() }).unwrap();
        world.converge();
        for (days, is_due) in [(5, false), (1, true)] {
            world.tick(Duration::from_hours(days * 24));
            world.converge();
            assert_eq!(due(&world, true), is_due);
        }
        world.apply(SetMaintenance { maintenance: Maintenance { schedule: None, timezone: None } }).unwrap();
        assert!(!due(&world, true));
    }
}
