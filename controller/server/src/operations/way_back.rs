//! The commands that bring back the data which an operation has replaced.

use pontoon_core::State;
use pontoon_core::data::restorable;
use pontoon_model::AppName;
use pontoon_model::operations::{Kind, Operation, StepResult};

pub(super) fn of(state: &State, operation: &Operation) -> Vec<String> {
    let kind = operation.plan.kind;
    operation.taken().filter_map(|(step, begun)| sentence(state, kind, step.app()?, begun.result?)).collect()
}

fn sentence(state: &State, kind: Kind, app: &AppName, result: StepResult) -> Option<String> {
    let command = match result {
        StepResult::Snapshot(_) | StepResult::SameImage | StepResult::Rehearsed(_) => return None,
        StepResult::Replaced(number) => {
            state.replaced_volumes(state.data_owner(app), number)?;
            if kind == Kind::UpgradeService {
                return Some(format!(
                    "`pontoon db upgrade {app} --back` returns to the former version, and discards all later writes. \
                     When you no longer need that, `pontoon volume prune --app {app}` deletes the old files"
                ));
            }
            // The app's release no longer fits that data.
            if kind == Kind::RollBackWithData {
                let copy = name_of_copy(state, app, number);
                return Some(format!(
                    "`pontoon db restore {app} {number} --into {copy}` makes a database with all that {app} had \
                     committed; without --into, {app} itself gets that back"
                ));
            }
            format!("pontoon volume restore {number} --app {app}")
        }
        StepResult::ReplacedAt(at) => {
            restorable::copies(state, app)
                .restorable()
                .find(|range| range.from <= at && (range.is_open || at <= range.until))?;
            format!("pontoon db restore {app} --at {}", jiff::Timestamp::from_millisecond(at.0.cast_signed()).ok()?)
        }
        StepResult::ReplacedIntoDump => {
            let dump = StepResult::DUMP;
            return Some(format!(
                "`pontoon exec --app {app} 'cat {dump}' </dev/null | pontoon db import {app} --replace --yes` brings \
                 back the data that the last import has replaced"
            ));
        }
    };
    Some(format!("`{command}` brings back the replaced data"))
}

/// The advice of an earlier rollback may have taken the usual one.
fn name_of_copy(state: &State, service: &AppName, number: u32) -> String {
    let usual = format!("{:.28}-later", service.as_str());
    let is_taken = usual.parse().is_ok_and(|name| state.app(&name).is_some() || state.has_data(&name));
    if is_taken { format!("{usual}-{number}") } else { usual }
}
