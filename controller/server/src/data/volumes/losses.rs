//! Finds the snapshots and WAL that the state lists, but the backup target no longer has.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_core::State;
use pontoon_model::{AppName, ChunkSeries, Copies, Location, Loss, Place, VolumeSnapshot};
use pontoon_proto::volumes::{FileKind, RepositoryFile};

use super::{Copier, chunks};
use crate::data::backup::{Target, TargetError};

/// The paths of the files in the target.
type Files = BTreeSet<String>;

impl Copier {
    /// The snapshots whose [`VolumeSnapshot::loss`] is not what `state` says. `state` must be older than this call, so that all its files
    /// have been written.
    pub(crate) async fn changed_losses(
        &self,
        state: &State,
        target: &Target,
        url: &str,
    ) -> Result<BTreeMap<AppName, BTreeMap<u32, Option<Loss>>>, TargetError> {
        let (place, mut changed) = (Place::Storage(url.to_owned()), BTreeMap::<_, BTreeMap<_, _>>::new());
        for row in state.copies() {
            let locate = |series: &ChunkSeries, number| chunks::location(state, &row.app, series, number);
            let mut files = Files::new();
            for folder in folders(&row.copies, &place, locate) {
                files.extend(target.paths_below(&folder).await?);
            }
            for snapshot in &row.copies.snapshots {
                let loss = if snapshot.location.place == place && !is_stored(snapshot, &files) {
                    Some(Loss::Files)
                } else if let Some(last) = last_chunk_before_hole(&row.copies, snapshot, &place, &files, locate) {
                    Some(self.wal_loss(snapshot, last).await)
                } else {
                    None
                };
                if loss != snapshot.loss {
                    changed.entry(row.app.clone()).or_default().insert(snapshot.number, loss);
                }
            }
        }
        Ok(changed)
    }

    async fn wal_loss(&self, base: &VolumeSnapshot, last_chunk: Option<Location>) -> Loss {
        let finished_at = base.base.map_or(base.at, |base| base.finished_at);
        let Some(location) = last_chunk else { return Loss::WalAfter(finished_at) };
        // A chunk that cannot be read is of no use either.
        Loss::WalAfter(self.chunk_header(&location).await.map_or(finished_at, |header| header.at.max(finished_at)))
    }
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

/// Which packs an incremental snapshot needs is encrypted. Its agent checks that before each snapshot.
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
            at: Timestamp(1),
            location: stored(path),
            size: 1,
            digest: Digest::of(b"snapshot"),
            volumes: BTreeSet::new(),
            dump_of: None,
            unverified: None,
            base: None,
            added: None,
            loss: None,
            architecture: None,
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
        let series = |id, start, end| ChunkSeries { id, place: place.clone(), start, end, writer: String::new() };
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
