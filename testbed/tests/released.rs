//! Upgrades from released versions on the lab, while clients write to a database and a volume.

mod backups;
mod everyday;
mod stored;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use pontoon_testbed::cluster::PATIENCE;
use pontoon_testbed::lab::journal::{Content, Writers};
use pontoon_testbed::lab::ledger::{self, Job, Ledger};
use pontoon_testbed::lab::{Database, Installed, Journal, Lab, Options, Pace, Role, Site, images};
use pontoon_testbed::{Load, binary, skip, until};

const ECHO: &str = "testbed/tests/nat/app";
const JOURNAL_PACE: Duration = Duration::from_millis(100);
/// To its agent, the machine has rebooted.
const NEW_BOOT_ID: &str =
    "cat /proc/sys/kernel/random/uuid >/run/id; mount --bind /run/id /proc/sys/kernel/random/boot_id";
/// Longer than a controller takes to refuse a clone.
const CLONE_VERDICT: Duration = Duration::from_secs(22);

#[derive(Clone, Copy)]
struct Version {
    name: &'static str,
    commit: &'static str,
    level: u32,
}

/// There, back and there again, one machine after the other, with clients that take all the processor time that is left.
#[test]
fn from_1_1() -> Result<()> {
    on(Version { name: "1.1", commit: "a4ae9b20", level: 7 }, Pace::Busy, World::roll_there_and_back)
}

#[test]
fn from_1_0() -> Result<()> {
    on(Version { name: "1.0", commit: "9fcff054", level: 6 }, Pace::Relaxed, World::upgrade_together)
}

fn on(version: Version, pace: Pace, test: fn(&World, Version) -> Result<()>) -> Result<()> {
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
        database: Database { ledger: Ledger::new(pace), lab: lab.into() },
        journal: Writers::new(JOURNAL_PACE),
    };
    let tested = world.fill(version, &client).and_then(|()| test(&world, version));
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
        run(&["db", "create", "postgres", Database::NAME, "--attach", "ledger", "--replicas", "3"])?;
        run(&["deploy", &ledger::app().to_string_lossy()])?;
        run(&["deploy", &Journal::source().to_string_lossy()])?;

        self.database.find_apps()?;
        ledger.create_table()?;
        ledger.start_clients(&[Job::Write, Job::ConnectAndWrite, Job::ReadPrimary]);
        self.check(version.level)
    }

    fn roll_there_and_back(&self, version: Version) -> Result<()> {
        let Database { lab, ledger } = &self.database;
        let balancers = Site::THREE.map(|site| SocketAddr::from((lab.machines.network().address(site), 80)));
        let (load, begun) = (Load::start_over(&balancers, "echo.lab.test", "/"), Instant::now());

        self.roll(Lab::upgrade)?;
        self.check(version.level).context("after the upgrade")?;
        // What the new version stores now, the old one must read.
        lab.ok(&["deploy", &images::in_repository(ECHO).to_string_lossy()])?;
        lab.ok(&["env", "set", "PHRASE=green herons", "--app", "echo"])?;
        lab.ok(&["volume", "snapshot", "--app", Journal::NAME])?;
        lab.ok(&["maintenance-window", "set", "0 3 * * mon"])?;
        lab.ok(&["db", "fork", Database::NAME, "copy"])?;

        self.roll(Lab::downgrade)?;
        self.check(version.level).context("after going back")?;
        lab.ok(&["restart", "--app", "echo"])?;

        self.roll(Lab::upgrade)?;
        lab.ok(&["upgrade", "--finalize"])?;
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

    /// An older version refuses a rolling upgrade without harm. Then all machines stop, and start with this one.
    fn upgrade_together(&self, version: Version) -> Result<()> {
        let (lab, [first, second, last]) = (&self.database.lab, Site::THREE);
        let refusal = lab.run(&["upgrade", "--check"])?;
        ensure!(refusal.code == 1 && refusal.stdout.contains("stop Pontoon on all machines"), "{refusal:?}");
        lab.upgrade(first, Role::Controller)?;
        until("the controller to refuse its start", PATIENCE, || {
            ensure!(self.log_of_controller(first)?.contains("does not start, and has changed no data"));
            Ok(())
        })?;
        lab.stop_role(first, Role::Controller)?;
        lab.start_downgraded(first, Role::Controller)?;
        self.until_all_connected()?;
        self.check(version.level).context("after going back")?;

        let roles = || Site::THREE.into_iter().flat_map(|site| Role::ALL.map(|role| (site, role)));
        let is_forgotten = |machine: &(Site, Role)| *machine == (last, Role::Agent);
        roles().filter(|one| !is_forgotten(one)).try_for_each(|(site, role)| lab.stop_role_gently(site, role))?;
        roles().filter(|one| !is_forgotten(one)).try_for_each(|(site, role)| lab.start_upgraded(site, role))?;
        until("the forgotten host to be named", PATIENCE, || {
            let refusal = lab.run(&["app", "create", "early"])?.failed(1)?;
            ensure!(refusal.contains(&format!("host {last} runs a Pontoon older than")), "{refusal}");
            Ok(())
        })?;
        lab.run(&["upgrade", "--finalize"])?.failed(1)?;
        lab.machines.on(second, NEW_BOOT_ID)?;
        lab.signal(second, Role::Agent, Signal::SIGKILL)?;
        std::thread::sleep(CLONE_VERDICT);
        let status = lab.json(&["status"])?;
        ensure!(
            status["feature_level"] == version.level && status.to_string().contains("migration_pending"),
            "{status}"
        );

        lab.upgrade(last, Role::Agent)?;
        [first, second].into_iter().try_for_each(|site| lab.signal(site, Role::Controller, Signal::SIGKILL))?;
        self.until_all_connected()?;
        until("the migration", PATIENCE, || lab.ok(&["app", "create", "late"]))?;
        self.check(pontoon_model::OLDEST_LEVEL).context("after the migration")?;
        let old_client = lab.run_with(&binary::released(version.name)?, &["app", "list"])?.failed(1)?;
        ensure!(old_client.contains("install the client of"), "{old_client}");
        lab.ok(&["upgrade", "--finalize"])?;
        lab.ok(&["restart", "--app", "echo"])?;
        self.check(pontoon_model::NEWEST_LEVEL).context("after --finalize")
    }

    fn log_of_controller(&self, site: Site) -> Result<String> {
        Ok(fs::read_to_string(self.database.lab.machines.logs(site).join("controller.log"))?)
    }

    /// One machine after the other, as `pontoon upgrade` does.
    fn roll(&self, restart: fn(&Lab, Site, Role) -> Result<()>) -> Result<()> {
        let lab = &self.database.lab;
        let before = until("one servo on each host", PATIENCE, || self.servos_of_echo())?;
        for site in Site::THREE {
            Role::ALL.into_iter().try_for_each(|role| restart(lab, site, role))?;
            self.until_all_connected().with_context(|| format!("after the restart of {site}"))?;
        }
        let after = self.servos_of_echo()?;
        ensure!(after == before, "a host was lost, since the servos {before:?} are now {after:?}");
        Ok(())
    }

    /// By host. That of a lost host is replaced.
    fn servos_of_echo(&self) -> Result<BTreeMap<String, String>> {
        let servos = self.database.lab.json(&["ps", "--app", "echo"])?;
        let ready = servos.as_array().context("no servos")?.iter().filter(|servo| servo["state"] == "ready");
        let by_host = BTreeMap::from_iter(ready.map(|servo| (servo["host"].to_string(), servo["id"].to_string())));
        ensure!(by_host.len() == Site::THREE.len() && servos[by_host.len()].is_null(), "{servos}");
        Ok(by_host)
    }

    fn until_all_connected(&self) -> Result<()> {
        until("all machines to be connected", PATIENCE, || {
            // Its exit code says whether this client could upgrade the cluster.
            let checked: serde_json::Value =
                serde_json::from_str(&self.database.lab.run(&["upgrade", "--check", "-o", "json"])?.stdout)?;
            let running = checked["running"].as_array().context("no machines")?;
            ensure!(running.len() == 9 && running.iter().all(|one| one["connected"] == true), "{checked}");
            Ok(())
        })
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
