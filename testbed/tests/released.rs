//! Upgrades from released versions on the lab, there and back and there again, while clients write to a database and a volume.

mod everyday;
mod stored;

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::journal::{Content, Writers};
use pontoon_testbed::lab::ledger::{self, Job, Ledger};
use pontoon_testbed::lab::{Database, Installed, Journal, Lab, Options, Pace, Role, Site, images};
use pontoon_testbed::{Load, binary, skip, until};

const ECHO: &str = "testbed/tests/nat/app";
const JOURNAL_PACE: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
struct Version {
    name: &'static str,
    commit: &'static str,
    level: u32,
    /// Whether its databases and volumes can have replicas.
    replicates: bool,
}

#[test]
fn from_0_2() -> Result<()> {
    upgrade_from(Version { name: "0.2", commit: "1291371d", level: 4, replicates: false })
}

#[test]
fn from_0_3() -> Result<()> {
    upgrade_from(Version { name: "0.3", commit: "83b32897", level: 5, replicates: true })
}

#[test]
fn from_1_0() -> Result<()> {
    upgrade_from(Version { name: "1.0", commit: "9fcff054", level: 6, replicates: true })
}

#[test]
fn from_1_1() -> Result<()> {
    upgrade_from(Version { name: "1.1", commit: "a4ae9b20", level: 7, replicates: true })
}

#[test]
fn from_0_3_a_host_that_returns_keeps_its_writes_before_the_level_rises() -> Result<()> {
    if !skip::lab_or_skip("a failover during an upgrade") {
        return Ok(());
    }
    let installed = Some(Installed::everywhere(binary::released("0.3")?));
    Journal::run(Options { installed, ..Options::default() }, |journal| {
        let (lab, (own, replica)) = (&journal.lab, journal.sites()?);
        upgrade_only_the_leader(journal)?;
        journal.fail_over_by_short_cut().context("with only the leader upgraded")?;

        [own, replica].into_iter().try_for_each(|site| lab.upgrade(site, Role::Controller))?;
        Site::THREE.into_iter().try_for_each(|site| lab.upgrade(site, Role::Agent))?;
        journal.until_updated()?;
        lab.move_leader(journal.sites()?.1)?;
        let lost = journal.fail_over_by_short_cut()?;
        ensure!(lost.is_zero(), "lost the writes of {lost:?}");
        ensure!(lab.json(&["status"])?["feature_level"] == 5);
        Ok(())
    })
}

#[test]
fn from_0_3_a_volume_moves_and_fails_over_through_an_old_controller() -> Result<()> {
    if !skip::lab_or_skip("moving a volume during an upgrade") {
        return Ok(());
    }
    let installed = Some(Installed::everywhere(binary::released("0.3")?));
    Journal::run(Options { installed, ..Options::default() }, |journal| {
        let lab = &journal.lab;
        // Its restart sends its agents to the other two.
        let leader = upgrade_only_the_leader(journal)?;
        let log = lab.machines.logs(leader).join("controller.log");
        let old_seals = || fs::read_to_string(&log).map(|log| log.matches("a controller runs version 0.3").count());

        for command in [&["move", "--to", &leader.to_string()][..], &["failover"]] {
            let (seals, (own, _)) = (old_seals()?, journal.sites()?);
            lab.ok(&[&["volume"], command, &["--app", Journal::NAME]].concat())?;
            journal.until_left(own)?;
            ensure!(journal.check()?.is_zero(), "{command:?} has lost writes");
            ensure!(old_seals()? > seals, "{command:?} did not go through an old controller");
            journal.until_updated()?;
        }
        Ok(())
    })
}

/// Returns the leader's site, which has neither the volume nor its replica.
fn upgrade_only_the_leader(journal: &Journal) -> Result<Site> {
    let (own, replica) = journal.sites()?;
    let third = Site::THREE.into_iter().find(|site| ![own, replica].contains(site)).context("no third site")?;
    journal.lab.upgrade(third, Role::Controller)?;
    journal.lab.move_leader(third)?;
    Ok(third)
}

fn upgrade_from(version: Version) -> Result<()> {
    if !skip::lab_or_skip("an upgrade from a released version") {
        return Ok(());
    }
    let client = binary::released(version.name)?;
    // The machines cannot build the images that the released recipe asks for.
    let (postgres, recipe) =
        (tempfile::tempdir()?, format!("{}:images/services/postgres/pontoon.toml", version.commit));
    let shown = Command::new("git").args(["show", &recipe]).output()?;
    ensure!(shown.status.success(), "{shown:?}");
    fs::write(postgres.path().join("pontoon.toml"), shown.stdout)?;
    let lab = Lab::start(&Options {
        sources: vec![postgres.path().into(), images::in_repository(ECHO), ledger::app(), Journal::source()],
        installed: Some(Installed::everywhere(client.clone())),
        ..Options::default()
    })?;
    let world = World {
        database: Database { ledger: Ledger::new(Pace::Relaxed), lab: lab.into() },
        journal: Writers::new(JOURNAL_PACE),
    };
    let tested = world.fill(version, &client).and_then(|()| world.upgrade(version));
    tested.inspect_err(|_| world.database.lab.print_logs())
}

struct World {
    journal: Writers,
    database: Database,
}

impl World {
    /// With the released client, which brings its own recipe for the database.
    fn fill(&self, version: Version, client: &Path) -> Result<()> {
        let Database { lab, ledger } = &self.database;
        let run = |args: &[&str]| lab.run_with(client, args)?.ok().with_context(|| args.join(" "));
        Site::THREE.into_iter().try_for_each(|site| lab.join(site, Role::Balancer))?;
        run(&["deploy", &images::in_repository(ECHO).to_string_lossy()])?;
        run(&["scale", "3", "--app", "echo"])?;
        run(&["app", "create", "ledger"])?;
        let replicas: &[&str] = if version.replicates { &["--replicas", "3"] } else { &[] };
        run(&[&["service", "create", "postgres", Database::NAME, "--attach", "ledger"], replicas].concat())?;
        run(&["deploy", &ledger::app().to_string_lossy()])?;

        let journal = tempfile::tempdir()?;
        for name in ["journal.py", "pontoon.toml"] {
            let text = fs::read_to_string(Journal::source().join(name))?;
            let unknown = if version.replicates { "" } else { "replicas = 2\nfailover = \"auto\"\n" };
            fs::write(journal.path().join(name), text.replace(unknown, ""))?;
        }
        run(&["deploy", &journal.path().to_string_lossy()])?;

        self.database.find_apps()?;
        ledger.create_table()?;
        ledger.start_clients(&[Job::Write, Job::ConnectAndWrite, Job::ReadPrimary]);
        self.check(version.level)
    }

    fn upgrade(&self, version: Version) -> Result<()> {
        let Database { lab, ledger } = &self.database;
        let balancers = Site::THREE.map(|site| SocketAddr::from((lab.machines.network().address(site), 80)));
        let (load, begun) = (Load::start_over(&balancers, "echo.lab.test", "/").relaxed(), Instant::now());

        self.roll(Lab::upgrade)?;
        self.check(version.level).context("after the upgrade")?;
        // What the new version stores now, the old one must read.
        lab.ok(&["deploy", &images::in_repository(ECHO).to_string_lossy()])?;
        lab.ok(&["env", "set", "PHRASE=green herons", "--app", "echo"])?;
        lab.ok(&["volume", "snapshot", "--app", Journal::NAME])?;
        let window = lab.run(&["maintenance-window", "set", "0 3 * * mon"])?;
        if version.level < 6 {
            ensure!(window.code == 1 && window.stderr.contains("pontoon upgrade --finalize"), "{window:?}");
        } else {
            window.ok()?;
            lab.ok(&["db", "fork", Database::NAME, "copy"])?;
        }

        self.roll(Lab::downgrade)?;
        self.check(version.level).context("after going back")?;
        lab.ok(&["restart", "--app", "echo"])?;

        self.roll(Lab::upgrade)?;
        lab.ok(&["upgrade", "--finalize"])?;
        lab.ok(&["maintenance-window", "set", "0 3 * * mon"])?;
        lab.ok(&["restart", "--app", "echo"])?;
        self.check(pontoon_model::NEWEST_LEVEL).context("after --finalize")?;
        ensure!(lab.ok(&["env", "get", "PHRASE", "--app", "echo"])?.trim() == "green herons");

        let (requests, history) = (load.stop_without_failure()?.ok, ledger.history());
        eprintln!(
            "{requests} requests, {} commits and {} writes to the volume; the longest pauses: {:.1?} and {:.1?}",
            history.commits.len(),
            self.journal.written().len(),
            history.longest_pause(begun..Instant::now()),
            self.journal.longest_pause(begun)
        );
        Ok(())
    }

    /// One machine after the other, as `pontoon upgrade` does.
    fn roll(&self, restart: fn(&Lab, Site, Role) -> Result<()>) -> Result<()> {
        let lab = &self.database.lab;
        for site in Site::THREE {
            Role::ALL.into_iter().try_for_each(|role| restart(lab, site, role))?;
            until(&format!("{site} to be back"), PATIENCE, || {
                let checked = lab.json(&["upgrade", "--check"])?;
                let running = checked["running"].as_array().context("no machines")?;
                ensure!(running.len() == 9 && running.iter().all(|one| one["connected"] == true), "{checked}");
                Ok(())
            })?;
        }
        Ok(())
    }

    /// All clients are served, and all that was acknowledged is there.
    fn check(&self, level: u32) -> Result<()> {
        let (Database { lab, ledger }, since) = (&self.database, Instant::now());
        self.database.until_served_everywhere()?;
        let loss = until("the ledger's rows", PATIENCE, || ledger.loss())?;
        ensure!(loss.is_empty(), "rows are lost: {loss:?}");

        let address = until("the journal to take numbers", PATIENCE, || {
            let servo = &lab.json(&["ps", "--app", Journal::NAME])?[0];
            let address = servo["address"].as_str().context("no address")?.parse()?;
            self.journal.add(servo["host"].as_str().context("no host")?.parse()?, address);
            ensure!(self.journal.last().is_some_and(|last| last.sent > since), "{servo}");
            Ok(address)
        })?;
        let (written, content) = (self.journal.written(), Content::of(address)?);
        content.check()?;
        let lost = written.iter().find(|one| !content.rows.contains(&one.number));
        ensure!(lost.is_none(), "the volume has lost {lost:?}");

        let status = lab.json(&["status"])?;
        ensure!(status["feature_level"] == level, "{status}");
        Ok(())
    }
}
