//! What the containers of a project may connect to.

use pontoon_model::{AddressRange, App, AppName, HostName, Phase, ProjectName};

use super::commands::SetProjectNetwork;
use crate::level::{self, SAFE_DEFAULTS};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn set_project_network(
        &mut self,
        SetProjectNetwork { project: name, allowed }: &SetProjectNetwork,
    ) -> Outcome {
        let is_default = *name == ProjectName::of_other_apps();
        if is_default && self.feature_level() < SAFE_DEFAULTS {
            return Err(Rejected::invalid(level::refusal("closing the network of default", SAFE_DEFAULTS)));
        }
        if !is_default {
            self.project_or_reject(name)?;
        }
        let was_open = self.network_of(name).is_none();
        if allowed.len() > AddressRange::MOST {
            return Err(Rejected::invalid(format!(
                "a project may reach {} destinations; allow whole networks",
                AddressRange::MOST
            )));
        }
        let apps = Vec::from_iter(self.apps_in(name).map(|app| app.name.clone()));
        // A group has had a network of its own all along.
        let moving = Vec::from_iter(apps.iter().filter(|app| was_open && self.group_of(app).is_none()));
        self.restart_all(&moving)?;
        match is_default {
            true => self.header.default_network = Some(allowed.clone()),
            false => self.change_project(name, |project| project.network = Some(allowed.clone())),
        }
        let servos = apps.iter().flat_map(|app| self.servos_of(app));
        for host in Vec::<HostName>::from_iter(servos.map(|servo| servo.host.clone())) {
            self.touch_assignment(&host);
        }
        Ok(Reply::Done)
    }

    /// Replaces the servos of those apps that are live, for a setting that only new containers get. Changes nothing if it fails.
    pub(super) fn restart_all(&mut self, apps: &[&AppName]) -> Result<(), Rejected> {
        let rows = Vec::from_iter(apps.iter().filter_map(|name| self.app(name)).cloned());
        rows.iter().try_for_each(|app| self.check_not_deploying(app))?;
        for app in rows {
            if let Some(live) = app.live {
                self.begin_deployment(&app.name, live.release, Phase::Starting);
            }
        }
        Ok(())
    }

    /// A restart would take the place of a deployment that has not gone live.
    pub(crate) fn check_not_deploying(&self, app: &App) -> Result<(), Rejected> {
        match app.deployment.and_then(|id| self.deployment(id)).filter(|row| row.phase.switched().is_none()) {
            None => Ok(()),
            Some(_) => {
                Err(Rejected::conflict(format!("{} is being deployed; try again when that has ended", app.name)))
            }
        }
    }
}
