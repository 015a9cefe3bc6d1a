//! Restores all that the cluster calls restorable: backups of itself and of the database, the WAL archive, and snapshots of the volume.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_api::call;
use pontoon_api::data::volumes::AppData;
use pontoon_kit::clock::unix_millis;
use pontoon_model::StoredBackup;
use serde_json::Value;

use super::World;
use super::operator::run;
use crate::api::parsed;
use crate::cluster::PATIENCE;
use crate::lab::journal::{Content, history};
use crate::lab::{Bucket, Database, Journal};
use crate::until;

/// A backup is dated by the cluster's clock, and at some moment of its making.
const DATE_SLACK: Duration = Duration::from_secs(30);

pub(crate) fn check(world: &World) -> Result<()> {
    check_snapshots(world)?;
    check_cluster_backups(world)?;
    check_database(world)
}

fn data_of(world: &World, app: &str) -> Result<AppData> {
    world.api.send(call::show_data(&parsed(app)).linearizable())
}

fn check_snapshots(world: &World) -> Result<()> {
    let written = world.journal.writers.written();
    let rows = super::check::journal_content(world).map(|content: Content| content.rows)?;
    let lost: BTreeSet<u64> = history::losses(&written, &rows)?.concat().iter().map(|one| one.number).collect();
    for snapshot in data_of(world, Journal::NAME)?.snapshots.iter().filter(|snapshot| snapshot.is_intact()) {
        let folder = tempfile::tempdir()?;
        let (number, out) = (snapshot.number, folder.path().join("out"));
        run(
            world,
            &format!("volume export {} --snapshot {number} --path data/files --app {}", out.display(), Journal::NAME),
        )?;
        let files = numbers_in(&out)?;
        let is_older = |at: u64| u128::from(at) + DATE_SLACK.as_millis() < snapshot.at.0.into();
        let missing =
            written.iter().find(|one| is_older(one.at) && !lost.contains(&one.number) && !files.contains(&one.number));
        ensure!(missing.is_none(), "snapshot {number} lacks {missing:?}");
    }
    Ok(())
}

fn numbers_in(folder: &Path) -> Result<BTreeSet<u64>> {
    let entries = fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().parse()?)).collect()
}

/// Unpacks each into the data folder of a controller, which is not started.
fn check_cluster_backups(world: &World) -> Result<()> {
    let stored: Vec<StoredBackup> = world.api.send(call::list_stored_backups())?;
    let (endpoint, passphrase) = (&world.bucket.endpoint, world.path("passphrase"));
    for source in stored.iter().map(|backup| format!("{}/{}", Bucket::URL, backup.name)).chain([Bucket::URL.into()]) {
        let folder = tempfile::tempdir()?;
        let into = format!("--data-dir {} --name restored --advertise 127.0.0.1", folder.path().join("data").display());
        run(world, &format!("backup restore {source} --endpoint {endpoint} --passphrase-file {passphrase} {into}"))?;
    }
    Ok(())
}

/// Restores each base backup with all the WAL that follows it.
fn check_database(world: &World) -> Result<()> {
    let data = data_of(world, Database::NAME)?;
    ensure!(
        data.restorable.iter().any(|range| range.is_open),
        "no backup has the newest writes: {:?}",
        data.restorable
    );
    for range in &data.restorable {
        let (name, number) = (format!("restored-{}", range.snapshot), range.snapshot);
        let until = Instant::now() - Duration::from_millis(unix_millis().saturating_sub(range.until.0)) - DATE_SLACK;
        run(world, &format!("db restore {} {number} --latest --into {name}", Database::NAME))?;
        check_copy(world, &name, until)?;
        remove_copy(world, &name)?;
    }
    Ok(())
}

/// Fails unless a copy of the database has every commit from before that time.
pub(crate) fn check_copy(world: &World, name: &str, before: Instant) -> Result<()> {
    let rows = world.lab.ok(&["db", "connect", name, "--", "-qAt", "-c", "SELECT number FROM ledger"])?;
    let rows = rows.split_whitespace().map(str::parse).collect::<Result<BTreeSet<u64>, _>>()?;
    let commits = world.database.ledger.history().commits;
    let missing: Vec<_> =
        commits.iter().filter(|commit| commit.at < before && !rows.contains(&commit.number)).collect();
    ensure!(
        missing.is_empty(),
        "{name} lacks {} commits, from {:?} before its time",
        missing.len(),
        before - missing[0].at
    );
    Ok(())
}

/// A copy that has failed was removed by the cluster.
pub(crate) fn remove_copy(world: &World, name: &str) -> Result<()> {
    until(&format!("the removal of {name}"), PATIENCE, || {
        let services: Vec<Value> = world.api.send(call::list_services().linearizable())?;
        match services.iter().any(|service| service["name"] == name) {
            true => run(world, &format!("db remove {name} --no-backup --yes")),
            false => Ok(()),
        }
    })
}
