//! The apps of a project, the variables that they share, and copies of projects.

use std::collections::BTreeMap;

use pontoon_model::{App, AppName, ProjectName, Quota, Secret};

use super::commands::{AddToProject, ChangeProject, CreateProject, ProjectCopy};
use crate::apps::lifecycle::check_env_name;
use crate::outcome::Rejected;
use crate::state::State;
use crate::traffic::commands::{SetAccess, SetTraffic};

impl State {
    pub(crate) fn check_project_exists(&self, name: &ProjectName) -> Result<(), Rejected> {
        if *name == ProjectName::of_other_apps() { Ok(()) } else { self.project_or_reject(name).map(drop) }
    }

    pub(crate) fn create_project(
        &mut self,
        CreateProject { project: name, copy }: &CreateProject,
    ) -> Result<(), Rejected> {
        if self.project(name).is_some() {
            return Err(Rejected::conflict(format!("the project {name} exists already; choose another name")));
        }
        self.ensure_project(name)?;
        let Some(ProjectCopy { of, variables, apps }) = copy else { return Ok(()) };
        let original = self.project_or_reject(of)?;
        self.set_project_variables(name, variables.iter().map(|(key, value)| (key, Some(value))))?;
        self.change_project(name, |project| {
            (project.quota, project.shared, project.network) = (original.quota, original.shared, original.network);
        });
        self.change_all_roles(|roles| {
            roles.projects.extend(roles.projects.get(of).copied().map(|role| (name.clone(), role)))
        });
        apps.iter().try_for_each(|(from, (to, env))| self.copy_app(from, to, name, env))
    }

    fn copy_app(
        &mut self,
        from: &AppName,
        to: &AppName,
        project: &ProjectName,
        env: &BTreeMap<String, Secret>,
    ) -> Result<(), Rejected> {
        if self.volumes_of(to).is_some() {
            return Err(Rejected::conflict(format!(
                "there are volumes under the name {to}; choose another name for the project"
            )));
        }
        self.create_app_in(project, to)?;
        let (App { scale, shared_env, labels, settings, .. }, new) =
            (self.app_or_reject(from)?, self.app_or_reject(to)?);
        self.put_app(App { scale, shared_env, labels, settings, ..new });
        self.set_env(to, env, &[])?;
        self.set_traffic(&SetTraffic { app: to.clone(), traffic: self.edge.traffic_of(from).0, after: None })?;
        self.set_access(&SetAccess { app: to.clone(), access: self.edge.access_of(from).0, after: None })?;
        if let Some(row) = self.autoscale.get(from).cloned() {
            self.put_autoscale_rules(to, row.rules.clone());
        }
        Ok(())
    }

    pub(crate) fn add_to_project(&mut self, command: &AddToProject) -> Result<(), Rejected> {
        let AddToProject { project, app: name, create, env, keep } = command;
        self.check_project_exists(project)?;
        if !create {
            self.check_may_move(name, project)?;
        }
        // Counting it looks at every app.
        let has_quota = self.project(project).is_some_and(|row| row.quota != Quota::default());
        let before = has_quota.then(|| self.usage_of(project));
        if *create {
            self.create_app_in(project, name)?;
        } else if self.is_left_data(name) {
            self.give_data(name, project);
            return Ok(());
        }
        let app = self.app_or_reject(name)?;
        if app.preview_of.is_some() || self.project_of(name).is_some() || self.primary_of(name).is_some() {
            return Err(Rejected::invalid(format!(
                "{name} cannot be moved: a preview follows its app, a standby its primary, and a service of a compose file that file"
            )));
        }
        let stored = self.project(project).map(|row| row.name.clone());
        let standby = self.standby_of(name).cloned();
        let follows = |row: &App| {
            Some(&row.name) == standby.as_ref() || row.preview_of.as_ref().is_some_and(|of| of.app == *name)
        };
        let mut moved = Vec::new();
        // Nothing follows a new app. Earlier levels looked all the same, and their logs must replay as they did.
        if !create || self.feature_level() < crate::level::DOMAIN_MOVES {
            let others = self.apps().filter(|row| row.project != stored);
            moved.extend(others.filter(|row| row.name == *name || follows(row)).cloned());
        }
        if !moved.is_empty() && !self.predates_walls() {
            self.prepare_move(&app, &moved, project, *keep)?;
        }
        for row in Vec::from_iter(moved.iter().filter_map(|row| self.app(&row.name)).cloned()) {
            // What it has got from its former project becomes its own.
            self.put_app(App { project: stored.clone(), shared_env: [].into(), ..App::clone(&row) });
        }
        for row in &moved {
            self.permit_domains_of(&row.name);
            if *keep || app.project.is_none() {
                self.permit_links_with(&row.name);
            }
        }
        if self.takes_shared_variables(&app) {
            self.follow_project(name, env, &[])?;
        }
        before.map_or(Ok(()), |before| self.check_quota(project, before, self.usage_of(project)))
    }

    /// Deploys the apps whose variables change with those of the project.
    pub(super) fn share_variables(&mut self, command: &ChangeProject) -> Result<(), Rejected> {
        let (name, mut unset) = (&command.project, Vec::new());
        self.change_project(name, |project| {
            for (key, value) in command.variables.iter().filter(|(key, _)| check_env_name(key).is_ok()) {
                match value {
                    Some(_) => drop(project.shared.insert(key.clone())),
                    None => unset.extend(project.shared.take(key)),
                }
            }
        });
        let apps = self.apps_in(name).filter(|app| !command.variables.is_empty() && self.takes_shared_variables(app));
        for app in apps.map(|app| app.name.clone()).collect::<Vec<_>>() {
            let set = command
                .copies
                .get(&app)
                .ok_or_else(|| Rejected::conflict(format!("{app} has just been added; try again")))?;
            let deployed = self.with_undo(&app, |state| {
                let (keys, is_changed) = state.follow_project(&app, set, &unset)?;
                state.deploy_env(&app, keys, is_changed)
            });
            deployed.map_err(|why| Rejected { message: format!("{app}: {}", why.message), ..why })?;
        }
        Ok(())
    }

    /// Changes those variables that the app has no value of its own for. Returns their names, and whether any value is new.
    pub(crate) fn follow_project(
        &mut self,
        name: &AppName,
        set: &BTreeMap<String, Secret>,
        unset: &[String],
    ) -> Result<(Vec<String>, bool), Rejected> {
        let (mut app, mut set, mut unset) = (self.app_or_reject(name)?, set.clone(), unset.to_vec());
        set.retain(|key, _| {
            check_env_name(key).is_ok() && (app.shared_env.contains(key) || !app.env.contains_key(key))
        });
        unset.retain(|key| app.shared_env.remove(key));
        app.shared_env.extend(set.keys().cloned());
        let replaced = Vec::from_iter(set.keys().filter(|key| app.env.contains_key(*key)));
        self.put_app(app);
        let is_changed = self.set_env(name, &set, &unset)?;
        self.note_managed_env(name, replaced.into_iter().chain(&unset));
        Ok((set.into_keys().chain(unset).collect(), is_changed))
    }

    /// From now on the app has values of its own for `keys`.
    pub(crate) fn stop_sharing<'a>(&mut self, name: &AppName, keys: impl Iterator<Item = &'a String>) {
        let Some(mut app) = self.app(name).filter(|app| !app.shared_env.is_empty()).map(|app| App::clone(app)) else {
            return;
        };
        if keys.filter(|key| app.shared_env.remove(*key)).count() > 0 {
            self.put_app(app);
        }
    }
}
