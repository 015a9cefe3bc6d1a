//! Volumes and snapshots outlive their app. They are kept under its name, but belong to its project.

use pontoon_model::{App, AppName, Project, ProjectId, ProjectName};

use crate::outcome::Rejected;
use crate::state::State;

impl State {
    /// Whether an app or a group that no longer exists has left data under this name.
    pub(crate) fn is_left_data(&self, name: &AppName) -> bool {
        !self.predates_walls() && self.app(name).is_none() && self.group_named(name).is_none() && self.has_data(name)
    }

    /// A new app or group gets the data that is kept under its name, so that must be its project's.
    pub(crate) fn check_inheritance(&self, project: &ProjectName, name: &AppName) -> Result<(), Rejected> {
        if !self.is_left_data(name) || self.owning_project(name).as_ref() == Some(project) {
            return Ok(());
        }
        Err(Rejected::conflict(format!(
            "the name {name} is taken by the data of a destroyed app of another project; choose another name. A cluster admin can see \
             that data with `pontoon volume show --app {name}`, and delete it or hand it over with `pontoon app move {name} --to {project}`"
        )))
    }

    /// Keeps the data of an app that is being destroyed within its project.
    pub(crate) fn note_former_app(&mut self, app: &App) {
        if let Some(project) = &app.project {
            self.add_former_app(project, &app.name);
        }
    }

    fn add_former_app(&mut self, project: &ProjectName, name: &AppName) {
        let Some(row) = self.project(project) else { return };
        let kept = row.former_apps.iter().filter(|other| self.has_data(other)).chain([name]).cloned().collect();
        self.change_project(project, |row| row.former_apps = kept);
    }

    /// For a name that is used again.
    pub(crate) fn forget_former_app(&mut self, name: &AppName) {
        let found = self.projects().find(|project| project.former_apps.contains(name)).cloned();
        if let Some(project) = found {
            self.change_project(&project.name, |project| project.former_apps.retain(|other| other != name));
        }
    }

    /// Gives left data to a project.
    pub(crate) fn give_data(&mut self, name: &AppName, to: &ProjectName) {
        self.forget_former_app(name);
        self.change_copies(name, |copies| (copies.has_no_project, copies.former_project) = (false, None));
        self.add_former_app(to, name);
    }

    /// Leaves data without a project, until `former` returns from the trash.
    pub(crate) fn orphan_data(&mut self, name: &AppName, former: Option<ProjectId>) {
        self.forget_former_app(name);
        self.change_copies(name, |copies| (copies.has_no_project, copies.former_project) = (true, former));
    }

    /// For a project that was just removed. Its data stays with the row that keeps its variables, if there is one.
    pub(super) fn release_data(&mut self, removed: &Project) {
        let id = (!self.predates_rules()).then_some(removed.id);
        for name in removed.group.iter().map(|group| &group.name).chain(&removed.former_apps) {
            if !self.is_left_data(name) {
                continue;
            }
            match self.project(&removed.name) {
                Some(_) => self.give_data(name, &removed.name),
                None => self.orphan_data(name, id),
            }
        }
    }
}
