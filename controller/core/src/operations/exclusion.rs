//! Only one operation at a time replaces the same data.

use pontoon_model::operations::{Kind, Operation, Plan, Step};
use pontoon_model::{AppName, VolumeAction};

use crate::outcome::Rejected;
use crate::state::State;

impl State {
    pub fn check_data_is_free(&self, plan: &Plan) -> Result<(), Rejected> {
        plan.steps.iter().filter_map(|step| self.data_at_stake(step)).try_for_each(|owner| self.check_not_held(owner))
    }

    pub(crate) fn check_task_is_free(&self, owner: &AppName, action: &VolumeAction) -> Result<(), Rejected> {
        if replaces_data(action) { self.check_not_held(owner) } else { Ok(()) }
    }

    pub(crate) fn check_not_held(&self, owner: &AppName) -> Result<(), Rejected> {
        self.running_operations().find(|other| self.holds_data(other, owner)).map_or(Ok(()), |other| Err(busy(other)))
    }

    fn holds_data(&self, operation: &Operation, owner: &AppName) -> bool {
        // Its client goes on as soon as the task has ended, and the leader records that a moment later.
        let task = self.volume_task(owner).map(|task| task.id);
        let has_ended = operation.plan.kind == Kind::VolumeTask
            && operation.current_begun().is_some_and(|begun| Some(begun.index) != task);
        !has_ended && operation.plan.steps.iter().any(|step| self.data_at_stake(step) == Some(owner))
    }

    /// The app or group whose data a step may replace.
    pub(super) fn data_at_stake<'a>(&'a self, step: &'a Step) -> Option<&'a AppName> {
        match step {
            Step::Volumes { app, action } => replaces_data(action).then_some(app),
            Step::Restore { service, .. } | Step::Import { service, .. } => Some(service),
            Step::DeployImage { app } => Some(&self.volumes_of(self.data_owner(app))?.app),
            Step::Create { .. }
            | Step::Update { .. }
            | Step::Replicate { .. }
            | Step::BackUp { .. }
            | Step::Start { .. }
            | Step::Link { .. }
            | Step::AddPassword { .. }
            | Step::UpdateRoles { .. }
            | Step::GivePassword { .. }
            | Step::AwaitOldServos { .. }
            | Step::RevokePassword { .. }
            | Step::CopyProject { .. }
            | Step::DeployProject { .. }
            | Step::LeadOutside { .. }
            | Step::Drill(_)
            | Step::RescueData
            | Step::RescueApps
            | Step::Undelete { .. }
            | Step::RollBack { .. }
            | Step::Run { .. }
            | Step::AddMembers { .. }
            | Step::RestartDependent { .. }
            | Step::PullImage { .. } => None,
        }
    }
}

/// A failover must not wait for an operation.
fn replaces_data(action: &VolumeAction) -> bool {
    matches!(action, VolumeAction::Restore { .. } | VolumeAction::Import { .. } | VolumeAction::Upgrade { .. })
}

pub(super) fn busy(Operation { id, plan, .. }: &Operation) -> Rejected {
    let doing = if plan.kind == Kind::VolumeTask { "busy with " } else { "" };
    Rejected::conflict(format!(
        "the cluster is already {doing}{}; follow that with `pontoon operation watch {id}`, or stop it with \
         `pontoon operation cancel {id}`",
        plan.title()
    ))
}
