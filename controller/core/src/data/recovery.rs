//! The way back after an app's volumes are lost. All advice comes from here, so that it names the copy that loses least.

use std::time::Duration;

use pontoon_model::{
    Action, Advice, AppName, HostName, HostState, Place, Replica, RestoreTo, Timestamp, VolumeAction, VolumeSnapshot,
    VolumesRow, advice,
};

use super::{volume_replica, volumes, wal_archive};
use crate::state::State;

/// The time between two chunks of WAL, and between two copies of the latest state, which lists them.
const ARCHIVE_LAG: Duration = Duration::from_secs(60);

/// A copy of an app's data, with the time up to which it has every write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DataCopy {
    Standby(AppName),
    Replica(Timestamp),
    Archive(Timestamp),
    Snapshot(Timestamp),
}

impl DataCopy {
    /// `None` for a standby, which follows all the time.
    pub fn time(&self) -> Option<Timestamp> {
        match self {
            Self::Standby(_) => None,
            Self::Replica(at) | Self::Archive(at) | Self::Snapshot(at) => Some(*at),
        }
    }

    /// Whether it is a replica that answers have waited for. It is then newer than its time.
    pub fn is_in_sync(&self, state: &State, app: &AppName) -> bool {
        let replica = volume_replica::current(state, app).filter(|_| matches!(self, Self::Replica(_)));
        replica.is_some_and(|replica| replica.streaming.is_in_sync())
    }

    /// The longest time whose writes a failure of the volumes' host can cost, as long as copies are made as they are now.
    pub fn most_lost(&self, state: &State, app: &AppName, now: Timestamp) -> Option<Duration> {
        let age = now.since(self.time()?);
        let is_lost_already = state.volumes_of(app).is_some_and(|row| state.is_lost_or_removed(&row.host));
        Some(match (self, volume_replica::current(state, app)) {
            (Self::Archive(_) | Self::Snapshot(_), _) if is_lost_already => age,
            (Self::Replica(_), Some(replica)) => {
                // An update counts once it has ended, and `took_secs` is rounded down.
                let oldest = replica.interval() + Duration::from_secs(u64::from(replica.took_secs) + 2);
                // A host that is cut off accepts writes until its lease ends.
                age.max(oldest) + if replica.fenced { Replica::LEASE } else { Duration::ZERO }
            }
            (Self::Archive(_), _) => age.max(ARCHIVE_LAG),
            _ => age.max(Duration::from_secs(volumes::schedule(state, app).every_secs.into())),
        })
    }

    /// What continues the app on this copy.
    pub fn action(&self, state: &State, app: &AppName) -> Action {
        let restore = |to, time: &Timestamp| {
            let snapshot = state.volumes_of(app).and_then(|row| newest_snapshot(state, row));
            Action::Restore { app: app.clone(), snapshot: snapshot.map_or(0, |one| one.number), to, time: *time }
        };
        match self {
            Self::Standby(standby) => Action::PromoteStandby { app: app.clone(), standby: standby.clone() },
            Self::Replica(time) => {
                let is_lossless = volume_replica::current(state, app).is_some_and(Replica::is_lossless);
                Action::FailOver { app: app.clone(), is_host_up: false, loses_after: (!is_lossless).then_some(*time) }
            }
            Self::Archive(time) => restore(RestoreTo::EndOfArchive, time),
            Self::Snapshot(time) if state.service(app).is_some() => restore(RestoreTo::NewestBackup, time),
            Self::Snapshot(time) => restore(RestoreTo::NewestSnapshot, time),
        }
    }
}

/// A next step for an app that cannot use its volumes.
pub fn advice(state: &State, app: &AppName) -> Advice {
    match state.replicated(app) {
        Some(_) => format!("`pontoon db show {app}` says whether another member can take over").into(),
        None => advice_without_members(state, app),
    }
}

/// The same for an app that has no members, or has lost all of them.
pub(crate) fn advice_without_members(state: &State, app: &AppName) -> Advice {
    let row = state.volumes_of(app);
    let Some(host) = row.and_then(|row| absent_replica(state, row)) else {
        return match row.and_then(|row| newest_copy(state, row)).map(|copy| copy.action(state, app)) {
            Some(action) => advice!("{} continues on its newest copy", action),
            None => "there is no copy to restore".into(),
        };
    };
    let wait = format!("bring back {host}, whose replica is its newest copy, and fail over to that");
    // Without a number, a restore is refused while a replica is newer.
    match row.and_then(|row| newest_snapshot(state, row)) {
        Some(VolumeSnapshot { number, at, .. }) => {
            let restore = Action::Restore { app: app.clone(), snapshot: *number, to: RestoreTo::Snapshot, time: *at };
            advice!("{wait}; otherwise {} continues on an older one", restore)
        }
        None => format!("{wait}; there is no other copy").into(),
    }
}

/// The host of a replica that is lost, but would be better than the [`newest_copy`].
pub fn absent_replica<'a>(state: &'a State, row: &VolumesRow) -> Option<&'a HostName> {
    let replica = volume_replica::current(state, &row.app).filter(|one| state.host_is(&one.host, HostState::Lost))?;
    let synced_at = replica.synced_at?;
    let is_newer = |other: DataCopy| other.time().is_some_and(|at| replica.streaming.is_in_sync() || at < synced_at);
    newest_copy(state, row).is_none_or(is_newer).then_some(&replica.host)
}

/// The newest copy that is on no lost host.
pub fn newest_copy(state: &State, row: &VolumesRow) -> Option<DataCopy> {
    let standby = state.standby_of(&row.app);
    if let Some(standby) =
        standby.filter(|app| state.volumes_of(app).is_some_and(|own| !state.is_lost_or_removed(&own.host)))
    {
        return Some(DataCopy::Standby(standby.clone()));
    }
    let replica = usable_replica(state, row);
    if replica.as_ref().is_some_and(|copy| copy.is_in_sync(state, &row.app)) {
        return replica;
    }
    [restorable(state, row), replica].into_iter().flatten().max_by_key(DataCopy::time)
}

fn usable_replica(state: &State, row: &VolumesRow) -> Option<DataCopy> {
    let replica =
        volume_replica::current(state, &row.app).filter(|replica| !state.is_lost_or_removed(&replica.host))?;
    let synced_at = replica.synced_at?;
    // Its host may have joined again without its files.
    let failover = VolumeAction::UseReplica { how: Default::default(), synced_at: None };
    let has_failed = state.copies_of(&row.app)?.failures(&failover).any(|task| task.at > synced_at);
    (!has_failed).then_some(DataCopy::Replica(synced_at))
}

fn is_there(state: &State, row: &VolumesRow, place: &Place) -> bool {
    match place {
        Place::Host(host) => !state.is_lost_or_removed(host),
        Place::Storage(_) => volumes::is_apart(state, row, place),
    }
}

fn newest_snapshot<'a>(state: &'a State, row: &VolumesRow) -> Option<&'a VolumeSnapshot> {
    let is_usable = |snapshot: &&VolumeSnapshot| is_there(state, row, &snapshot.location.place) && snapshot.is_intact();
    state.copies_of(&row.app)?.snapshots.iter().rfind(is_usable)
}

fn restorable(state: &State, row: &VolumesRow) -> Option<DataCopy> {
    let (copies, snapshot) = (state.copies_of(&row.app)?, newest_snapshot(state, row)?);
    let has_all_wal = super::restorable::unreadable_wal(state, copies, snapshot).is_none();
    match copies.restorable().find(|range| range.snapshot == snapshot.number) {
        Some(range) if has_all_wal && is_there(state, row, &wal_archive::chunk_place(state, row)) => {
            Some(DataCopy::Archive(range.until))
        }
        _ => Some(DataCopy::Snapshot(snapshot.at)),
    }
}
