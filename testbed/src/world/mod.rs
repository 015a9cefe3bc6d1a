//! A lab that lives like a real cluster: with name servers, backups, two projects, and clients that never pause.
//!
//! [`Scenario`]s and the faults of [`crate::torture`] run on it, and the same [`Check`]s follow both.

mod backups;
pub(crate) mod check;
mod front;
mod labels;
mod leftovers;
mod notes;
pub(crate) mod observer;
mod operator;
mod plant;
mod scenario;
mod setup;
mod timeline;
mod updates;
mod valkey;
mod verdicts;
mod visitors;
mod walls;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Result, anyhow};
use tempfile::TempDir;

use crate::lab::images::Engine;
use crate::lab::{Api, Bucket, Database, Internet, Journal, Lab, Pace, RealApps, Site};
pub use check::Check;
use labels::LabelWriter;
use observer::Observer;
use operator::Operator;
pub use operator::Task;
pub use plant::run_planted;
pub use scenario::{Scenario, run_scenarios};
use timeline::Timeline;
use valkey::ValkeyWriter;
use visitors::Visitors;

/// The app with HTTP, WebSockets and a cron job, and the compose group.
const WEB: &str = "web";
const SHOP: &str = "shop";
/// The site with [`Settings::released`].
const RELEASED: Site = Site::B;

#[derive(Debug, Clone)]
pub struct Settings {
    /// 1, 3 or 5.
    pub sites: usize,
    pub engine: Engine,
    pub pace: Pace,
    /// The site behind NAT.
    pub home: Option<Site>,
    /// Of the database: 3, or 2 if no two sites fail together, or 1 on one server.
    pub replicas: u8,
    /// Whether nothing asks for replicas, and the cluster makes its own second copies. `replicas` must be 2.
    pub second_copies: bool,
    /// Whether the ledger's servos may leave their sites, as a drain needs. Its clients then follow them.
    pub ledger_moves: bool,
    /// Whether it also has a Valkey with a standby, a read-only attachment, and the image for a major upgrade.
    pub more_databases: bool,
    /// Whether it also has the [`RealApps`].
    pub real_apps: bool,
    /// A binary that the agent and the balancer of one site run until the operator upgrades them.
    pub released: Option<PathBuf>,
    /// For the operator's choices.
    pub seed: u64,
    /// Gets the timeline, and all logs after a failure.
    pub folder: PathBuf,
}

/// Why a run has not reached its end.
#[derive(Debug)]
pub enum Failure {
    /// The lab could not be set up, or could not begin or end a fault. This says nothing about Pontoon.
    Lab(anyhow::Error),
    Product(Check, anyhow::Error),
    /// What a scenario itself expects has not happened.
    Scenario(anyhow::Error),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lab(error) => write!(f, "A FAULT OF THE LAB: {error:#}"),
            Self::Scenario(error) => write!(f, "THE SCENARIO HAS FAILED: {error:#}"),
            Self::Product(check, error) => write!(f, "A FAULT OF PONTOON, found by the check that {check}: {error:#}"),
        }
    }
}

pub struct World {
    // Dropped first, which ends their clients.
    real_apps: Option<RealApps>,
    pub database: Database,
    pub journal: Journal,
    pub lab: Arc<Lab>,
    pub internet: Internet,
    pub(crate) bucket: Bucket,
    pub(crate) observer: Observer,
    pub(crate) timeline: Timeline,
    settings: Settings,
    operator: Mutex<Operator>,
    visitors: Visitors,
    labels: LabelWriter,
    valkey: ValkeyWriter,
    api: Api,
    /// Has the sources that are deployed, and what is restored.
    folder: TempDir,
}

/// Takes one step, and returns the pause before the next.
type Client<'a> = Box<dyn FnMut() -> Duration + Send + 'a>;

/// Ends the clients, also after a panic.
struct Ending<'a>(&'a AtomicBool);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl World {
    /// Runs `test` while all clients are at work. Keeps all logs if that fails.
    pub(crate) fn run<T>(settings: &Settings, test: impl FnOnce(&Self) -> Result<T, Failure>) -> Result<T> {
        let world = Self::start(settings).map_err(|error| anyhow!("{}", Failure::Lab(error)))?;
        let is_over = &AtomicBool::new(false);
        let ran = thread::scope(|scope| {
            let _ending = Ending(is_over);
            world.deploy().map_err(|error| Failure::Product(Check::Effects, error))?;
            for mut step in world.clients() {
                scope.spawn(move || {
                    while !is_over.load(Ordering::Relaxed) {
                        sleep(settings.pace.pause(step()));
                    }
                });
            }
            world.until_settled().map_err(|error| Failure::Product(Check::Health, error))?;
            test(&world)
        });
        ran.map_err(|failure| {
            world.timeline.note(format_args!("{failure}"));
            let kept = world.keep_logs(&settings.folder).err();
            anyhow!("{failure}{}", kept.map(|error| format!("; logs are missing: {error:#}")).unwrap_or_default())
        })
    }

    /// Unlike during faults, the task must succeed. The checks after the scenario look at its effect.
    pub fn operate(&self, task: Task) -> Result<()> {
        self.operator().attempt(self, task)
    }

    /// Powers a site off, and puts its disk back to before the last update of the journal's replica.
    pub fn power_off_with_older_disk(&self, site: Site) -> Result<()> {
        let machines = &self.lab.machines;
        // The first update makes sure that the snapshot has the folders of the replica.
        check::until_replica_updated(self)?;
        let frozen = Instant::now();
        machines.disk(site)?.take_snapshot()?;
        self.observer.excuse_status_since(frozen);
        check::until_replica_updated(self)?;
        machines.power_off(&[site])?;
        machines.disk(site)?.restore_snapshot()
    }

    /// Like [`Lab::set_clock`], for one site at a time. The checks ignore what is predicted until it is 0 again.
    pub fn set_clock(&self, site: Site, seconds: i32) -> Result<()> {
        self.observer.set_clocks_wrong(true);
        self.lab.set_clock(site, seconds)?;
        self.observer.set_clocks_wrong(seconds != 0);
        Ok(())
    }

    pub(crate) fn operator(&self) -> MutexGuard<'_, Operator> {
        self.operator.lock().unwrap()
    }

    fn has_replicas(&self) -> bool {
        self.settings.sites > 1
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_string_lossy().into_owned()
    }

    fn clients(&self) -> Vec<Client<'_>> {
        let mut clients: Vec<Client<'_>> = vec![
            Box::new(|| self.observer.look(self)),
            Box::new(|| self.labels.write(&self.api, self.lab.machines.sites())),
            Box::new(|| self.visitors.visit_by_name(&self.internet)),
        ];
        if self.settings.more_databases {
            clients.push(Box::new(|| self.valkey.write(self)));
        }
        for &site in self.lab.machines.sites() {
            clients.extend(self.visitors.of(site, self.lab.machines.network().address(site)));
        }
        clients
    }

    /// Whether the database and the journal have taken writes since then, outside the sites that `is_hit`.
    pub(crate) fn serves_without(&self, is_hit: &dyn Fn(Site) -> bool, since: Instant) -> bool {
        let (places, recent) = (self.observer.places(), since.max(Instant::now() - Duration::from_secs(1)));
        let has_commit = self.database.ledger.history().commits.last().is_some_and(|commit| commit.at > recent);
        let has_number = self.journal.writers.last().is_some_and(|last| last.sent > recent && !is_hit(last.site));
        has_commit && has_number && !is_hit(places.primary) && !is_hit(places.volume)
    }

    /// The longest times without a write since then, and the requests that have failed.
    pub(crate) fn pauses(&self, since: Instant) -> String {
        let database = self.database.ledger.history().longest_pause(since..Instant::now());
        let (volume, failed) = (self.journal.longest_pause(since), self.visitors.failures_since(since));
        format!("the database paused for {database:.1?}, the volume for {volume:.1?}; failed requests: {failed:?}")
    }

    pub(crate) fn figures(&self) -> String {
        format!(
            "{} commits, {} writes to Valkey, {} writes to the volume, {} API writes, {} requests",
            self.database.ledger.history().commits.len(),
            self.valkey.count(),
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
