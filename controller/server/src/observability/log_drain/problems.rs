//! Problems of log drains.

use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_model::LogDrain;

pub(crate) fn all(state: &State) -> impl Iterator<Item = Problem> {
    state.log_drains().into_iter().flat_map(|row| &row.drains).filter_map(failing_drain)
}

fn failing_drain((name, drain): (&String, &LogDrain)) -> Option<Problem> {
    let message = format!("log drain {name} cannot deliver logs: {}", drain.trouble.as_ref()?.error);
    let problem = Problem::new(Warning, Kind::LogDrainFailing, name, message);
    Some(problem.next_step("`pontoon log-drain list` shows how many lines were dropped"))
}
