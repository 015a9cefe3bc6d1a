//! Whether an action that is about to be offered would be accepted.

use pontoon_model::{Action, Adoption, HostState, SettingOrigin, VolumeAction};

use crate::level;
use crate::state::State;

impl State {
    /// Where to change the setting of an action instead, if the action could not do that.
    pub fn source_of_setting(&self, action: &Action) -> Option<&'static str> {
        let Action::SetSetting { app, key, .. } = action else { return None };
        if self.check_takes_settings(self.app(app)?).is_err() {
            return Some("the file that defines the app");
        }
        let failed = self.failed_deploy(app).map(|build| &build.settings);
        let used = failed.or_else(|| Some(&self.live_release(app)?.settings))?.effective.get(key)?;
        (used.origin == SettingOrigin::Manifest).then_some("the app's pontoon.toml")
    }

    /// For settings, and for tasks on volumes. Whoever words another action has checked it.
    pub fn would_accept(&self, action: &Action) -> bool {
        let (owner, task) = match action {
            Action::Adopt { .. } if self.feature_level() < level::ADOPTION => return false,
            Action::Adopt { app, prefer } => {
                let adoption = Adoption { app: app.clone(), to: None, takes_undecided: true, prefer: prefer.clone() };
                (self.data_owner(app), VolumeAction::Adopt(adoption))
            }
            // Its restart could not end.
            Action::Protect { app, .. } if let Some(row) = self.volumes_of(self.data_owner(app)) => {
                return !self.host_is(&row.host, HostState::Lost) || self.replicated(app).is_some();
            }
            _ if let Some((app, task)) = action.volume_task() => (self.data_owner(app), task),
            _ => return self.source_of_setting(action).is_none(),
        };
        self.check_task_is_free(owner, &task).is_ok() && self.checked_action(owner, &task).is_ok()
    }
}
