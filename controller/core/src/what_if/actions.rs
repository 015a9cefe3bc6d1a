//! Whether an action that is about to be offered would be accepted.

use pontoon_model::{Action, Adoption, VolumeAction};

use crate::level;
use crate::state::State;

impl State {
    /// For tasks on volumes, which depend on hosts and on other tasks. Whoever words another action has checked it.
    pub fn would_accept(&self, action: &Action) -> bool {
        let (owner, task) = match action {
            Action::Adopt { .. } if self.feature_level() < level::ADOPTION => return false,
            Action::Adopt { app, prefer } => {
                let adoption = Adoption { app: app.clone(), to: None, takes_undecided: true, prefer: prefer.clone() };
                (self.data_owner(app), VolumeAction::Adopt(adoption))
            }
            _ if let Some((app, task)) = action.volume_task() => (self.data_owner(app), task),
            _ => return true,
        };
        self.check_task_is_free(owner, &task).is_ok() && self.checked_action(owner, &task).is_ok()
    }
}
