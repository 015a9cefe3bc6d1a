//! Operations of feature level 6, which stored no results and no causes. Only this module infers them.

use std::collections::BTreeSet;

use pontoon_model::operations::{Operation, Step};
use pontoon_model::{AppName, Deployment};

use crate::state::State;

/// The snapshot of an image update, by its time.
pub(crate) fn snapshot_of(state: &State, operation: &Operation, app: &AppName) -> Option<u32> {
    let (_, backup) = operation.taken().find(|(step, _)| matches!(step, Step::BackUp { .. }))?;
    let copies = state.copies_of(state.data_owner(app))?;
    let ended = copies.ended.iter().find(|ended| ended.id == backup.index)?.at;
    let taken = copies.snapshots.iter().rfind(|snapshot| (operation.started_at..=ended).contains(&snapshot.at))?;
    Some(taken.number)
}

/// Stands in for [`Operation::based_on`].
pub(crate) fn is_newer(deployment: &Deployment, operation: &Operation) -> bool {
    deployment.started_at > operation.started_at
}

/// The volumes that a failed update reports as restored; empty for all.
fn restored_volumes(state: &State, app: &AppName) -> Option<BTreeSet<String>> {
    let others = state.apps_of_owner(state.data_owner(app)).into_iter().filter(|other| *other != app);
    let others = Vec::from_iter(others.filter_map(|other| state.live_release(other)));
    if !others.iter().any(|other| other.processes.keys().any(|process| state.is_reached(&other.app, process))) {
        return Some(BTreeSet::new());
    }
    let own: BTreeSet<_> = state.live_release(app)?.settings.volumes.keys().cloned().collect();
    let is_shared = others.iter().flat_map(|other| other.settings.volumes.keys()).any(|name| own.contains(name));
    (!is_shared).then_some(own)
}

/// That report. It is part of the state, so its wording is fixed.
pub(crate) fn restored_data(state: &State, app: &AppName, number: u32) -> String {
    let whose = match restored_volumes(state, app) {
        _ if state.apps_of_owner(state.data_owner(app)).len() == 1 => "",
        Some(only) if only.is_empty() => ", as do all other services of its project",
        _ => "; the other services of its project keep their data",
    };
    format!(
        "the data of snapshot {number}{whose}. The newer files are set aside; see `pontoon volume show --app {app}`"
    )
}
