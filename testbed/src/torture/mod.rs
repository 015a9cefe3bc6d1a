//! The fault test of the whole product (`make torture`).
//!
//! A seed makes a [`Schedule`] of faults. They hit a [`World`]: a lab with apps, their clients and an operator, all at work at once.
//! Every few rounds the faults pause, the cluster must become healthy by itself, and the checks run.

mod fault;
mod schedule;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::Context;
use pontoon_kit::clock::unix_millis;

use crate::world::{Failure, Settings, World, check};
use schedule::Round;
pub use schedule::Schedule;

/// Between two rounds without a check.
const BREATHER: Duration = Duration::from_secs(4);

/// What a run has done.
#[derive(Debug, Clone, Copy, Default)]
pub struct Summary {
    pub faults: usize,
    /// How often the primary, and the journal's volume, had left a site when its fault ended.
    pub database_failovers: usize,
    pub volume_failovers: usize,
}

/// Runs all rounds and checks.
pub fn run(settings: &Settings, schedule: &Schedule) -> anyhow::Result<Summary> {
    let ran = World::run(settings, |world| {
        world.timeline.note(format_args!("seed {}: {} faults", schedule.seed, schedule.faults()));
        let mut summary = Summary::default();
        let (mut calm_since, begun) = (0, Instant::now());
        // A released agent keeps no serials.
        let mut older_disk = if settings.released.is_none() { schedule.older_disk.as_ref() } else { None };
        for rounds in schedule.rounds.chunks(Schedule::ROUNDS_PER_CHECK) {
            let is_calm = AtomicBool::new(false);
            thread::scope(|scope| {
                let working = scope.spawn(|| world.operator().work(world, schedule.commands_per_check, &is_calm));
                let ran = rounds.iter().try_for_each(|round| run_round(world, round, &mut summary));
                is_calm.store(true, Ordering::Relaxed);
                working.join().expect("no panic");
                ran.map_err(Failure::Lab)
            })?;
            if let Some(round) = older_disk.take() {
                check::after_faults(world)?;
                run_round(world, round, &mut summary).map_err(Failure::Lab)?;
            }
            calm_since = unix_millis();
            check::after_faults(world)?;
            if schedule.time_limit.is_some_and(|limit| begun.elapsed() >= limit) {
                break;
            }
        }
        check::at_the_end(world, calm_since)?;
        world.timeline.note(format_args!(
            "seed {} has reached its end: {summary:?}; {}",
            schedule.seed,
            world.figures()
        ));
        Ok(summary)
    });
    ran.with_context(|| {
        format!("seed {} has failed; {} has its timeline and logs", schedule.seed, settings.folder.display())
    })
}

fn run_round(world: &World, round: &Round, summary: &mut Summary) -> anyhow::Result<()> {
    let (before, begun) = (world.observer.places(), Instant::now());
    let faults = round.aim(before, world.lab.machines.sites());
    for (position, fault) in faults.iter().enumerate() {
        sleep(if position == 0 { Duration::ZERO } else { round.stagger });
        world.timeline.note(format_args!("begin {fault:?}, with {before}"));
        fault.begin(world).with_context(|| format!("cannot begin {fault:?}"))?;
    }
    let (held, is_hit) = (Instant::now(), |site| faults.iter().any(|fault| fault.site() == Some(site)));
    while held.elapsed() < round.hold && !(round.ends_after_failover && world.serves_without(&is_hit, held)) {
        sleep(Duration::from_millis(200));
    }
    let after = world.observer.places();
    summary.faults += faults.len();
    summary.database_failovers += usize::from(is_hit(before.primary) && after.primary != before.primary);
    summary.volume_failovers += usize::from(is_hit(before.volume) && after.volume != before.volume);
    for fault in faults.iter().rev() {
        fault.end(world).with_context(|| format!("cannot end {fault:?}"))?;
    }
    world.timeline.note(format_args!("end {faults:?}; {}", world.pauses(begun)));
    if faults.len() == 1 {
        world.observer.note_single_fault(begun..Instant::now());
    }
    sleep(BREATHER);
    Ok(())
}
