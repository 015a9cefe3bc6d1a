//! Starts operations. The feature `operations` carries them out.

use std::sync::Arc;
use std::time::Duration;

use pontoon_api::Changed;
use pontoon_core::command::{StartOperation, StepCommand};
use pontoon_core::{Reply, State};
use pontoon_model::OperationId;
use pontoon_model::operations::{Operation, Outcome, Plan, Stop};

use super::Cluster;
use super::change::Applied;
use super::error::{ApiError, ApiResult};
use super::extract::{Key, state_at};

/// An operation as it was right after its start.
pub(crate) type Started = Applied<Arc<Operation>>;

impl Cluster {
    /// `commands` begin its first step, and are applied with its start or not at all.
    pub(crate) async fn start_operation(
        &self,
        key: Key,
        plan: Plan,
        commands: Option<Vec<StepCommand>>,
    ) -> ApiResult<Started> {
        let (reply, index) = self.propose(key, StartOperation { plan, commands }).await?;
        started(&*state_at(&self.feed, index).await?, reply, index)
    }

    /// The id of the volume task or the project's deploy that a change has started, which is the index of its entry.
    /// A request that was repeated is answered from a later one.
    pub(crate) async fn id_of_first_step(&self, Changed { index, operation, .. }: &Changed) -> ApiResult<u64> {
        let Some(id) = operation.filter(|_| !self.is_dry_run()) else { return Ok(*index) };
        let state = state_at(&self.feed, *index).await?;
        Ok(state.operation(id).and_then(|operation| operation.begun.first()).map_or(*index, |begun| begun.index))
    }

    /// Fails unless the operation succeeds within `limit`.
    pub(crate) async fn until_succeeded(&self, id: OperationId, limit: Duration) -> ApiResult<()> {
        let outcome = self.until(limit, |state| state.operation(id)?.outcome.clone()).await;
        let Outcome { stop, left, .. } = outcome.ok_or_else(|| {
            ApiError::unavailable(format!("{id} is still running; see `pontoon operation show {id}`"))
        })?;
        let reason = match stop {
            None => return Ok(()),
            Some(Stop::Failed { reason, .. }) => reason,
            Some(Stop::Cancelled) => format!("{id} was cancelled"),
        };
        Err(ApiError::conflict(Vec::from_iter([reason].into_iter().chain(left)).join(". ")))
    }
}

/// The operation of an earlier attempt of the same request. Ask before any check that this operation would make fail.
pub(crate) fn started_before(state: &State, key: Key) -> ApiResult<Option<Started>> {
    match key.of_item(0).and_then(|key| state.answer_to(key)) {
        Some(outcome) => started(state, outcome?, state.index()).map(Some),
        None => Ok(None),
    }
}

fn started(state: &State, reply: Reply, index: u64) -> ApiResult<Started> {
    let Reply::Operation(id) = reply else {
        return Err(ApiError::invalid("this Idempotency-Key was used for another request"));
    };
    let operation = state.operation(id).ok_or_else(|| ApiError::not_found(format!("{id} has ended long ago")))?;
    Ok(Applied { index, body: operation.clone() })
}

impl From<Started> for Applied<Changed> {
    fn from(Applied { index, body }: Started) -> Self {
        (Reply::Operation(body.id), index).into()
    }
}
