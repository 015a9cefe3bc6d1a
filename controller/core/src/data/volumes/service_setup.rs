//! What the backups of a service record about it, so that it can be created again after the trash has forgotten it.

use pontoon_model::{AppName, Runtime, ServiceSettings, ServiceSetup, Size};

use crate::data::volume_replica;
use crate::state::State;

impl State {
    /// `None` unless it is a live service, and the feature level can store this.
    pub fn service_setup(&self, name: &AppName) -> Option<ServiceSetup> {
        if self.predates_rules() {
            return None;
        }
        let (app, settings) = (self.app(name)?, &self.live_release(name)?.settings);
        let Size { memory, cpu } = super::loader_size(self, name);
        let variables = app.env.keys().filter(|key| !ServiceSettings::CREDENTIALS.contains(&key.as_str()));
        Some(ServiceSetup {
            kind: settings.service.as_ref()?.kind.clone(),
            packages: settings.runtime.iter().flat_map(Runtime::packages).map(str::to_owned).collect(),
            memory,
            cpu,
            has_replicas: self.replication_of(name).is_some_and(|row| !row.is_default)
                || volume_replica::declared(self, name).is_some(),
            variables: variables.cloned().collect(),
        })
    }

    /// For a service that is being destroyed. The WAL after a backup may need an extension that was added later.
    pub(super) fn record_last_setup(&mut self, name: &AppName) {
        let Some((app, setup)) = self.app(name).cloned().zip(self.service_setup(name)) else { return };
        self.change_copies(name, |copies| {
            for snapshot in copies.snapshots.iter_mut().filter(|snapshot| snapshot.at > app.created_at) {
                snapshot.service = Some(setup.clone());
            }
        });
    }
}
