//! The time for which a release is watched after it has gone live.

use std::time::Duration;

use pontoon_core::command::{CreateApp, RaiseFeatureLevel};
use pontoon_model::{AppName, MemoryBytes, Phase};

use crate::common::World;

/// Below that level, a controller must store what one of version 0.3 stores for the same entry.
#[test]
fn the_watch_does_not_count_as_part_of_a_deployment() {
    let minute = Duration::from_secs(60);
    for (level, counted) in [(6, Duration::ZERO), (5, minute)] {
        let (mut world, shop) = (World::new(), "shop".parse::<AppName>().unwrap());
        for to in 2..=level {
            world.apply(RaiseFeatureLevel { to }).unwrap();
        }
        world.apply(CreateApp { name: shop.clone() }).unwrap();
        world.host("a", "east", MemoryBytes::mib(4096));
        // The first release is not watched.
        for _ in 0..2 {
            world.build(&shop).unwrap();
            world.converge();
        }
        let id = world.state.app(&shop).unwrap().live.unwrap().deployment;
        let Phase::Watched { at, .. } = world.state.deployment(id).unwrap().phase else { panic!("not watched") };

        world.tick(minute);
        world.converge();
        assert_eq!(world.state.deployment(id).unwrap().phase, Phase::Done { at: at.plus(counted) }, "level {level}");
    }
}
