//! A major upgrade of PostgreSQL, while clients in three sites write.

use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use pontoon_kit::clock;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::Leader::InThatSite;
use pontoon_testbed::lab::Target::Primary;
use pontoon_testbed::lab::ledger::Url;
use pontoon_testbed::lab::{Database, Fault, Lab, MemberRole, Options, Role, Site};
use pontoon_testbed::until;

use super::in_lab;

const DB: &str = Database::NAME;
const UPGRADE: [&str; 5] = ["db", "upgrade", DB, "--version", "18"];

fn upgradable() -> Options {
    Options { upgrades_postgres: true, ..Options::default() }
}

fn number(database: &Database, query: &str) -> Result<u64> {
    until(query, PATIENCE, || Ok(database.ledger.session(Site::A, Url::Primary)?.query(query)?[0]))
}

fn version(database: &Database) -> Result<u64> {
    number(database, "SELECT current_setting('server_version_num')::int / 10000")
}

/// Fails unless exactly what was acknowledged outside `discarded` is sure to be stored.
fn account(database: &Database, after: &str, discarded: &[[Instant; 2]]) -> Result<()> {
    database.until_served_everywhere()?;
    let (lost, commits) = (database.ledger.loss()?.acknowledged, database.ledger.history().commits);
    let is_discarded = |at: Instant| discarded.iter().any(|[from, to]| (*from..*to).contains(&at));
    let wrongly = commits.iter().filter(|commit| lost.contains(&commit.number) && !is_discarded(commit.at)).count();
    println!("after {after}: {} commits, of which {} were discarded on purpose", commits.len(), lost.len() - wrongly);
    ensure!(wrongly == 0, "{wrongly} commits are lost after {after}");
    Ok(())
}

#[test]
fn every_write_is_accounted_for_from_an_import_to_a_restore_of_the_former_version() -> Result<()> {
    let began = Instant::now();
    in_lab(upgradable(), 1, |database| {
        let lab = &database.lab;
        lab.ok(&["backup", "set", Lab::SHARE])?;
        let dump = lab.share().join("shop.sql");
        let tables = "CREATE TABLE ledger (number bigint PRIMARY KEY);\n\
                      CREATE TABLE orders AS SELECT id, md5(id::text) FROM generate_series(1, 200000) id;\n";
        std::fs::write(&dump, tables)?;
        lab.ok(&["db", "import", DB, &dump.to_string_lossy(), "--replace", "--yes"])?;
        let replaced = [began, Instant::now()];
        lab.protect(DB)?;
        database.until_healthy()?;
        lab.ok(&["db", "backup", DB])?;
        account(database, "protect", &[replaced])?;

        let (before, time) = (Instant::now(), clock::rfc3339(clock::unix_millis() / 1000 + 1));
        sleep(Duration::from_secs(2));
        let upgrading = Instant::now();
        println!("{}", lab.ok(&UPGRADE)?);
        database.until_healthy()?;
        println!("writes paused for {:.1?}", database.ledger.history().longest_pause(upgrading..Instant::now()));
        ensure!(version(database)? == 18);
        account(database, "the upgrade", &[replaced])?;

        ensure!(Fault::PowerOff(Primary, InThatSite).run(database, 0)?.has_new_primary);
        ensure!(version(database)? == 18);
        account(database, "the loss of a site", &[replaced])?;

        let later = database.ledger.history().commits.into_iter().filter(|commit| commit.at > upgrading);
        println!("{}", lab.ok(&["db", "restore", DB, "--at", &time, "--yes"])?);
        let undone = [before, Instant::now()];
        database.until_healthy()?;
        ensure!(version(database)? == 17 && number(database, "SELECT count(*) FROM orders")? == 200_000);
        let stored = database.ledger.stored(Site::A, Url::Primary)?;
        ensure!(later.filter(|commit| stored.contains(&commit.number)).count() == 0, "later commits are there");
        account(database, "the restore", &[replaced, undone])
    })
}

/// Shell tests on the server's machine that hold during a step of the upgrade.
const COPYING: &str = "ls /var/lib/pontoon/agent/data/volumes/db/*/former";
const CONVERTING: &str = "grep -x pg_upgrade /proc/[0-9]*/comm";
const SWITCHED: &str = "(for data in /var/lib/pontoon/agent/data/volumes/db/*; do
    [ ! -e $data/former ] && grep -x 18 $data/postgres/PG_VERSION &&
    grep ready $data/postgres/postmaster.pid && exit; done)";

#[test]
fn no_commit_is_lost_at_any_step_of_an_upgrade() -> Result<()> {
    in_lab(upgradable(), 1, |database| {
        let (lab, site) = (&database.lab, database.single_server()?);
        let cut_power = || lab.machines.power_off(&[site]).and_then(|()| lab.machines.power_on(&[site]));
        let kill_servos = || lab.kill_servos(site, DB);
        let kill_agent = || lab.signal(site, Role::Agent, Signal::SIGKILL);
        let kill_controllers =
            || Site::THREE.into_iter().try_for_each(|site| lab.signal(site, Role::Controller, Signal::SIGKILL));
        let faults: [(&str, &dyn Fn() -> Result<()>); 6] = [
            (CONVERTING, &kill_servos),
            (CONVERTING, &cut_power),
            (COPYING, &cut_power),
            (CONVERTING, &kill_controllers),
            (CONVERTING, &kill_agent),
            (SWITCHED, &cut_power),
        ];
        let mut discarded = Vec::new();
        for (round, (step, fault)) in faults.into_iter().enumerate() {
            let began = Instant::now();
            let output = scope(|scope| {
                let upgrade = scope.spawn(|| lab.run(&UPGRADE));
                lab.machines.on(site, &format!("timeout 120 sh -c 'until {step}; do sleep 0.1; done' 2>/dev/null"))?;
                fault()?;
                upgrade.join().expect("no panic")
            })?;
            lab.until_hosts_up()?;
            account(database, &format!("fault {round}"), &discarded)?;
            let (now, pause) = (version(database)?, database.ledger.history().longest_pause(began..Instant::now()));
            println!("fault {round}: version {now}, after a pause of {pause:.0?}: {output:?}");
            ensure!(output.ok().is_err() || now == 18, "it has reported an upgrade that did not happen");
            ensure!(step != SWITCHED || now == 18, "the former version serves after the switch");
            if now == 18 {
                lab.ok(&["db", "upgrade", DB, "--back", "--yes"])?;
                discarded.push([began, Instant::now()]);
                ensure!(version(database)? == 17);
            }
        }
        Ok(())
    })
}

#[test]
fn the_upgraded_server_survives_a_crash_before_its_standby_has_a_copy() -> Result<()> {
    in_lab(upgradable(), 2, |database| {
        let (lab, site) = (&database.lab, database.until_healthy()?.primary()?);
        scope(|scope| {
            let upgrade = scope.spawn(|| lab.run(&UPGRADE));
            until("a new standby", 2 * PATIENCE, || {
                let members = database.replication()?.members;
                ensure!(members.iter().any(|member| member.role == MemberRole::Joining), "{members:?}");
                Ok(())
            })?;
            lab.kill_servos(site, DB)?;
            upgrade.join().expect("no panic")
        })?;
        database.until_healthy()?;
        ensure!(version(database)? == 18);
        account(database, "the crash", &[])
    })
}
