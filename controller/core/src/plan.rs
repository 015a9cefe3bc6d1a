//! The planner: decides what the leader changes next. One pass runs its steps in a fixed order, and each sees the decisions of
//! the steps before it.
//!
//! Planning settles: with no new events, a plan is empty after a few passes (property test).

use std::collections::BTreeMap;

use pontoon_model::{AppName, Timestamp};

use crate::apps::plan::{drain, gc, overdue, rollout};
use crate::command::ApplyPlan;
use crate::data::{adoption, replication};
use crate::machines::liveness;
use crate::planner::observed::Observed;
use crate::planner::{Draft, Plan, PlanInput};
use crate::state::State;
use crate::{builds, projects};

pub use crate::machines::liveness::HostsSeen;

/// Limit of one command. An op takes about 100 bytes, so this is far below the 512 KiB of a log entry.
const OPS_PER_COMMAND: usize = 1_000;

impl Plan {
    pub fn into_commands(self) -> Vec<ApplyPlan> {
        self.ops.chunks(OPS_PER_COMMAND).map(|ops| ApplyPlan { ops: ops.to_vec() }).collect()
    }
}

/// Plans once: checks every host, and the rows that the index calls unsettled. Each op carries the version of the row it read,
/// so one pass changes a row at most once, and the next pass does the rest.
pub fn plan(state: &State, observed: &Observed, input: &PlanInput) -> Plan {
    pass(state, observed, input, &mut None, false).plan
}

/// Like [`plan`], but cheaper for a leader that plans repeatedly: `seen` remembers the hosts that were up, and they are skipped
/// until the first of them could become suspect. The resulting plan may ask for the next pass earlier than [`plan`] would.
pub fn plan_again(state: &State, observed: &Observed, input: &PlanInput, seen: &mut Option<HostsSeen>) -> Plan {
    pass(state, observed, input, seen, false).plan
}

/// Like [`plan`], but checks every row instead of trusting the index. Takes seconds with a million servos.
pub fn plan_everything(state: &State, observed: &Observed, input: &PlanInput) -> Plan {
    pass(state, observed, input, &mut None, true).plan
}

/// Plans until nothing is left to do without news from agents. Returns the state then, and what apps wait for.
pub(crate) fn settle(mut state: State, now: Timestamp) -> (State, BTreeMap<AppName, Vec<String>>) {
    /// Planning settles sooner.
    const MOST_PASSES: usize = 20;
    // A new leader leaves hosts in the state that they are in.
    let observed = Observed { is_forecast: true, ..Observed::default() };
    let input = PlanInput { now, leader_since: now };
    let mut waiting = BTreeMap::new();
    for _ in 0..MOST_PASSES {
        let draft = pass(&state, &observed, &input, &mut None, false);
        (state, waiting) = (draft.state, draft.plan.waiting);
        if draft.plan.ops.is_empty() {
            break;
        }
    }
    (state, waiting)
}

fn pass<'a>(
    state: &State,
    observed: &'a Observed,
    input: &PlanInput,
    seen: &mut Option<HostsSeen>,
    everything: bool,
) -> Draft<'a> {
    let mut draft = Draft::new(state, observed, *input, everything);
    liveness::step(&mut draft, seen);
    builds::plan::step(&mut draft);
    overdue::step(&mut draft);
    replication::plan::step(&mut draft);
    projects::plan::step(&mut draft);
    rollout::step(&mut draft, adoption::plan::holds);
    drain::step(&mut draft);
    gc::step(&mut draft);
    draft
}
