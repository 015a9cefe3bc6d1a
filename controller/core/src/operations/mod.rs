//! Operations: changes of several steps (docs/decisions/0049).
//!
//! A step begins with commands that are applied as a whole, in the same entry that records that. It is complete when the state shows its
//! effect. So [`next()`] needs nothing but the state, and a new leader neither repeats nor skips anything.

mod apply;
pub(crate) mod commands;
pub mod data_rollback;
mod exclusion;
pub mod image_update;
pub mod import;
mod next;
pub mod rescue;
pub mod restore_points;
mod returning;
pub mod steps;
mod troubles;
mod undo;

use std::collections::BTreeSet;

use pontoon_model::{AppName, OperationId};

use crate::planner::PlanInput;
use crate::state::State;

pub use next::{Next, next};
pub use troubles::Troubles;

/// Something that the leader should be doing now. It stops doing what [`jobs`] no longer lists.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// Does what [`next()`] says. The position tells this job from the next one of the same operation.
    Advance { operation: OperationId, step: usize, has_begun: bool },
    /// Fails the operation; see [`Troubles`].
    GiveUp { operation: OperationId, step: usize, why: String },
    /// See [`Next::Pipe`].
    Pipe(OperationId),
    /// See [`Next::Drill`].
    Drill(OperationId),
    /// Works on the app's volume task with this id. One from before an upgrade may have no operation.
    CopyVolumes(AppName, u64),
}

pub fn jobs(state: &State, input: &PlanInput) -> BTreeSet<Job> {
    let of_operations = state.running_operations().filter_map(|operation| match next(state, operation, input) {
        Next::Wait(_) | Next::Trouble(_) => None,
        Next::Pipe { .. } => Some(Job::Pipe(operation.id)),
        Next::Drill => Some(Job::Drill(operation.id)),
        Next::Advance(_) | Next::Prepare => Some(Job::Advance {
            operation: operation.id,
            step: operation.step,
            has_begun: operation.current_begun().is_some(),
        }),
    });
    let of_tasks =
        state.copies().filter_map(|row| Some(Job::CopyVolumes(row.app.clone(), row.copies.task.as_ref()?.id)));
    of_operations.chain(of_tasks).collect()
}
