//! Files outside volumes: what containers have, the copies of removed ones, and the leader's work on both.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_core::command::*;
use pontoon_core::data::adoption;
use pontoon_core::level;
use pontoon_model::*;

use super::Cluster;
use super::disks::{Store, Tokens, Write};
use super::volume_tasks::Attempt;
use crate::oracles;

/// Each with whether it is loose.
pub const PLACES: [(&str, bool); 2] = [("/app/uploads", false), ("/app/a.db", true)];

type Files = BTreeMap<(&'static str, bool), Tokens>;
type Listings = BTreeMap<HostName, WrittenOnHost>;

#[derive(Clone, Default)]
pub struct Outside {
    in_servos: BTreeMap<ServoId, Files>,
    /// By host and folder.
    pub copies: BTreeMap<(HostName, String), (SetAside, Files)>,
}

fn places(files: &Files, disposable: &[String]) -> Vec<Written> {
    let place = |&(path, is_loose): &(&str, bool)| Written { path: path.into(), is_loose, ..Written::default() };
    files.keys().map(place).filter(|place| !disposable.contains(&place.path)).collect()
}

impl Cluster {
    pub fn write_outside(&mut self, spec: &ServoSpec, place: (&'static str, bool)) {
        self.outside.in_servos.entry(spec.id).or_default().entry(place).or_default().insert(self.disks.writes.len());
        self.disks.writes.push(Write { at: self.now, by: spec.app.clone(), volume: String::new(), migration: None });
    }

    /// Before its container is removed.
    pub(super) fn set_aside(&mut self, host: &HostName, spec: &ServoSpec) {
        let Some((mut files, app)) = self.outside.in_servos.remove(&spec.id).zip(spec.keeps_files_for) else { return };
        files.retain(|(path, _), _| !spec.disposable.iter().any(|disposable| disposable == path));
        let (folder, servo, release) = (format!("{}/{}", SetAside::PARENT, spec.id), spec.id, Some(spec.release));
        let record = SetAside { folder: folder.clone(), app, servo, release, at: self.now, ..SetAside::default() };
        if !files.is_empty() {
            self.outside.copies.insert((host.clone(), folder), (record, files));
        }
    }

    /// Hosts without power are missing.
    fn ask(&self, app: &App, hosts: impl IntoIterator<Item = HostName>) -> Listings {
        let disposable = Vec::from_iter(adoption::disposable(app).map(str::to_owned));
        let list = |host: &HostName| {
            let servos = self.state.servos_of(&app.name).filter(|servo| servo.host == *host);
            let in_servos = servos
                .filter_map(|servo| Some((servo.id, places(self.outside.in_servos.get(&servo.id)?, &disposable))));
            let copies = self.outside.copies.iter().filter(|((on, _), (copy, _))| on == host && copy.app == app.id);
            WrittenOnHost {
                in_servos: in_servos.filter(|(_, places)| !places.is_empty()).collect(),
                set_aside: copies
                    .map(|(_, (copy, files))| SetAside { kept: places(files, &[]), ..copy.clone() })
                    .collect(),
            }
        };
        hosts
            .into_iter()
            .filter(|host| self.agents.contains_key(host))
            .map(|host| (host.clone(), list(&host)))
            .collect()
    }

    fn note(&mut self, app: &App, hosts: impl IntoIterator<Item = HostName>, is_check: bool) {
        let (hosts, deployment) = (self.ask(app, hosts), app.deployment);
        self.apply_routine(NoteWrittenFiles { app: app.name.clone(), id: app.id, is_check, deployment, hosts });
    }

    pub(super) fn run_checks(&mut self) {
        let state = self.state.clone();
        for (app, hosts) in adoption::due_checks(&state, self.now) {
            self.note(app, hosts, true);
        }
    }

    /// What the leader does about the reports of hosts.
    pub(super) fn note_new_copies(&mut self) {
        let state = self.state.clone();
        for ((host, _), (copy, _)) in self.outside.copies.clone() {
            let app = state.apps().find(|app| app.id == copy.app && state.adoption_of(&app.name).is_none());
            let is_new = state.feature_level() >= level::ADOPTION && !adoption::is_known(&state, &host, &copy);
            if let Some(app) = app.filter(|_| is_new && self.agents.contains_key(&host)) {
                self.note(app, [host], false);
            }
        }
    }

    /// In the order of `controller/server/src/data/volumes/adoption/attempt.rs`.
    pub(super) fn adopt(&mut self, owner: &AppName, task: &VolumeTask, adoption: &Adoption) -> Option<()> {
        let is_halting = matches!(self.leader.attempts[&task.id], Attempt::Halting { .. });
        if is_halting && !adoption::is_stopped(&self.state, adoption) {
            return Some(());
        }
        let (app, to) = (self.state.app(&adoption.app)?.clone(), adoption.to.clone()?);
        let hosts = adoption::hosts_to_ask(&self.state, &app, adoption);
        let found = self.ask(&app, hosts.clone());
        if found.len() < hosts.len() || std::mem::take(&mut self.fails_next_task) {
            return None;
        }
        self.step(owner, TaskStep::Found(found.clone()))?;
        let taken = adoption::taken(&self.state, &app, adoption).into_iter();
        let taken = BTreeSet::from_iter(taken.map(|(host, copy)| (host.clone(), copy.folder.clone())));
        if !is_halting && taken.is_empty() && found.values().all(|host| host.in_servos.is_empty()) {
            return self.step(owner, TaskStep::Adopted(found));
        }
        if !is_halting {
            self.leader.attempts.insert(task.id, Attempt::Halting { since: self.now, volumes: [].into() });
            return self.step(owner, TaskStep::Halt);
        }
        for key in taken {
            let copy = self.outside.copies.remove(&key)?;
            self.outside.copies.insert((to.clone(), key.1), copy);
        }
        self.step(owner, TaskStep::Found(self.ask(&app, hosts)))?;
        self.step(owner, TaskStep::AddVolumes)?;
        let app = self.state.app(&adoption.app)?.clone();
        for one in adoption::moves(&self.state, &app, adoption) {
            self.merge(owner, &app, &to, &one);
        }
        self.step(owner, TaskStep::Adopted(self.ask(&app, [to])))
    }

    fn merge(&mut self, owner: &AppName, app: &App, host: &HostName, one: &Move) {
        oracles::check_move(self, app, one);
        let key = (host.clone(), one.copy.clone());
        let Some((_, files)) = self.outside.copies.get_mut(&key) else { return };
        let tokens = Tokens::unions(files.extract_if(.., |(path, _), _| *path == one.path).map(|(_, tokens)| tokens));
        if files.is_empty() {
            self.outside.copies.remove(&key);
        }
        for token in &tokens {
            one.folder.split(['/', '.']).nth(1).unwrap().clone_into(&mut self.disks.writes[*token].volume);
        }
        self.store(owner, Store::Folder(host.clone(), one.folder.clone())).extend(tokens);
    }
}
