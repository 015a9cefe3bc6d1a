//! Apps that scale to zero.

use pontoon_core::command::{SetAutoscale, SetScale};
use pontoon_core::view;
use pontoon_model::{AppName, AutoscaleRules, MemoryBytes, ProcessName, Route};

use crate::common::World;

#[test]
fn rules_that_are_set_after_scaling_to_zero_reach_the_routes() {
    let (mut world, app, web) = (World::with_apps(), AppName::new("shop").unwrap(), ProcessName::web);
    world.host("a", "east", MemoryBytes::mib(4096));
    world.build(&app).unwrap();
    world.converge();
    let zero = SetScale { app: app.clone(), process: web(), anywhere: Some(0), in_site: None, memory: None, cpu: None };
    world.apply(zero).unwrap();
    world.converge();
    let rules = AutoscaleRules { min: 1, max: 3, sleep_after_s: Some(900), ..AutoscaleRules::default() };
    for (rules, reason) in [([(web(), rules)].into(), Route::SLEEPING), ([].into(), "it is scaled to zero")] {
        let before = world.state.clone();
        world.apply(SetAutoscale { app: app.clone(), rules }).unwrap();
        let table = view::route_table_after(&view::route_table(&before), &before, &world.state);
        assert_eq!(table.routes.iter().find(|route| route.app == app).unwrap().reason, reason);
    }
}
