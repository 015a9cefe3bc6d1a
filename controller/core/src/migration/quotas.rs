//! Before level 7, single commands checked quotas. Now a rule does that for all.

use pontoon_model::{AppName, Quota};

use crate::command::Command;
use crate::outcome::Outcome;
use crate::state::State;

impl State {
    pub(crate) fn with_former_quotas(
        &mut self,
        command: &Command,
        change: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome {
        let app = match command {
            Command::SetReplicated(command) => Some(&command.app),
            _ => may_grow(command).filter(|_| !self.predates_walls()),
        };
        match app {
            Some(app) => self.within_former_quota_of(app, change),
            None => change(self),
        }
    }

    /// Keeps a change of an app only if the app and its project stay within their quotas.
    pub(crate) fn within_former_quota_of(
        &mut self,
        name: &AppName,
        change: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome {
        if !self.predates_rules() {
            return change(self);
        }
        let project = self.app(name).and_then(|app| self.project(app.project.as_ref()?));
        let project = project.filter(|project| project.quota != Quota::default()).map(|project| project.name.clone());
        let has_limits = !self.predates_walls() && self.edge.access_of(name).0.limits.is_some();
        if project.is_none() && !has_limits {
            return change(self);
        }
        let mut trial = self.clone();
        let reply = change(&mut trial)?;
        if let Some(project) = project {
            self.check_quota(&project, self.usage_of(&project), trial.usage_of(&project))?;
        }
        if has_limits {
            self.check_growth_of(name, &trial)?;
        }
        self.adopt(trial);
        Ok(reply)
    }
}

/// The app that may run more after a command. Scaling and projects check their quotas themselves.
fn may_grow(command: &Command) -> Option<&AppName> {
    Some(match command {
        Command::BuildSource(command) => &command.app,
        Command::StoreSettings(command) => &command.app,
        Command::StartBuild(command) => &command.app,
        Command::StartSideBuild(command) => &command.app,
        Command::SetSideRelease(command) => &command.app,
        Command::PromoteRelease(command) => &command.app,
        Command::Rollback(command) => &command.app,
        Command::RollbackFiles(command) => &command.app,
        Command::RunOneOff(command) => &command.app,
        Command::RunInRelease(command) => &command.app,
        _ => return None,
    })
}
