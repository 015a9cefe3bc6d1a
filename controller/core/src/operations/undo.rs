//! Ends an operation that has failed or was cancelled: stops its step, removes what it has created, and says what is left.

use pontoon_model::operations::drill::Drill;
use pontoon_model::operations::{Begun, Kind, Operation, Plan, Step, Stop};
use pontoon_model::{AppName, TaskError};

use super::next::deployment_of_build;
use super::{data_rollback, image_update, import};
use crate::apps::commands::{CancelDeployment, DestroyApp, EndOneOff};
use crate::builds::commands::CancelBuild;
use crate::outcome::Rejected;
use crate::projects::commands::{CancelProjectDeploy, DestroyProject};
use crate::state::State;

impl State {
    pub(super) fn stop_operation(&mut self, operation: Operation, stop: Stop) {
        let Some(step) = operation.current().cloned() else { return };
        if let Some(begun) = operation.current_begun() {
            self.stop_step(&step, begun);
        }
        import::discard_folder(self, &operation);
        image_update::remove_unused_releases(self, &operation);
        let left = match self.without_created(&operation.plan, &step) {
            Some(undone) => {
                self.adopt(undone);
                Some(removed(self, &operation.plan))
            }
            None => what_is_left(self, &operation, &step),
        };
        self.end_operation(operation, Some(stop), left);
    }

    /// Each of these commands is refused if there is nothing left to stop. The deployments of apps and of passwords come to their own end.
    fn stop_step(&mut self, step: &Step, begun: &Begun) {
        match step {
            Step::Create { service: app, .. } | Step::Update { service: app, .. } | Step::PullImage { app } => {
                let Some(build) = begun.build else { return };
                let _ = match deployment_of_build(self, app, build).map(|row| row.id) {
                    Some(deployment) => self.cancel_deployment(&CancelDeployment { app: app.clone(), deployment }),
                    None => self.cancel_build(&CancelBuild { app: app.clone(), build }),
                };
            }
            Step::BackUp { service: app } => self.cancel_task(&self.data_owner(app).clone(), begun.index),
            Step::Restore { service: app, .. } | Step::Volumes { app, .. } => self.cancel_task(app, begun.index),
            Step::DeployImage { app } => {
                for deployment in &begun.deployments {
                    let _ = self.cancel_deployment(&CancelDeployment { app: app.clone(), deployment: *deployment });
                }
                if let Some(restore) = begun.reverted {
                    self.cancel_task(&self.data_owner(app).clone(), restore);
                }
            }
            Step::Import { service, .. } => {
                let Some(servo) = begun.servo else { return };
                let _ = self.end_one_off(&EndOneOff { app: service.clone(), servo });
            }
            Step::DeployProject { project } => {
                let deploy = self.project(project).and_then(|row| row.running_deploy());
                if deploy.is_some_and(|deploy| deploy.id == begun.index) {
                    let _ = self.cancel_project_deploy(&CancelProjectDeploy { project: project.clone() });
                }
            }
            _ => {}
        }
    }

    fn cancel_task(&mut self, owner: &AppName, id: u64) {
        if self.volume_task(owner).is_some_and(|task| task.id == id) {
            self.end_volume_task(owner, Some(TaskError::Cancelled.into()));
        }
    }

    /// `None` if there is nothing to remove, or if somebody uses a part of it.
    fn without_created(&self, plan: &Plan, step: &Step) -> Option<Self> {
        // At these steps a new service is complete, and worth keeping.
        let is_complete = matches!(step, Step::Replicate { .. } | Step::Link { stage: false, .. });
        let is_clone = plan.kind == Kind::CloneProject;
        if !is_clone && (is_complete || plan.created.is_empty()) {
            return None;
        }
        let mut trial = self.clone();
        plan.created.iter().try_for_each(|app| trial.remove_created(plan, app)).ok()?;
        if is_clone {
            trial.destroy_project(&DestroyProject { project: plan.project.clone(), volumes: false }).ok()?;
        }
        Some(trial)
    }

    /// The files of a service are set aside, not deleted.
    fn remove_created(&mut self, plan: &Plan, app: &AppName) -> Result<(), Rejected> {
        let is_own_service =
            plan.steps.iter().any(|step| matches!(step, Step::Create { service, .. } if service == app));
        if !is_own_service && (self.releases(app).next().is_some() || self.newest_build(app).is_some()) {
            return Err(Rejected::conflict(format!("somebody has deployed {app}")));
        }
        self.destroy_app(&DestroyApp { name: app.clone() }).map(drop)
    }
}

fn removed(state: &State, plan: &Plan) -> String {
    let mut text = match &plan.app {
        Some(app) => format!("{app} was removed again"),
        None => format!("The project {} was removed again", plan.project),
    };
    for app in &plan.created {
        if state.copies_of(app).is_some_and(|copies| !copies.leftovers.is_empty()) {
            text += &format!("; `pontoon volume prune --app {app}` deletes the files that it had");
        }
    }
    text
}

fn what_is_left(state: &State, operation: &Operation, step: &Step) -> Option<String> {
    let (plan, project) = (&operation.plan, &operation.plan.project);
    if let Step::Undelete { what, .. } = step {
        return Some(format!("The cluster has taken {what} out of the trash, and keeps trying to start it"));
    }
    let Some(app) = &plan.app else {
        return Some(match plan.kind {
            Kind::CloneProject => {
                format!("{project} is incomplete; `pontoon project show {project}` lists what is there")
            }
            Kind::Rescue => {
                "What has come back keeps running; the same `pontoon rescue` command tries the rest again".to_owned()
            }
            Kind::Drill => {
                let longest = Drill::LONGEST.as_secs();
                format!(
                    "No machine stays isolated, except one whose agent is down: until {longest} s after the drill began"
                )
            }
            _ => "Services that have gone live stay so, and no data was removed".to_owned(),
        });
    };
    if plan.kind != Kind::VolumeTask {
        state.app(app)?;
    }
    let remove = format!("`pontoon db remove {app} --no-backup` removes it");
    Some(match (plan.kind, step) {
        (_, Step::AddMembers { .. }) if state.replication_of(app).is_none() => format!("{app} runs as a single server"),
        (_, Step::Replicate { .. } | Step::AddMembers { .. }) => {
            format!(
                "{app} runs, and the cluster keeps trying to add its replicas; `pontoon db replicas {app} 1` stops that"
            )
        }
        (_, Step::Link { app: user, .. }) => match state.links_of(user).any(|(_, link)| link.app == *app) {
            true => format!("{app} is ready, and attached to {user}"),
            false => format!("{app} is ready, but not attached; `pontoon db attach {app} --app {user}` tries again"),
        },
        (Kind::RollBackWithData, _) if operation.based_on.is_some() => {
            data_rollback::what_is_left(state, operation, app)
        }
        (Kind::RollBackWithData, Step::Volumes { app: service, .. }) => {
            format!(
                "{app} has its release, and {service} its data; databases before it in `pontoon operation show` have gone back"
            )
        }
        (Kind::RollBackWithData, _) => {
            format!("The data has gone back, but not the release; run `pontoon rollback --app {app}`")
        }
        (Kind::UpdateImage, _) => image_update::what_is_left(state, operation, app),
        (Kind::CreateService, _) => format!("{app} was created, but has not started; {remove}"),
        (Kind::ForkService, _) => format!("{app} was created, but may not have the data; {remove}"),
        (Kind::UpdateService, _) if matches!(plan.steps.last(), Some(Step::Run { .. })) => {
            format!("{app} keeps running; once that is mended, `pontoon db extension` continues")
        }
        (Kind::UpdateService, _) => {
            format!("A server that had not switched keeps its version; `pontoon db update {app}` tries again")
        }
        (Kind::UpgradeService, Step::Update { .. } | Step::Volumes { .. })
            if operation.current_begun().is_none_or(|begun| begun.result.is_none()) =>
        {
            format!("{app} keeps its version and all its data")
        }
        (Kind::UpgradeService, _) => {
            format!("{app} has the new version. Once it runs, run ANALYZE in it, and `pontoon db backup {app}`")
        }
        (Kind::RotatePassword, _) => {
            format!("The old password may still work; run `pontoon db rotate-password {app}` again to continue")
        }
        (Kind::ImportService, _) => import::what_is_left(operation, app),
        (
            Kind::VolumeTask | Kind::CloneProject | Kind::DeployProject | Kind::Drill | Kind::Rescue | Kind::Undelete,
            _,
        ) => {
            format!("The data of {app} is unchanged")
        }
    })
}
