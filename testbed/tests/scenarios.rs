//! The clusters that scenarios share (`make scenarios`).

use std::path::Path;
use std::str::FromStr;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::lab::{Bucket, Site};
use pontoon_testbed::skip;
use pontoon_testbed::world::{Scenario, Settings, run_scenarios};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::{operating, replica, replication};

const ONE_SERVER: &[&[Scenario]] = &[operating::ON_ONE_SERVER];
const WITH_A_HOME: &[&[Scenario]] = &[operating::WITH_A_HOME, replica::WITH_A_HOME];
const THREE_SITES: &[&[Scenario]] = &[replication::IN_THREE_SITES];

#[test]
fn one_server() -> Result<()> {
    run("one-server", ONE_SERVER, |usual| Settings { sites: 1, replicas: 1, ..usual })
}

#[test]
fn two_servers_and_a_home() -> Result<()> {
    run("with-a-home", WITH_A_HOME, |usual| Settings { home: Some(Site::C), replicas: 2, ..usual })
}

#[test]
fn three_sites() -> Result<()> {
    run("three-sites", THREE_SITES, |usual| usual)
}

fn run(name: &str, own: &[&[Scenario]], shape: fn(Settings) -> Settings) -> Result<()> {
    let Some(usual) = settings(&format!("scenarios/{name}")) else { return Ok(()) };
    let (mut chosen, seed) = (own.concat(), variable("PONTOON_SCENARIO_SEED")?.unwrap_or(1));
    chosen.shuffle(&mut StdRng::seed_from_u64(seed));
    if let Some(only) = variable::<String>("PONTOON_SCENARIOS")? {
        let all = [ONE_SERVER, WITH_A_HOME, THREE_SITES].concat().concat();
        let all = Vec::from_iter(all.iter().map(|scenario| scenario.name));
        ensure!(
            only.split(',').all(|name| all.contains(&name)),
            "not all of {only} are scenarios; these are: {all:#?}"
        );
        chosen = only.split(',').filter_map(|name| chosen.iter().find(|one| one.name == name).copied()).collect();
    }
    run_scenarios(&shape(Settings { seed, ..usual }), &chosen)
}

/// Of three sites. `None` if this machine has no lab.
pub fn settings(folder: &str) -> Option<Settings> {
    let can_run = skip::lab_or_skip(folder) && skip::can_or_skip(folder, Bucket::program().map(drop));
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(folder);
    can_run.then_some(Settings {
        sites: 3,
        home: None,
        replicas: 3,
        ledger_moves: false,
        released: None,
        seed: 0,
        folder,
    })
}

/// An empty variable counts as none, as `make` passes those.
pub fn variable<T: FromStr<Err: std::error::Error + Send + Sync + 'static>>(name: &str) -> Result<Option<T>> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty());
    text.map(|text| text.parse().with_context(|| format!("{name} cannot be {text:?}"))).transpose()
}
