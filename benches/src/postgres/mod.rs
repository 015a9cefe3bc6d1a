//! Replicated PostgreSQL on the three-site lab: lost commits, pauses and the cost of a commit.

pub mod links;
mod patroni;
pub mod upgrade;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use pontoon_testbed::lab::Leader::{Elsewhere, InThatSite};
use pontoon_testbed::lab::Target::Primary;
use pontoon_testbed::lab::ledger::Url;
use pontoon_testbed::lab::{Database, Fault, Lab, Leader, Options, Role, Site};

use crate::figure::{self, RUNS, median_seconds};
use patroni::{Lease, Patroni};

const ROUND_TRIP: Duration = Duration::from_millis(30);
const TIMED_COMMITS: usize = 200;

fn setting(variable: &str, default: u64) -> Result<u64> {
    std::env::var(variable).map_or(Ok(default), |text| text.parse().with_context(|| format!("{variable} is no number")))
}

fn print_pauses(name: &str, pauses: &[Duration]) {
    if let Some(longest) = pauses.iter().max() {
        figure::print(name, median_seconds(pauses), "s");
        figure::print(&format!("{name}_longest"), longest.as_secs_f64(), "s");
    }
}

/// `lose_site` and `switch_over` return how long writes paused.
fn measure_pauses(
    name: &str,
    lose_site: impl Fn(Leader) -> Result<Duration>,
    switch_over: impl Fn() -> Result<Duration>,
) -> Result<()> {
    let (mut site_losses, mut switchovers) = (Vec::new(), Vec::new());
    for leader in [InThatSite, Elsewhere].repeat(RUNS) {
        site_losses.push(lose_site(leader)?);
        switchovers.push(switch_over()?);
        eprintln!("{name}: site losses {site_losses:.2?}, switchovers {switchovers:.2?}");
    }
    print_pauses(&format!("{name}_site_loss_pause"), &site_losses);
    print_pauses(&format!("{name}_switchover_pause"), &switchovers);
    Ok(())
}

/// The loss of the primary's site, and a switchover.
pub fn failover() -> Result<()> {
    Database::run(Options::measured(), 3, |database| {
        let lose_site = |leader| Ok(Fault::PowerOff(Primary, leader).run(database, 0)?.pause);
        let switch_over = || {
            let outcome = Fault::Restart.run(database, 0)?;
            ensure!(outcome.has_new_primary, "the restart was no switchover");
            Ok(outcome.pause)
        };
        measure_pauses("postgres", lose_site, switch_over)?;
        database.check()
    })
}

/// The same with Patroni.
pub fn patroni() -> Result<()> {
    let lease = match setting("PONTOON_PATRONI_TTL", 20)? {
        20 => Lease::Shortest,
        30 => Lease::Default,
        other => bail!("PONTOON_PATRONI_TTL must be 20 or 30, not {other}"),
    };
    let patroni = Patroni::start(lease)?;
    measure_pauses("patroni", |leader| patroni.lose_primary_site(leader), || patroni.switch_over())?;
    figure::print("patroni_commits_lost", patroni.ledger.loss()?.acknowledged.len() as f64, "commits");
    Ok(())
}

/// What 30 ms between the sites add to a commit.
pub fn commit() -> Result<()> {
    Database::run(Options::measured(), 3, |database| {
        let primary = database.until_healthy()?.primary()?;
        let (machines, other) = (&database.lab.machines, primary.others()[0]);
        database.ledger.session(primary, Url::Primary)?.query("CREATE TABLE timed (at timestamptz)")?;
        database.ledger.stop_clients();
        let commit_from = |site| -> Result<f64> {
            let mut session = database.ledger.session(site, Url::Primary)?;
            let timed = |_| {
                let begun = Instant::now();
                session.query("INSERT INTO timed VALUES (now())").map(|_| begun.elapsed())
            };
            Ok(1000.0 * median_seconds(&(0..TIMED_COMMITS).map(timed).collect::<Result<Vec<_>>>()?))
        };
        let undelayed = commit_from(primary)?;
        machines.network().delay(ROUND_TRIP)?;
        let round_trip = 1000.0 * machines.round_trip(primary, other)?.as_secs_f64();
        figure::print("postgres_commit", undelayed, "ms");
        figure::print_beside("postgres_commit_30ms", commit_from(primary)?, "ms", "round-trip", round_trip);
        figure::print_beside(
            "postgres_commit_30ms_from_another_site",
            commit_from(other)?,
            "ms",
            "round-trip",
            round_trip,
        );
        Ok(())
    })
}

/// The writes that are lost when all three members are, and the service is restored.
pub fn restore() -> Result<()> {
    Database::run(Options::measured(), 3, |database| {
        let (lab, mut lost, mut known) = (&database.lab, Vec::new(), Default::default());
        lab.ok(&["backup", "set", Lab::SHARE])?;
        for run in 0..RUNS as u64 {
            database.until_healthy()?;
            lab.ok(&["db", "backup", Database::NAME])?;
            // Longer than the goal, and at different points of the archive's cycle.
            sleep(Duration::from_secs(65 + 20 * run));
            let destroyed = Instant::now();
            Site::THREE.into_iter().try_for_each(|site| lab.stop_role(site, Role::Agent))?;
            for site in Site::THREE {
                lab.kill_servos(site, Database::NAME)?;
                lab.delete_volumes(site)?;
            }
            Site::THREE.into_iter().try_for_each(|site| lab.start_role(site, Role::Agent))?;
            lab.until_hosts_up()?;
            eprintln!("{}", lab.ok(&["db", "restore", Database::NAME, "--latest", "--yes"])?);
            database.until_healthy()?;
            let missing = database.ledger.loss()?.acknowledged;
            let new = &missing - &known;
            let oldest = database.ledger.history().commits.into_iter().find(|commit| new.contains(&commit.number));
            lost.push(oldest.map_or(Duration::ZERO, |commit| destroyed.saturating_duration_since(commit.at)));
            eprintln!("{} commits are lost; the oldest of each run: {lost:.1?}", new.len());
            known = missing;
        }
        print_pauses("postgres_writes_lost_with_all_members", &lost);
        Ok(())
    })
}
