//! Before level 5, a failed deployment had no record of the settings that were changed for it.

use pontoon_model::{App, Deployment, ReleaseReason};

use crate::apps::undo::{ENV_RESTORED, SIZE_RESTORED};
use crate::state::State;

impl State {
    /// Goes back to the variables and sizes of the live servos.
    pub(crate) fn guess_undo(&mut self, failed: &Deployment) -> Vec<&'static str> {
        let restored = [(self.undo_env(failed), ENV_RESTORED), (self.undo_size(failed), SIZE_RESTORED)];
        restored.into_iter().filter(|(changed, _)| *changed).map(|(_, what)| what).collect()
    }

    /// Reverts a change of the environment whose deployment failed, so that the next deploy does not fail for the same reason.
    fn undo_env(&mut self, failed: &Deployment) -> bool {
        let Some(app) = self.apps.get(&failed.app).cloned() else { return false };
        let Some(release) = self.release(&failed.app, failed.release) else { return false };
        let made_for_env = matches!(release.reason, ReleaseReason::Env { .. } | ReleaseReason::Rollback { .. });
        let live = app.live.and_then(|live| self.release(&app.name, live.release));
        match live {
            // Only if the environment is still that of the failed release: a later change stays.
            Some(live) if made_for_env && app.env == release.env && app.env != live.env => {
                let env = live.env.clone();
                self.put_app(App { env, ..App::clone(&app) });
                true
            }
            _ => false,
        }
    }

    /// Reverts a change of the size whose deployment failed, so that later servos do not get it.
    fn undo_size(&mut self, failed: &Deployment) -> bool {
        let Some(app) = self.apps.get(&failed.app).cloned() else { return false };
        let Some(live) = app.live.filter(|live| live.release == failed.release) else { return false };
        let mut undone = App::clone(&app);
        for servo in self.servos_of(&app.name).filter(|servo| servo.deployment == live.deployment) {
            if let Some(scale) = undone.scale.get_mut(&servo.process).filter(|_| servo.one_off.is_none()) {
                scale.size = servo.size;
            }
        }
        let changed = undone != *app;
        if changed {
            self.put_app(undone);
        }
        changed
    }
}
