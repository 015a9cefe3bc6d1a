//! The steps of an adoption. Its volumes are in the state before any file moves, so no file is in a folder that the
//! state does not know.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use pontoon_model::{
    Adoption, App, AppName, Deployment, DeploymentId, FileCheck, Host, HostName, HostState, MemoryBytes, Move, Phase,
    ProcessName, Servo, SetAside, Size, Written, WrittenOnHost,
};

use super::copies::is_disposable;
use super::{can_be_asked, has_servos, is_automatic, keepers, set_aside_of, sites_of, wants_one};
use crate::apps::lifecycle::nothing_live;
use crate::data::volumes;
use crate::level::{self, ADOPTION};
use crate::outcome::Rejected;
use crate::placement::{self, Refusal, RunsOn, Want};
use crate::state::State;

/// The hosts that have data of the app, or get it.
pub fn hosts_to_ask(state: &State, app: &App, adoption: &Adoption) -> BTreeSet<HostName> {
    let of_servos = keepers(state, &app.name).map(|servo| &servo.host);
    let others = app.files.last.values().map(|(_, host)| host).chain(set_aside_of(state, app).map(|(host, _)| host));
    // A person's request must find the copy of a servo that has just ended, which no host has reported yet.
    let others = others.chain(state.hosts().map(|host| &host.name).filter(|_| adoption.takes_undecided));
    let hosts = of_servos.chain(others.filter(|host| state.host_is(host, HostState::Up))).chain(&adoption.to);
    hosts.filter(|host| state.host(host).is_some_and(|host| can_be_asked(host))).cloned().collect()
}

/// Whether the servos that a halted adoption waits for are gone.
pub fn is_stopped(state: &State, adoption: &Adoption) -> bool {
    let is_lost = |servo: &Servo| state.host_is(&servo.host, HostState::Lost);
    let has_users = adoption.prefer.is_some() && state.volume_users(state.data_owner(&adoption.app)).next().is_some();
    keepers(state, &adoption.app).all(is_lost) && !has_users
}

/// The copies that an adoption takes, in this order: the preferred one, those of the last servos, and the newest.
pub fn taken<'a>(state: &'a State, app: &'a App, adoption: &Adoption) -> Vec<(&'a HostName, &'a SetAside)> {
    let main = state.live_release(&app.name).and_then(|release| release.main_process());
    let reachable = set_aside_of(state, app).filter(|(host, _)| state.host_is(host, HostState::Up));
    let mut copies = Vec::from_iter(reachable.filter(|(_, copy)| adoption.takes(copy)));
    copies.sort_by_key(|(_, copy)| {
        let process = last_process(app, copy);
        Reverse((adoption.is_preferred(copy), process.is_some(), process == main, copy.at))
    });
    copies
}

/// The process type whose last servo the copy is of.
fn last_process<'a>(app: &'a App, copy: &SetAside) -> Option<&'a ProcessName> {
    app.files.last.iter().find(|(_, (servo, _))| *servo == copy.servo).map(|(process, _)| process)
}

/// Where the files of an adoption go, once it has its volumes. A file only enters the volume that has its own path.
pub fn moves(state: &State, app: &App, adoption: &Adoption) -> Vec<Move> {
    let row = state.volumes_of(state.data_owner(&app.name));
    let Some((row, live)) = row.zip(state.live_release(&app.name)) else { return Vec::new() };
    let mounted = live.settings.volumes.iter();
    let folders = BTreeMap::from_iter(mounted.filter_map(|(name, volume)| Some((&*volume.path, row.folder(name)?))));
    let mut moves = Vec::new();
    for (_, copy) in taken(state, app, adoption).into_iter().filter(|(host, _)| **host == row.host) {
        let wins = adoption.is_preferred(copy);
        let places = Vec::from_iter(copy.kept.iter().filter(|place| !is_disposable(app, place)));
        let has_it_inside = |volume: &&str| places.iter().any(|place| Path::new(volume).starts_with(&place.path));
        let inner = folders.keys().copied().filter(|volume| *volume != Written::LOOSE_FILES).filter(has_it_inside);
        let paths = BTreeSet::from_iter(places.iter().map(|place| &*place.path).chain(inner));
        // What is inside a folder comes before that folder.
        for path in paths.into_iter().rev() {
            let around = folders.iter().rfind(|(volume, _)| Path::new(path).starts_with(volume));
            let (root, folder) = match (around, folders.get(Written::LOOSE_FILES)) {
                (Some((root, folder)), _) => (*root, folder),
                (None, Some(folder)) => ("/", folder),
                (None, None) => continue,
            };
            let (copy, path, folder, root) = (copy.folder.clone(), path.to_owned(), folder.clone(), root.to_owned());
            moves.push(Move { copy, path, folder, root, wins });
        }
    }
    moves
}

impl State {
    /// The adoption with its host filled in, or why it is not possible now.
    pub(crate) fn checked_adoption(&self, owner: &AppName, wanted: &Adoption) -> Result<Adoption, Rejected> {
        if self.feature_level() < ADOPTION {
            return Err(Rejected::conflict(level::refusal("adopting files", ADOPTION)));
        }
        let (app, name) = (self.app_or_reject(&wanted.app)?, &wanted.app);
        let live = self.live_release(name).ok_or_else(|| nothing_live(name))?;
        if self.data_owner(name) != owner || live.settings.service.is_some() {
            return Err(Rejected::invalid(format!(
                "{name} has no files to adopt: a service keeps its data in a volume"
            )));
        }
        let is_midway = app.deployment.and_then(|id| self.deployment(id)).is_some_and(|row| has_servos(self, row));
        if is_midway || self.holds_apps() {
            return Err(Rejected::conflict(format!("{name} is being deployed; try again after that")));
        }
        if sites_of(&app, live.processes.keys()).len() > 1 {
            return Err(Rejected::conflict(format!(
                "{name} is to run in several sites, and a volume is on one host; change that with `pontoon scale`"
            )));
        }
        if let Some(prefer) = &wanted.prefer {
            let mut reachable = set_aside_of(self, &app).filter(|(host, _)| self.host_is(host, HostState::Up));
            reachable.find(|(_, copy)| copy.name() == prefer).ok_or_else(|| {
                Rejected::not_found(format!(
                    "{name} has no copy {prefer:.100} on a host that is up; `pontoon volume show --app {name}` lists them"
                ))
            })?;
            self.check_not_held(owner)?;
        }
        let takes_undecided = wanted.takes_undecided || !is_automatic(self, &app);
        Ok(Adoption { to: Some(self.host_for_adoption(owner, &app)?), takes_undecided, ..wanted.clone() })
    }

    /// That of its volumes, or else the one that has its data if the whole app can stay there. A drained host will do:
    /// volumes leave it with a shorter pause than files can.
    fn host_for_adoption(&self, owner: &AppName, app: &App) -> Result<HostName, Rejected> {
        if let Some(row) = self.volumes_of(owner) {
            let host = self.host(&row.host).filter(|host| can_be_asked(host) && self.would_start_on(app, host));
            return host.map(|host| host.name.clone()).ok_or_else(|| {
                let host = &row.host;
                Rejected::conflict(format!(
                    "its volumes are on {host}, which takes no new servos; see `pontoon status`"
                ))
            });
        }
        let main = self.live_release(&app.name).and_then(|release| release.main_process());
        let of_group = self.group_of(&app.name).and_then(|(_, group)| group.host.as_ref());
        let of_main = keepers(self, &app.name).find(|servo| Some(&servo.process) == main).map(|servo| &servo.host);
        let of_others = keepers(self, &app.name).map(|servo| &servo.host);
        let of_copies = set_aside_of(self, app).map(|(host, _)| host);
        let near = of_group.into_iter().chain(of_main).chain(of_others).chain(of_copies);
        let mut near = near.filter_map(|host| self.host(host));
        if let Some(host) = near.find(|host| self.can_stay_on(owner, app, host)) {
            return Ok(host.name.clone());
        }
        let others = volumes::hosts_for(self, owner, volumes::total_memory(self, owner), None, None)?;
        let fitting = others.into_iter().filter(|host| can_be_asked(host) && self.would_start_on(app, host));
        let best = fitting.max_by_key(|host| placement::free(self, host));
        best.map(|host| host.name.clone()).ok_or_else(|| {
            Rejected::conflict(format!("no host can hold a volume for {}; upgrade one, and run it as root", app.name))
        })
    }

    fn can_stay_on(&self, owner: &AppName, app: &App, host: &Host) -> bool {
        let servos = self.apps_of_owner(owner).into_iter().flat_map(|app| keepers(self, app));
        let own: MemoryBytes = servos.filter(|servo| servo.host == host.name).map(|servo| servo.size.memory).sum();
        let has_room = volumes::total_memory(self, owner) <= own + placement::free(self, host);
        has_room && can_be_asked(host) && !placement::is_rented(self, host) && self.would_start_on(app, host)
    }

    /// Apart from memory, and from a drain.
    fn would_start_on(&self, app: &App, host: &Host) -> bool {
        let Some(release) = self.live_release(&app.name) else { return false };
        let mut undrained = host.clone();
        undrained.facts.drained_since = None;
        release.processes.keys().all(|process| {
            let (count, size) = (app.scale_of(process).count, Size { memory: MemoryBytes(0), ..Size::default() });
            let runs_on = RunsOn::Moved(release);
            let want = Want { app: &app.name, process, deployment: DeploymentId(0), size, site: None, runs_on };
            let is_in_site = count.in_site.iter().all(|(site, count)| *count == 0 || *site == host.site);
            is_in_site && matches!(placement::refusal(self, &undrained, &want), None | Some(Refusal::Full { .. }))
        })
    }

    /// Stops the servos whose data counts.
    pub(crate) fn halt_for_adoption(&mut self, name: &AppName) {
        let Some(app) = self.app(name).cloned() else { return };
        let all = self.servos_of(name).filter(|servo| self.keeps_files_for(servo).is_some());
        let servos = Vec::from_iter(all.map(|servo| Servo::clone(servo)));
        let stops = |id| Some(id) == app.deployment || servos.iter().any(|servo| servo.deployment == id);
        let reason = "the app keeps the files that it writes in volumes now, which a canary would not have; deploy it \
                      without one";
        self.end_side_releases(name, reason, |beside| beside.share > 0 || beside.deployment().is_some_and(stops));
        for servo in &servos {
            if self.is_live(servo) && wants_one(&app, &servo.process) {
                self.note_last_servo(servo);
            }
            self.drain_servo(servo.id, servo.version);
        }
        self.change_files(name, |files| files.is_restarting |= !servos.is_empty());
    }

    pub(crate) fn note_found(&mut self, adoption: &Adoption, hosts: &BTreeMap<HostName, WrittenOnHost>) {
        if let Some(app) = self.app(&adoption.app).cloned() {
            self.note_copies(&app, hosts, adoption.prefer.is_some());
        }
    }

    /// Gives the app a volume for each place in the copies that is in none yet.
    pub(crate) fn add_adopted_volumes(&mut self, adoption: &Adoption) -> Result<(), Rejected> {
        let (app, name) = (self.app_or_reject(&adoption.app)?, &adoption.app);
        let owner = self.data_owner(name).clone();
        let to = adoption.to.as_ref().filter(|to| self.volumes_of(&owner).is_none_or(|row| row.host == **to));
        let to = to.ok_or_else(|| Rejected::conflict(format!("{name} has got volumes on another host; try again")))?;
        if !is_stopped(self, adoption) {
            return Err(Rejected::conflict(format!("servos of {name} are still running")));
        }
        let copies = taken(self, &app, adoption).into_iter().filter(|(host, _)| *host == to);
        let places = copies.flat_map(|(_, copy)| &copy.kept).filter(|place| !is_disposable(&app, place));
        let places = Vec::from_iter(places.cloned());
        if places.is_empty() {
            return Ok(());
        }
        self.mount_places(&app, &places, to)?;
        if let Some(project) = self.group_named(&owner).map(|project| project.name.clone()) {
            self.move_group(&project, to);
        }
        Ok(())
    }

    /// `hosts` is what they have left. A waiting deployment has no servos to replace any more.
    pub(crate) fn finish_adoption(&mut self, adoption: &Adoption, hosts: &BTreeMap<HostName, WrittenOnHost>) {
        let Some(app) = self.app(&adoption.app).cloned() else { return };
        let (owner, at) = (self.data_owner(&app.name).clone(), self.header.time);
        let filled = BTreeSet::from_iter(moves(self, &app, adoption).into_iter().map(|one| one.folder));
        if let Some(row) = self.volumes_of(&owner).cloned() {
            let mut changed = pontoon_model::VolumesRow::clone(&row);
            for (name, volume) in &mut changed.volumes {
                if row.folder(name).is_some_and(|folder| filled.contains(&folder)) {
                    (volume.has_files, volume.filled_at) = (true, Some(at));
                }
            }
            self.put_volumes(&owner, Some(changed));
        }
        self.note_found(adoption, hosts);
        self.keep_single(&app.name);
        let check = FileCheck { deployment: app.deployment, at, has_data: false };
        self.change_files(&app.name, |files| files.check = Some(check));
        let is_halted = self.volume_task(&owner).is_some_and(|task| task.halted);
        let waiting = app.deployment.and_then(|id| self.deployment(id)).filter(|row| row.phase == Phase::Starting);
        if let Some(row) = waiting.filter(|_| is_halted).cloned() {
            self.put_deployment(Deployment { phase: Phase::Mixed, started_at: at, ..Deployment::clone(&row) });
        }
        // A cluster that is restored from an older backup would not know the volumes. Fails if there is no target.
        let _ = self.ask_backup();
        self.end_volume_task(&owner, None);
    }
}
