//! For any project, a plan after an export is empty, and the export makes the same project on another cluster.

use std::fs;

use anyhow::{Context, Result, ensure};
use pontoon_testbed::{Cluster, Options, skip};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{FILE, SECRET, run};

const SEEDS: u64 = 6;
const COMMANDS_PER_SEED: usize = 20;
/// APP and OTHER are apps of the project, and N is a number.
const COMMANDS: [&str; 16] = [
    "scale web=N --app APP",
    "scale worker=N --app APP",
    "scale --memory N0000K --app APP",
    "scale --cpu 0.N --app APP",
    "env import KEY.env --app APP",
    "env import SHARED.env --app APP",
    "project env import PROJECT SHARED.env",
    "domain create N.APP.example.org --app APP",
    "domain create APP.example.org/pathN --app APP",
    "link create OTHER --as nameN --app APP",
    "http set APP rate=N compress=on",
    "http set APP hold=Ns retry_statuses=502,503",
    "http auth allowlist 10.N.0.0/16 --app APP",
    "domain www add --app APP",
    "settings set health=/upN volume.data=/dataN --app APP",
    "settings set start=./\"N\"\\ü --app APP",
];

#[test]
fn any_project_survives_an_export_and_an_apply() -> Result<()> {
    if !skip::root_or_skip("exports of projects") {
        return Ok(());
    }
    let (first, second) = (Cluster::start(Options::docker())?, Cluster::start(Options::docker())?);
    (0..SEEDS).try_for_each(|seed| round_trip(&first, &second, seed).with_context(|| format!("seed {seed}")))
}

fn round_trip(first: &Cluster, second: &Cluster, seed: u64) -> Result<()> {
    let (mut random, project, folder) = (StdRng::seed_from_u64(seed), format!("p{seed}"), tempfile::tempdir()?);
    let ok = |cluster, line: &str| run(cluster, folder.path(), line)?.ok().with_context(|| line.to_owned());
    let secrets = ["KEY", "SHARED"].map(|name| (name, format!("{name}={SECRET}\n")));
    secrets.iter().try_for_each(|(name, line)| fs::write(folder.path().join(format!("{name}.env")), line))?;
    fs::write(folder.path().join("all.env"), secrets.map(|(_, line)| line).concat())?;
    let apps = Vec::from_iter((0..random.random_range(1..=4)).map(|number| format!("{project}-{number}")));
    ok(first, &format!("project create {project}"))?;
    apps.iter().try_for_each(|app| ok(first, &format!("app create {app} --project {project}")).map(drop))?;
    for _ in 0..COMMANDS_PER_SEED {
        let [app, other] = [(); 2].map(|()| apps.choose(&mut random).expect("there is one"));
        let line = COMMANDS.choose(&mut random).expect("there is one").replace("PROJECT", &project);
        let number = random.random_range(4..9).to_string();
        ok(first, &line.replace("APP", app).replace("OTHER", other).replace('N', &number))?;
    }
    let export = format!("project export {project}");
    let exported = ok(first, &export)?;
    fs::write(folder.path().join(FILE), &exported)?;
    ok(first, "project plan --prune")?;
    ok(second, "project apply --secrets all.env")?;
    let again = ok(second, &export)?;
    ensure!(again == exported, "{exported}\nhas become\n{again}");
    Ok(())
}
