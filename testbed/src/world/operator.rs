//! A person who works with the cluster while it suffers. A command may fail then, but it must end, and one that
//! succeeds must have had its effect.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{fmt, fs};

use anyhow::{Context, Result, bail, ensure};
use pontoon_api::apps::servos::Servo;
use pontoon_api::call;
use pontoon_api::data::services::ServiceUrl;
use pontoon_api::data::volumes::AppData;
use pontoon_api::states::ServoState;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::notes::{self, Notes};
use super::updates::{self, GADGET};
use super::{RELEASED, Settings, WEB, World, backups, valkey, visitors};
use crate::api::parsed;
use crate::cluster::PATIENCE;
use crate::lab::{Database, Journal, Lab, Replication, Role, Site};
use crate::until;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    Deploy,
    RollBack,
    RollBackWithData,
    RollBackToFirst,
    RenameVolume,
    Scale,
    BackUp,
    Fork,
    RestoreDatabase,
    RestoreVolume,
    Trash,
    Rotate,
    UpdateImage,
    Renew,
    Drain,
    Drill,
    Upgrade,
    UpgradeDatabase,
    EnableExtension,
    CopyValkey,
}

const TASKS: [Task; 17] = [
    Task::Deploy,
    Task::RollBack,
    Task::RollBackWithData,
    Task::RollBackToFirst,
    Task::RenameVolume,
    Task::Scale,
    Task::BackUp,
    Task::Fork,
    Task::RestoreDatabase,
    Task::RestoreVolume,
    Task::Trash,
    Task::Rotate,
    Task::UpdateImage,
    Task::Renew,
    Task::Drain,
    Task::Drill,
    Task::Upgrade,
];
/// They need [`Settings::more_databases`].
const WITH_MORE_DATABASES: [Task; 3] = [Task::UpgradeDatabase, Task::EnableExtension, Task::CopyValkey];

/// What a command that has succeeded must have done. It is checked when the faults pause.
#[derive(Debug)]
enum Effect {
    /// An app answers with this number at this path.
    Answer(&'static str, &'static str, usize),
    Servos(usize),
    /// The newest snapshot of an app has a higher number than this.
    Snapshot(&'static str, u32),
    /// A new service has all that was committed before this time.
    Copy(String, Instant),
    /// The copy of Valkey has all that was confirmed before this time.
    ValkeyCopy(Instant),
    /// The database has loaded `pg_stat_statements`.
    Extension,
    /// The database no longer has this URL, and its apps have the new one.
    Password(String),
    /// The servos that still ran on a host when its drain had ended.
    Drained(Vec<Servo>),
}

/// A command ran until the lab ended it, which is minutes after the last fault. Has all that it printed.
#[derive(Debug)]
struct Hang(String);

impl fmt::Display for Hang {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a command did not end: {}", self.0)
    }
}

pub(crate) struct Operator {
    random: StdRng,
    /// Each comes once before any is repeated.
    tasks: Vec<Task>,
    done: usize,
    effects: Vec<Effect>,
    hang: Option<Hang>,
    /// What is left to tidy up.
    drained: Vec<Site>,
    copies: Vec<String>,
    pub(super) notes: Notes,
}

impl Operator {
    pub(crate) fn new(&Settings { seed, more_databases, .. }: &Settings) -> Self {
        let mut random = StdRng::seed_from_u64(!seed);
        let mut tasks = TASKS.to_vec();
        tasks.extend(WITH_MORE_DATABASES.into_iter().filter(|_| more_databases));
        tasks.shuffle(&mut random);
        if seed == 0 {
            tasks.sort_by_key(|task| *task != Task::Deploy);
        }
        Self {
            random,
            tasks,
            done: 0,
            effects: Vec::new(),
            hang: None,
            drained: Vec::new(),
            copies: Vec::new(),
            notes: Notes::default(),
        }
    }

    /// Takes up to this many tasks, but begins none once it `is_calm`. No task comes twice, so that none hides the effect of another.
    pub(crate) fn work(&mut self, world: &World, tasks: usize, is_calm: &AtomicBool) {
        for _ in (0..tasks.min(self.tasks.len())).take_while(|_| !is_calm.load(Ordering::Relaxed)) {
            sleep(Duration::from_secs(self.random.random_range(0..8)));
            // Without any machine, the client would refuse one task after the other.
            while world.lab.machines.running().is_empty() && !is_calm.load(Ordering::Relaxed) {
                sleep(Duration::from_secs(1));
            }
            self.take(world, self.tasks[self.done % self.tasks.len()]);
        }
    }

    fn take(&mut self, world: &World, task: Task) {
        if let Err(error) = self.attempt(world, task) {
            world
                .timeline
                .note(format_args!("operator: {task:?} has failed: {:.400}", format!("{error:#}").replace('\n', " ")));
            self.hang = self.hang.take().or(error.downcast().ok());
        }
    }

    pub(super) fn attempt(&mut self, world: &World, task: Task) -> Result<()> {
        self.done += 1;
        let (api, sites, db) = (&world.api, world.lab.machines.sites(), Database::NAME);
        let (site, count) = (sites[self.random.random_range(0..sites.len())], self.random.random_range(2..5));
        match task {
            Task::Deploy | Task::RollBack => {
                // Even a command that fails may replace that version.
                self.effects.retain(|effect| !matches!(effect, Effect::Answer(WEB, "/version", _)));
                deploy(world, &self.done.to_string())?;
                if task == Task::RollBack {
                    deploy(world, "a mistake")?;
                    run(world, &format!("rollback --app {WEB}"))?;
                }
                self.effects.push(Effect::Answer(WEB, "/version", self.done));
            }
            Task::RollBackWithData => self.notes.roll_back_with_data(world)?,
            Task::RollBackToFirst => self.notes.roll_back_to_first(world)?,
            Task::RenameVolume => self.notes.rename_volume(world)?,
            Task::RestoreDatabase => self.notes.restore_database(world)?,
            Task::RestoreVolume => self.notes.restore_volume(world)?,
            Task::UpgradeDatabase => self.notes.upgrade_database_and_go_back(world)?,
            Task::EnableExtension => {
                run(world, &format!("db extension {db} pg_stat_statements"))?;
                self.effects.push(Effect::Extension);
            }
            Task::CopyValkey => {
                let begun = Instant::now();
                valkey::export_and_import(world, self.done)?;
                self.effects.push(Effect::ValkeyCopy(begun));
            }
            Task::Trash => self.notes.remove_and_bring_back(world)?,
            Task::UpdateImage => {
                updates::update_gadget(world, self.done)?;
                self.effects.push(Effect::Answer(GADGET, "/version", self.done));
            }
            Task::Renew => {
                updates::renew_base_image(world, self.done)?;
                self.effects.push(Effect::Answer(WEB, "/week", self.done));
            }
            Task::Drill => drill(world)?,
            Task::Scale => {
                run(world, &format!("scale {count} --app {WEB}"))?;
                self.effects.push(Effect::Servos(count));
            }
            Task::BackUp => {
                for (app, command) in [(db, "db backup"), (Journal::NAME, "volume snapshot --app")] {
                    let before = newest_snapshot(world, app)?;
                    run(world, &format!("{command} {app}"))?;
                    self.effects.push(Effect::Snapshot(app, before));
                }
                run(world, "backup create")?;
            }
            Task::Fork => {
                let (name, begun) = (format!("copy-{}", self.done), Instant::now());
                self.copies.push(name.clone());
                run(world, &format!("db fork {db} {name}"))?;
                self.effects.push(Effect::Copy(name, begun));
            }
            Task::Rotate => {
                let before = api.send::<ServiceUrl>(call::show_service_url(&parsed(db)).linearizable())?.url;
                run(world, &format!("db rotate-password {db}"))?;
                self.effects.push(Effect::Password(before));
            }
            Task::Drain => self.drain(world, site)?,
            Task::Upgrade => {
                // First the site that may have the released version.
                let site = if world.settings.released.is_some() && self.done <= TASKS.len() { RELEASED } else { site };
                world.timeline.note(format_args!("operator: upgrades {site}"));
                Role::ALL.into_iter().try_for_each(|role| world.lab.upgrade(site, role))?;
            }
        }
        Ok(())
    }

    fn drain(&mut self, world: &World, site: Site) -> Result<()> {
        let drained = run(world, &format!("host drain {site}")).and_then(|()| {
            let mut servos: Vec<Servo> = world.api.send(call::list_all_servos().linearizable())?;
            // The member of a database runs again if another one fails.
            servos.retain(|servo| ![Database::NAME, valkey::SERVICE].contains(&servo.app.as_str()));
            servos.retain(|servo| servo.host.as_str() == site.to_string());
            servos.retain(|servo| servo.state == ServoState::Ready && servo.one_off.is_none());
            self.effects.push(Effect::Drained(servos));
            Ok(())
        });
        self.drained.extend(undrain(world, site).is_err().then_some(site));
        drained
    }

    /// Takes back the drains and removals that are left, which nobody else would.
    pub(crate) fn tidy_up(&mut self, world: &World) -> Result<()> {
        self.drained
            .drain(..)
            .try_for_each(|site| until("the end of a drain", 2 * PATIENCE, || undrain(world, site)))?;
        self.notes.tidy_up(world)
    }

    pub(crate) fn check(&mut self, world: &World) -> Result<()> {
        if let Some(hang) = self.hang.take() {
            bail!(hang);
        }
        for effect in std::mem::take(&mut self.effects) {
            // Apps move to a new base image one at a time, and each is watched.
            let limit = if matches!(effect, Effect::Answer(_, "/week", _)) { 4 * PATIENCE } else { PATIENCE };
            until(&format!("{effect:?}"), limit, || effect.check(world))?;
        }
        self.copies.drain(..).try_for_each(|name| backups::remove_copy(world, &name))
    }
}

impl Effect {
    fn check(&self, world: &World) -> Result<()> {
        let machines = &world.lab.machines;
        let balancers = || machines.sites().iter().map(|site| machines.network().address(*site));
        match self {
            Self::Answer(app, path, version) => balancers().try_for_each(|balancer| {
                let served = visitors::get(balancer, app, path)?;
                ensure!(served == version.to_string(), "{balancer} serves version {served}");
                Ok(())
            })?,
            Self::Servos(count) => {
                let list = format!("docker ps --quiet --filter label=pontoon.app={WEB} --filter name={WEB}.web");
                let lists =
                    machines.sites().iter().map(|site| machines.on(*site, &list)).collect::<Result<String>>()?;
                ensure!(lists.lines().count() == *count, "{} containers run", lists.lines().count());
            }
            Self::Snapshot(app, before) => {
                ensure!(newest_snapshot(world, app)? > *before, "there is no newer snapshot")
            }
            Self::Copy(name, begun) => backups::check_copy(world, name, *begun)?,
            Self::ValkeyCopy(begun) => world.valkey.check(world, valkey::COPY, *begun)?,
            Self::Extension => {
                world.lab.ok(&["db", "connect", Database::NAME, "--", "-c", "SELECT FROM pg_stat_statements"])?;
            }
            Self::Password(before) => {
                let now =
                    world.api.send::<ServiceUrl>(call::show_service_url(&parsed(Database::NAME)).linearizable())?.url;
                ensure!(now != *before, "it is the same");
                for balancer in balancers() {
                    ensure!(visitors::get(balancer, WEB, "/url")? == now, "a servo has another URL");
                }
            }
            Self::Drained(left) => ensure!(left.is_empty(), "servos were left"),
        }
        Ok(())
    }
}

fn deploy(world: &World, version: &str) -> Result<()> {
    fs::write(world.path("web/version"), version)?;
    run(world, &format!("deploy {}", world.path(WEB)))
}

/// A drill refuses a site with volumes, so those of the site with the fewest are moved first.
fn drill(world: &World) -> Result<()> {
    let with_volumes = [Journal::NAME, "shop-store", notes::APP, notes::DATABASE, valkey::COPY];
    let mut servos: Vec<Servo> = world.api.send(call::list_all_servos().linearizable())?;
    servos.retain(|servo| with_volumes.contains(&servo.app.as_str()) && servo.state == ServoState::Ready);
    let in_site = |site: Site| servos.iter().filter(move |servo| servo.site.as_str() == site.name());
    let site = *world.lab.machines.sites().iter().min_by_key(|site| in_site(**site).count()).context("no site")?;
    in_site(site).try_for_each(|servo| run(world, &format!("volume move --app {}", servo.app)))?;
    if world.settings.more_databases && Replication::of(&world.lab, valkey::SERVICE)?.primary()? == site {
        run(world, &format!("restart --app {}", valkey::SERVICE))?;
    }
    until("the drill to be safe", 2 * PATIENCE, || {
        sleep(Duration::from_secs(2));
        // It only asks for --yes.
        world.lab.run(&["drill", &site.name()])?.failed(2)
    })?;
    run(world, &format!("drill {} --yes", site.name()))
}

fn undrain(world: &World, site: Site) -> Result<()> {
    run(world, &format!("host undrain {site}"))
}

pub(super) fn newest_snapshot(world: &World, app: &str) -> Result<u32> {
    let data: AppData = world.api.send(call::show_data(&parsed(app)).linearizable())?;
    Ok(data.snapshots.iter().map(|snapshot| snapshot.number).max().unwrap_or_default())
}

/// Runs `pontoon COMMAND`, whose words have no spaces.
pub(crate) fn run(world: &World, command: &str) -> Result<()> {
    let begun = Instant::now();
    world.timeline.note(format_args!("operator: pontoon {command}"));
    let output = world.lab.run(&Vec::from_iter(command.split(' ')))?;
    ensure!(output.code != Lab::TIMED_OUT, Hang(format!("pontoon {command}\n{}", output.stderr)));
    let last_lines = Vec::from_iter(output.stderr.lines().rev().take(2));
    (output.code == 0).then_some(()).with_context(|| format!("exit code {}: {last_lines:?}", output.code))?;
    world.timeline.note(format_args!("operator: succeeded after {:.0?}", begun.elapsed()));
    Ok(())
}
