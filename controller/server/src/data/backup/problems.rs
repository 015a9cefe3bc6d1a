//! Problems of scheduled backups.

use pontoon_api::problems::Severity::Warning;
use pontoon_api::problems::{Problem, ProblemKind as Kind};
use pontoon_core::State;
use pontoon_model::{BackupsRow, Timestamp};

pub(crate) fn all(state: &State, now: Timestamp) -> Option<Problem> {
    let row = state.backups()?;
    overdue_backup(row, now).or_else(|| stale_latest(row))
}

fn stale_latest(row: &BackupsRow) -> Option<Problem> {
    let why = row.latest_error.as_ref()?;
    let what = format!("the backup target lacks the latest state, so a restore would miss the newest snapshots: {why}");
    Some(Problem::new(Warning, Kind::BackupOverdue, Problem::CLUSTER, what).next_step("see `pontoon backups show`"))
}

fn overdue_backup(row: &BackupsRow, now: Timestamp) -> Option<Problem> {
    let hours = row.is_late(now)?.as_secs() / 3600;
    let what = match &row.progress.last {
        Some(_) => format!("the last backup of the cluster is {hours} h old"),
        None => format!("the cluster has had no backup for {hours} h"),
    };
    let why = row.progress.trouble.as_ref().map(|trouble| format!(": {}", trouble.error)).unwrap_or_default();
    let problem = Problem::new(Warning, Kind::BackupOverdue, Problem::CLUSTER, format!("{what}{why}"));
    Some(problem.next_step("see `pontoon backups show`"))
}
