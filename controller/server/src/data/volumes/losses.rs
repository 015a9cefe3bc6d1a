//! Finds the snapshots and WAL that the state lists, but the backup target or a host no longer has.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use pontoon_core::State;
use pontoon_core::level::STORED_STATE;
use pontoon_model::{
    AppName, ChunkSeries, Copies, CopiesRow, HostName, HostState, Location, Loss, Place, Timestamp, VolumeAction,
    VolumeSnapshot,
};
use pontoon_proto::Transfer;
use pontoon_proto::volumes::{FileKind, RepositoryFile, RepositoryJob};
use tokio::time::{Instant, sleep, timeout_at};

use super::{Copier, chunks};
use crate::data::backup::{Target, TargetError};

const SNAPSHOT_POLL: Duration = Duration::from_millis(200);

/// The paths of the files in a place.
type Files = BTreeSet<String>;

type Losses = BTreeMap<AppName, BTreeMap<u32, Option<Loss>>>;

type Holes<'a> = Vec<(&'a AppName, &'a VolumeSnapshot, Option<Hole>)>;

/// What a place lacks of a snapshot.
enum Hole {
    Files,
    /// The WAL after this chunk, or all of it.
    WalAfter(Option<Location>),
}

impl Copier {
    /// The snapshots whose [`VolumeSnapshot::loss`] is not what `state` says. `state` must be older than this call, so that all its files
    /// have been written.
    pub(crate) async fn changed_losses(
        &self,
        state: &State,
        target: &Target,
        url: &str,
    ) -> Result<Losses, TargetError> {
        Ok(self.changes(holes(state, target, url).await?).await)
    }

    /// Has hosts look into the newest incremental snapshots in the target, and records damage. `losses` are new.
    /// Returns the apps that were not checked by `deadline`, each with the reason.
    pub(crate) async fn check_repositories(
        &self,
        state: &State,
        url: &str,
        losses: &Losses,
        deadline: Instant,
    ) -> Vec<String> {
        let place = Place::Storage(url.to_owned());
        let is_due = |row: &&Arc<CopiesRow>| {
            let loss =
                |one: &VolumeSnapshot| *losses.get(&row.app).and_then(|new| new.get(&one.number)).unwrap_or(&one.loss);
            newest_incremental(&row.copies, &place).is_some_and(|newest| loss(newest).is_none())
        };
        let mut due = Vec::from_iter(state.copies().filter(is_due).filter(|_| state.feature_level() >= STORED_STATE));
        due.sort_by_key(|row| takes_snapshot(state, &row.app));
        let mut unchecked = Vec::new();
        for row in due {
            let checked = timeout_at(deadline, self.check_repository(&row.app, &place)).await;
            if let Err(error) = checked.unwrap_or_else(|_| Err(io::Error::other("the time has run out"))) {
                tracing::warn!(%error, app = %row.app, "could not check a repository");
                unchecked.push(format!("{} ({})", row.app, super::shortened(&error)));
            }
        }
        unchecked
    }

    /// Damage is no error, since the state has it then.
    async fn check_repository(&self, app: &AppName, place: &Place) -> io::Result<()> {
        // A snapshot may be rewriting the index.
        while self.feed.look(|state| takes_snapshot(state, app)) {
            sleep(SNAPSHOT_POLL).await;
        }
        let state = self.feed.snapshot();
        let Some(snapshot) = state.copies_of(app).and_then(|copies| newest_incremental(copies, place)) else {
            return Ok(());
        };
        let can_check = |host: &&HostName| {
            state.host(host).is_some_and(|host| host.state == HostState::Up && host.facts.level >= STORED_STATE)
        };
        let own = state.volumes_of(app).map(|volumes| &volumes.host);
        let host = own.into_iter().chain(state.hosts().map(|host| &host.name)).find(can_check);
        let host = host.ok_or_else(|| io::Error::other("no host is up to read them"))?;
        let job = RepositoryJob::Check { snapshot: snapshot.digest };
        let Err(error) = self.use_repository(app, &snapshot.location, host, job, None).await else { return Ok(()) };
        let is_damaged = |state: &State| Some(state.copies_of(app)?.repository(&snapshot.location)?.damaged);
        if self.feed.look(is_damaged) == Some(true) { Ok(()) } else { Err(error) }
    }

    /// The same as [`Self::changed_losses`] for what is stored on a host.
    pub(super) async fn changed_losses_on(&self, state: &State, host: &HostName) -> io::Result<Losses> {
        let (place, mut all) = (Place::Host(host.clone()), Vec::new());
        for row in state.copies().filter(|row| snapshots_in(&row.copies, &place).next().is_some()) {
            let listing = self.ask_host(host, Transfer::ListCopies { app: row.app.clone() }).await?;
            let files = String::from_utf8_lossy(&listing).lines().map(str::to_owned).collect();
            // This host cannot tell that the files of another are back.
            let is_only_here = |snapshot| row.copies.places_of(snapshot).all(|other| *other == place);
            let found = holes_of(state, row, &place, &files).into_iter();
            all.extend(found.filter(|(_, snapshot, hole)| hole.is_some() || is_only_here(snapshot)));
        }
        Ok(self.changes(all).await)
    }

    async fn changes(&self, holes: Holes<'_>) -> Losses {
        let mut changed = Losses::new();
        for (app, snapshot, hole) in holes {
            let loss = match hole {
                Some(Hole::WalAfter(Some(last))) => {
                    // A chunk that cannot be read is of no use either.
                    let at = self.chunk_header(&last).await.map(|header| header.at).unwrap_or_default();
                    Some(Loss::WalAfter(at.max(finished_at(snapshot))))
                }
                hole => hole.map(|hole| worst_loss(snapshot, &hole)),
            };
            if loss != snapshot.loss {
                changed.entry(app.clone()).or_default().insert(snapshot.number, loss);
            }
        }
        changed
    }
}

/// For all snapshots, without reading a file: with a hole in its WAL, a base backup counts as having none.
pub(crate) async fn worst_losses(state: &State, target: &Target, url: &str) -> Result<Losses, TargetError> {
    let mut all = Losses::new();
    for (app, snapshot, hole) in holes(state, target, url).await? {
        all.entry(app.clone()).or_default().insert(snapshot.number, hole.map(|hole| worst_loss(snapshot, &hole)));
    }
    Ok(all)
}

fn worst_loss(snapshot: &VolumeSnapshot, hole: &Hole) -> Loss {
    match hole {
        Hole::Files => Loss::Files,
        Hole::WalAfter(_) => Loss::WalAfter(finished_at(snapshot)),
    }
}

fn finished_at(snapshot: &VolumeSnapshot) -> Timestamp {
    snapshot.base.map_or(snapshot.at, |base| base.finished_at)
}

async fn holes<'a>(state: &'a State, target: &Target, url: &str) -> Result<Holes<'a>, TargetError> {
    let (place, mut all) = (Place::Storage(url.to_owned()), Vec::new());
    for row in state.copies() {
        let locate = |series: &ChunkSeries, number| chunks::location(state, &row.app, series, number);
        let mut files = Files::new();
        for folder in folders(&row.copies, &place, locate) {
            files.extend(target.paths_below(&folder).await?);
        }
        all.extend(holes_of(state, row, &place, &files));
    }
    Ok(all)
}

/// The snapshots that need files in `place`.
fn snapshots_in<'a>(copies: &'a Copies, place: &Place) -> impl Iterator<Item = &'a VolumeSnapshot> {
    copies.snapshots.iter().filter(move |snapshot| copies.places_of(snapshot).any(|other| other == place))
}

/// `None` if the newest snapshot in `place` is a full copy, or is known to be damaged.
fn newest_incremental<'a>(copies: &'a Copies, place: &Place) -> Option<&'a VolumeSnapshot> {
    snapshots_in(copies, place).last().filter(|one| one.added.is_some() && one.unverified.is_none())
}

fn takes_snapshot(state: &State, app: &AppName) -> bool {
    state.volume_task(app).is_some_and(|task| task.action == VolumeAction::Snapshot)
}

fn holes_of<'a>(state: &State, row: &'a CopiesRow, place: &Place, files: &Files) -> Holes<'a> {
    let locate = |series: &ChunkSeries, number| chunks::location(state, &row.app, series, number);
    let hole = |snapshot: &VolumeSnapshot| match snapshot.location.place == *place && !is_stored(snapshot, files) {
        true => Some(Hole::Files),
        false => last_chunk_before_hole(&row.copies, snapshot, place, files, locate).map(Hole::WalAfter),
    };
    snapshots_in(&row.copies, place).map(|snapshot| (&row.app, snapshot, hole(snapshot))).collect()
}

/// The folders that have the app's files in `place`: its own, and those of the cluster's predecessors.
fn folders(copies: &Copies, place: &Place, locate: impl Fn(&ChunkSeries, u64) -> Location) -> BTreeSet<String> {
    let series = copies.archive.histories.iter().flat_map(|history| &history.series);
    let chunks = series.map(|series| locate(series, series.start));
    let all = copies.snapshots.iter().map(|snapshot| snapshot.location.clone()).chain(chunks);
    let mut folders = BTreeSet::new();
    for Location { path, .. } in all.filter(|location| location.place == *place) {
        folders.extend(path.rsplit_once('/').map(|(folder, _)| folder.to_owned()));
    }
    folders
}

/// Which packs an incremental snapshot needs is encrypted. See [`Copier::check_repositories`].
fn is_stored(snapshot: &VolumeSnapshot, files: &Files) -> bool {
    let path = &snapshot.location.path;
    if snapshot.added.is_none() {
        return files.contains(path);
    }
    let has_some = |kind: FileKind| {
        let prefix = format!("{path}/{}", kind.name());
        files.range(prefix.clone()..).next().is_some_and(|file| file.starts_with(&prefix))
    };
    files.contains(&format!("{path}/{}", RepositoryFile { kind: FileKind::Snapshot, id: snapshot.digest }))
        && [FileKind::Config, FileKind::Key, FileKind::Index, FileKind::Pack].into_iter().all(has_some)
}

/// `None` if all the WAL after a base backup is there, and `Some(None)` if its first chunk is missing.
fn last_chunk_before_hole(
    copies: &Copies,
    base: &VolumeSnapshot,
    place: &Place,
    files: &Files,
    locate: impl Fn(&ChunkSeries, u64) -> Location,
) -> Option<Option<Location>> {
    let start = base.wal()?;
    let mut last = None;
    for series in &copies.archive.history(start.history)?.series {
        for number in series.start.max(start.chunk)..series.end {
            let location = locate(series, number);
            if location.place == *place && !files.contains(&location.path) {
                return Some(last);
            }
            last = Some(location);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use pontoon_model::{ArchivePosition, BaseBackup, BaseReason, Digest, Timestamp, WalHistory, WalStart};

    use super::*;

    fn stored(path: &str) -> Location {
        Location { place: Place::Storage("/backups".into()), path: path.into() }
    }

    fn snapshot(path: &str) -> VolumeSnapshot {
        VolumeSnapshot {
            number: 1,
            ..VolumeSnapshot::new(Timestamp(1), stored(path), 1, Digest::of(b"snapshot"), BTreeSet::new())
        }
    }

    #[test]
    fn an_incremental_snapshot_needs_every_part_of_its_repository() {
        let snapshot = VolumeSnapshot { added: Some(1), ..snapshot("app/repository") };
        let own = format!("snapshots/{}", snapshot.digest);
        let all = ["config", "keys/1", "index/2", "data/03/3", &own].map(|name| format!("app/repository/{name}"));
        assert!(is_stored(&snapshot, &all.clone().into()));
        for gone in &all {
            assert!(!is_stored(&snapshot, &all.iter().filter(|file| *file != gone).cloned().collect()), "{gone}");
        }
    }

    #[test]
    fn a_hole_in_the_wal_matters_only_to_base_backups_before_it() {
        let place = stored("").place;
        let series = |id, start, end| ChunkSeries {
            id,
            place: place.clone(),
            start,
            end,
            writer: String::new(),
            follows: Timestamp(0),
        };
        let mut copies = Copies::default();
        copies.archive.histories.push(WalHistory {
            id: 1,
            began_at: Timestamp(1),
            follows_gap: false,
            is_open: true,
            until: Timestamp(9),
            end: ArchivePosition { system: 1, timeline: 1, lsn: 1 },
            next_chunk: 5,
            series: vec![series(1, 0, 2), series(2, 2, 5)],
        });
        let files = ["0", "1", "3", "4"].map(String::from).into();
        let after = |chunk| {
            let wal = Some(WalStart { history: 1, chunk });
            let base = Some(BaseBackup { finished_at: Timestamp(1), wal, reason: BaseReason::Regular });
            let base = VolumeSnapshot { base, ..snapshot("base") };
            last_chunk_before_hole(&copies, &base, &place, &files, |_, number| stored(&number.to_string()))
        };
        assert_eq!([after(0), after(2), after(3)], [Some(Some(stored("1"))), Some(None), None]);
    }
}
