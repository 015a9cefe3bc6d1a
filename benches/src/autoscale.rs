//! Replays five months of real requests through the rules for the number of servos and the planner, in simulated time.
//!
//! `PONTOON_REQUESTS` names a CSV file whose first column is the number of requests in each hour, and whose last is the hour's beginning in
//! Unix seconds. The figure is the part of the load that found no servo, while the mean capacity is 1.5 times the mean load. Beside it is
//! the same without the forecast.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_controller::scaling::autoscale::decide::{Decision, Floor, Load, Scaler};
use pontoon_controller::scaling::autoscale::forecast::{Past, hour_of};
use pontoon_model::{AutoscaleRules, Timestamp};

use crate::figure;
use crate::settled::Simulation;

const STEP_MS: u64 = 10_000;
const HOUR_MS: u64 = 3_600_000;
const AHEAD_MS: u64 = 600_000;
/// Mean capacity over mean load.
const CAPACITY: f64 = 1.5;
/// What one servo can serve at once. The mean load then needs ten servos.
const OF_ONE: f64 = 100.0;
/// How long a servo takes to start.
const START: Duration = Duration::from_secs(30);

struct Outcome {
    /// The part of the load that found no servo.
    unserved: f64,
    /// Mean capacity over mean load.
    capacity: f64,
    changes: usize,
}

pub fn run() -> Result<()> {
    let path =
        std::env::var("PONTOON_REQUESTS").context("set PONTOON_REQUESTS to a CSV file with requests per hour")?;
    let hours = read(&path)?;
    ensure!(hours.len() > 1_000, "{path} has only {} hours", hours.len());
    let (with, without) = (at_equal_cost(&hours, true)?, at_equal_cost(&hours, false)?);
    figure::print_beside(
        "autoscale-unserved",
        with.unserved * 100.0,
        "%",
        "without-forecast",
        without.unserved * 100.0,
    );
    figure::print("autoscale-capacity", with.capacity, "of-the-load");
    figure::print("autoscale-changes", with.changes as f64 / (hours.len() as f64 / 24.0), "a-day");
    Ok(())
}

/// The requests in flight in each hour, scaled so that the mean is that of ten servos.
fn read(path: &str) -> Result<BTreeMap<u64, f64>> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {path}"))?;
    let row = |line: &str| {
        let mut columns = line.split(',');
        let (count, at): (f64, f64) = (columns.next()?.parse().ok()?, columns.next_back()?.parse().ok()?);
        Some((at as u64 / 3600, count))
    };
    let mut hours: BTreeMap<u64, f64> = text.lines().skip(1).filter_map(row).collect();
    let mean = hours.values().sum::<f64>() / hours.len().max(1) as f64;
    hours.values_mut().for_each(|count| *count *= 10.0 * OF_ONE / mean);
    Ok(hours)
}

/// Finds the target at which the mean capacity is that of the comparison.
fn at_equal_cost(hours: &BTreeMap<u64, f64>, forecast: bool) -> Result<Outcome> {
    let (mut low, mut high) = (20.0, 150.0);
    loop {
        let target: f64 = (low + high) / 2.0;
        let outcome = replay(hours, target, forecast)?;
        if (outcome.capacity - CAPACITY).abs() < 0.005 || high - low < 1.0 {
            return Ok(outcome);
        }
        // A lower target needs more servos.
        if outcome.capacity > CAPACITY { low = target } else { high = target }
    }
}

fn replay(hours: &BTreeMap<u64, f64>, target: f64, forecast: bool) -> Result<Outcome> {
    let rules = AutoscaleRules { min: 1, max: 1_000, requests: Some(target as u32), ..AutoscaleRules::default() };
    let (mut scaler, mut past) = (Scaler::default(), Past::default());
    let mut cluster = Simulation::new(10)?;
    let (mut load, mut unserved, mut capacity, mut changes) = (0.0, 0.0, 0.0, 0);
    let mut floors: Vec<Floor> = Vec::new();
    for (hour, in_flight) in hours {
        for step in 0..HOUR_MS / STEP_MS {
            let now = hour * HOUR_MS + step * STEP_MS;
            cluster.advance(Timestamp(now), START)?;
            let (wanted, servos) = cluster.servos();
            let served = f64::from(servos) * OF_ONE;
            load += in_flight;
            unserved += (in_flight - served).max(0.0);
            capacity += served;
            let seen = Load { in_flight: Some(*in_flight), ..Load::default() };
            // The forecast changes with the hour, and ten minutes before the next one.
            if forecast && (step == 0 || step == (HOUR_MS - AHEAD_MS) / STEP_MS) {
                floors = floor(&past, now).into_iter().collect();
            }
            if let Decision::Scale { to, .. } = scaler.decide(&rules, (wanted, servos), &seen, &floors, Timestamp(now))
            {
                changes += 1;
                cluster.scale(to)?;
                cluster.advance(Timestamp(now), START)?;
            }
        }
        past.0.insert(*hour, in_flight / target);
    }
    Ok(Outcome { unserved: unserved / load, capacity: capacity / load, changes })
}

fn floor(past: &Past, now: u64) -> Option<Floor> {
    let this = hour_of(now);
    let count = [this, hour_of(now + AHEAD_MS)].into_iter().filter_map(|hour| past.prepare(hour)).fold(0.0, f64::max);
    (count > 0.0 && past.is_good(this)).then(|| Floor { count: count.ceil() as u32, why: String::new() })
}
