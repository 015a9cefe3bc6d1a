//! Projects: their variables and grants, their end, and the sources of templates.

use std::collections::BTreeSet;

use pontoon_model::{
    AppName, Grant, HostName, Overrides, Project, ProjectName, ReleaseSettings, Secret, TemplateSources,
};

use super::commands::{ChangeProject, DestroyProject, SetTemplateSource};
use crate::apps::commands::DestroyApp;
use crate::apps::lifecycle::{MAX_ENV_TOTAL, MAX_ENV_VALUE};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::placement::groups;
use crate::state::State;

/// Of all services of a project together.
const MOST_PRIVILEGES: usize = 200;
const MOST_SOURCES: usize = 20;

impl State {
    /// Runs a command of many steps, and keeps its changes only if it succeeds.
    pub(crate) fn as_a_whole(&mut self, command: impl FnOnce(&mut Self) -> Result<(), Rejected>) -> Outcome {
        let mut trial = self.clone();
        command(&mut trial)?;
        self.adopt(trial);
        Ok(Reply::Done)
    }

    pub(crate) fn project_or_reject(&self, name: &ProjectName) -> Result<Project, Rejected> {
        let found = self.project(name).map(|project| Project::clone(project));
        found.ok_or_else(|| Rejected::not_found(format!("there is no project {name}; see `pontoon project list`")))
    }

    pub(crate) fn ensure_project(&mut self, name: &ProjectName) -> Result<(), Rejected> {
        if *name == ProjectName::of_other_apps() {
            return Err(Rejected::invalid(format!(
                "the project {name} only lists the apps that belong to no other one; choose another name"
            )));
        }
        if self.project(name).is_some() {
            return Ok(());
        }
        let network = (!self.predates_walls()).then(BTreeSet::new);
        let id = pontoon_model::ProjectId(self.next_owner_id());
        let has_name_since = if self.predates_rules() { 0 } else { self.index() };
        let new = Project { id, has_name_since, network, ..Project::new(name.clone(), self.header.time) };
        self.projects.insert(name.clone(), new.into());
        Ok(())
    }

    pub(crate) fn change_project_settings(&mut self, command: &ChangeProject) -> Result<(), Rejected> {
        let name = &command.project;
        if let Some(is_locked) = command.lock {
            self.lock_project(name, is_locked)?;
        }
        self.ensure_project(name)?;
        self.set_project_variables(name, command.variables.iter().map(|(name, value)| (name, value.as_ref())))?;
        self.share_variables(command)?;
        self.choose_addresses(name, &command.addresses)?;
        for service in &command.revoke {
            self.revoke(name, service)?;
        }
        command.grant.iter().try_for_each(|(service, grant)| self.grant(name, service, grant))
    }

    pub(crate) fn set_project_variables<'a>(
        &mut self,
        name: &ProjectName,
        changes: impl Iterator<Item = (&'a String, Option<&'a Secret>)>,
    ) -> Result<(), Rejected> {
        let mut variables = self.project_or_reject(name)?.variables;
        for (key, value) in changes {
            let Some(value) = value else {
                variables.remove(key);
                continue;
            };
            self.check_secret(value)?;
            let is_name = key.bytes().all(|c| c.is_ascii_alphanumeric() || b"_-.".contains(&c));
            if !is_name || !(1..=128).contains(&key.len()) || value.value_len() > MAX_ENV_VALUE {
                return Err(Rejected::invalid(format!(
                    "the variable {key:?} needs a name of up to 128 letters, digits and _, and a value of up to {MAX_ENV_VALUE} bytes"
                )));
            }
            variables.insert(key.clone(), value.clone());
        }
        if variables.iter().map(|(key, value)| key.len() + value.value_len()).sum::<usize>() > MAX_ENV_TOTAL {
            return Err(Rejected::invalid(format!("the variables of a project may have {MAX_ENV_TOTAL} bytes in all")));
        }
        self.change_project(name, |project| project.variables = variables);
        Ok(())
    }

    fn grant(&mut self, name: &ProjectName, service: &str, grant: &Grant) -> Result<(), Rejected> {
        let (project, host) = (self.project_or_reject(name)?, &grant.host);
        pontoon_model::Link::check_name(&service.to_ascii_lowercase()).map_err(Rejected::invalid)?;
        if !self.hosts_that_belong().any(|known| known.name == *host) {
            return Err(Rejected::not_found(format!("there is no host {host}; see `pontoon host list`")));
        }
        if let Some(other) = project.pinned_to().filter(|other| *other != host) {
            return Err(Rejected::conflict(format!(
                "{name} has grants for {other}, and runs there; give that host, or run `pontoon project revoke {name}` first"
            )));
        }
        let owner =
            project.group.as_ref().map(|group| &group.name).or(project.services.get(service).map(|one| &one.app));
        if let Some(owner) = owner
            && let Some(row) = self.volumes_of(owner)
            && (row.host != *host || self.volume_task(owner).is_some_and(|task| !task.scheduled))
        {
            return Err(Rejected::conflict(format!(
                "the volumes of {owner} are on {}, or on their way; give that host, or run `pontoon volume move --app {owner} --to {host}` \
                 first",
                row.host
            )));
        }
        let granted = project.grants.values().chain([grant]).map(|grant| grant.privileges.len()).sum::<usize>();
        if grant.privileges.is_empty() || granted > MOST_PRIVILEGES {
            return Err(Rejected::invalid(format!("a project can be granted 1 to {MOST_PRIVILEGES} privileges")));
        }
        self.change_project(name, |project| {
            project
                .grants
                .entry(service.to_owned())
                .or_insert_with(|| grant.clone())
                .privileges
                .extend(grant.privileges.clone());
        });
        Ok(())
    }

    /// The servos that have used the grant stop.
    fn revoke(&mut self, name: &ProjectName, service: &str) -> Result<(), Rejected> {
        let project = self.project_or_reject(name)?;
        if !project.grants.contains_key(service) {
            return Err(Rejected::not_found(format!("{service} has no grant; see `pontoon project show {name}`")));
        }
        self.change_project(name, |project| drop(project.grants.remove(service)));
        let servos = project.services.get(service).into_iter().flat_map(|service| self.servos_of(&service.app));
        let lacks_grant = |servo: &&std::sync::Arc<pontoon_model::Servo>| {
            self.release(&servo.app, servo.release)
                .is_some_and(|release| !groups::is_granted(self, release, &servo.host))
        };
        for servo in servos.filter(lacks_grant).cloned().collect::<Vec<_>>() {
            self.stop_servo_now(&servo);
        }
        Ok(())
    }

    /// Refuses a build that needs more of its host than the app was granted.
    pub(crate) fn check_grant(&self, app: &AppName, settings: &ReleaseSettings) -> Result<(), Rejected> {
        let grant = self.project_of(app).and_then(|project| project.grant_of(app));
        match Grant::lacking(grant, &settings.container.host).first() {
            None => Ok(()),
            Some(privilege) => Err(Rejected::conflict(format!(
                "{app} needs {privilege} of its host, which an admin can grant to a service of a compose file; see `pontoon project grant \
                 --help`"
            ))),
        }
    }

    /// Refuses a change of the variable that only a deploy of the project sets.
    pub(crate) fn check_overrides<'a>(
        &self,
        app: &AppName,
        mut keys: impl Iterator<Item = &'a String>,
    ) -> Result<(), Rejected> {
        match self.project_of(app).filter(|_| keys.any(|key| key == Overrides::VARIABLE)) {
            None => Ok(()),
            Some(project) => Err(Rejected::conflict(format!(
                "{} has what the compose file of {} says; change that file, and deploy it",
                Overrides::VARIABLE,
                project.name
            ))),
        }
    }

    pub(crate) fn destroy_project(&mut self, command: &DestroyProject) -> Result<(), Rejected> {
        let (name, project) = (&command.project, self.project_or_reject(&command.project)?);
        self.check_project_unlocked(name)?;
        let others =
            self.apps_in(name).filter(|app| app.preview_of.is_none() && project.service_of(&app.name).is_none());
        let others = Vec::from_iter(others.map(|app| app.name.as_str())).join(", ");
        if !others.is_empty() {
            return Err(Rejected::conflict(format!(
                "{name} still has {others}; destroy these first, or move them with `pontoon app move`"
            )));
        }
        self.change_all_roles(|roles| roles.projects.retain(|project, _| project != name));
        self.remove_token_scopes(|scope| scope.project() == Some(name));
        let owners: BTreeSet<AppName> = match &project.group {
            Some(group) => [group.name.clone()].into(),
            None => project.members().cloned().collect(),
        };
        let managed = project.services.values().find(|service| service.is_managed).filter(|_| !command.volumes);
        if let Some(service) = managed {
            return Err(Rejected::conflict(format!(
                "the database {0} would lose its data; add --volumes, or run `pontoon db remove {0}` first, which takes a last backup",
                service.app
            )));
        }
        self.disconnect_project(name);
        let had_volumes = owners.iter().chain(project.apps()).any(|owner| self.volumes_of(owner).is_some());
        for app in project.apps() {
            self.destroy_app(&DestroyApp { name: app.clone() })?;
        }
        for owner in &owners {
            self.end_volume_task(owner, Some("the project was destroyed".into()));
            self.set_aside(owner, |_| command.volumes, "the project was destroyed", None);
        }
        self.change_project(name, |project| {
            (project.grants, project.deploy) = Default::default();
            project.network.iter_mut().for_each(BTreeSet::clear);
        });
        if had_volumes && !command.volumes {
            return Ok(());
        }
        let removed = self.project_or_reject(name)?;
        self.projects.remove(name);
        // Its snapshots and the files that were set aside are of no use without its passwords and keys.
        if had_volumes && !project.variables.is_empty() {
            self.ensure_project(name)?;
            self.change_project(name, |new| (new.id, new.variables) = (project.id, project.variables));
        }
        self.release_data(&removed);
        Ok(())
    }

    /// For an app that is being destroyed.
    pub(crate) fn leave_project(&mut self, app: &AppName) {
        let Some(name) = self.project_of(app).map(|project| project.name.clone()) else { return };
        if let Some(service) = self.step_of(app).filter(|(_, step)| !step.state.is_over()).map(|(name, _)| name.clone())
        {
            self.end_step(&name, &service, Some("its app was destroyed"));
        }
        self.change_project(&name, |project| {
            let gone: Vec<_> = project.services.extract_if(.., |_, service| service.app == *app).collect();
            project.grants.retain(|service, _| gone.iter().all(|(name, _)| name != service));
        });
    }

    /// Its servos on the previous host are replaced.
    pub(crate) fn move_group(&mut self, name: &ProjectName, to: &HostName) {
        let Some(project) = self.project(name).cloned() else { return };
        let Some(group) = project.group.as_ref().filter(|group| group.host.as_ref() != Some(to)) else { return };
        let servos = project.members().flat_map(|app| self.servos_of(app));
        let left =
            servos.filter(|servo| group.host.as_ref() == Some(&servo.host) || group.left_behind.contains(&servo.id));
        let left_behind = left.map(|servo| servo.id).collect();
        let moved = pontoon_model::Group { name: group.name.clone(), host: Some(to.clone()), left_behind };
        self.change_project(name, |project| project.group = Some(moved));
    }

    pub(crate) fn set_template_source(&mut self, SetTemplateSource { name, url }: &SetTemplateSource) -> Outcome {
        let mut urls = self.template_sources();
        match url {
            Some(url) => drop(urls.insert(name.clone(), url.clone())),
            None => drop(urls.remove(name).ok_or_else(|| {
                Rejected::not_found(format!("there is no source {name}; see `pontoon template source list`"))
            })?),
        }
        if urls.len() > MOST_SOURCES {
            return Err(Rejected::conflict(format!("there are {MOST_SOURCES} sources already; remove one first")));
        }
        self.template_sources = (!urls.is_empty()).then(|| TemplateSources { urls }.into());
        Ok(Reply::Done)
    }
}
