//! Old releases whose files take too much of the controllers' disks.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use pontoon_model::{App, AppName, BlobRef, Digest, MemoryBytes, Release, ReleaseNumber};

use crate::apps::plan::rollout;
use crate::planner::op::Op;
use crate::state::State;

/// The releases to forget, so that the files of all have at most `limit` bytes: the oldest that nothing needs. An older one stays if
/// it fits where a newer one did not.
pub fn beyond(state: &State, limit: MemoryBytes) -> Vec<Op> {
    let all: BTreeMap<Digest, u64> = state.releases.values().flat_map(|row| row.blobs()).map(entry).collect();
    if all.values().sum::<u64>() <= limit.0 {
        return Vec::new();
    }
    let is_needed = |release: &&Release| is_needed(state, &release.app, release.number);
    let (needed, mut others): (Vec<&Release>, Vec<&Release>) =
        state.releases.values().map(|row| &**row).partition(is_needed);
    let mut kept: BTreeMap<Digest, u64> = needed.iter().flat_map(|release| release.blobs()).map(entry).collect();
    let mut size: u64 = kept.values().sum();
    others.sort_by_key(|release| Reverse((release.created_at, release.number)));
    let mut forgotten = Vec::new();
    for release in others {
        let new: BTreeMap<_, _> = release.blobs().map(entry).filter(|(digest, _)| !kept.contains_key(digest)).collect();
        let more: u64 = new.values().sum();
        if more == 0 || size + more <= limit.0 {
            size += more;
            kept.extend(new);
        } else {
            forgotten.push(Op::ForgetRelease { app: release.app.clone(), number: release.number });
        }
    }
    forgotten
}

fn entry(blob: BlobRef) -> (Digest, u64) {
    (blob.digest, blob.size.0)
}

/// Whether a release is in use, the next rollback goes to it, or it was the last live one with other files or
/// other code: the next rollback may only undo a change of the environment.
pub(crate) fn is_needed(state: &State, app: &AppName, number: ReleaseNumber) -> bool {
    rollout::is_in_use(state, app, number) || state.app(app).is_some_and(|row| is_before(state, row, number))
}

fn is_before(state: &State, app: &App, number: ReleaseNumber) -> bool {
    let Some(live) = state.live_release(&app.name) else { return false };
    let before = || app.been_live.range(..live.number).rev().filter_map(|number| state.release(&app.name, *number));
    let other_files = before().find(|other| other.bundle != live.bundle);
    let has_rebuilds = state.feature_level() >= crate::level::SAFE_DEFAULTS;
    let other_code = before().find(|other| has_rebuilds && !super::present::have_same_code(other, live));
    app.rolls_back_to() == Some(number) || other_files.iter().chain(&other_code).any(|other| other.number == number)
}
