//! Follows the steps of a rescue. What fails for one app stops no other, and is named at the end.

use std::time::Duration;

use crate::data::rescue;
use crate::operations::Next;
use crate::operations::commands::Advance;
use crate::operations::returning;
use crate::state::State;

pub(in crate::operations) fn of_data(state: &State, since: u64) -> Next {
    let outstanding = rescue::outstanding(state);
    if let Some((app, task)) = rescue::current(state).and_then(|app| Some((app, state.volume_task(app)?))) {
        Next::Wait(format!("{app}: {} ({} to go)", task.progress(), outstanding.len()))
    } else if rescue::awaits_check(state) {
        Next::Wait("checking the files in the backup target".into())
    } else if outstanding.iter().any(|row| rescue::attempt(state, row, since).is_ok()) {
        Next::Wait("starting a restore".into())
    } else {
        Next::Advance(Advance::Complete)
    }
}

/// `since` is the Raft index at which the rescue began.
pub(in crate::operations) fn of_apps(state: &State, since: u64, waited: Duration) -> Next {
    returning::follow(state, &Vec::from_iter(state.apps().map(|app| &**app)), since, waited)
}
