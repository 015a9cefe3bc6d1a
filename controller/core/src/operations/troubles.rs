//! Gives the trouble of an operation time to pass. Only the leader remembers when it began, so a new one waits again.

use std::collections::BTreeMap;
use std::time::Duration;

use pontoon_model::{OperationId, Timestamp};

use super::{Job, Next, next};
use crate::planner::PlanInput;
use crate::state::State;

/// Covers the restart of an agent, or the start of the database that an app needs.
const GRACE_PERIOD: Duration = Duration::from_secs(150);
/// Trouble that returns sooner is the same trouble, as with a servo in a crash loop.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// By operation and step.
#[derive(Debug, Default)]
pub struct Troubles(BTreeMap<(OperationId, usize), Seen>);

#[derive(Debug)]
struct Seen {
    first: Timestamp,
    last: Timestamp,
}

impl Troubles {
    /// Notes each [`Next::Trouble`], and returns a [`Job::GiveUp`] for those that have lasted too long.
    pub fn overdue(&mut self, state: &State, input: &PlanInput) -> Vec<Job> {
        let (now, mut jobs) = (input.now, Vec::new());
        self.0.retain(|_, seen| now.since(seen.last) < FORGOTTEN_AFTER);
        for operation in state.running_operations() {
            let Next::Trouble(why) = next(state, operation, input) else { continue };
            let seen = self.0.entry((operation.id, operation.step)).or_insert(Seen { first: now, last: now });
            seen.last = now;
            if now.since(seen.first) >= GRACE_PERIOD {
                jobs.push(Job::GiveUp { operation: operation.id, step: operation.step, why });
            }
        }
        jobs
    }
}
