//! Replicated services: who is the primary, who is a member, and which servos they have (docs/decisions/0037).
//!
//! A pass makes one decision for each service, the most urgent one. Times only decide when something is tried; that no commit is lost
//! follows from the reports alone.

mod election;
mod membership;
mod protection;
pub(crate) mod servos;

use std::time::Duration;

use pontoon_model::Timestamp;

use super::Members;
use crate::apps::plan::rollout;
use crate::planner::Draft;
use crate::planner::op::{Op, ReplicationChange};

pub(crate) fn step(draft: &mut Draft<'_>) {
    // Services are few, so all are checked in every pass.
    let state = draft.state.clone();
    for row in state.replications() {
        let members = Members { state: &state, row };
        let Some(app) = state.app(&row.app) else { continue };
        let is_halted = state.volume_task(&row.app).is_some_and(|task| task.halted);
        if is_halted || state.older_volumes(&row.app).is_some() {
            continue;
        }
        if row.members.is_empty() {
            decide(draft, members, ReplicationChange::Begin);
        } else if servos::is_scaled_to_zero(&state, app) {
            servos::stop_all(draft, members, app);
        } else if let Some((deployment, why)) = servos::failed_primary(members, app) {
            rollout::fail(draft, deployment, why, Vec::new());
        } else if let Some(change) = election::next(draft, members).or_else(|| membership::next(draft, members)) {
            decide(draft, members, change);
        } else {
            servos::step(draft, members, app);
        }
    }
}

fn decide(draft: &mut Draft<'_>, members: Members<'_>, change: ReplicationChange) -> bool {
    draft.decide(Op::Replicate { app: members.row.app.clone(), version: members.row.version, change })
}

/// Whether `time` has passed `since`. If not, there is another pass when it has.
fn has_passed(draft: &mut Draft<'_>, since: Timestamp, time: Duration) -> bool {
    let at = since.plus(time);
    if draft.input.now < at {
        draft.wake(at);
    }
    draft.input.now >= at
}
