//! The fault test of the whole product. CONTRIBUTING.md has its variables.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::lab::{Pace, Site};
use pontoon_testbed::torture::{self, Schedule};
use pontoon_testbed::world::{self, Settings};

use crate::scenarios::{self, variable};

fn settings(name: &str) -> Option<Settings> {
    Some(Settings { home: Some(Site::C), ledger_moves: true, ..scenarios::settings(&format!("torture/{name}"))? })
}

/// `7` or `1-10`.
fn range(text: &str) -> Result<RangeInclusive<u64>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = first.parse().and_then(|first| Ok(first..=last.parse()?)).ok().filter(|range| !range.is_empty());
    range.with_context(|| format!("the seeds must be a number or a range such as 1-10, not {text:?}"))
}

#[test]
fn a_site_is_lost_and_the_database_and_the_volume_fail_over() -> Result<()> {
    let Some(settings) = settings("site-loss") else { return Ok(()) };
    let summary = torture::run(&settings, &Schedule::site_loss())?;
    ensure!(summary.database_failovers > 0 && summary.volume_failovers > 0, "{summary:?}");
    Ok(())
}

#[test]
fn each_check_finds_its_planted_fault() -> Result<()> {
    let Some(settings) = settings("planted") else { return Ok(()) };
    world::run_planted(&Settings { more_databases: true, ..settings })
}

#[test]
fn seeds() -> Result<()> {
    let seeds = range(&variable("PONTOON_TORTURE_SEEDS")?.unwrap_or_else(|| "1".to_owned()))?;
    let faults = variable("PONTOON_TORTURE_FAULTS")?.unwrap_or(8);
    let time_limit = variable("PONTOON_TORTURE_MINUTES")?.map(std::time::Duration::from_mins);
    let sites: Option<usize> = variable("PONTOON_TORTURE_SITES")?;
    ensure!(matches!(sites, None | Some(3 | 5)), "there can be 3 or 5 sites");
    let released: Option<PathBuf> = variable("PONTOON_TORTURE_RELEASED")?;
    let real_apps = variable::<String>("PONTOON_TORTURE_REAL_APPS")?.is_some();
    let mut failures = Vec::new();
    for seed in seeds {
        let Some(settings) = settings(&format!("seed-{seed}")) else { return Ok(()) };
        let sites = sites.unwrap_or(if seed % 5 == 0 { 5 } else { 3 });
        let replicas = if seed % 2 == 0 && sites == 3 && released.is_none() { 2 } else { 3 };
        // The real apps take a core by themselves.
        let pace = if real_apps { Pace::Relaxed } else { Pace::Busy };
        let settings = Settings { sites, seed, replicas, pace, released: released.clone(), ..settings };
        let settings = Settings { more_databases: released.is_none() && !real_apps, real_apps, ..settings };
        let mut schedule = Schedule::of(seed, faults);
        schedule.time_limit = time_limit;
        let Err(error) = torture::run(&settings, &schedule) else { continue };
        let released = released.as_ref().map(|binary| format!(" RELEASED={}", binary.display())).unwrap_or_default();
        let real_apps = if real_apps { " REAL_APPS=1" } else { "" };
        let replay = format!("make torture SEEDS={seed} FAULTS={faults} SITES={sites}{released}{real_apps}");
        failures.push(format!("{error:#}\n  replay: {replay}"));
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
