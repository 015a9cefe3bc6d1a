//! What containers write: the requests of users, migrations and imports.

use std::collections::BTreeSet;

use pontoon_model::operations::Step;
use pontoon_model::*;

use super::Cluster;
use super::disks::{Migration, Store, Write, folders};
use super::programs::number_of;
use crate::oracles;

impl Cluster {
    /// Each app that users reach writes to its volumes, and to those of the apps that it has links to.
    pub(super) fn serve_users(&mut self) {
        let web = ProcessName::web();
        let is_routed = |id| self.state.servo(id).is_some_and(|servo| self.state.is_routed(servo));
        let reached = self.containers().filter(|(_, spec)| spec.process == web && is_routed(spec.id));
        for app in BTreeSet::from_iter(reached.map(|(_, spec)| spec.app.clone())) {
            let linked = self.state.links_of(&app).map(|(_, link)| &link.app);
            for target in BTreeSet::from_iter(linked.chain([&app]).cloned()) {
                self.write(&app, &target, None);
            }
        }
    }

    pub(super) fn run_one_off(&mut self, servo: &Servo, spec: &ServoSpec) {
        let (state, app) = (self.state.clone(), &servo.app);
        if servo.process == ProcessName::release() {
            let (program, placed_at) = (number_of(spec.bundle), servo.created_at);
            let was_live = state.live_release(app).is_some_and(|live| live.bundle == spec.bundle);
            let migration = Migration { app: self.records.identities.apps[app], program, placed_at, was_live };
            for (_, link) in state.links_of(app).filter(|(_, link)| link.variable.is_some() && !link.read_only) {
                self.write(app, &link.app, Some(migration));
            }
        }
        let replaces_data = state.running_operations().any(|operation| {
            matches!(operation.current(), Some(Step::Import { replace: true, .. }))
                && operation.current_begun().is_some_and(|begun| begun.servo == Some(servo.id))
        });
        if let Some(VolumeMount { folder, .. }) = spec.volumes.get("/new") {
            self.store(app, Store::Folder(servo.host.clone(), folder.clone()));
        } else if replaces_data && self.server(app).is_some() {
            self.archive(app);
            for folder in folders(&state, app).into_values() {
                let replaced = std::mem::take(self.store(app, folder));
                oracles::check_imported_over(self, app, &replaced);
            }
        }
    }

    /// The container that takes the app's connections.
    pub(super) fn server(&self, app: &AppName) -> Option<(&HostName, &ServoSpec)> {
        let servo = self.state.server_of(app)?;
        self.containers().find(|(_, spec)| spec.id == servo.id)
    }

    fn write(&mut self, by: &AppName, app: &AppName, migration: Option<Migration>) {
        let members = self.state.replicated(app).cloned();
        if self.state.primary_of(app).is_some() || members.as_ref().is_some_and(|row| !self.can_commit(row)) {
            return;
        }
        let Some((host, spec)) = self.server(app) else { return };
        let (host, owner) = (host.clone(), spec.data_owner().clone());
        for VolumeMount { folder, .. } in spec.volumes.clone().into_values() {
            let (token, volume) = (self.disks.writes.len(), folder.split(['/', '.']).nth(1).unwrap().to_owned());
            let Some(awaited) = self.awaited_folders(&host, &owner, &volume) else { return };
            self.disks.writes.push(Write { at: self.now, by: by.clone(), volume, migration });
            for store in awaited.into_iter().chain([Store::Folder(host.clone(), folder)]) {
                self.store(&owner, store).insert(token);
            }
        }
        if let Some(row) = members {
            self.replicate(&row);
        }
    }
}
