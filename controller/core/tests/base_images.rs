//! Which base images hosts build in advance, and what people are told while a servo waits for one.

use pontoon_core::command::*;
use pontoon_core::view;
use pontoon_model::*;

use crate::common::World;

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
        let reports = vec![ServoReport { servo, status, address: None, restarts: 0, limits_enforced: true, waits_for }];
        world.apply(ReportServos { host: host.name.clone(), incarnation: host.incarnation, reports }).unwrap();
        assert_eq!(world.plan().waiting.remove(&app).unwrap_or_default().join("; "), expected);
    }
}
