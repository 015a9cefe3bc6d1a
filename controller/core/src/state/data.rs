//! Volumes, their copies, links and services in the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_model::{
    AppName, Build, Copies, CopiesRow, Engine, HostState, Link, LinksRow, ProcessName, ReplicationRow, ServiceSettings,
    Servo, VolumeAction, VolumeTask, VolumesRow,
};

use super::State;
use super::groups::{has_volumes_on, is_left_behind};

impl State {
    /// The volumes of all apps.
    pub fn volumes(&self) -> impl Iterator<Item = &Arc<VolumesRow>> {
        self.volumes.values()
    }

    pub fn volumes_of(&self, app: &AppName) -> Option<&Arc<VolumesRow>> {
        self.volumes.get(app)
    }

    /// The servos that have mounted volumes of this app or group, or will.
    pub fn volume_users<'a>(&'a self, owner: &'a AppName) -> impl Iterator<Item = &'a Arc<Servo>> {
        let servos = self.apps_of_owner(owner).into_iter().flat_map(|app| self.servos_of(app));
        servos.filter(|servo| self.uses_volumes(servo))
    }

    /// Whether the servo is to be replaced on another host. It stays on a drained host until its volumes or its group's have moved.
    pub(crate) fn must_leave(&self, servo: &Servo) -> bool {
        let stays = || self.uses_volumes(servo) || has_volumes_on(self, &servo.app, &servo.host);
        is_left_behind(self, servo)
            || self.is_left(&servo.host) && (self.host_is(&servo.host, HostState::Lost) || !stays())
    }

    pub(crate) fn uses_volumes(&self, servo: &Servo) -> bool {
        !Self::is_loader(servo)
            && self.release(&servo.app, servo.release).is_some_and(|row| !row.settings.volumes.is_empty())
    }

    /// Whether the servo loads a dump. It never writes to the data that the app uses.
    pub fn is_loader(servo: &Servo) -> bool {
        servo.one_off.is_some() && servo.process == ProcessName::restore()
    }

    pub fn copies(&self) -> impl Iterator<Item = &Arc<CopiesRow>> {
        self.copies.values()
    }

    pub fn copies_of(&self, app: &AppName) -> Option<&Copies> {
        self.copies.get(app).map(|row| &row.copies)
    }

    pub fn volume_task(&self, app: &AppName) -> Option<&VolumeTask> {
        self.copies_of(app)?.task.as_ref()
    }

    /// The links of an app, with their names.
    pub fn links_of(&self, app: &AppName) -> impl Iterator<Item = (&String, &Link)> {
        self.links.get(app).into_iter().flat_map(|row| &row.links)
    }

    /// The links that lead to `target`, each with its app and name.
    pub fn links_to<'a>(&'a self, target: &'a AppName) -> impl Iterator<Item = (&'a AppName, &'a String, &'a Link)> {
        let all = self.links.values().flat_map(|row| row.links.iter().map(|(name, link)| (&row.app, name, link)));
        all.filter(move |(_, _, link)| link.app == *target)
    }

    /// The apps at both ends of all links.
    pub(crate) fn linked_apps(&self) -> impl Iterator<Item = &AppName> {
        self.links.values().flat_map(|row| row.links.values().map(|link| &link.app).chain([&row.app]))
    }

    /// What the members of a service run, if it has any.
    pub fn engine_of(&self, app: &AppName) -> Engine {
        let is_valkey = self.service(app).is_some_and(|service| service.kind == ServiceSettings::VALKEY);
        if is_valkey { Engine::Valkey } else { Engine::Postgres }
    }

    /// `None` if the app is not a service. Until it has a live release, its newest build decides.
    pub fn service(&self, app: &AppName) -> Option<&ServiceSettings> {
        if let Some(release) = self.live_release(app) {
            return release.settings.service.as_ref();
        }
        self.builds_of(app).max_by_key(|build| build.id)?.settings.service.as_ref()
    }

    /// The newest build of a source, as opposed to one for another architecture.
    pub fn newest_build(&self, app: &AppName) -> Option<&Arc<Build>> {
        self.builds_of(app).filter(|build| build.settings.rebuilds.is_none()).max_by_key(|build| build.id)
    }

    pub(crate) fn builds_of(&self, app: &AppName) -> impl Iterator<Item = &Arc<Build>> {
        let builds = self.unsettled.builds.iter().copied().chain(self.unsettled.ended_builds(app));
        builds.filter_map(|id| self.build(id)).filter(move |build| build.app == *app)
    }

    pub fn replications(&self) -> impl Iterator<Item = &Arc<ReplicationRow>> {
        self.replication.values()
    }

    /// `None` unless the service is to have three members.
    pub fn replication_of(&self, app: &AppName) -> Option<&Arc<ReplicationRow>> {
        self.replication.get(app)
    }

    /// Like [`State::replication_of`], once it has members. Until then its servo is placed and replaced like any other.
    pub fn replicated(&self, app: &AppName) -> Option<&Arc<ReplicationRow>> {
        self.replication_of(app).filter(|row| !row.members.is_empty())
    }

    /// The servo that runs a service, or its primary.
    pub fn server_of<'a>(&'a self, service: &'a AppName) -> Option<&'a Arc<Servo>> {
        if let Some(row) = self.replicated(service) {
            return self.servo(row.primary()?.servo?).filter(|servo| servo.desired.is_run());
        }
        let process = self.live_release(service)?.main_process()?;
        self.servos_of(service).find(|servo| servo.process == *process && servo.desired.is_run())
    }

    /// Like [`State::server_of`], if it has started and its host is not lost.
    pub fn running_server_of<'a>(&'a self, service: &'a AppName) -> Option<&'a Arc<Servo>> {
        self.server_of(service).filter(|servo| servo.status.is_up() && !self.host_is(&servo.host, HostState::Lost))
    }

    /// Whether a failover has replaced the service, and it has stayed stopped since. Forgotten with the task.
    pub fn is_former_primary(&self, service: &AppName) -> bool {
        let Some(app) = self.app(service).filter(|_| self.server_of(service).is_none()) else { return false };
        let mut ended = self.copies_of(service).into_iter().flat_map(|copies| &copies.ended);
        ended.any(|task| {
            matches!(task.action, VolumeAction::Failover { .. }) && task.error.is_none() && task.at >= app.created_at
        })
    }

    /// The service that `app` is the standby of.
    pub fn primary_of(&self, app: &AppName) -> Option<&AppName> {
        self.links_of(app).find(|(_, link)| link.standby).map(|(_, link)| &link.app)
    }

    pub fn standby_of<'a>(&'a self, service: &'a AppName) -> Option<&'a AppName> {
        self.links_to(service).find(|(_, _, link)| link.standby).map(|(app, ..)| app)
    }

    /// `None` removes the row.
    pub(crate) fn put_volumes(&mut self, app: &AppName, row: Option<VolumesRow>) {
        self.replace_volumes(app, row);
        self.touch_plan();
    }

    /// For a change that the planner need not look at.
    pub(crate) fn replace_volumes(&mut self, app: &AppName, row: Option<VolumesRow>) {
        self.with_mirror_orders(app, |state| match row {
            Some(row) => drop(state.volumes.insert(app.clone(), row.into())),
            None => drop(state.volumes.remove(app)),
        });
        self.end_outdated_stream(app);
    }

    pub(crate) fn put_replication(&mut self, row: ReplicationRow) {
        self.replication.insert(row.app.clone(), ReplicationRow { version: self.header.index, ..row }.into());
        self.touch_plan();
    }

    pub(crate) fn remove_replication(&mut self, app: &AppName) {
        self.replication.remove(app);
        self.touch_plan();
    }

    pub(crate) fn change_copies(&mut self, app: &AppName, change: impl FnOnce(&mut Copies)) {
        let mut copies = self.copies_of(app).cloned().unwrap_or_else(|| {
            // Pruned snapshots and files keep their numbers, which commands have printed.
            let pruned = self.with_trash().filter_map(|rows| rows.copies_of(app));
            Copies {
                snapshots_made: pruned.map(|copies| copies.snapshots_made).max().unwrap_or(0),
                ..Copies::default()
            }
        });
        change(&mut copies);
        let is_empty = copies.snapshots.is_empty()
            && copies.leftovers.is_empty()
            && copies.task.is_none()
            && copies.repositories.is_empty()
            && copies.replica.is_none()
            && copies.archive.histories.is_empty()
            && !self.remembers_adoption(app, &copies);
        self.with_mirror_orders(app, |state| match is_empty && !state.volumes.contains_key(app) {
            true => drop(state.copies.remove(app)),
            false => drop(state.copies.insert(app.clone(), CopiesRow { app: app.clone(), copies }.into())),
        });
        self.touch_plan();
    }

    /// Its operation and the next attempt need to know how it ended, also if the app has got no volume.
    fn remembers_adoption(&self, owner: &AppName, copies: &Copies) -> bool {
        let exists = self.apps.contains_key(owner) || self.group_named(owner).is_some();
        exists && copies.ended.iter().any(|task| matches!(task.action, VolumeAction::Adopt(_)))
    }

    pub(crate) fn edit_links(&mut self, app: &AppName, change: impl FnOnce(&mut BTreeMap<String, Link>)) {
        let mut links = self.links.get(app).map(|row| row.links.clone()).unwrap_or_default();
        change(&mut links);
        match links.is_empty() {
            true => self.links.remove(app),
            false => self.links.insert(app.clone(), LinksRow { app: app.clone(), links }.into()),
        };
        self.touch_plan();
    }
}
