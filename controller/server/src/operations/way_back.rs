//! The actions that bring back the data which an operation has replaced.

use pontoon_core::State;
use pontoon_core::data::restorable;
use pontoon_model::operations::{Kind, Operation, StepResult};
use pontoon_model::{Action, Advice, AppName, RestoreTo, advice};

pub(super) fn of(state: &State, operation: &Operation) -> Vec<Advice> {
    let kind = operation.plan.kind;
    operation.taken().filter_map(|(step, begun)| sentence(state, kind, step.app()?, begun.result?)).collect()
}

fn sentence(state: &State, kind: Kind, app: &AppName, result: StepResult) -> Option<Advice> {
    let restore = |snapshot, to, time| Action::Restore { app: app.clone(), snapshot, to, time };
    let undo = match result {
        StepResult::Snapshot(_) | StepResult::SameImage | StepResult::Rehearsed(_) => return None,
        StepResult::Replaced(number) => {
            let replaced = state.replaced_volumes(state.data_owner(app), number)?;
            let (time, host) = (replaced.at, &replaced.host);
            if state.is_lost_or_removed(host) {
                return Some(
                    format!("the replaced data is on {host}, and can be brought back only if that returns").into(),
                );
            }
            if kind == Kind::UpgradeService {
                let (back, prune) =
                    (restore(number, RestoreTo::FormerVersion, time), Action::Prune { app: app.clone() });
                return Some(advice!(
                    "{} returns to the former version, and discards all later writes. When you no longer need that, \
                     {} deletes the old files",
                    back,
                    prune
                ));
            }
            // The app's release no longer fits that data.
            if kind == Kind::RollBackWithData {
                let (copy, undo) = (name_of_copy(state, app, number), restore(number, RestoreTo::ReplacedFiles, time));
                return Some(advice!(
                    "`pontoon db restore {app} {number} --into {copy}` makes a database with all that {app} had \
                     committed; with {}, {app} itself gets that back",
                    undo
                ));
            }
            restore(number, RestoreTo::ReplacedFiles, time)
        }
        StepResult::ReplacedAt(at) => {
            let copies = restorable::copies(state, app);
            let covering = copies.restorable().filter(|range| range.from <= at && (range.is_open || at <= range.until));
            let is_intact = |number| copies.snapshot(number).is_some_and(|snapshot| snapshot.is_intact());
            let best = covering.map(|range| range.snapshot).max_by_key(|number| (is_intact(*number), *number))?;
            restore(best, RestoreTo::ReplacedCommits, at)
        }
        StepResult::ReplacedIntoDump => {
            let dump = StepResult::DUMP;
            let text = format!(
                "`pontoon exec --app {app} 'cat {dump}' </dev/null | pontoon db import {app} --replace --yes` brings \
                 back the data that the last import has replaced"
            );
            return Some(text.into());
        }
    };
    Some(advice!("{} brings back the replaced data", undo))
}

/// The advice of an earlier rollback may have taken the usual one.
fn name_of_copy(state: &State, service: &AppName, number: u32) -> String {
    let usual = format!("{:.28}-later", service.as_str());
    let is_taken = usual.parse().is_ok_and(|name| state.app(&name).is_some() || state.has_data(&name));
    if is_taken { format!("{usual}-{number}") } else { usual }
}
