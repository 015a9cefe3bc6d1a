//! Keeps the latest state in the backup target. Only the state knows the snapshots and the WAL there, so a scheduled backup alone would
//! restore the data of yesterday.
//!
//! It is a backup without bundles, in a folder of its own. Bundles are files beside it, so that each is sent once.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use pontoon_backup::seal::{SecretString, open_from};
use pontoon_core::State;
use pontoon_core::command::NoteLatestBackup;
use pontoon_model::{BackupsRow, Digest};
use sha2::{Digest as _, Sha256};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tokio_util::io::ReaderStream;

use super::task::{BackupMaker, CHECK_EVERY, PATIENCE};
use super::{Source, Target, TargetError};
use crate::leader::{LeaderTask, Term};

/// With the 20 s between two chunks of WAL, the loss of all sites costs less than a minute of a database's writes.
const INTERVAL: Duration = Duration::from_secs(30);
/// A failure is reported when it has happened this often in a row.
const REPORTED_AFTER: u32 = 3;
const READ_AT_ONCE: usize = 256 * 1024;

/// The folder with the latest state of a cluster.
pub(super) fn folder(target: &Target, cluster: &str) -> Target {
    target.below(&format!("{cluster}-latest"))
}

/// The bundles of the latest state.
pub struct Bundles {
    folder: Target,
    stored: BTreeSet<Digest>,
    passphrase: SecretString,
    runtime: Handle,
}

impl Bundles {
    pub async fn list(latest: &Target, passphrase: SecretString) -> Result<Self, TargetError> {
        let folder = latest.below("bundles");
        let stored = folder.files().await?.into_iter().filter_map(|(name, _)| name.parse().ok()).collect();
        Ok(Self { folder, stored, passphrase, runtime: Handle::current() })
    }

    pub(super) fn has(&self, digest: &Digest) -> bool {
        self.stored.contains(digest)
    }

    /// Copies a bundle and checks it, on a thread that runs no async code.
    pub(super) fn copy(&self, digest: &Digest, to: &mut dyn Write) -> Result<(), TargetError> {
        let stored = self.runtime.block_on(self.folder.read(&digest.to_string()))?;
        let copying = || {
            let mut from = open_from(stored, self.passphrase.clone()).map_err(io::Error::other)?;
            let (mut hasher, mut part) = (Sha256::new(), vec![0; READ_AT_ONCE]);
            while let count @ 1.. = from.read(&mut part)? {
                hasher.update(&part[..count]);
                to.write_all(&part[..count])?;
            }
            let is_intact = Digest(hasher.finalize().into()) == *digest;
            is_intact.then_some(()).ok_or_else(|| io::Error::other("it does not match its checksum"))
        };
        copying()
            .map_err(|error| TargetError::Content(format!("cannot copy {digest} from {}: {error}", self.folder.url())))
    }
}

pub(crate) struct LatestKeeper(pub(crate) BackupMaker);

impl LeaderTask for LatestKeeper {
    const NAME: &'static str = "the backup of the latest state";

    async fn lead(&mut self, term: &Term) {
        let (mut stored, mut due, mut failures) = (None, Instant::now(), 0);
        loop {
            sleep(CHECK_EVERY).await;
            let state = self.0.feed.snapshot();
            // A restore finds the cluster by a scheduled backup.
            let row = state.backups().filter(|row| row.progress.last.is_some() && state.is_target_open());
            let Some(row) = row.filter(|_| stored != Some(state.index()) && Instant::now() >= due) else { continue };
            due = Instant::now() + INTERVAL - CHECK_EVERY;
            let result = term.uninterrupted(self.store(&state, row)).await;
            (stored, failures) = result.as_ref().map_or((None, failures + 1), |index| (Some(*index), 0));
            let error = result.err().map(|error| error.to_string());
            if let Some(error) = &error {
                tracing::warn!(%error, "the latest state was not stored in the backup target; trying again");
            }
            let is_news =
                error.is_some() != row.latest_error.is_some() && (error.is_none() || failures >= REPORTED_AFTER);
            if is_news && let Err(error) = self.0.proposer.propose(NoteLatestBackup { error }.into()).await {
                tracing::debug!(%error, "could not record how the backup of the latest state went");
            }
        }
    }
}

impl LatestKeeper {
    /// What is there stays until its replacement has been read back. Returns the index of the state that it stored.
    async fn store(&self, before: &State, row: &BackupsRow) -> Result<u64, TargetError> {
        let maker = &self.0;
        let (target, passphrase) = Target::with_passphrase(&row.target, &maker.sealing)?;
        let cluster = before.trust().founding().map_or("", |founding| &founding.cluster);
        let latest = folder(&target.place_of(&before.backup_writer().folder), cluster);
        // What was there before the claim is older, whatever the time in its name says.
        let earlier = latest.list(None).await?;
        maker.claim_target(row).await?;
        let (state, at) = (maker.feed.snapshot(), maker.feed.now());
        let source =
            Source::new(state.clone(), &maker.sealing, None, PATIENCE).map_err(|error| TargetError::local(&error))?;
        let bundles = Arc::new(Bundles::list(&latest, passphrase.clone()).await?);
        let wanted = if row.target.bundles { state.kept_blobs() } else { BTreeSet::new() };
        for digest in wanted.difference(&bundles.stored) {
            self.store_bundle(&bundles, *digest).await?;
        }
        let stored = maker.store(&latest, source, at, passphrase).await?;
        for backup in earlier.iter().filter(|backup| backup.name != stored.name) {
            latest.remove(&backup.name).await?;
        }
        for digest in bundles.stored.difference(&wanted) {
            bundles.folder.remove(&digest.to_string()).await?;
        }
        Ok(state.index())
    }

    async fn store_bundle(&self, bundles: &Arc<Bundles>, digest: Digest) -> Result<(), TargetError> {
        if let Err(error) = self.0.fetcher.ensure(&digest).await {
            // As in a scheduled backup. A restore says how many are missing.
            tracing::debug!(%error, "a bundle is missing from the backup of the latest state");
            return Ok(());
        }
        let (blob, file) = self.0.store.read(&digest).await.map_err(|error| TargetError::local(&error))?;
        let (name, bytes) = (digest.to_string(), ReaderStream::with_capacity(file, READ_AT_ONCE));
        bundles.folder.write(&name, bytes, blob.size.0, bundles.passphrase.clone()).await?;
        let reader = Arc::clone(bundles);
        let read_back = pontoon_kit::spawn_blocking(move || reader.copy(&digest, &mut io::sink())).await;
        let Err(error) = read_back.unwrap_or_else(|error| Err(TargetError::local(&error))) else { return Ok(()) };
        // It must not be taken for a good one.
        bundles.folder.remove(&name).await.and(Err(error))
    }
}
