//! Makes the cluster's own backups by their schedule, reads each back, and removes old ones.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_backup::seal::SecretString;
use pontoon_consensus::{ProposeError, Proposer, StateFeed};
use pontoon_core::command::{NoteBackup, NoteKeptBackups};
use pontoon_core::level;
use pontoon_kit::{CancellationToken, next_tick};
use pontoon_model::{BackupsRow, Place, StoredBackup, Timestamp, Trouble};

use super::{Source, Target, TargetError, stream, superfluous};
use crate::blobs::{BlobStore, Fetcher};
use crate::data::volumes::Copier;
use crate::leader::{LeaderTask, Term};
use crate::sealing::SealingKeys;

pub(super) const CHECK_EVERY: Duration = Duration::from_secs(5);
/// How long a slow store may take for what it was sent last.
pub(super) const PATIENCE: Duration = Duration::from_secs(900);

#[derive(Clone)]
pub(crate) struct BackupMaker {
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    pub(crate) sealing: SealingKeys,
    pub(crate) store: BlobStore,
    pub(crate) fetcher: Fetcher,
    pub(crate) copier: Copier,
    pub(crate) stopping: CancellationToken,
}

impl LeaderTask for BackupMaker {
    const NAME: &'static str = "scheduled backups";

    async fn lead(&mut self, term: &Term) {
        loop {
            next_tick(CHECK_EVERY).await;
            let due = self.feed.look(|state| {
                state.backups().filter(|row| row.is_due(self.feed.now()) && state.is_target_open()).cloned()
            });
            if let Some(row) = due {
                // Otherwise a backup could stay in the target without having been verified.
                let noted = term.uninterrupted(self.make_and_describe(&row)).await;
                if self.is_still_target(&row) {
                    self.record(noted).await;
                }
            }
        }
    }
}

impl BackupMaker {
    /// A backup in a former target, or with a former passphrase, must not count for the new one.
    fn is_still_target(&self, former: &BackupsRow) -> bool {
        self.feed.look(|state| state.backups().is_some_and(|row| row.progress.since == former.progress.since))
    }

    async fn make_and_describe(&self, row: &BackupsRow) -> NoteBackup {
        match self.make(row).await {
            Ok(stored) => {
                tracing::info!(name = stored.name, size = stored.size, "stored a backup of the cluster");
                NoteBackup { stored: Some(stored), trouble: None }
            }
            Err(error) => {
                tracing::warn!(%error, "no backup of the cluster was stored; trying again");
                let failures = row.progress.trouble.as_ref().map_or(0, |trouble| trouble.failures) + 1;
                NoteBackup {
                    stored: None,
                    trouble: Some(Trouble { failures, error: error.to_string(), at: self.feed.now() }),
                }
            }
        }
    }

    /// Waits out a full disk. Another backup would be due meanwhile, of a state that cannot change.
    async fn record(&self, noted: NoteBackup) {
        loop {
            match self.proposer.propose(noted.clone().into()).await {
                // Waits until this controller has applied it, so that it does not make another one.
                Ok((_, index)) => return drop(tokio::time::timeout(CHECK_EVERY, self.feed.at(index)).await),
                Err(ProposeError::DiskFull { .. }) => next_tick(CHECK_EVERY).await,
                Err(error) => return tracing::debug!(%error, "could not record a backup"),
            }
        }
    }

    async fn make(&self, row: &BackupsRow) -> Result<StoredBackup, TargetError> {
        let (target, passphrase) = Target::with_passphrase(&row.target, &self.sealing)?;
        self.claim_target(row).await?;
        let (state, at) = (self.feed.snapshot(), self.feed.now());
        let target = target.place_of(&state.backup_writer().folder);
        let bundles = row.target.bundles.then(|| (self.store.clone(), self.fetcher.clone()));
        let source =
            Source::new(state, &self.sealing, bundles, PATIENCE).map_err(|error| TargetError::local(&error))?;
        let cluster = source.cluster.clone();
        let stored = self.store(&target, source, at, passphrase).await?;
        if let Err(error) = self.remove_old(row, &target, &cluster, at).await {
            tracing::warn!(%error, "old backups of the cluster were not removed; trying again after the next one");
        }
        Ok(stored)
    }

    /// See [`Copier::claim_place`].
    pub(super) async fn claim_target(&self, row: &BackupsRow) -> Result<(), TargetError> {
        let claimed = self.copier.claim_place(&Place::Storage(row.target.url.clone())).await;
        claimed.map_err(|error| TargetError::local(&error))
    }

    /// Stores a backup, and reads it back.
    pub(super) async fn store(
        &self,
        target: &Target,
        source: Source,
        at: Timestamp,
        passphrase: SecretString,
    ) -> Result<StoredBackup, TargetError> {
        let cluster = source.cluster.clone();
        let bytes = stream(source, (), self.stopping.clone());
        let stored = target.store(&cluster, at, bytes, passphrase.clone()).await?;
        if let Err(error) = target.verify(&stored.name, passphrase).await {
            // It must not be taken for a good one.
            return Err(match target.remove(&stored.name).await {
                Ok(()) => error,
                Err(why) => why.within(&format!("{error}; and it is still there")),
            });
        }
        Ok(stored)
    }

    /// Records them first, so that no check takes them for lost.
    async fn remove_old(
        &self,
        row: &BackupsRow,
        target: &Target,
        cluster: &str,
        now: Timestamp,
    ) -> Result<(), TargetError> {
        let all = target.list(Some(cluster)).await?;
        let old = BTreeSet::from_iter(superfluous(&all, now).into_iter().map(|backup| backup.name.clone()));
        if self.feed.look(|state| state.feature_level() >= level::STORED_STATE) {
            let added = all.into_iter().map(|backup| backup.name).collect();
            let note = NoteKeptBackups { url: row.target.url.clone(), added, removed: old.clone() };
            self.copier.commit(note).await.map_err(|error| TargetError::local(&error))?;
        }
        for name in &old {
            target.remove(name).await?;
        }
        Ok(())
    }
}
