//! Which databases of a group or app get a dump with its next snapshot.

use pontoon_model::{AppName, Database, Dump, Servo, Timestamp, VolumeAction, VolumeSnapshot, VolumesRow};

use super::snapshots::DAY;
use crate::state::State;

/// The running databases whose dump is due: for each snapshot on request, and for the first of a day, which is kept longest.
pub fn due<'a>(state: &'a State, row: &'a VolumesRow, now: Timestamp) -> Vec<(&'a Servo, Database)> {
    let task = state.volume_task(&row.app).filter(|task| task.action == VolumeAction::Snapshot);
    let Some(task) = task.filter(|_| !super::schedule(state, &row.app).without_dumps) else {
        return Vec::new();
    };
    let is_done =
        |app| task.scheduled && last(state, &row.app, app).is_some_and(|(of, _)| of.at.0 / DAY == now.0 / DAY);
    let releases = state.releases_with_volumes(&row.app).filter(|release| {
        release.settings.service.is_none() && release.settings.runtime_of(release.language).is_image()
    });
    let databases = releases.filter(|release| !is_done(&release.app)).filter_map(|release| {
        let database = release.settings.volumes.values().find_map(|volume| Database::with_volume_at(&volume.path))?;
        let runs = |servo: &&std::sync::Arc<Servo>| {
            servo.one_off.is_none() && servo.host == row.host && servo.desired.is_run() && servo.status.is_up()
        };
        Some((&**state.servos_of(&release.app).find(runs)?, database))
    });
    databases.collect()
}

/// The newest attempt at a dump of `app`, and the snapshot of `owner` that it was for.
pub fn last<'a>(state: &'a State, owner: &AppName, app: &AppName) -> Option<(&'a VolumeSnapshot, &'a Dump)> {
    let mut newest = state.copies_of(owner)?.snapshots.iter().rev();
    newest.find_map(|snapshot| Some((snapshot, snapshot.dumps.iter().find(|dump| dump.app == *app)?)))
}
