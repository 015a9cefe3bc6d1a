//! Connected compose files. The git settings are kept under the project's name, and the preview of a pull request is a project of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use pontoon_model::accounts::{Email, Role};
use pontoon_model::git::{PreviewOf, PreviewRules, preview_names};
use pontoon_model::{App, AppName, Group, ProcessName, Project, ProjectName, Quota, Secret};

use crate::outcome::Rejected;
use crate::projects::commands::DestroyProject;
use crate::state::State;

impl State {
    pub(super) fn check_project_takes_git(
        &self,
        Project { name, preview_of, template, .. }: &Project,
    ) -> Result<(), Rejected> {
        Err(Rejected::invalid(match preview_of {
            Some(of) => format!("{name} is a preview; use --app {}", of.app),
            None if template.is_some() => format!("{name} comes from a template, which has no git settings"),
            None if self.predates_connected_projects() => format!("{name} cannot be connected before the upgrade"),
            None => return Ok(()),
        }))
    }

    /// Makes it the name of the project's group. No other project can then have an app of that name, and with it the git settings.
    pub(super) fn reserve_name_of_project(&mut self, name: &AppName) -> Result<(), Rejected> {
        let project = self.project_or_reject(&name.into())?;
        let is_free = self.volumes_of(name).is_none()
            && self.group_named(name).is_none()
            && self.check_inheritance(&project.name, name).is_ok();
        match &project.group {
            Some(group) if group.name == *name => Ok(()),
            None if is_free && project.members().next().is_none() => {
                self.forget_former_app(name);
                let group = Group { name: name.clone(), host: None, left_behind: [].into() };
                self.change_project(&project.name, |project| project.group = Some(group));
                Ok(())
            }
            _ => Err(Rejected::conflict(format!(
                "{name} cannot be connected, because it does not keep its volumes under that name; use `pontoon git webhook`, or \
                 connect a new project"
            ))),
        }
    }

    /// Who has connected a project, if they are no longer its admin.
    pub(super) fn former_admin_of(&self, name: &AppName) -> Option<&Email> {
        let author = self.git_of(name)?.author.as_ref()?;
        let role = self.user(author).and_then(|user| self.roles_of(user).of(&name.into()));
        (role < Some(Role::Admin)).then_some(author)
    }

    pub(crate) fn disconnect_project(&mut self, project: &ProjectName) {
        let row = self.git_rows().find(|row| row.is_compose && row.app.as_str() == project.as_str());
        if let Some(name) = row.map(|row| row.app.clone()) {
            self.close_previews(&name);
            self.git.remove(&name);
        }
    }

    /// The service that visitors are sent to, or else the first one.
    pub fn main_service(&self, project: &Project) -> Option<&Arc<App>> {
        let apps = || project.apps().filter_map(|name| self.app(name));
        apps().find(|app| self.is_web_service(app)).or_else(|| apps().next())
    }

    /// Whether it has an address, or gets one from the deploy in progress.
    pub fn is_web_service(&self, app: &App) -> bool {
        let planned = self.step_of(&app.name).and_then(|(_, step)| step.change.as_ref());
        app.scale.contains_key(&ProcessName::web())
            || planned.is_some_and(|change| change.process == ProcessName::web())
    }

    pub(super) fn preview_project(&self, original: &AppName, number: u32) -> Option<&Arc<Project>> {
        let [name, _] = preview_names(original, number)?;
        let is_ours = |of: &PreviewOf| of.app == *original && of.number == number;
        self.project(&(&name).into()).filter(|project| project.preview_of.as_ref().is_some_and(is_ours))
    }

    pub(super) fn check_project_previews(&self, name: &AppName, rules: &PreviewRules) -> Result<(), Rejected> {
        if rules.fork.is_some() || !rules.processes.is_empty() {
            return Err(Rejected::invalid(
                "the preview of a compose file runs all its services, with empty volumes; leave out --with, --fork and --empty",
            ));
        }
        if self.project_or_reject(&name.into())?.quota != Quota::default() {
            return Err(Rejected::conflict(format!(
                "{name} has a quota, which the previews of a compose file would exceed, as they are projects of their own"
            )));
        }
        Ok(())
    }

    pub(super) fn open_preview_project(
        &mut self,
        name: &ProjectName,
        of: PreviewOf,
        variables: &BTreeMap<String, Secret>,
    ) -> Result<(), Rejected> {
        match self.preview_project(&of.app, of.number) {
            Some(project) if project.preview_of.as_ref() == Some(&of) => return Ok(()),
            Some(_) => self.remove_preview_project(name),
            None if self.project(name).is_some() => {
                return Err(Rejected::invalid(format!(
                    "another project has the name {name}; remove that, or open a new pull request"
                )));
            }
            None => {}
        }
        let network = self.project_or_reject(&(&of.app).into())?.network;
        self.ensure_project(name)?;
        if of.trusted {
            self.set_project_variables(name, variables.iter().map(|(name, value)| (name, Some(value))))?;
        }
        self.change_project(name, |project| (project.network, project.preview_of) = (network, Some(of)));
        Ok(())
    }

    /// For the new app of a preview's service, before anything of it runs.
    pub(crate) fn add_to_preview(&mut self, of: &PreviewOf, service: &str, app: &AppName) -> Result<(), Rejected> {
        let rules = self.git_of(&of.app).and_then(|row| row.previews.clone());
        let rules = rules.ok_or_else(|| Rejected::conflict(format!("the previews of {} are off", of.app)))?;
        let original = self.project_or_reject(&(&of.app).into())?;
        // A pull request must not escape a password by renaming its service.
        let same = original.services.get(service).map(|same| &same.app).filter(|same| self.is_restricted(same));
        let model = same.or_else(|| original.apps().find(|other| self.is_restricted(other))).unwrap_or(app);
        self.put_app(App { preview_of: Some(of.clone()), ..self.app_or_reject(app)? });
        self.restrict_preview(app, model, &rules)
    }

    fn is_restricted(&self, app: &AppName) -> bool {
        pontoon_model::Access { www: None, ..self.edge.access_of(app).0 } != pontoon_model::Access::default()
    }

    /// Nothing of it is kept.
    pub(crate) fn remove_preview_project(&mut self, name: &ProjectName) {
        let Some(project) = self.project(name).cloned() else { return };
        for app in Vec::from_iter(self.apps_in(name).cloned()) {
            self.remove_app_with_rows(&app);
        }
        if let Some(group) = &project.group {
            self.end_volume_task(&group.name, Some("the preview was removed".into()));
            self.delete_data(&group.name);
        }
        // Cannot fail: it has no apps.
        let _ = self.destroy_project(&DestroyProject { project: name.clone(), volumes: true });
    }
}
