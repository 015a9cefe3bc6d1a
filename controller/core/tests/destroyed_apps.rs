//! What tells an app from a destroyed one with the same name.

use pontoon_core::State;
use pontoon_core::command::*;
use pontoon_model::*;

use crate::common::World;

fn shop() -> AppName {
    "shop".parse().unwrap()
}

/// With the app `shop`, which runs.
fn world(level: u32) -> World {
    let mut world = World::new();
    (2..=level).for_each(|to| assert!(world.apply(RaiseFeatureLevel { to }).is_ok()));
    world.host("a", "east", MemoryBytes::mib(4096));
    create(&mut world);
    world
}

/// Creates and deploys `shop`, and returns the id of its servo.
fn create(world: &mut World) -> u64 {
    world.apply(CreateApp { name: shop() }).unwrap();
    world.build(&shop()).unwrap();
    world.converge();
    world.state.servos_of(&shop()).next().unwrap().id.0
}

#[test]
fn the_first_id_lies_between_the_servos_of_the_two_apps() {
    let mut world = world(4);
    let old = world.state.servos_of(&shop()).next().unwrap().id.0;
    assert_eq!(world.state.first_id_of(&shop()), None, "older controllers could not read it");
    world.apply(RaiseFeatureLevel { to: 5 }).unwrap();
    world.apply(DestroyApp { name: shop() }).unwrap();
    let new = create(&mut world);
    let restored = State::from_records(world.state.to_records().map(Result::unwrap)).unwrap();
    assert!(restored.first_id_of(&shop()).is_some_and(|first| old < first && first <= new));
    world.apply(DestroyApp { name: shop() }).unwrap();
    assert_eq!(world.state.first_id_of(&shop()), None);
}

#[test]
fn the_webhooks_of_an_app_do_not_pass_to_the_next() {
    let names = |world: &World| world.state.webhooks().unwrap().hooks.keys().cloned().collect::<Vec<_>>();
    for (level, after_destroy) in [(4, &["all", "own"][..]), (5, &["all"])] {
        let mut world = world(level);
        for (name, app) in [("all", None), ("own", Some(shop()))] {
            let (url, key) = (Secret("https://example.org".into()), Secret("key".into()));
            let hook = Webhook { url, key, events: Default::default(), app, upto: 0, trouble: None };
            world.apply(PutWebhook { name: name.into(), hook }).unwrap();
        }
        world.apply(DestroyApp { name: shop() }).unwrap();
        assert_eq!(names(&world), after_destroy);
        (level + 1..=5).for_each(|to| assert!(world.apply(RaiseFeatureLevel { to }).is_ok()));
        create(&mut world);
        assert_eq!(names(&world), ["all"]);
    }
}

#[test]
fn the_two_apps_have_different_build_caches() {
    let mut world = world(5);
    let cache = |world: &mut World| {
        world.start_build(&shop()).unwrap();
        world.settle();
        crate::common::assignment(&world.state, &"a".parse().unwrap()).builds[0].cache_id.unwrap()
    };
    let old = cache(&mut world);
    world.apply(DestroyApp { name: shop() }).unwrap();
    create(&mut world);
    assert_ne!(cache(&mut world), old);
}
