//! The fault test of the whole product. CONTRIBUTING.md has its variables.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::lab::Bucket;
use pontoon_testbed::skip;
use pontoon_testbed::torture::{self, Schedule, Settings};

fn settings(name: &str) -> Option<Settings> {
    let can_run =
        skip::lab_or_skip("the fault test") && skip::can_or_skip("the fault test", Bucket::program().map(drop));
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("torture").join(name);
    can_run.then_some(Settings { five_sites: false, replicas: 3, released: None, folder })
}

/// An empty variable counts as none, as `make` passes those.
fn variable<T: FromStr<Err: std::error::Error + Send + Sync + 'static>>(name: &str) -> Result<Option<T>> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty());
    text.map(|text| text.parse().with_context(|| format!("{name} cannot be {text:?}"))).transpose()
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
    settings("planted").map_or(Ok(()), |settings| torture::run_planted(&settings))
}

#[test]
fn seeds() -> Result<()> {
    let seeds = range(&variable("PONTOON_TORTURE_SEEDS")?.unwrap_or_else(|| "1".to_owned()))?;
    let faults = variable("PONTOON_TORTURE_FAULTS")?.unwrap_or(8);
    let sites: Option<u8> = variable("PONTOON_TORTURE_SITES")?;
    ensure!(matches!(sites, None | Some(3 | 5)), "there can be 3 or 5 sites");
    let released: Option<PathBuf> = variable("PONTOON_TORTURE_RELEASED")?;
    for seed in seeds {
        let Some(settings) = settings(&format!("seed-{seed}")) else { return Ok(()) };
        let five_sites = sites.map_or(seed % 5 == 0, |sites| sites == 5);
        let replicas = if seed % 2 == 0 && !five_sites && released.is_none() { 2 } else { 3 };
        torture::run(
            &Settings { five_sites, replicas, released: released.clone(), ..settings },
            &Schedule::of(seed, faults),
        )?;
    }
    Ok(())
}
