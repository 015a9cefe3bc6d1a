//! Decisions about WAL archives: where chunks go, when a base backup is due, and which chunks are deleted.

pub(crate) mod apply;

use std::ops::Range;
use std::time::Duration;

use pontoon_model::{
    AppName, Capability, ChunkSeries, Copies, HostState, MemberState, Place, Stage, Timestamp, VolumeAction,
    VolumeSnapshot, VolumesRow,
};

use super::replication::Members;
use super::volumes;
use crate::state::State;

/// A new service or a restored one is often restarted or backed up at once.
const FIRST_BASE_AFTER: Duration = Duration::from_secs(15);
/// The same for a service that is getting its members, which ends with a switchover.
const FIRST_BASE_OF_MEMBERS_AFTER: Duration = Duration::from_secs(60);

/// Whether the dumps of the app are base backups.
pub fn has_base_backups(state: &State, app: &AppName) -> bool {
    let service = state.live_release(app).and_then(|release| release.settings.service.as_ref());
    service.is_some_and(|service| service.supports.contains(&Capability::WalArchive))
}

/// Whether the WAL of the app is archived. Without scheduled base backups, the archive would grow for ever.
pub fn is_wanted(state: &State, app: &AppName) -> bool {
    has_base_backups(state, app)
        && state.primary_of(app).is_none()
        && volumes::schedule(state, app).every_secs > 0
        && state.is_target_open()
        && state.older_volumes(app).is_none()
}

/// Whether the open history needs a base backup now. After failures it backs off, from 20 s to 43 minutes.
pub fn is_first_base_due(state: &State, app: &AppName, now: Timestamp) -> bool {
    let Some(copies) = state.copies_of(app) else { return false };
    let Some(history) = copies.history_without_base() else { return false };
    let failures = || copies.failures(&VolumeAction::Snapshot).filter(|task| task.id > history.id);
    let due = match failures().next() {
        Some(last) => last.at.plus(Duration::from_secs(10 << failures().count().min(8))),
        None if is_getting_members(state, app) => history.began_at.plus(FIRST_BASE_OF_MEMBERS_AFTER),
        None => history.began_at.plus(FIRST_BASE_AFTER),
    };
    let is_free = copies.task.is_none() && copies.archive.error.is_none() && !is_between_primaries(state, app);
    now >= due && is_free && volumes::has_settled(state, app, now)
}

fn is_getting_members(state: &State, app: &AppName) -> bool {
    state.replication_of(app).is_some_and(|row| row.primary().is_none_or(|primary| primary.standalone))
}

/// Whether a backup would fail, because no primary is serving or that is about to stop.
pub fn is_between_primaries(state: &State, app: &AppName) -> bool {
    state
        .replicated(app)
        .is_some_and(|row| row.term.stage == Stage::HandingOver || !Members { state, row }.is_serving())
}

/// When the last standby began to stream, if the archive has not got that far. A new standby has WAL only from its copy on, so as the
/// primary it could not continue the archive.
pub fn lags_behind_members(state: &State, app: &AppName) -> Option<Timestamp> {
    let archive = &state.copies_of(app)?.archive;
    let open = archive.open().filter(|_| archive.error.is_none())?;
    let members = Members { state, row: state.replicated(app)? };
    let streaming = members.standbys().filter(|(_, member)| members.state_of(member) == Some(&MemberState::Streaming));
    streaming.map(|(_, member)| member.reported_at).max().filter(|since| *since > open.until)
}

/// Whether the next snapshot is left to [`is_first_base_due`].
pub(crate) fn awaits_first_base(state: &State, app: &AppName) -> bool {
    let is_waiting = |copies: &Copies| {
        copies.archive.error.is_none() && (copies.archive.open().is_none() || copies.history_without_base().is_some())
    };
    is_wanted(state, app) && state.running_server_of(app).is_some() && state.copies_of(app).is_none_or(is_waiting)
}

impl State {
    /// A database of the app that cannot be restored to this moment yet, but soon.
    pub(crate) fn database_without_base(&self, app: &AppName) -> Option<AppName> {
        let attached = self.links_of(app).filter(|(_, link)| link.variable.is_some() && !link.read_only && !link.read);
        attached.map(|(_, link)| &link.app).find(|service| awaits_first_base(self, service)).cloned()
    }
}

/// Where the next chunk goes. A host is kept while it is usable, because a restore needs every host that has one of its chunks.
pub fn chunk_place(state: &State, row: &VolumesRow) -> Place {
    let best = volumes::snapshot_place(state, row);
    let current = state.copies_of(&row.app).and_then(|copies| copies.archive.open()?.series.last());
    let is_usable = |place: &&Place| match (place, &best) {
        (Place::Host(name), Place::Host(_)) => {
            *name != row.host && state.host(name).is_some_and(|host| volumes::takes_snapshots(state, host))
        }
        _ => false,
    };
    current.map(|series| &series.place).filter(is_usable).cloned().unwrap_or(best)
}

/// Whether a restore of the latest state from `base` needs a place that is lost, or would be lost with the volumes.
pub(crate) fn is_chain_at_risk(state: &State, row: &VolumesRow, base: &VolumeSnapshot) -> bool {
    let open = state.copies_of(&row.app).and_then(|copies| copies.archive.open());
    let Some((start, history)) = base.wal().zip(open).filter(|(start, open)| start.history == open.id) else {
        return false;
    };
    let needed = history.series.iter().filter(|series| series.end > start.chunk.max(series.start));
    needed.map(|series| &series.place).chain([&base.location.place]).any(|place| {
        !volumes::is_apart(state, row, place)
            || matches!(place, Place::Host(host) if state.host_is(host, HostState::Lost))
    })
}

/// The chunks that no base backup needs. None while a task may read them, or may make a base backup that needs them.
pub fn expired<'a>(state: &'a State, app: &AppName) -> Vec<(&'a ChunkSeries, Range<u64>)> {
    let is_read =
        |action: &VolumeAction| matches!(action, VolumeAction::Restore { from: Some(from), .. } if from == app);
    let is_copied = state.copies().any(|row| row.copies.task.as_ref().is_some_and(|task| is_read(&task.action)));
    let Some(copies) = state.copies_of(app).filter(|copies| copies.task.is_none() && !is_copied) else {
        return Vec::new();
    };
    let mut expired = Vec::new();
    for history in &copies.archive.histories {
        let needed = copies.first_needed_chunk(history.id).unwrap_or(u64::MAX);
        for series in &history.series {
            let is_growing = history.is_open && history.series.last() == Some(series);
            let is_done = !is_growing && (needed >= series.end || series.start == series.end);
            expired.push((series, series.start..if is_done { series.end + 1 } else { needed.min(series.end) }));
        }
    }
    expired.retain(|(_, chunks)| !chunks.is_empty());
    expired
}
