//! Backup targets with the files that they really hold, and the leader's tasks that fill and check them.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_core::command::*;
use pontoon_core::data::readiness;
use pontoon_core::{State, level};
use pontoon_model::*;

use super::{Cluster, open};

pub type Losses = BTreeMap<AppName, BTreeMap<u32, Option<Loss>>>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum File {
    Snapshot(Digest),
    Chunk { series: u64, number: u64 },
}

#[derive(Clone, Default)]
pub struct Target {
    /// Each with the passphrase that it needs, unless it is in a repository.
    pub files: imbl::OrdMap<File, Option<String>>,
    pub backups: BTreeSet<String>,
    /// With its passphrase.
    pub latest: Option<(State, String)>,
    pub bundles: BTreeSet<Digest>,
}

impl Target {
    /// What a reader with the settings `own` misses of the snapshots that `state` lists there.
    pub fn losses(&self, state: &State, own: &BackupTarget) -> Losses {
        let (place, passphrase) = (Place::Storage(own.url.clone()), open(&own.passphrase));
        let has = |file| self.files.get(&file).is_some_and(|needs| needs.as_ref().is_none_or(|one| *one == passphrase));
        let loss = |copies: &Copies, snapshot: &VolumeSnapshot| {
            if snapshot.location.place == place && !has(File::Snapshot(snapshot.digest)) {
                return Some(Loss::Files);
            }
            let first = snapshot.wal()?.chunk;
            let series = copies.wal_after(snapshot).filter(|series| series.place == place);
            let mut chunks = series.flat_map(|one| (one.start.max(first)..one.end).map(|number| (one.id, number)));
            chunks.any(|(series, number)| !has(File::Chunk { series, number })).then_some(Loss::WalAfter(snapshot.at))
        };
        let of_app = |copies: &Copies| {
            let there = copies.snapshots.iter().filter(|one| copies.places_of(one).any(|other| *other == place));
            there.map(|snapshot| (snapshot.number, loss(copies, snapshot))).collect()
        };
        state.copies().map(|row| (row.app.clone(), of_app(&row.copies))).collect()
    }
}

impl Cluster {
    pub(super) fn put_file(&mut self, place: &Place, file: File, is_encrypted: bool) {
        let (Place::Storage(url), Some(row)) = (place, self.state.backups()) else { return };
        let passphrase = is_encrypted.then(|| open(&row.target.passphrase));
        self.targets.entry(url.clone()).or_default().files.insert(file, passphrase);
    }

    pub fn remove_file(&mut self, place: &Place, file: &File) {
        if let Place::Storage(url) = place {
            self.targets.entry(url.clone()).or_default().files.remove(file);
        }
    }

    /// One thing at a time, so that people can act in between.
    pub(super) fn keep_target(&mut self) {
        let Some(row) = self.state.backups().cloned().filter(|_| self.state.is_target_open()) else { return };
        if row.check.is_due(self.now) {
            self.check_target();
        } else if row.is_due(self.now) {
            self.make_backup(&row.target.url);
        } else if row.progress.last.is_some() {
            self.store_latest(&row);
        }
    }

    pub fn check_target(&mut self) {
        let row = self.state.backups().unwrap().clone();
        let (url, mut findings) = (row.target.url.clone(), TargetFindings::default());
        let target = self.targets.entry(url.clone()).or_default();
        let last = row.progress.last.iter().map(|last| last.name.clone());
        findings.set_missing(&Vec::from_iter(last.filter(|name| !target.backups.contains(name))));
        let losses = target.losses(&self.state, &row.target);
        self.apply(NoteTargetCheck { url, files_at: Some(self.now), findings, losses }).unwrap();
    }

    fn make_backup(&mut self, url: &str) {
        let stored = StoredBackup { name: format!("{}.backup", self.state.index()), at: self.now, size: 1 };
        self.targets.entry(url.into()).or_default().backups.insert(stored.name.clone());
        if self.state.feature_level() >= level::STORED_STATE {
            let added = [stored.name.clone()].into();
            self.apply_routine(NoteKeptBackups { url: url.into(), added, removed: BTreeSet::new() });
        }
        self.apply_routine(NoteBackup { stored: Some(stored), trouble: None });
    }

    /// The state does not wait for its bundles.
    fn store_latest(&mut self, row: &BackupsRow) {
        let target = self.targets.entry(row.target.url.clone()).or_default();
        target.latest = Some((self.state.clone(), open(&row.target.passphrase)));
        let stored = Some(readiness::stored_state(&self.state, &|digest| target.bundles.contains(digest)));
        let wanted = if row.target.bundles { self.state.kept_blobs() } else { BTreeSet::new() };
        let has_new_bundles = std::mem::replace(&mut target.bundles, wanted) != target.bundles;
        if (stored != row.stored || has_new_bundles) && self.state.feature_level() >= level::STORED_STATE {
            self.apply_routine(NoteStoredState { since: row.progress.since, stored });
        }
        if row.latest_error.is_some() {
            self.apply_routine(NoteLatestBackup { error: None });
        }
    }
}
