//! Deploys of projects. A build only makes a release; the app gets its variables, links and scale when its step starts, and a failure
//! restores them.

use std::collections::BTreeMap;

use pontoon_model::{
    App, AppName, BuildState, Group, ImageFacts, Link, ProjectDeploy, ProjectName, ProjectService, Release,
    ReleaseNumber, ReleaseReason, ReleaseSettings, Secret, ServiceChange, Step, StepState,
};

use super::commands::{CancelProjectDeploy, DeployProject, ServiceAction, ServicePlan};
use crate::apps::commands::CancelDeployment;
use crate::apps::data_folders::follow_image;
use crate::apps::lifecycle::{check_scale, nothing_live};
use crate::apps::undo::difference;
use crate::builds::commands::CancelBuild;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::placement::groups;
use crate::planner::op::ProjectChange;
use crate::state::State;

impl State {
    pub(crate) fn deploy_project(&mut self, command: &DeployProject) -> Result<(), Rejected> {
        let name = &command.project;
        super::addresses::check_choices(&command.compose.addresses)?;
        self.ensure_project(name)?;
        if self.project_or_reject(name)?.running_deploy().is_some() {
            return Err(Rejected::conflict(format!(
                "{name} is being deployed; wait until `pontoon project show {name}` says that it has ended, or run `pontoon project cancel \
                 {name}`"
            )));
        }
        let before = self.usage_of(name);
        self.form_group(command)?;
        for (service, plan) in &command.services {
            self.join_project(name, service, plan)?;
        }
        self.set_project_variables(name, command.variables.iter().map(|(name, value)| (name, Some(value))))?;
        let links = self.links_among(command)?;
        let mut steps = BTreeMap::new();
        for (service, plan) in &command.services {
            let step = self.first_step(plan, command);
            let within = |why: Rejected| Rejected { message: format!("{service}: {}", why.message), ..why };
            steps.insert(service.clone(), step.map_err(within)?);
        }
        let (id, started_at) = (self.header.index, self.header.time);
        self.change_project(name, |project| {
            project.deploy = Some(ProjectDeploy { id, started_at, steps, links, copies: command.copies });
            (project.template, project.local_variables) = (command.template.clone(), command.local_variables.clone());
            project.compose.clone_from(&command.compose);
        });
        let wanted = command.services.values().filter_map(|plan| Some((&plan.app, self.wanted_settings(plan)?)));
        self.permit_shared_volumes(&Vec::from_iter(wanted));
        self.check_quota(name, before, self.usage_of(name))
    }

    /// `None` for a service outside the group.
    fn wanted_settings(&self, plan: &ServicePlan) -> Option<ReleaseSettings> {
        match &plan.action {
            ServiceAction::Managed => None,
            ServiceAction::Deploy(both) => Some(ReleaseSettings::clone(&both.0.settings)),
            ServiceAction::Keep | ServiceAction::Reconfigure(_) => Some(self.live_release(&plan.app)?.settings.clone()),
        }
    }

    fn form_group(
        &mut self,
        DeployProject { project, is_group, services, .. }: &DeployProject,
    ) -> Result<(), Rejected> {
        let members = services.values().filter(|plan| plan.action != ServiceAction::Managed).map(|plan| &plan.app);
        if groups::would_be_group(self, project, members.clone()) != *is_group {
            return Err(Rejected::conflict(format!("the volumes of {project} have just changed; try again")));
        }
        if !is_group || self.project_or_reject(project)?.group.is_some() {
            return Ok(());
        }
        let is_in_trash =
            |name: &AppName| !self.predates_rules() && self.trash.values().any(|item| item.rows.app(name).is_some());
        let is_of_app = |name: &AppName| self.app(name).is_some() || is_in_trash(name);
        let is_free = |name: &AppName| {
            (!is_of_app(name) || members.clone().any(|app| app == name))
                && self.volumes_of(name).is_none()
                && self.group_named(name).is_none()
                && self.check_inheritance(project, name).is_ok()
        };
        let name = groups::names_for(self, project).find(is_free).ok_or_else(|| {
            Rejected::conflict(format!(
                "other apps or volumes use the name {project}; choose another name for the project"
            ))
        })?;
        self.forget_former_app(&name);
        self.change_project(project, |project| {
            project.group = Some(Group { name, host: None, left_behind: [].into() })
        });
        Ok(())
    }

    fn join_project(&mut self, name: &ProjectName, service: &str, plan: &ServicePlan) -> Result<(), Rejected> {
        let (project, app, is_managed) =
            (self.project_or_reject(name)?, &plan.app, plan.action == ServiceAction::Managed);
        let is_foreign = self.app(app).and_then(|app| app.project.as_ref()).is_some_and(|other| other != name)
            || self.group_named(app).is_some_and(|other| other.name != *name);
        let joins_with_data = project.group.as_ref().is_some_and(|group| group.name != *app)
            && !is_managed
            && self.volumes_of(app).is_some();
        if is_foreign || joins_with_data || project.service_of(app).is_some_and(|(other, _)| other != service) {
            return Err(Rejected::conflict(format!(
                "{service} would be the app {app}, but that name belongs to another service, project or volume; rename the service or the \
                 project"
            )));
        }
        if self.app(app).is_none() {
            self.add_app(name, app)?;
            if let Some(of) = &project.preview_of {
                self.add_to_preview(of, service, app)?;
            }
        }
        let mut row = self.app_or_reject(app)?;
        if self.project_of(app).is_none() {
            row.labels.insert(pontoon_model::Project::LABEL.into(), name.as_str().into());
            self.put_app(App { project: Some(name.clone()), ..row });
            self.permit_domains_of(app);
            self.permit_links_with(app);
        }
        let deployed = project.services.get(service).and_then(|known| known.deployed.clone());
        let needs = match &plan.action {
            ServiceAction::Deploy(both) | ServiceAction::Reconfigure(both) if !self.predates_step_results() => {
                both.1.needs.keys().cloned().collect()
            }
            _ => project.services.get(service).map(|known| known.needs.clone()).unwrap_or_default(),
        };
        let (aliases, restarts_with) = (plan.aliases.clone(), plan.restarts_with.clone());
        let joined = ProjectService { app: app.clone(), aliases, is_managed, deployed, needs, restarts_with };
        self.change_project(name, |project| drop(project.services.insert(service.to_owned(), joined)));
        Ok(())
    }

    /// Links need an agent that runs as root. A service that is alone needs none, and a group can do without them on one host.
    fn links_among(&self, command: &DeployProject) -> Result<BTreeMap<String, Link>, Rejected> {
        let mut links = BTreeMap::new();
        let is_all_in_group =
            command.is_group && command.services.values().all(|plan| plan.action != ServiceAction::Managed);
        let stays_together = is_all_in_group && !self.hosts_that_belong().any(|host| host.facts.privileged);
        for plan in command.services.values().filter(|_| command.services.len() > 1 && !stays_together) {
            for alias in &plan.aliases {
                self.check_link(&plan.app, alias, &Link::to(plan.app.clone()))?;
                links.entry(alias.clone()).or_insert_with(|| Link::to(plan.app.clone()));
            }
        }
        for app in command.services.values().map(|plan| &plan.app) {
            if links.len() + self.links_of(app).filter(|(name, _)| !links.contains_key(*name)).count() > Link::MOST {
                return Err(Rejected::invalid(format!("{app} would have more than {} links; remove some", Link::MOST)));
            }
        }
        Ok(links)
    }

    fn first_step(&mut self, plan: &ServicePlan, command: &DeployProject) -> Result<Step, Rejected> {
        let app = &plan.app;
        self.give_addresses(plan, command)?;
        let step = |state| Step { app: app.clone(), state, change: None, build: None, deployment: None };
        let (source, change) = match &plan.action {
            ServiceAction::Keep => return Ok(step(StepState::Unchanged)),
            ServiceAction::Managed if self.live_release(app).is_some() => return Ok(step(StepState::Unchanged)),
            ServiceAction::Managed => return Ok(step(StepState::Starting)),
            ServiceAction::Deploy(both) | ServiceAction::Reconfigure(both) => &**both,
        };
        if command.copies.replica.is_some() {
            crate::data::volume_replica::check_sites(self, app)?;
        }
        check_scale(&change.scale)?;
        let mut trial = self.clone();
        trial.set_env(app, &change.env, &self.dropped_variables(app, change))?;
        let mut scaled = trial.app_or_reject(app)?;
        scaled.scale.insert(change.process.clone(), change.scale.clone());
        trial.check_limits(&scaled, 0)?;
        if matches!(plan.action, ServiceAction::Reconfigure(_)) {
            let (release, mut change) = (self.reconfigure(&source.settings, scaled)?, change.clone());
            change.deployed.bundle = Some(release.bundle.digest);
            return Ok(Step { change: Some(change), ..step(StepState::Built(release.number)) });
        }
        let build = self.queue_build(source)?;
        Ok(Step { change: Some(change.clone()), build: Some(build), ..step(StepState::Building) })
    }

    /// Makes a release with the live image. `changed` is the app as it will be.
    fn reconfigure(&mut self, wanted: &ReleaseSettings, changed: App) -> Result<Release, Rejected> {
        let mut app = self.app_or_reject(&changed.name)?;
        let live = self.live_release(&app.name).ok_or_else(|| nothing_live(&app.name))?;
        wanted.overrides.iter().try_for_each(|overrides| self.check_secret(overrides))?;
        let keys: Vec<_> = difference(&live.env, &changed.env).into_keys().collect();
        app.releases_made += 1;
        let release = Release {
            number: ReleaseNumber(app.releases_made),
            created_at: self.header.time,
            env: changed.env,
            reason: if keys.is_empty() { live.reason.clone() } else { ReleaseReason::Env { keys } },
            settings: ReleaseSettings {
                overrides: wanted.overrides.clone(),
                start_retries: wanted.start_retries,
                user: self.actor.clone(),
                ..live.settings.clone()
            },
            ..Release::clone(live)
        };
        self.put_release(release.clone());
        self.put_app(app);
        Ok(release)
    }

    /// Those that the file has set before, and no longer does.
    fn dropped_variables(&self, app: &AppName, change: &ServiceChange) -> Vec<String> {
        let service = self.project_of(app).and_then(|project| project.service_of(app));
        let before =
            service.and_then(|(_, service)| service.deployed.as_ref()).into_iter().flat_map(|old| &old.variables);
        before.filter(|name| !change.env.contains_key(*name)).cloned().collect()
    }

    /// Those that a rollback brings back count as set by the file, so that its next deploy removes them again.
    pub(crate) fn note_restored_variables(&mut self, app: &App, restored: &BTreeMap<String, Secret>) {
        let Some(project) = &app.project else { return };
        self.change_project(project, |project| {
            let own = project.services.values_mut().filter(|service| service.app == app.name);
            for deployed in own.filter_map(|service| service.deployed.as_mut()) {
                deployed.variables.extend(restored.keys().filter(|name| !app.env.contains_key(*name)).cloned());
            }
        });
    }

    /// The variables that the app has once its step has started.
    pub(crate) fn env_after_step(&self, app: &App) -> BTreeMap<String, Secret> {
        let mut env = app.env.clone();
        if let Some(change) = self.step_of(&app.name).and_then(|(_, step)| step.change.as_ref()) {
            let dropped = self.dropped_variables(&app.name, change);
            env.retain(|name, _| !dropped.contains(name));
            env.extend(change.env.clone());
        }
        env
    }

    /// Keeps the release of a step's build until the step starts.
    pub(crate) fn hold_release(&mut self, mut app: App, mut release: Release, image: Option<&ImageFacts>) {
        let Some((project, (service, step))) = self.project_of(&app.name).zip(self.step_of(&app.name)) else { return };
        let (name, service) = (project.name.clone(), service.clone());
        // Docker gives each container its own.
        let is_single = step.change.as_ref().is_some_and(|change| change.scale.count.total() <= 1);
        let settings = &mut release.settings;
        follow_image(settings, &service, image, is_single);
        if let Some(deploy) = project.deploy.as_ref().filter(|_| !settings.volumes.is_empty()) {
            (settings.replica, settings.snapshots) = (deploy.copies.replica, deploy.copies.snapshots);
            (settings.declines_replica, settings.in_place) = (deploy.copies.declines_replica, Some(true));
        }
        app.releases_made += 1;
        let (number, bundle) = (ReleaseNumber(app.releases_made), release.bundle.digest);
        self.put_release(Release { number, env: self.env_after_step(&app), ..release });
        self.put_app(app);
        self.change_step(&name, &service, |step| {
            step.state = StepState::Built(number);
            step.change.iter_mut().for_each(|change| change.deployed.bundle = Some(bundle));
        });
    }

    fn change_step(&mut self, name: &ProjectName, service: &str, change: impl FnOnce(&mut Step)) {
        self.change_project(name, |project| {
            if let Some(step) = project.deploy.as_mut().and_then(|deploy| deploy.steps.get_mut(service)) {
                change(step);
            }
        });
    }

    pub(crate) fn advance_project(&mut self, name: &ProjectName, change: &ProjectChange) -> Option<()> {
        let project = self.project(name)?.clone();
        let step =
            |id: &u64, service: &String| project.running_deploy().filter(|deploy| deploy.id == *id)?.steps.get(service);
        match change {
            ProjectChange::Place { host } => {
                (groups::next_host(self, &project).as_ref() == Some(host)).then(|| self.move_group(name, host))
            }
            ProjectChange::Start { deploy, service } => {
                let step = step(deploy, service)?;
                let StepState::Built(number) = step.state else { return None };
                let (change, links) = (step.change.as_ref()?, &project.deploy.as_ref()?.links);
                let id = self.with_undo(&step.app, |state| state.start_step(&step.app, number, change, links))?;
                self.change_step(name, service, |step| (step.state, step.deployment) = (StepState::Starting, Some(id)));
                Some(())
            }
            ProjectChange::End { deploy, service, failure } => {
                step(deploy, service).filter(|step| !step.state.is_over())?;
                self.end_step(name, service, failure.as_deref());
                Some(())
            }
        }
    }

    fn start_step(
        &mut self,
        name: &AppName,
        number: ReleaseNumber,
        change: &ServiceChange,
        links: &BTreeMap<String, Link>,
    ) -> Option<pontoon_model::DeploymentId> {
        let (mut app, release) = (App::clone(self.app(name)?), self.release(name, number)?.clone());
        app.env = self.env_after_step(&app);
        app.scale.insert(change.process.clone(), change.scale.clone());
        self.put_release(Release { env: app.env.clone(), ..Release::clone(&release) });
        self.put_app(app);
        let mut links = links.clone();
        links.retain(|_, link| self.app(&link.app).is_some());
        self.edit_links(name, |all| all.extend(links));
        self.actor.clone_from(&release.settings.user);
        let deployment = self.begin_deployment(name, number, self.first_phase(name, number));
        self.actor = None;
        Some(deployment)
    }

    /// After a failure no further service starts. Deployments that run come to their own end.
    pub(super) fn end_step(&mut self, name: &ProjectName, service: &str, failure: Option<&str>) {
        let mut ended = None;
        self.change_step(name, service, |step| {
            step.state = failure.map_or(StepState::Done, |why| StepState::Failed(why.to_owned()));
            ended = step.change.take().map(|change| change.deployed);
        });
        match failure {
            Some(_) => self.skip_waiting_steps(name),
            None => self.change_project(name, |project| {
                project.services.get_mut(service).into_iter().for_each(|service| service.deployed = ended.take());
            }),
        }
    }

    fn skip_waiting_steps(&mut self, name: &ProjectName) {
        let steps = self.project(name).and_then(|project| Some(project.deploy.clone()?.steps)).unwrap_or_default();
        for (service, step) in steps {
            if !matches!(step.state, StepState::Building | StepState::Built(_)) {
                continue;
            }
            let build = step.build.and_then(|id| self.build(id));
            if let Some(build) = build.filter(|build| !matches!(build.state, BuildState::Ended { .. })) {
                // Cannot fail: the build exists and has not ended.
                let _ = self.cancel_build(&CancelBuild { app: step.app, build: build.id });
            }
            self.change_step(name, &service, |step| (step.state, step.change) = (StepState::Skipped, None));
        }
    }

    pub(crate) fn cancel_project_deploy(
        &mut self,
        CancelProjectDeploy { project: name }: &CancelProjectDeploy,
    ) -> Outcome {
        let project = self.project_or_reject(name)?;
        let deploy =
            project.running_deploy().ok_or_else(|| Rejected::conflict(format!("{name} is not being deployed")))?;
        self.skip_waiting_steps(name);
        for (service, step) in deploy.steps.iter().filter(|(_, step)| step.state == StepState::Starting) {
            match step.deployment {
                // Refused if it has just gone live, which the step then reports.
                Some(deployment) => {
                    drop(self.cancel_deployment(&CancelDeployment { app: step.app.clone(), deployment }))
                }
                None => self.change_step(name, service, |step| step.state = StepState::Skipped),
            }
        }
        Ok(Reply::Done)
    }
}
