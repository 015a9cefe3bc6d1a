//! The quota of a project. `apps::limits` counts what it runs.

use super::commands::{NoteDiskUse, SetQuota};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn set_quota(&mut self, SetQuota { project: name, quota }: &SetQuota) -> Result<(), Rejected> {
        self.check_project_exists(name)?;
        self.ensure_project(name)?;
        if quota.memory.is_some() && !self.predates_walls() {
            // Only new containers get the limit.
            let is_unlimited = |app: &&pontoon_model::AppName| {
                let live = self.live_release(app).filter(|_| self.memory_quota_of(app).is_none());
                live.is_some_and(|release| release.settings.container.has_no_memory_limit)
            };
            let unlimited = Vec::from_iter(self.apps_in(name).map(|app| &app.name).filter(is_unlimited).cloned());
            self.restart_all(&Vec::from_iter(&unlimited))?;
        }
        self.change_project(name, |project| {
            (project.quota, project.disk_used) = (*quota, project.disk_used.filter(|_| quota.disk.is_some()));
        });
        Ok(())
    }

    pub(crate) fn note_disk_use(&mut self, NoteDiskUse { project, used }: &NoteDiskUse) -> Outcome {
        self.change_project(project, |project| project.disk_used = project.quota.disk.map(|_| *used));
        Ok(Reply::Done)
    }
}
