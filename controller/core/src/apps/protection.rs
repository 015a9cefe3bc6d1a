//! Locks: apps, data and projects that cannot be deleted.

use pontoon_model::{Action, App, AppName, ProjectName, advice};

use super::commands::ProtectApp;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn protect_app(&mut self, ProtectApp { app: name, is_protected }: &ProtectApp) -> Outcome {
        let app = self.app_or_reject(name)?;
        if app.preview_of.is_some() {
            return Err(Rejected::conflict(format!("{name} is a preview, which ends with its pull request")));
        }
        self.put_app(App { is_protected: *is_protected, ..app });
        Ok(Reply::Done)
    }

    /// For data that lives on in another app. The lock of a project needs no copy for an app of a locked project.
    pub(crate) fn pass_lock_on(&mut self, from: &AppName, to: &AppName) {
        let loses_lock = self.locking_app(from).is_some() || (self.is_locked(from) && !self.is_locked(to));
        if let Some(app) = self.app(to).filter(|_| loses_lock) {
            self.put_app(App { is_protected: true, ..App::clone(app) });
        }
    }

    pub(crate) fn lock_project(&mut self, name: &ProjectName, is_locked: bool) -> Result<(), Rejected> {
        if *name == ProjectName::of_other_apps() {
            return Err(Rejected::invalid(format!(
                "the project {name} has no lock, as it only lists the apps of no other one; use `pontoon app lock`"
            )));
        }
        if self.project_or_reject(name)?.preview_of.is_some() {
            return Err(Rejected::conflict(format!("{name} is a preview, which ends with its pull request")));
        }
        self.change_project(name, |project| project.is_locked = is_locked);
        Ok(())
    }

    /// Whether nothing may delete the app with this name, or the data that is kept under it.
    pub fn is_locked(&self, name: &AppName) -> bool {
        self.locking_project(name).is_some() || self.locking_app(name).is_some()
    }

    fn locking_project(&self, name: &AppName) -> Option<&ProjectName> {
        if self.app(name).is_some_and(|app| app.preview_of.is_some()) {
            return None;
        }
        let project = self.project(&self.owning_project(name)?)?;
        project.is_locked.then_some(&project.name)
    }

    /// The app itself, or any member of the group with this name.
    fn locking_app<'a>(&'a self, name: &'a AppName) -> Option<&'a AppName> {
        let mut apps = self.apps_of_owner(name).into_iter().chain([name]);
        apps.find(|app| self.app(app).is_some_and(|app| app.is_protected))
    }

    /// For what deletes an app, or the data of an app or a group.
    pub(crate) fn check_unprotected(&self, owner: &AppName) -> Result<(), Rejected> {
        if let Some(project) = self.locking_project(owner) {
            return Err(locked_project(project, &format!("{owner} and its data cannot be deleted")));
        }
        let Some(app) = self.locking_app(owner) else { return Ok(()) };
        let unlock = Action::UnlockApp { app: app.clone() };
        Err(Rejected::conflict(advice!("{app} is locked against deletion; if this is intended, run {} first", unlock)))
    }

    pub(crate) fn check_project_unlocked(&self, name: &ProjectName) -> Result<(), Rejected> {
        if self.project(name).is_some_and(|project| project.is_locked) {
            return Err(locked_project(name, "it cannot be removed"));
        }
        Ok(())
    }

    /// An app or its data would lose the lock of its project by moving out.
    pub(crate) fn check_may_move(&self, name: &AppName, to: &ProjectName) -> Result<(), Rejected> {
        match self.locking_project(name) {
            Some(project) if project != to => Err(locked_project(project, &format!("{name} cannot leave it"))),
            _ => Ok(()),
        }
    }
}

fn locked_project(name: &ProjectName, consequence: &str) -> Rejected {
    let unlock = Action::UnlockProject { project: name.clone() };
    Rejected::conflict(advice!(
        "the project {name} is locked, so {consequence}; if this is intended, run {} first",
        unlock
    ))
}
