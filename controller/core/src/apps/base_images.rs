//! Moves apps to renewed base images, and back. The release stays the same, so `pontoon rollback` still leads to the previous code.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{
    App, AppName, BaseImages, Deployment, DeploymentId, Maintenance, Phase, ReleaseNumber, ServoId, Timestamp,
};

use super::commands::{RenewBaseImage, SetMaintenance};
use super::lifecycle::nothing_live;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Hosts renew their images on different days. A little less than a week, so that an app can use each week's window.
const REST: Duration = Duration::from_hours(6 * 24);

impl State {
    pub fn maintenance(&self) -> &Maintenance {
        &self.header.maintenance
    }

    pub(crate) fn set_maintenance(&mut self, command: &SetMaintenance) -> Outcome {
        self.header.maintenance = command.maintenance.clone();
        Ok(Reply::Done)
    }

    /// The app to move now, given the servos whose base image was `replaced`. Apps take turns, and wait for all other work.
    pub fn next_base_image_move(
        &self,
        replaced: &BTreeSet<ServoId>,
        is_window_open: bool,
        now: Timestamp,
    ) -> Option<&AppName> {
        if !self.is_quiet() || self.maintenance().schedule.is_none() {
            return None;
        }
        let outdated = replaced.iter().filter_map(|id| self.servo(*id)).filter(|servo| self.is_live(servo));
        let apps: BTreeSet<_> = outdated.filter(|servo| servo.one_off.is_none()).map(|servo| &servo.app).collect();
        apps.into_iter().find(|name| {
            self.app(name).is_some_and(|app| self.is_well(app) && (is_window_open || !self.needs_window(app)))
                && self.last_base_image_move(name).is_none_or(|last| now.since(last.started_at) >= REST)
        })
    }

    /// Whether no deployment and no operation is in progress.
    pub(crate) fn is_quiet(&self) -> bool {
        self.apps().all(|app| app.deployment.is_none()) && self.running_operations().next().is_none()
    }

    pub fn last_base_image_move(&self, app: &AppName) -> Option<&Arc<Deployment>> {
        self.deployments().rfind(|row| row.app == *app && matches!(row.base_images, BaseImages::Renewed { .. }))
    }

    /// Whether nothing speaks against a restart. An app that is in trouble may not come back.
    pub(crate) fn is_well(&self, app: &App) -> bool {
        let live = app.live.and_then(|live| self.deployment(live.deployment));
        let mut servos = self.servos_of(&app.name).filter(|servo| servo.one_off.is_none());
        live.is_some_and(|row| matches!(row.phase, Phase::Done { .. }))
            && servos.all(|servo| self.is_ready(servo) && self.host_is(&servo.host, pontoon_model::HostState::Up))
            && self.volume_task(self.data_owner(&app.name)).is_none()
    }

    /// Whether its restart may be noticed. Members take turns, and whoever has asked for them expects switchovers.
    fn needs_window(&self, app: &App) -> bool {
        if let Some(service) = self.replicated(&app.name) {
            return service.members.len() < 2 || service.is_default;
        }
        self.live_release(&app.name).is_none_or(|release| {
            let has_one_servo = release.main_process().is_none_or(|process| app.scale_of(process).count.total() < 2);
            has_one_servo || !release.settings.volumes.is_empty()
        })
    }

    pub(crate) fn renew_base_image(&mut self, RenewBaseImage { app: name }: &RenewBaseImage) -> Outcome {
        let app = self.app_or_reject(name)?;
        let live = app.live.and_then(|live| self.deployment(live.deployment)).ok_or_else(|| nothing_live(name))?;
        // It would cancel that deployment, or end its watch.
        if app.deployment.is_some() || matches!(live.phase, Phase::Watched { .. }) {
            return Err(Rejected::conflict(format!("{name} is being deployed")));
        }
        let (release, instead_of) = (live.release, live.base_image_of());
        Ok(Reply::Deployment(self.restart_on(name, release, BaseImages::Renewed { instead_of })))
    }

    pub(crate) fn restart_on(
        &mut self,
        app: &AppName,
        release: ReleaseNumber,
        base_images: BaseImages,
    ) -> DeploymentId {
        let id = self.begin_deployment(app, release, Phase::Starting);
        if let Some(row) = self.deployment(id).cloned() {
            self.put_deployment(Deployment { base_images, ..Deployment::clone(&row) });
        }
        id
    }
}
