//! Scenarios that share a [`World`]. Each finds it as the earlier ones have left it.

use std::time::Instant;

use anyhow::{Result, ensure};
use pontoon_kit::clock::unix_millis;

use super::{Failure, Settings, World, check};

/// It ends its own faults. The checks then wait for the cluster to recover.
#[derive(Clone, Copy)]
pub struct Scenario {
    pub name: &'static str,
    pub run: fn(&World) -> Result<()>,
}

/// Lists functions as [`Scenario`]s. The compiler reports one that is in no list as unused.
#[macro_export]
macro_rules! scenarios {
    ($($function:ident),* $(,)?) => {
        &[$($crate::world::Scenario { name: stringify!($function), run: $function }),*]
    };
}

/// After a failure, the remaining ones get a new cluster.
pub fn run_scenarios(settings: &Settings, mut left: &[Scenario]) -> Result<()> {
    let mut failures = Vec::new();
    while !left.is_empty() {
        let settings = Settings { folder: settings.folder.join(failures.len().to_string()), ..settings.clone() };
        let mut begun = 0;
        let Err(error) = World::run(&settings, |world| run_in_turn(world, left, &mut begun)) else { break };
        // A cluster that does not start fails them all.
        let (failed, others) = left.split_at(if begun == 0 { left.len() } else { begun });
        let names = Vec::from_iter(failed.iter().map(|scenario| scenario.name)).join(",");
        let (logs, seed) = (settings.folder.display(), settings.seed);
        failures.push(format!("{error:#}\n  logs: {logs}\n  replay: make scenarios SEED={seed} ONLY={names}"));
        left = others;
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn run_in_turn(world: &World, scenarios: &[Scenario], begun: &mut usize) -> Result<(), Failure> {
    let mut calm_since = 0;
    for Scenario { name, run } in scenarios {
        *begun += 1;
        let since = Instant::now();
        world.timeline.note(format_args!("scenario {name}"));
        run(world).map_err(Failure::Scenario)?;
        calm_since = unix_millis();
        check::after_faults(world)?;
        world.timeline.note(format_args!("scenario {name} has passed in {:.0?}", since.elapsed()));
    }
    check::at_the_end(world, calm_since)
}
