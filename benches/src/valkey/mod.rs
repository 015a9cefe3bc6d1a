//! Valkey with one standby on the three-site lab: the pause and the lost writes when the primary's site fails.

mod sentinel;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::queue::{Producers, Queue, Way, span};
use pontoon_testbed::lab::{Machines, Options, Site};
use pontoon_testbed::until;

use crate::figure::{self, RUNS, median_seconds};
use sentinel::Sentinel;

const WAYS: [Way; 2] = [Way::Plain, Way::Confirmed];

pub fn failover() -> Result<()> {
    Queue::run(Options::measured(), &WAYS, |queue| {
        queue.lab.ok(&["db", "replicas", Queue::NAME, "2", "--stream"])?;
        measure("valkey", &queue.lab.machines, &queue.producers, || {
            // The worst case: the controllers must elect a leader first.
            let primary = queue.until_healthy()?.primary()?;
            queue.lab.move_leader(primary).map(|()| primary)
        })
    })
}

pub fn sentinel() -> Result<()> {
    let sentinel = Sentinel::start()?;
    measure("sentinel", &sentinel.machines, &sentinel.producers, || sentinel.until_healthy())
}

/// `until_healthy` returns the primary's site. The last run cuts that off, and the others cut its power.
fn measure(
    name: &str,
    machines: &Machines,
    producers: &Producers,
    until_healthy: impl Fn() -> Result<Site>,
) -> Result<()> {
    let (mut pauses, mut losses, mut confirmed) = (Vec::new(), Vec::new(), 0);
    for run in 0..=RUNS {
        let (primary, began, is_cut) = (until_healthy()?, Instant::now(), run == RUNS);
        sleep(Duration::from_secs(5));
        if is_cut {
            machines.network().cut_off(primary)?
        } else {
            machines.power_off(&[primary])?
        }
        until("a write", PATIENCE, || producers.write(primary.others()[0], Way::Plain))?;
        pauses.push(producers.history(Way::Plain).longest_pause(began..Instant::now()));
        if is_cut {
            machines.network().heal()?
        } else {
            machines.power_on(&[primary])?
        }
        until_healthy()?;
        let lost = |way| producers.missing(way, &producers.acknowledged_since(way, began));
        losses.push(span(&lost(Way::Plain)?));
        confirmed += lost(Way::Confirmed)?.len();
        eprintln!("{name}: pauses {pauses:.2?}, losses {losses:.2?}");
    }
    figure::print(&format!("{name}_site_loss_pause"), median_seconds(&pauses[..RUNS]), "s");
    figure::print(&format!("{name}_writes_lost_in_site_loss"), median_seconds(&losses[..RUNS]), "s");
    figure::print(&format!("{name}_writes_lost_in_cut"), losses[RUNS].as_secs_f64(), "s");
    figure::print(&format!("{name}_confirmed_writes_lost"), confirmed as f64, "writes");
    Ok(())
}
