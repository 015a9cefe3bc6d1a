//! A lab with all apps, and their clients.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use tempfile::TempDir;

use super::labels::LabelWriter;
use super::observer::Observer;
use super::visitors::Visitors;
use super::{Check, Failure, Settings, Timeline};
use crate::cluster::{PATIENCE, output_of};
use crate::lab::journal::Writers;
use crate::lab::ledger::{self, Job, Ledger};
use crate::lab::{Api, Bucket, Database, Installed, Journal, Lab, Options, Role, Site, images};
use crate::until;

/// The app with HTTP, WebSockets and a cron job, and the compose group.
pub(super) const WEB: &str = "web";
pub(super) const SHOP: &str = "shop";
/// The site behind NAT.
const HOME: Site = Site::C;
/// The site with [`Settings::released`].
pub(super) const RELEASED: Site = Site::B;
const JOURNAL_PACE: Duration = Duration::from_millis(200);

pub struct World {
    pub(super) ledger: Ledger,
    pub(super) journal: Writers,
    pub(super) visitors: Visitors,
    pub(super) labels: LabelWriter,
    pub(super) observer: Observer,
    pub(super) api: Api,
    pub(super) timeline: Timeline,
    pub(super) lab: Lab,
    pub(super) bucket: Bucket,
    /// Has the sources that are deployed, and what is restored.
    pub(super) folder: TempDir,
}

impl World {
    /// Runs `test` while all clients are at work. Keeps all logs if that fails.
    pub(super) fn run<T>(settings: &Settings, test: impl FnOnce(&Self) -> Result<T, Failure>) -> Result<T> {
        let world = Self::start(settings).map_err(|error| anyhow!("{}", Failure::Lab(error)))?;
        let is_over = AtomicBool::new(false);
        let ran = thread::scope(|scope| {
            let (world, is_over) = (&world, &is_over);
            let ran = world
                .deploy(settings.replicas)
                .map_err(|error| Failure::Product(Check::Effects, error))
                .and_then(|()| {
                    for mut step in world.clients() {
                        scope.spawn(move || {
                            while !is_over.load(Ordering::Relaxed) {
                                sleep(step());
                            }
                        });
                    }
                    world.start_ledger().map_err(|error| Failure::Product(Check::Health, error))?;
                    test(world)
                });
            is_over.store(true, Ordering::Relaxed);
            ran
        });
        ran.map_err(|failure| {
            world.timeline.note(format_args!("{failure}"));
            let kept = world.keep_logs(&settings.folder).err();
            anyhow!("{failure}{}", kept.map(|error| format!("; logs are missing: {error:#}")).unwrap_or_default())
        })
    }

    fn start(settings: &Settings) -> Result<Self> {
        // Logs of an earlier run would mislead.
        let _ = fs::remove_dir_all(&settings.folder);
        fs::create_dir_all(&settings.folder)?;
        let timeline = Timeline::create(&settings.folder.join("timeline.txt"))?;
        let roles = vec![(RELEASED, Role::Agent), (RELEASED, Role::Balancer)];
        let lab = Lab::start(&Options {
            sources: vec![images::in_repository("images/services/postgres"), ledger::app(), Journal::source()],
            five_sites: settings.five_sites,
            homes: vec![HOME],
            installed: settings.released.clone().map(|binary| Installed { binary, roles }),
            settable_clocks: true,
            ..Options::default()
        })?;
        let bucket = Bucket::start(&lab.machines)?;
        timeline.note(format_args!("{} sites are up; {HOME} is behind NAT", lab.machines.sites().len()));
        let world = Self {
            ledger: Ledger::default(),
            journal: Writers::new(JOURNAL_PACE),
            visitors: Visitors::default(),
            labels: LabelWriter::default(),
            observer: Observer::default(),
            api: lab.api()?,
            timeline,
            lab,
            bucket,
            folder: tempfile::tempdir()?,
        };
        world.copy_sources().map(|()| world)
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_string_lossy().into_owned()
    }

    fn copy_sources(&self) -> Result<()> {
        let sources = [WEB, SHOP].map(|app| images::in_repository(&format!("testbed/src/torture/apps/{app}")));
        output_of(Command::new("cp").arg("-r").args(sources).arg(self.folder.path()))?.ok()?;
        let busybox = PathBuf::from(self.path("shop/busybox"));
        self.lab.machines.on(Site::A, &format!("cp /usr/bin/busybox {}", Lab::SHARE))?;
        fs::copy(self.lab.share().join("busybox"), &busybox)?;
        Ok(fs::set_permissions(busybox, fs::Permissions::from_mode(0o755))?)
    }

    fn deploy(&self, replicas: u8) -> Result<()> {
        let lab = &self.lab;
        let set = lab.json(&["backup", "set", Bucket::URL, "--endpoint", &self.bucket.endpoint])?;
        lab.ok(&["backup", "kit", "--saved"])?;
        fs::write(self.path("passphrase"), set["passphrase"].as_str().context("no passphrase")?)?;
        let with_database = || {
            [WEB, "ledger"].into_iter().try_for_each(|app| lab.ok(&["app", "create", app]).map(drop))?;
            lab.ok(&[
                "db",
                "create",
                "postgres",
                Database::NAME,
                "--replicas",
                &replicas.to_string(),
                "--attach",
                "ledger",
            ])?;
            lab.ok(&["db", "attach", Database::NAME, "--app", WEB])?;
            lab.ok(&["deploy", &ledger::app().to_string_lossy()])?;
            // Its servos are bound to their sites, so no host could be drained.
            lab.ok(&["scale", "3", "--site=site-a=0", "--site=site-b=0", "--site=site-c=0", "--app", "ledger"])?;
            lab.ok(&["deploy", &self.path(WEB)])
        };
        let others = || {
            lab.machines.sites().iter().try_for_each(|site| lab.join(*site, Role::Balancer))?;
            lab.ok(&["deploy", &Journal::source().to_string_lossy()])?;
            lab.ok(&["deploy", &self.path("shop/compose.yaml")])
        };
        thread::scope(|scope| {
            let others = scope.spawn(others);
            with_database().and(others.join().expect("no panic"))
        })?;
        self.timeline.note(format_args!("all apps are deployed"));
        Ok(())
    }

    /// Each takes one step, and returns the pause before the next.
    fn clients(&self) -> Vec<Box<dyn FnMut() -> Duration + Send + '_>> {
        let mut clients: Vec<Box<dyn FnMut() -> Duration + Send + '_>> = vec![
            Box::new(|| self.observer.look(&self.api, &self.lab, &self.ledger, &self.journal)),
            Box::new(|| self.labels.write(&self.api, self.lab.machines.sites())),
        ];
        for &site in self.lab.machines.sites() {
            clients.extend(self.visitors.of(site, self.lab.machines.network().address(site)));
        }
        clients
    }

    fn start_ledger(&self) -> Result<()> {
        self.ledger.create_table()?;
        self.ledger.start_clients(&[Job::Write, Job::ReadPrimary]);
        self.ledger.start_clients_in(&[HOME], &[Job::ConnectAndWrite]);
        until("a replica of the journal", 2 * PATIENCE, || self.observer.has_prediction())?;
        super::check::until_healthy(self, PATIENCE * 2)
    }

    /// Whether the database and the journal have taken writes since then, outside the sites that `is_hit`.
    pub(super) fn serves_without(&self, is_hit: &dyn Fn(Site) -> bool, since: Instant) -> bool {
        let (places, recent) = (self.observer.places(), since.max(Instant::now() - Duration::from_secs(1)));
        let has_commit = self.ledger.history().commits.last().is_some_and(|commit| commit.at > recent);
        let has_number = self.journal.last().is_some_and(|last| last.sent > recent && !is_hit(last.site));
        has_commit && has_number && !is_hit(places.primary) && !is_hit(places.volume)
    }

    /// The longest times without a write since then, and the requests that have failed.
    pub(super) fn pauses(&self, since: Instant) -> String {
        let database = self.ledger.history().longest_pause(since..Instant::now());
        let (volume, failed) = (self.journal.longest_pause(since), self.visitors.failures_since(since));
        format!("the database paused for {database:.1?}, the volume for {volume:.1?}; failed requests: {failed:?}")
    }

    pub(super) fn figures(&self) -> String {
        format!(
            "{} commits, {} writes to the volume, {} API writes, {} requests",
            self.ledger.history().commits.len(),
            self.journal.written().len(),
            self.labels.acknowledged(),
            self.visitors.answered()
        )
    }

    fn keep_logs(&self, folder: &Path) -> Result<()> {
        for &site in self.lab.machines.sites() {
            for log in fs::read_dir(self.lab.machines.logs(site))? {
                let log = log?;
                fs::copy(log.path(), folder.join(format!("{site}-{}", log.file_name().display())))?;
            }
            let containers = "docker ps --all; for one in $(docker ps --all --format '{{.Names}}'); do
                echo \"--- $one\"; docker logs --timestamps --tail 2000 $one 2>&1; done";
            let printed = self.lab.machines.on(site, containers).unwrap_or_else(|error| format!("{error:#}"));
            fs::write(folder.join(format!("{site}-containers.log")), printed)?;
        }
        let mut state = String::new();
        for command in [
            "status",
            "status --sites",
            "ps --app web",
            "ps --app journal",
            "host list",
            "db show db",
            "volume show --app journal",
            "operation list",
        ] {
            let output = self.lab.run(&Vec::from_iter(command.split(' ')))?;
            state += &format!("$ pontoon {command}\n{}{}\n", output.stdout, output.stderr);
        }
        Ok(fs::write(folder.join("state.txt"), state)?)
    }
}
