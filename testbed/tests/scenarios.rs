//! The clusters that scenarios share (`make scenarios`).

use std::path::Path;
use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::images::Engine;
use pontoon_testbed::lab::{Bucket, Pace, Site};
use pontoon_testbed::world::{Scenario, Settings, World, run_scenarios};
use pontoon_testbed::{scenarios, skip, until};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::{operating, replica, replication};

struct Cluster {
    name: &'static str,
    scenarios: &'static [&'static [Scenario]],
    shape: fn(Settings) -> Settings,
}

const ONE_SERVER: Cluster = Cluster {
    name: "one-server",
    scenarios: &[operating::ON_ONE_SERVER],
    shape: |usual| Settings { sites: 1, replicas: 1, engine: Engine::Newest, ..usual },
};
const WITH_A_HOME: Cluster = Cluster {
    name: "with-a-home",
    scenarios: &[operating::WITH_A_HOME, replica::WITH_A_HOME, replication::WITH_A_HOME],
    shape: |usual| Settings { home: Some(Site::C), replicas: 2, ..usual },
};
const THREE_SITES: Cluster = Cluster {
    name: "three-sites",
    scenarios: &[replication::IN_THREE_SITES, replica::IN_THREE_SITES],
    shape: |usual| usual,
};
const UNASKED: Cluster = Cluster {
    name: "unasked",
    scenarios: &[scenarios![
        each_site_loses_power_and_every_verdict_was_true,
        a_service_without_volumes_answers_only_when_the_replica_has_the_write,
        unlogged_rows_outlive_the_restarts_of_a_protected_database
    ]],
    shape: |usual| Settings { second_copies: true, replicas: 2, ..usual },
};

fn each_site_loses_power_and_every_verdict_was_true(world: &World) -> Result<()> {
    Site::THREE.into_iter().try_for_each(|site| world.check_verdicts_without(site))
}

fn a_service_without_volumes_answers_only_when_the_replica_has_the_write(world: &World) -> Result<()> {
    world.check_front_waits_for_replica()
}

fn unlogged_rows_outlive_the_restarts_of_a_protected_database(World { lab, .. }: &World) -> Result<()> {
    let sql = |query| lab.ok(&["db", "connect", "sessions", "--", "-qAtc", query]);
    lab.ok(&["db", "create", "postgres", "sessions"])?;
    lab.ok(&["protect", "sessions", "--yes"])?;
    let shown = lab.json(&["db", "show", "sessions"])?;
    ensure!(shown["service"]["replication"]["settled"] == true, "it has no standby: {shown}");
    sql("CREATE UNLOGGED TABLE visits AS SELECT 7")?;
    until("a replica to replace the standby", PATIENCE * 4, || {
        let data = lab.ok(&["volume", "show", "--app", "sessions"])?;
        ensure!(data.contains("in sync;"), "{data}");
        Ok(())
    })?;
    lab.ok(&["restart", "--app", "sessions"])?;
    ensure!(sql("TABLE visits")?.trim() == "7", "the row is gone");
    lab.ok(&["db", "remove", "sessions", "--yes"]).map(drop)
}

#[test]
fn second_copies() -> Result<()> {
    UNASKED.run_part(1, 1)
}

#[test]
fn one_server() -> Result<()> {
    ONE_SERVER.run_part(1, 1)
}

#[test]
fn two_servers_and_a_home_1() -> Result<()> {
    WITH_A_HOME.run_part(1, 3)
}

#[test]
fn two_servers_and_a_home_2() -> Result<()> {
    WITH_A_HOME.run_part(2, 3)
}

#[test]
fn two_servers_and_a_home_3() -> Result<()> {
    WITH_A_HOME.run_part(3, 3)
}

#[test]
fn three_sites_1() -> Result<()> {
    THREE_SITES.run_part(1, 4)
}

#[test]
fn three_sites_2() -> Result<()> {
    THREE_SITES.run_part(2, 4)
}

#[test]
fn three_sites_3() -> Result<()> {
    THREE_SITES.run_part(3, 4)
}

#[test]
fn three_sites_4() -> Result<()> {
    THREE_SITES.run_part(4, 4)
}

impl Cluster {
    /// A part is as much as one run of CI has time for. The first one runs all that are chosen by name.
    fn run_part(&self, part: usize, parts: usize) -> Result<()> {
        let Some(usual) = settings(&format!("scenarios/{}-{part}", self.name)) else { return Ok(()) };
        let seed = variable("PONTOON_SCENARIO_SEED")?.unwrap_or(1);
        let chosen = match variable::<String>("PONTOON_SCENARIOS")? {
            Some(names) if part == 1 => self.named(&names)?,
            Some(_) => Vec::new(),
            None => self.shuffled(seed).into_iter().skip(part - 1).step_by(parts).collect(),
        };
        run_scenarios(&(self.shape)(Settings { seed, ..usual }), &chosen)
    }

    fn shuffled(&self, seed: u64) -> Vec<Scenario> {
        let mut all = self.scenarios.concat();
        all.shuffle(&mut StdRng::seed_from_u64(seed));
        all
    }

    /// Leaves out those of other clusters.
    fn named(&self, names: &str) -> Result<Vec<Scenario>> {
        let all =
            [ONE_SERVER, WITH_A_HOME, THREE_SITES, UNASKED].into_iter().flat_map(|cluster| cluster.scenarios.concat());
        let all = Vec::from_iter(all.map(|scenario| scenario.name));
        if let Some(unknown) = names.split(',').find(|name| !all.contains(name)) {
            bail!("there is no scenario {unknown:?}; choose from {all:#?}");
        }
        let own = self.scenarios.concat();
        Ok(names.split(',').filter_map(|name| own.iter().find(|one| one.name == name).copied()).collect())
    }
}

/// Of three sites. `None` if this machine has no lab.
pub fn settings(folder: &str) -> Option<Settings> {
    let can_run = skip::lab_or_skip(folder) && skip::can_or_skip(folder, Bucket::program().map(drop));
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(folder);
    can_run.then_some(Settings {
        sites: 3,
        engine: Engine::Stable,
        pace: Pace::Relaxed,
        home: None,
        replicas: 3,
        ledger_moves: false,
        more_databases: false,
        real_apps: false,
        second_copies: false,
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
