//! Which of the listed snapshots and times can be restored now. The state goes on listing those in a former backup
//! target or on a lost host, since either may return.

use std::collections::BTreeMap;

use pontoon_model::{
    AppName, ChunkSeries, Copies, HostState, Loss, Place, RestorableRange, TargetHistory, VolumeSnapshot,
};

use crate::level;
use crate::outcome::Rejected;
use crate::state::State;

/// Why nothing can be read from a place.
pub fn obstacle(state: &State, place: &Place) -> Option<String> {
    match place {
        Place::Host(name) => match state.host(name).filter(|host| !host.is_shut_out()) {
            None => Some(format!("{name} is no longer a host of the cluster")),
            Some(host) => (host.state == HostState::Lost).then(|| format!("its host {name} is lost")),
        },
        Place::Storage(url) if state.backups().is_some_and(|row| row.target.url == *url) => None,
        Place::Storage(_) if place.is_locked() => Some("backups were turned off, which forgot its passphrase".into()),
        Place::Storage(url) => Some(format!("{url} is no longer the backup target")),
    }
}

/// The copies of an app, in which all that is out of reach counts as a [`Loss`].
pub fn copies(state: &State, app: &AppName) -> Copies {
    let is_readable = |place: &Place| obstacle(state, place).is_none();
    state.copies_of(app).map(|copies| limited_to(copies, &is_readable)).unwrap_or_default()
}

/// For each snapshot that is out of reach, by its number: why.
pub fn obstacles(state: &State, app: &AppName) -> BTreeMap<u32, String> {
    let all = state.copies_of(app).into_iter().flat_map(|copies| &copies.snapshots);
    all.filter_map(|snapshot| Some((snapshot.number, obstacle(state, &snapshot.location.place)?))).collect()
}

/// The first WAL after a base backup that is out of reach.
pub fn unreadable_wal<'a>(state: &State, copies: &'a Copies, base: &VolumeSnapshot) -> Option<&'a ChunkSeries> {
    copies.wal_after(base).find(|series| obstacle(state, &series.place).is_some())
}

fn limited_to(copies: &Copies, is_readable: &dyn Fn(&Place) -> bool) -> Copies {
    let loss = |snapshot: &VolumeSnapshot| {
        if snapshot.is_missing() || !is_readable(&snapshot.location.place) {
            return Some(Loss::Files);
        }
        let Some(series) = copies.wal_after(snapshot).find(|series| !is_readable(&series.place)) else {
            return snapshot.loss;
        };
        Some(Loss::WalAfter(match snapshot.loss {
            Some(Loss::WalAfter(hole)) => hole.min(series.follows),
            _ => series.follows,
        }))
    };
    let snapshots = copies.snapshots.iter().map(|one| VolumeSnapshot { loss: loss(one), ..one.clone() }).collect();
    Copies { snapshots, ..copies.clone() }
}

/// What stops being restorable if the backup target is changed or turned off.
pub fn only_in_target(state: &State) -> Vec<TargetHistory> {
    let is_readable = |place: &Place| obstacle(state, place).is_none();
    let stays_readable = |place: &Place| matches!(place, Place::Host(_)) && is_readable(place);
    let mut all = Vec::new();
    for (index, rows) in state.with_trash().enumerate() {
        for row in rows.copies() {
            let (now, then) = (limited_to(&row.copies, &is_readable), limited_to(&row.copies, &stays_readable));
            all.extend(difference(&row.app, &now, &then).map(|one| TargetHistory { in_trash: index > 0, ..one }));
        }
    }
    all
}

fn difference(app: &AppName, now: &Copies, then: &Copies) -> Option<TargetHistory> {
    let pairs = now.snapshots.iter().zip(&then.snapshots);
    let gone = Vec::from_iter(pairs.filter(|(now, then)| !now.is_missing() && then.is_missing()).map(|pair| pair.0));
    let kept = BTreeMap::from_iter(then.restorable().map(|range| (range.snapshot, range.until)));
    let lost_part = |range: RestorableRange| {
        let from = kept.get(&range.snapshot).copied().unwrap_or(range.from);
        (from < range.until).then_some([from, range.until])
    };
    let of_wal = Vec::from_iter(now.restorable().filter_map(lost_part).flatten());
    let times = gone.iter().map(|snapshot| snapshot.at).chain(of_wal.iter().copied());
    Some(TargetHistory {
        app: app.clone(),
        in_trash: false,
        snapshots: gone.iter().map(|snapshot| snapshot.number).collect(),
        from: times.clone().min()?,
        until: times.max()?,
        has_wal: !of_wal.is_empty(),
    })
}

impl State {
    /// [`copies`] for commands. Earlier feature levels accept a restore that is bound to fail.
    pub(crate) fn copies_to_restore(&self, app: &AppName) -> Copies {
        match self.feature_level() >= level::STORED_STATE {
            true => copies(self, app),
            false => self.copies_of(app).cloned().unwrap_or_default(),
        }
    }

    pub(crate) fn check_within_reach(&self, app: &AppName, snapshot: &VolumeSnapshot) -> Result<(), Rejected> {
        match obstacle(self, &snapshot.location.place).filter(|_| self.feature_level() >= level::STORED_STATE) {
            Some(why) => Err(Rejected::conflict(format!(
                "snapshot {} of {app} cannot be restored: {why}; `pontoon volume show --app {app}` lists the others",
                snapshot.number
            ))),
            None => Ok(()),
        }
    }
}
