//! Operations in the state.

use std::sync::Arc;

use pontoon_model::SiteName;
use pontoon_model::operations::{Author, Kind, Operation, Outcome, StepResult, Stop};
use pontoon_model::{AppName, OperationId};

use super::State;

/// Ended operations that are kept. Those of the cluster count apart, so that scheduled snapshots do not push out those of people.
const KEPT: usize = 200;

impl State {
    /// Oldest first.
    pub fn operations(&self) -> impl DoubleEndedIterator<Item = &Arc<Operation>> {
        self.operations.values()
    }

    pub fn running_operations(&self) -> impl Iterator<Item = &Arc<Operation>> {
        self.operations().filter(|operation| operation.outcome.is_none())
    }

    pub fn operation(&self, id: OperationId) -> Option<&Arc<Operation>> {
        self.operations.get(&id)
    }

    /// The newest drill that a site has survived. It is kept however old it is.
    pub fn last_survived(&self, site: &SiteName) -> Option<&Arc<Operation>> {
        self.operations().rfind(|operation| operation.outcome_of_drill(site).is_some_and(|end| end.stop.is_none()))
    }

    /// The last drill of a site that was not cancelled, if it has failed. It is kept, too.
    pub fn failed_drill(&self, site: &SiteName) -> Option<&Arc<Operation>> {
        let mut ended =
            self.operations().filter_map(|operation| Some((operation, &operation.outcome_of_drill(site)?.stop)));
        let (last, stop) = ended.rfind(|(_, stop)| **stop != Some(Stop::Cancelled))?;
        stop.is_some().then_some(last)
    }

    /// The newest row is never deleted, so no id is used twice.
    pub(crate) fn next_operation_id(&self) -> OperationId {
        OperationId(self.operations.get_max().map_or(1, |(id, _)| id.0 + 1))
    }

    pub(crate) fn put_operation(&mut self, mut operation: Operation) {
        if self.operation(operation.id).is_none() {
            // Its first step may have created the project.
            operation.owner = self.project_id(&operation.plan.project);
        }
        if operation.plan.kind == Kind::Rescue {
            // Its step says which apps are held.
            self.header.rescue.iter_mut().for_each(|rescue| rescue.has_begun = true);
            self.touch_plan();
        }
        self.operations.insert(operation.id, Arc::new(operation));
    }

    /// Gives the result of a volume task to the step that has started it.
    pub(crate) fn note_task_result(&mut self, owner: &AppName, task: u64, result: StepResult) {
        if self.predates_step_results() {
            return;
        }
        let has_started_it = |operation: &&Arc<Operation>| {
            operation.current().and_then(|step| step.app()).is_some_and(|app| self.data_owner(app) == owner)
                && operation.current_begun().is_some_and(|begun| begun.reverted.unwrap_or(begun.index) == task)
        };
        let Some(operation) = self.running_operations().find(has_started_it) else { return };
        let mut operation = Operation::clone(operation);
        operation.begun[operation.step].result = Some(result);
        self.put_operation(operation);
    }

    pub(crate) fn end_operation(&mut self, mut operation: Operation, stop: Option<Stop>, left: Option<String>) {
        let is_of_cluster = operation.plan.author == Author::Cluster;
        let is_alike = |other: &&Arc<Operation>| {
            let is_shown = other.plan.drill().is_some_and(|drill| {
                let shown = [self.last_survived(&drill.site), self.failed_drill(&drill.site)];
                shown.into_iter().flatten().any(|shown| shown.id == other.id)
            });
            other.outcome.is_some() && !is_shown && (other.plan.author == Author::Cluster) == is_of_cluster
        };
        let surplus = Vec::from_iter(self.operations().rev().filter(is_alike).skip(KEPT - 1).map(|old| old.id));
        for id in surplus {
            self.operations.remove(&id);
        }
        operation.outcome = Some(Outcome { at: self.header.time, stop, left });
        self.put_operation(operation);
    }

    /// For an app that is being destroyed, so that no later step acts on another app that gets its name.
    pub(crate) fn interrupt_operations_of(&mut self, app: &AppName) {
        let needs_it = |operation: &&Arc<Operation>| {
            let mut remaining = operation.plan.steps[operation.step..].iter();
            // A volume task ends with its app, and may be the one that destroys it.
            operation.plan.kind != Kind::VolumeTask
                && (operation.plan.created.contains(app) || remaining.any(|step| step.apps().contains(&app)))
        };
        for operation in Vec::from_iter(self.running_operations().filter(needs_it).cloned()) {
            let mut operation = Operation::clone(&operation);
            operation.plan.created.retain(|created| created != app);
            operation.interrupted = Some(format!("{app} was destroyed"));
            self.put_operation(operation);
        }
    }

    /// For a state from a backup. The former cluster may have finished these operations, so their steps must be neither repeated nor
    /// undone.
    pub(super) fn abandon_operations(&mut self) {
        for operation in Vec::from_iter(self.running_operations().cloned()) {
            let stop = Stop::failed("the cluster was restored from a copy in which it had not ended");
            let left = "Nothing was undone; check how far it had come".to_owned();
            self.end_operation(Operation::clone(&operation), Some(stop), Some(left));
        }
    }
}
