//! Follows the steps of a rescue. What fails for one app stops no other, and is named at the end.

use std::time::Duration;

use pontoon_model::App;
use pontoon_model::operations::Stop;

use crate::data::rescue;
use crate::operations::Next;
use crate::operations::commands::Advance;
use crate::operations::returning::{self, Returning};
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
    let outstanding = rescue::outstanding(state);
    let has_data = |app: &&App| outstanding.iter().all(|row| row.app != *state.data_owner(&app.name));
    let down = match returning::follow(state, state.apps().map(|app| &**app).filter(has_data), waited) {
        Returning::Wait(what) => return Next::Wait(what),
        Returning::Over(down) => down,
    };
    let of_data = outstanding.iter().map(|row| {
        let why = rescue::attempt(state, row, since).err().unwrap_or_else(|| "no host could take it in time".into());
        format!("{} has no data: {why}", row.app)
    });
    let failures = Vec::from_iter(of_data.chain(down));
    Next::Advance(if failures.is_empty() {
        Advance::Complete
    } else {
        Advance::Stop(Stop::failed(failures.join(". ")))
    })
}
