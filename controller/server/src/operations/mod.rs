//! Operations (docs/decisions/0049): the one leader task that carries out all of them, and their endpoints. Features start them.

mod advance;
mod convert;
pub(crate) mod drill;
pub(crate) mod handlers;
mod pipe;
#[cfg(test)]
mod tests;
mod unkept;
mod way_back;

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use pontoon_core::PlanInput;
use pontoon_core::operations::{Job, Troubles, jobs};
use pontoon_kit::next_tick;
use pontoon_model::Timestamp;
use pontoon_model::operations::Cause;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::builds::start::Builder;
use crate::data::volumes::Copier;
use crate::leader::{LeaderTask, Term};
use crate::rest::Api;

/// For time limits, which no change of the state announces.
const POLL: Duration = Duration::from_millis(500);
/// While the state keeps changing.
const SHORTEST_POLL: Duration = Duration::from_millis(100);
/// After an error that may pass. The step's time limit ends the retries.
const RETRY: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct Operator {
    pub(crate) api: Api,
    pub(crate) builder: Builder,
    pub(crate) copier: Copier,
}

impl LeaderTask for Operator {
    const NAME: &'static str = "carrying out operations";

    async fn lead(&mut self, _: &Term) {
        let mut feed = self.api.cluster.feed.clone();
        let leader_since = feed.now();
        let mut running: BTreeMap<Job, AbortOnDropHandle<()>> = BTreeMap::new();
        let mut troubles = Troubles::default();
        loop {
            let wanted = {
                let (state, input) = (feed.snapshot(), PlanInput { now: feed.now(), leader_since });
                let mut wanted = jobs(&state, &input);
                wanted.extend(troubles.overdue(&state, &input));
                wanted
            };
            running.retain(|job, task| wanted.contains(job) && !task.is_finished());
            for job in wanted {
                let start = |job: &Job| {
                    AbortOnDropHandle::new(pontoon_kit::spawn(self.clone().work(job.clone(), leader_since)))
                };
                running.entry(job).or_insert_with_key(start);
            }
            let earliest = sleep(SHORTEST_POLL);
            tokio::select! {
                _ = feed.changed() => earliest.await,
                () = next_tick(POLL) => {}
            }
        }
    }
}

impl Operator {
    /// It is started again if it returns while the job is still wanted.
    async fn work(self, job: Job, leader_since: Timestamp) {
        match job {
            Job::Advance { operation, .. } => {
                if let Err(error) = self.advance(operation, leader_since).await {
                    tracing::warn!(%operation, error = error.into_detail().message, "cannot advance an operation; retrying");
                    sleep(RETRY).await;
                }
            }
            Job::GiveUp { operation, step, why } => {
                let state = self.api.cluster.feed.snapshot();
                let Some(row) = state.operation(operation).filter(|row| row.step == step) else { return };
                if let Err(error) = self.fail(row, Cause::Timeout, &why).await {
                    let error = error.into_detail().message;
                    tracing::warn!(%operation, error, "cannot store the failure of an operation; retrying");
                    sleep(RETRY).await;
                }
            }
            Job::Pipe(operation) => {
                self.pipe(operation).await;
                // The one-off takes only one dump.
                pending().await
            }
            Job::Drill(operation) => {
                self.drill(operation, leader_since).await;
                // If its end could not be stored, the step's time limit ends it.
                pending().await
            }
            Job::CopyVolumes(app, id) => {
                let task = self.copier.feed.look(|state| state.volume_task(&app).filter(|task| task.id == id).cloned());
                if let Some(task) = task {
                    self.copier.run(app, task).await;
                }
            }
        }
    }
}
