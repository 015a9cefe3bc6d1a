//! Which copy a rescue restores for each app, and in which order (docs/decisions/0053).

use pontoon_model::{
    AppName, Copies, Loss, Place, RecoveryTarget, Timestamp, VolumeAction, VolumeSnapshot, VolumesRow,
};

use super::commands::StartVolumeTask;
use crate::state::State;

/// A copy in the backup target.
pub(crate) struct StoredCopy<'a> {
    pub snapshot: &'a VolumeSnapshot,
    pub until: Option<RecoveryTarget>,
    /// It has every write from before this time.
    pub at: Timestamp,
}

pub(crate) fn newest_copy<'a>(state: &'a State, row: &VolumesRow) -> Option<StoredCopy<'a>> {
    copies(state, row).max_by_key(|copy| (copy.at, copy.snapshot.number))
}

/// One for each intact snapshot in the target.
pub(crate) fn copies<'a>(state: &'a State, row: &VolumesRow) -> impl Iterator<Item = StoredCopy<'a>> + use<'a> {
    let url = state.backups().map(|backups| &backups.target.url);
    let is_stored = move |place: &Place| matches!(place, Place::Storage(own) if Some(own) == url);
    let with_wal = move |copies: &Copies, snapshot: &'a VolumeSnapshot| {
        let range = snapshot.base.and_then(|_| copies.restorable().find(|range| range.snapshot == snapshot.number));
        match range.filter(|_| copies.wal_after(snapshot).all(|series| is_stored(&series.place))) {
            Some(range) if matches!(snapshot.loss, Some(Loss::WalAfter(_))) => {
                StoredCopy { snapshot, until: Some(RecoveryTarget::Time(range.until)), at: range.until }
            }
            Some(range) => StoredCopy { snapshot, until: Some(RecoveryTarget::Latest), at: range.until },
            None => StoredCopy { snapshot, until: None, at: snapshot.at },
        }
    };
    state.copies_of(&row.app).into_iter().flat_map(move |copies| {
        let usable = copies.snapshots.iter().filter(move |one| one.is_intact() && is_stored(&one.location.place));
        usable.map(move |snapshot| with_wal(copies, snapshot))
    })
}

/// The volumes that apps wait for. Services come first, since other apps need them.
pub(crate) fn outstanding(state: &State) -> Vec<&VolumesRow> {
    let is_used = |row: &&VolumesRow| state.releases_with_volumes(&row.app).next().is_some();
    let all = state.volumes().map(|row| &**row).filter(|row| state.awaits_rescue(row));
    let mut rows = Vec::from_iter(all.filter(is_used));
    rows.sort_by_key(|row| state.service(&row.app).is_none());
    rows
}

/// What restores these volumes, or why the rescue that began at the index `since` cannot.
pub(crate) fn attempt(state: &State, row: &VolumesRow, since: u64) -> Result<VolumeAction, String> {
    let StoredCopy { snapshot, until, .. } =
        newest_copy(state, row).ok_or("the backup target has no copy of its data")?;
    let action = VolumeAction::Restore { snapshot: snapshot.number, to: None, until, from: None };
    let failure = state.copies_of(&row.app).and_then(|copies| copies.failures(&action).next());
    match failure.filter(|task| task.id > since).and_then(|task| task.error.clone()) {
        Some(error) => Err(error.into()),
        None => state.checked_action(&row.app, &action).map(|_| action).map_err(|refusal| refusal.message),
    }
}

/// Why these volumes have not come back, and what brings their app back.
pub(crate) fn why_without_data(state: &State, row: &VolumesRow, since: u64) -> String {
    let app = &row.app;
    let why = attempt(state, row, since).err().unwrap_or_else(|| "no host could take it in time".into());
    let next_step = match newest_copy(state, row) {
        Some(_) => how_to_restore(state, app),
        None => how_to_start_empty(row),
    };
    format!("{app} has no data: {why}; {next_step}")
}

pub(crate) fn how_to_restore(state: &State, app: &AppName) -> String {
    let restore = match state.service(app) {
        Some(_) => format!("`pontoon db restore {app} NUMBER`"),
        None => format!("`pontoon volume restore NUMBER --app {app}`"),
    };
    format!("`pontoon volume show --app {app}` lists its backups, and {restore} restores one")
}

pub(crate) fn how_to_start_empty(VolumesRow { app, volumes, .. }: &VolumesRow) -> String {
    let commands = Vec::from_iter(volumes.keys().map(|name| format!("`pontoon volume remove {name} --app {app}`")));
    format!("it starts empty after {}", commands.join(" and "))
}

/// Whether the leader has yet to find out which files are missing from the target.
pub(crate) fn awaits_check(state: &State) -> bool {
    state.backups().is_some_and(|row| row.check.files_at.is_none())
}

/// The app whose data is being restored.
pub(crate) fn current(state: &State) -> Option<&AppName> {
    outstanding(state).into_iter().map(|row| &row.app).find(|app| state.volume_task(app).is_some())
}

/// One at a time, so that each finds the hosts as full as those before it have left them.
pub(super) fn next_task(state: &State) -> Option<StartVolumeTask> {
    let since = state.restores_since().filter(|_| !awaits_check(state) && current(state).is_none())?;
    let start = |row: &VolumesRow| Some(StartVolumeTask::new(row.app.clone(), attempt(state, row, since).ok()?));
    outstanding(state).into_iter().find_map(start)
}
