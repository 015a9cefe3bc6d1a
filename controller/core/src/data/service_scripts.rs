//! Built-in databases get the fixes of their scripts in the maintenance window.

use std::time::Duration;

use pontoon_model::operations::{Author, Kind};
use pontoon_model::{AppName, ServiceSettings, Timestamp};

use crate::level::SAFE_DEFAULTS;
use crate::state::State;

/// An update that has failed is tried again in the next week's window.
const REST: Duration = Duration::from_hours(6 * 24);

impl State {
    /// The services to update now, one at a time. Some may run a source of their own, which the state does not know.
    pub fn outdated_services(&self, now: Timestamp) -> impl Iterator<Item = &AppName> {
        let may_begin = self.feature_level() >= SAFE_DEFAULTS && self.is_quiet() && !self.holds_apps();
        let is_outdated = |service: &ServiceSettings| service.revision < Some(ServiceSettings::REVISION);
        let was_tried = move |name: &AppName| {
            let mut own = self.operations().filter(|one| one.plan.app.as_ref() == Some(name));
            own.any(|one| {
                (one.plan.kind, &one.plan.author) == (Kind::UpdateService, &Author::Cluster)
                    && now.since(one.started_at) < REST
            })
        };
        let outdated = self.apps().filter(move |app| may_begin && self.service(&app.name).is_some_and(is_outdated));
        // A standby follows its primary, and a stopped service stays as it is.
        let primaries = outdated.filter(|app| self.primary_of(&app.name).is_none());
        let running = primaries.filter(|app| self.is_well(app) && self.running_server_of(&app.name).is_some());
        running.map(|app| &app.name).filter(move |name| !was_tried(name))
    }
}
