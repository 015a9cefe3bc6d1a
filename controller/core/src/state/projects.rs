//! Projects and their groups in the state.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;

use pontoon_model::{App, AppName, Destination, Group, Project, ProjectName, Release, Step};

use super::State;

impl State {
    /// Without `default`.
    pub fn projects(&self) -> impl Iterator<Item = &Arc<Project>> {
        self.projects.values()
    }

    pub fn project(&self, name: &ProjectName) -> Option<&Arc<Project>> {
        self.projects.get(name)
    }

    /// The project whose compose file or template has the app as a service.
    pub fn project_of(&self, app: &AppName) -> Option<&Arc<Project>> {
        // Placement asks this for every host and servo.
        if self.projects.is_empty() {
            return None;
        }
        self.project(self.app(app)?.project.as_ref()?).filter(|project| project.service_of(app).is_some())
    }

    /// The project that git deploys under this name. An app of that name comes first, unless it is one of its services.
    pub fn pushed_project(&self, name: &AppName) -> Option<&Arc<Project>> {
        self.project(&name.into()).filter(|project| self.app(name).is_none() || project.service_of(name).is_some())
    }

    /// The project whose members and tokens have rights in an app: its own, or the one that this is a preview of.
    pub(crate) fn governing_project(&self, app: &App) -> ProjectName {
        let original = self.project_of(&app.name).and_then(|project| project.preview_of.as_ref());
        original.map_or_else(|| app.project_name(), |of| (&of.app).into())
    }

    /// Also of `default`.
    pub fn apps_in<'a>(&'a self, project: &'a ProjectName) -> impl Iterator<Item = &'a Arc<App>> {
        let stored = Some(project).filter(|name| **name != ProjectName::of_other_apps());
        self.apps().filter(move |app| app.project.as_ref() == stored)
    }

    /// As in [`Project::network`], also of `default`.
    pub fn network_of(&self, name: &ProjectName) -> Option<&BTreeSet<Destination>> {
        match *name == ProjectName::of_other_apps() {
            true => self.header.default_network.as_ref(),
            false => self.project(name)?.network.as_ref(),
        }
    }

    /// `None` in a project whose network was never closed.
    pub fn wall_of(&self, app: &AppName) -> Option<pontoon_model::Wall> {
        if self.is_rehearsal() {
            return Some(pontoon_model::Wall {
                project: self.app(app)?.project_name(),
                allowed: [].into(),
                is_offline: true,
            });
        }
        let project = self.app(app)?.project_name();
        Some(pontoon_model::Wall { allowed: self.network_of(&project)?.clone(), project, is_offline: false })
    }

    /// Databases and previews get none, and a compose file says itself what its services get.
    pub fn takes_shared_variables(&self, app: &App) -> bool {
        app.preview_of.is_none() && self.service(&app.name).is_none() && self.project_of(&app.name).is_none()
    }

    /// Whether volumes, snapshots or leftovers are kept under this name.
    pub fn has_data(&self, name: &AppName) -> bool {
        self.volumes_of(name).is_some() || self.copies_of(name).is_some()
    }

    /// The project of an app, of a group, or of the data that a destroyed one has left; `None` if that project was removed.
    pub fn owning_project(&self, name: &AppName) -> Option<ProjectName> {
        if let Some(app) = self.app(name) {
            return Some(app.project_name());
        }
        if self.copies_of(name).is_some_and(|copies| copies.has_no_project) {
            return None;
        }
        let owner =
            self.group_named(name).or_else(|| self.projects().find(|project| project.former_apps.contains(name)));
        Some(owner.map_or_else(ProjectName::of_other_apps, |project| project.name.clone()))
    }

    /// Its apps, those of its previews, and the names under which it keeps the data of its group and of destroyed apps.
    pub fn names_in<'a>(&'a self, project: &'a ProjectName) -> impl Iterator<Item = &'a AppName> {
        let data = |row: &'a Arc<Project>| row.group.iter().map(|group| &group.name).chain(&row.former_apps);
        let data = self.project(project).into_iter().flat_map(data).filter(|name| self.app(name).is_none());
        let is_preview =
            |row: &&Arc<Project>| row.preview_of.as_ref().is_some_and(|of| of.app.as_str() == project.as_str());
        let previews = self.projects().filter(is_preview).flat_map(|row| row.apps());
        self.apps_in(project).map(|app| &app.name).chain(previews).chain(data)
    }

    /// The group that the app is a member of.
    pub fn group_of(&self, app: &AppName) -> Option<(&Project, &Group)> {
        let project = self.project_of(app)?;
        let is_member = project.service_of(app).is_some_and(|(_, service)| !service.is_managed);
        Some((&**project, project.group.as_ref().filter(|_| is_member)?))
    }

    /// The project whose group has this name.
    pub fn group_named(&self, name: &AppName) -> Option<&Arc<Project>> {
        self.projects().find(|project| project.group.as_ref().is_some_and(|group| group.name == *name))
    }

    /// The name under which the volumes of an app are kept: its own, or that of its group.
    pub fn data_owner<'a>(&'a self, app: &'a AppName) -> &'a AppName {
        self.group_of(app).map_or(app, |(_, group)| &group.name)
    }

    /// The reverse of [`State::data_owner`].
    pub fn apps_of_owner<'a>(&'a self, owner: &'a AppName) -> Vec<&'a AppName> {
        self.group_named(owner).map_or_else(|| vec![owner], |project| project.members().collect())
    }

    /// The live releases that mount volumes of `owner`.
    pub fn releases_with_volumes<'a>(&'a self, owner: &'a AppName) -> impl Iterator<Item = &'a Arc<Release>> {
        let live = self.apps_of_owner(owner).into_iter().filter_map(|app| self.live_release(app));
        live.filter(|release| !release.settings.volumes.is_empty())
    }

    /// What the running deploy of its project does for an app.
    pub fn step_of(&self, app: &AppName) -> Option<(&String, &Step)> {
        self.project_of(app)?.running_deploy()?.steps.iter().find(|(_, step)| step.app == *app)
    }

    /// The URLs of catalogues, by name.
    pub fn template_sources(&self) -> BTreeMap<String, String> {
        self.template_sources.as_ref().map(|row| row.urls.clone()).unwrap_or_default()
    }

    /// Does nothing if there is no such project.
    pub(crate) fn change_project(&mut self, name: &ProjectName, change: impl FnOnce(&mut Project)) {
        let Some(project) = self.projects.get_mut(name) else { return };
        change(Arc::make_mut(project));
        let apps: Vec<AppName> = project.apps().cloned().collect();
        apps.iter().for_each(|app| self.reconsider(app));
        self.touch_plan();
    }
}
