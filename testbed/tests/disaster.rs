//! Restores on the lab: after all three sites are destroyed, and just before they lose power.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::{Database, Journal, Lab, Options, Site, images};
use pontoon_testbed::{skip, until};

/// The most that a database may lose.
const MOST_LOST: Duration = Duration::from_secs(60);

#[test]
fn apps_volumes_and_databases_come_back_from_the_backup_target_alone() -> Result<()> {
    if !skip::lab_or_skip("the loss of all sites") {
        return Ok(());
    }
    Database::run(Options { sources: vec![Journal::source()], ..Options::default() }, 3, |database| {
        let lab = &database.lab;
        let in_app = |script: &str| {
            until("a command in the app", PATIENCE, || lab.ok(&["exec", "--app", Journal::NAME, script]))
        };
        let set = lab.json(&["backup", "set", Lab::SHARE, "--bundles"])?;
        lab.ok(&["backup", "create"])?;

        // The scheduled backup knows none of this.
        lab.ok(&["deploy", &Journal::source().to_string_lossy()])?;
        in_app("echo kept >/data/note")?;
        lab.ok(&["volume", "snapshot", "--app", Journal::NAME])?;
        until("a base backup in the target", PATIENCE, || lab.ok(&["db", "backup", Database::NAME]))?;
        // The ledger goes on writing, and most of that must come back.
        sleep(MOST_LOST * 3 / 2);

        let destroyed = Instant::now();
        let said = lab.destroy_and_restore(set["passphrase"].as_str().context("no passphrase")?)?;
        ensure!(said.contains("the latest state") && !said.contains("missing"), "{said}");
        lab.ok(&["volume", "restore", "--app", Journal::NAME, "--yes"])?;
        ensure!(in_app("cat /data/note")?.trim() == "kept");
        lab.ok(&["db", "restore", Database::NAME, "--latest", "--yes"])?;
        database.until_healthy()?;
        let (missing, commits) = (database.ledger.loss()?.acknowledged, database.ledger.history().commits);
        let oldest = commits.iter().find(|commit| missing.contains(&commit.number));
        let lost = oldest.map_or(Duration::ZERO, |commit| destroyed.saturating_duration_since(commit.at));
        eprintln!("{said}\nthe database has lost the writes of {lost:.1?}");
        ensure!(lost < MOST_LOST, "the database has lost the writes of {lost:?}");
        lab.ok(&["volume", "snapshot", "--app", Journal::NAME]).map(drop)
    })
}

#[test]
fn a_restored_dump_survives_a_power_loss() -> Result<()> {
    if !skip::lab_or_skip("a power loss after a restore") {
        return Ok(());
    }
    let source = images::in_repository("testbed/tests/disaster");
    let lab = Lab::start(&Options { sources: vec![source.clone()], ..Options::default() })?;
    lab.ok(&["db", "create", &source.to_string_lossy(), "notes"])?;
    until("a backup", PATIENCE, || lab.ok(&["db", "backup", "notes"]))?;
    lab.ok(&["db", "restore", "notes", "--yes"])?;
    lab.machines.power_off(&Site::THREE)?;
    lab.machines.power_on(&Site::THREE)?;
    let note = until("the restored file", 2 * PATIENCE, || lab.ok(&["exec", "--app", "notes", "cat /data/note"]))?;
    ensure!(note.trim() == "restored", "the file has {note:?}");
    Ok(())
}
