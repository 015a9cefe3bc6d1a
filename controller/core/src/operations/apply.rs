//! Starts operations, and moves them from step to step.

use pontoon_model::operations::{Author, Begun, Kind, Operation, Plan, Step, StepResult, Stop};
use pontoon_model::{AppName, OperationId, VolumeAction};

use super::commands::{Advance, AdvanceOperation, CancelOperation, NoteDrill, StartOperation, StepCommand};
use super::{data_rollback, exclusion, import, steps};
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn start_operation(&mut self, StartOperation { plan, commands }: &StartOperation) -> Outcome {
        self.check_not_running(plan)?;
        let mut operation = self.new_operation(plan.clone());
        let id = operation.id;
        if let (Kind::RollBackWithData, Some(app)) = (plan.kind, &plan.app)
            && !self.predates_step_results()
        {
            operation.based_on = Some(data_rollback::settled_release(self, app)?);
        }
        if let Some(commands) = commands {
            operation.begun.push(self.begin_step(&plan.author, commands)?);
        }
        self.put_operation(operation);
        Ok(Reply::Operation(id))
    }

    fn new_operation(&self, plan: Plan) -> Operation {
        Operation {
            id: self.next_operation_id(),
            started_at: self.header.time,
            plan,
            step: 0,
            since: self.header.time,
            begun: Vec::new(),
            interrupted: None,
            outcome: None,
            measured: None,
            owner: None,
            based_on: None,
            keeps_data: false,
        }
    }

    /// Two rotations would revoke each other's password, and an import ends when its server restarts.
    fn check_not_running(&self, plan: &Plan) -> Result<(), Rejected> {
        let conflicts = |other: Kind| match plan.kind {
            Kind::UpgradeService => matches!(other, Kind::RotatePassword | Kind::UpdateService),
            Kind::RotatePassword | Kind::UpdateService if other == Kind::UpgradeService => true,
            Kind::ImportService => matches!(other, Kind::ImportService | Kind::RotatePassword | Kind::UpdateService),
            Kind::RotatePassword => matches!(other, Kind::ImportService | Kind::RotatePassword),
            Kind::UpdateService => other == Kind::ImportService,
            Kind::Drill | Kind::Rescue | Kind::UpdateImage => other == plan.kind,
            _ => false,
        };
        match self.running_operations().find(|other| conflicts(other.plan.kind) && other.plan.app == plan.app) {
            None => Ok(()),
            Some(other) => Err(exclusion::busy(other)),
        }
    }

    /// Makes an operation of a volume task that a plain command has just started.
    pub(crate) fn record_volume_task(&mut self, app: &AppName) {
        let Some(task) = self.volume_task(app) else { return };
        if self.predates_operations() || task.id != self.header.index || self.has_operation(app, task.id) {
            return;
        }
        let mut operation = self.new_operation(steps::volume_task(self, app, task.action.clone(), Author::Cluster));
        operation.begun.push(Begun { index: task.id, ..Begun::default() });
        self.put_operation(operation);
    }

    fn has_operation(&self, app: &AppName, task: u64) -> bool {
        self.running_operations().any(|operation| {
            operation.current().and_then(Step::app) == Some(app)
                && operation.current_begun().is_some_and(|begun| begun.index == task)
        })
    }

    /// The state after these commands, for preparing further ones of the same step.
    pub fn after(&self, commands: &[StepCommand]) -> Result<Self, Rejected> {
        let mut trial = self.clone();
        trial.begin_step(&Author::Cluster, commands)?;
        Ok(trial)
    }

    fn begin_step(&mut self, author: &Author, commands: &[StepCommand]) -> Result<Begun, Rejected> {
        let mut begun = Begun { index: self.header.index, ..Begun::default() };
        let mut trial = self.clone();
        trial.actor = author.user().cloned();
        for command in commands {
            match trial.apply_step_command(command)? {
                Reply::Build(build) => begun.build = Some(build),
                Reply::Release { deployment, .. } | Reply::Deployment(deployment) => begun.deployments.push(deployment),
                Reply::Servo(servo) => begun.servo = Some(servo),
                Reply::Done | Reply::Planned { .. } | Reply::Operation(_) => {}
            }
        }
        trial.actor = None;
        self.adopt(trial);
        Ok(begun)
    }

    pub(crate) fn advance_operation(&mut self, command: &AdvanceOperation) -> Outcome {
        let mut operation = self.running_or_reject(command.operation)?;
        let has_begun = operation.current_begun().is_some();
        let is_due = match command.advance {
            Advance::Begin(_) => !has_begun && operation.interrupted.is_none(),
            Advance::Complete | Advance::Finish(_) => has_begun && operation.interrupted.is_none(),
            Advance::Revert(_) => {
                operation.current_begun().is_some_and(|begun| begun.reverted.is_none())
                    && operation.interrupted.is_none()
            }
            Advance::Stop(_) => true,
        };
        if operation.step != command.step || !is_due {
            return Err(Rejected::conflict(format!("{} has moved on", operation.id)));
        }
        match &command.advance {
            Advance::Begin(commands) => {
                if operation.based_on.is_some() {
                    data_rollback::check_not_overtaken(self, &operation)?;
                }
                operation.begun.push(self.begin_step(&operation.plan.author, commands)?);
                import::reserve_folder(self, &operation);
                self.put_operation(operation);
            }
            Advance::Complete => {
                if !self.predates_step_results() {
                    operation.begun[command.step].result = self.result_of(&operation);
                }
                if let Some(Step::Import { service, .. }) = operation.current() {
                    self.note_imported(service);
                }
                operation.step += 1;
                operation.since = self.header.time;
                match operation.current() {
                    Some(_) => self.put_operation(operation),
                    None => self.end_operation(operation, None, None),
                }
            }
            Advance::Stop(stop) => self.stop_operation(operation, stop.clone()),
            Advance::Revert(commands) => {
                operation.begun[command.step].reverted = Some(self.begin_step(&operation.plan.author, commands)?.index);
                if let Some(Step::DeployImage { app }) = operation.current()
                    && !self.predates_step_results()
                {
                    // Otherwise the previous image would accept writes while the snapshot is unpacked.
                    self.halt(&self.data_owner(app).clone());
                }
                self.put_operation(operation);
            }
            Advance::Finish(why) => self.end_operation(operation, None, Some(why.clone())),
        }
        Ok(Reply::Done)
    }

    /// The result of the current step, which is complete. A volume task has recorded its own.
    fn result_of(&self, operation: &Operation) -> Option<StepResult> {
        let begun = operation.current_begun()?;
        match operation.current()? {
            Step::PullImage { app } => {
                self.release_of_build(app, begun.build?).is_none().then_some(StepResult::SameImage)
            }
            Step::Import { service, replace: true, .. } => {
                import::result(import::servo_of(self, service, begun)?.last_exit.as_ref()?)
            }
            _ => begun.result,
        }
    }

    pub(crate) fn cancel_operation(&mut self, command: &CancelOperation) -> Outcome {
        let operation = self.running_or_reject(command.operation)?;
        if let Some(Step::Volumes { app, action: VolumeAction::Failover { .. } }) = operation.current()
            && self.volume_task(app).is_some_and(|task| task.halted)
        {
            return Err(Rejected::conflict("the standby may already be promoted; wait for the failover to finish"));
        }
        if super::next::has_succeeded(self, &operation) {
            return Err(Rejected::conflict(format!("{} has just succeeded", operation.id)));
        }
        self.stop_operation(operation, Stop::Cancelled);
        Ok(Reply::Done)
    }

    pub(crate) fn note_drill(&mut self, command: &NoteDrill) -> Outcome {
        let mut operation = self.running_or_reject(command.operation)?;
        operation.measured = Some(Box::new(command.measured.clone()));
        self.put_operation(operation);
        Ok(Reply::Done)
    }

    fn running_or_reject(&self, id: OperationId) -> Result<Operation, Rejected> {
        match self.operation(id) {
            Some(operation) if operation.outcome.is_none() => Ok(Operation::clone(operation)),
            Some(_) => Err(Rejected::conflict(format!("{id} has already ended; see `pontoon operation show {id}`"))),
            None => Err(Rejected::not_found(format!("there is no operation {id}; see `pontoon operation list`"))),
        }
    }
}
