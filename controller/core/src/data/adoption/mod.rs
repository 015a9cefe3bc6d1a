//! An app keeps what it writes outside its volumes (docs/decisions/0072). This file decides when hosts are asked for
//! such data, and when it is adopted; the planner replaces no servo of the app meanwhile.

mod copies;
pub(crate) mod plan;
pub(crate) mod releases;
mod task;

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_model::{
    Action, Adoption, Advice, App, AppName, Deployment, Fate, Host, HostName, HostState, Phase, ProcessName, Servo,
    ServoId, SiteName, Timestamp, VolumeAction, advice,
};

pub use crate::apps::findings::NO_VOLUME as FINDING;
pub use copies::{KEPT_UNWANTED, apps_with_copies_on, is_disposable, is_known, is_orphan, set_aside_of};
pub use task::{hosts_to_ask, is_stopped, moves, taken};

use super::commands::StartVolumeTask;
use crate::apps::plan::rollout;
use crate::level::ADOPTION;
use crate::state::State;

/// Without a deployment, a servo may have to wait for its successor for long, and writes meanwhile.
const CHECK_LASTS: Duration = Duration::from_secs(5 * 60);

/// What must happen before the planner changes the servos of an app.
#[derive(Debug, PartialEq, Eq)]
enum Due {
    Check(BTreeSet<HostName>),
    Adoption,
}

/// The paths below which the data of an app is not kept.
pub fn disposable(app: &App) -> impl Iterator<Item = &str> {
    app.dismissed.iter().filter_map(|id| id.strip_prefix(FINDING))
}

/// A loose file that is saved by a rename is outside its volume again, until the next snapshot or servo needs it.
pub fn is_adopted(state: &State, app: &AppName, path: &str) -> bool {
    state.live_release(app).is_some_and(|live| live.settings.adopted.values().any(|paths| paths.contains(path)))
}

/// Whether the app's data is adopted without anybody asking. So far it has at most one servo of each process type, so
/// there is only one version of its files.
pub fn is_automatic(state: &State, app: &App) -> bool {
    let Some(release) = state.live_release(&app.name).filter(|_| state.feature_level() >= ADOPTION) else {
        return false;
    };
    let (single, several): (Vec<_>, Vec<_>) = release.processes.keys().partition(|process| wants_one(app, process));
    let has_no_second_yet = several.iter().all(|process| app.files.last.contains_key(*process));
    release.settings.service.is_none() && has_no_second_yet && sites_of(app, single).len() <= 1
}

fn wants_one(app: &App, process: &ProcessName) -> bool {
    app.scale_of(process).count.total() <= 1
}

/// The sites in which these process types must have servos.
fn sites_of<'a>(app: &App, processes: impl IntoIterator<Item = &'a ProcessName>) -> BTreeSet<SiteName> {
    let counts = processes.into_iter().flat_map(|process| app.scale_of(process).count.in_site);
    counts.filter(|(_, count)| *count > 0).map(|(site, _)| site).collect()
}

/// Whether its agent can search containers, and may still answer.
pub fn can_be_asked(host: &Host) -> bool {
    host.facts.privileged && host.facts.level >= ADOPTION && !host.facts.docker_silent && host.state != HostState::Lost
}

/// Whether a change of its adopted volumes has stopped the app, and its next servo is neither up nor has failed.
pub fn is_restarting(state: &State, name: &AppName) -> bool {
    let Some((app, release)) = state.app(name).zip(state.live_release(name)) else { return false };
    app.files.is_restarting && release.main_process().is_some_and(|main| app.scale_of(main).count.total() > 0)
}

/// The apps that wait for a look at their files, with the hosts to ask.
pub fn due_checks(state: &State, now: Timestamp) -> impl Iterator<Item = (&App, BTreeSet<HostName>)> {
    candidates(state).into_iter().filter_map(move |app| match due(state, app, now)? {
        Due::Check(hosts) => Some((app, hosts)),
        Due::Adoption => None,
    })
}

/// The adoption that the cluster should start by itself.
pub(super) fn next_task(state: &State, now: Timestamp) -> Option<StartVolumeTask> {
    let can_start = |app: &&App| {
        let is_idle = state.is_idle(state.data_owner(&app.name));
        is_idle && due(state, app, now) == Some(Due::Adoption) && obstacle(state, app, now).is_none()
    };
    let app = candidates(state).into_iter().find(can_start)?;
    Some(StartVolumeTask::new(state.data_owner(&app.name).clone(), automatic(app)))
}

/// The adoption that lets a one-off use the data that the app's servo has written, if that can start now.
pub fn before_one_off(state: &State, app: &App, now: Timestamp) -> Option<StartVolumeTask> {
    let owner = state.data_owner(&app.name);
    let is_idle = app.deployment.is_none() && state.is_idle(owner);
    (is_idle && is_automatic(state, app) && obstacle(state, app, now).is_none())
        .then(|| StartVolumeTask::new(owner.clone(), automatic(app)))
}

/// Why the app's data cannot be adopted now, although that is due.
pub fn failure(state: &State, app: &App, now: Timestamp) -> Option<String> {
    (due(state, app, now)? == Due::Adoption).then(|| obstacle(state, app, now))?
}

/// For files that are in no volume.
pub fn keep_or_dismiss(app: &AppName) -> Advice {
    let adopt = Action::Adopt { app: app.clone(), prefer: None };
    advice!("{} keeps them. If they do not matter, run `pontoon finding dismiss {FINDING}PATH --app {app}`", adopt)
}

/// If every copy that waits for a decision is on a host that is lost or removed, an adoption would move nothing.
pub fn if_out_of_reach(state: &State, app: &App) -> Option<Advice> {
    let waiting = set_aside_of(state, app).filter(|(_, copy)| copy.fate != Fate::Replaced);
    let hosts = BTreeSet::from_iter(waiting.map(|(host, _)| host));
    if hosts.is_empty() || !hosts.iter().all(|host| state.is_lost_or_removed(host)) {
        return None;
    }
    let names = Vec::from_iter(hosts.iter().map(|host| host.as_str())).join(" and ");
    let prune = Action::Prune { app: state.data_owner(&app.name).clone() };
    Some(advice!("the cluster cannot reach these files on {names}. Bring the host back, or delete them with {}", prune))
}

fn automatic(app: &App) -> VolumeAction {
    VolumeAction::Adopt(Adoption::automatic(app.name.clone()))
}

/// The apps for which something may be due.
fn candidates(state: &State) -> Vec<&App> {
    if state.feature_level() < ADOPTION || !state.hosts().any(|host| can_be_asked(host)) {
        return Vec::new();
    }
    let with_copies = state.copies().filter(|row| row.copies.leftovers.iter().any(|one| one.written.is_some()));
    let names = with_copies.flat_map(|row| state.apps_of_owner(&row.app)).chain(&state.unsettled.apps);
    BTreeSet::from_iter(names).into_iter().filter_map(|name| state.app(name)).map(|app| &**app).collect()
}

fn due(state: &State, app: &App, now: Timestamp) -> Option<Due> {
    let deployment = app.deployment.and_then(|id| state.deployment(id)).map(|row| &**row);
    let is_midway = deployment.is_some_and(|row| has_servos(state, row));
    if state.feature_level() < ADOPTION || state.holds_apps() || is_midway || state.adoption_of(&app.name).is_some() {
        return None;
    }
    let adds_volume = deployment.is_some_and(|row| releases::adds_volume(state, row));
    if !adds_volume && !is_automatic(state, app) {
        return None;
    }
    let mut reachable = set_aside_of(state, app).filter(|(host, _)| state.host_is(host, HostState::Up));
    let is_wanted = |fate| fate == Fate::Waiting || (fate == Fate::Undecided && !is_automatic(state, app));
    if reachable.any(|(_, copy)| is_wanted(copy.fate)) {
        return Some(Due::Adoption);
    }
    let hosts = hosts_at_stake(state, app);
    if hosts.is_empty() {
        return None;
    }
    let check = app.files.check.filter(|check| check.deployment == app.deployment);
    match check.filter(|check| check.deployment.is_some() || now.since(check.at) < CHECK_LASTS) {
        None => Some(Due::Check(hosts)),
        Some(check) => check.has_data.then_some(Due::Adoption),
    }
}

/// Whether a deployment has begun to replace the live servos. It then ends first. One that promotes a side release has
/// had its servos all along.
fn has_servos(state: &State, deployment: &Deployment) -> bool {
    let is_new = |servo: &std::sync::Arc<Servo>| servo.deployment == deployment.id && servo.one_off.is_none();
    let is_promoted = state.edge().beside_of(&deployment.app).iter().any(|one| one.deployment() == Some(deployment.id));
    !matches!(deployment.phase, Phase::Releasing { .. } | Phase::Starting)
        || (!is_promoted && state.servos_of(&deployment.app).any(is_new))
}

/// The hosts that may have data of a servo which the planner is about to replace or stop, or which shares its requests
/// with another.
fn hosts_at_stake(state: &State, app: &App) -> BTreeSet<HostName> {
    let has_canary = state.edge().beside_of(&app.name).iter().any(|one| one.share > 0 && one.deployment().is_some());
    let is_at_stake =
        |process: &ProcessName| app.deployment.is_some() || has_canary || !rollout::is_settled(state, app, process);
    let of_servos = keepers(state, &app.name).map(|servo| (&servo.process, &servo.host));
    let of_last = app.files.last.iter().map(|(process, (_, host))| (process, host));
    let hosts = of_servos.chain(of_last).filter(|(process, _)| is_at_stake(process)).map(|(_, host)| host);
    hosts.filter(|host| state.host(host).is_some_and(|host| can_be_asked(host))).cloned().collect()
}

/// The servos whose data counts.
fn keepers<'a>(state: &'a State, app: &'a AppName) -> impl Iterator<Item = &'a Servo> {
    state.servos_of(app).map(|servo| &**servo).filter(|servo| state.keeps_files_for(servo).is_some())
}

/// Whether the state has forgotten this servo, and its data is the app's newest. Its container may still be stopping,
/// as when the app has just come back from the trash.
pub fn is_forgotten(state: &State, app: &App, servo: ServoId) -> bool {
    state.servo(servo).is_none() && app.files.last.values().any(|(last, _)| *last == servo)
}

/// Each deployment gets one attempt. Without one the cluster backs off, since an attempt may interrupt the app.
fn obstacle(state: &State, app: &App, now: Timestamp) -> Option<String> {
    let (owner, action) = (state.data_owner(&app.name), automatic(app));
    if let Err(refusal) = state.checked_action(owner, &action) {
        return Some(refusal.message);
    }
    let copies = state.copies_of(owner)?;
    let failed = copies.failures(&action).next()?;
    let is_own = matches!(&failed.action, VolumeAction::Adopt(adoption) if adoption.app == app.name);
    let is_recent = match app.deployment.and_then(|id| state.deployment(id)) {
        Some(deployment) => failed.at >= deployment.started_at,
        None => super::volumes::backs_off(state, owner, &action, now),
    };
    failed.error.as_ref().filter(|_| is_own && is_recent).map(ToString::to_string)
}

impl State {
    /// See [`is_automatic`].
    pub fn adopts_automatically(&self, name: &AppName) -> bool {
        self.app(name).is_some_and(|app| is_automatic(self, app))
    }

    /// The adoption that is running for an app.
    pub fn adoption_of(&self, app: &AppName) -> Option<&Adoption> {
        match &self.volume_task(self.data_owner(app))?.action {
            VolumeAction::Adopt(adoption) if adoption.app == *app => Some(adoption),
            _ => None,
        }
    }

    /// Remembers where the data of a new servo will be. An earlier check says nothing about it.
    pub(crate) fn note_last_servo(&mut self, servo: &Servo) {
        let is_searched = self.host(&servo.host).is_some_and(|host| can_be_asked(host));
        if self.feature_level() < ADOPTION || !is_searched || self.keeps_files_for(servo).is_none() {
            return;
        }
        let Some(app) = self.app(&servo.app).cloned() else { return };
        let mut files = pontoon_model::AppFiles { check: None, ..app.files.clone() };
        if wants_one(&app, &servo.process) {
            files.last.insert(servo.process.clone(), (servo.id, servo.host.clone()));
        } else {
            files.last.remove(&servo.process);
        }
        self.change_files(&servo.app, |known| *known = files);
    }

    /// Before a process type gets more servos than one, which may have started before the cluster adopted files.
    pub(crate) fn note_only_servo(&mut self, name: &AppName, process: &ProcessName) {
        let is_only = |servo: &&Servo| servo.process == *process && servo.desired.is_run() && self.is_live(servo);
        if let Some(servo) = keepers(self, name).filter(is_only).last().cloned() {
            self.note_last_servo(&servo);
        }
    }

    /// Ends the time in which balancers hold requests, once the servo that takes them is up or has failed.
    pub(crate) fn note_restarted(&mut self, servo: &Servo) {
        let is_restarting = self.app(&servo.app).is_some_and(|app| app.files.is_restarting);
        if !is_restarting || servo.one_off.is_some() || !servo.desired.is_run() {
            return;
        }
        let main = self.release(&servo.app, servo.release).and_then(|release| release.main_process());
        if main == Some(&servo.process) {
            self.change_files(&servo.app, |files| files.is_restarting = false);
        }
    }

    pub(crate) fn change_files(&mut self, name: &AppName, change: impl FnOnce(&mut pontoon_model::AppFiles)) {
        let Some(app) = self.app(name).cloned() else { return };
        let mut files = app.files.clone();
        change(&mut files);
        if files == app.files {
            return;
        }
        if files.is_restarting != app.files.is_restarting {
            self.touch_routes();
        }
        self.put_app(App { files, ..App::clone(&app) });
        self.touch_plan();
    }
}
