//! Keeps the latest state in the backup target. Only the state knows the snapshots and the WAL there, so a scheduled backup alone would
//! restore the data of yesterday.
//!
//! It is a backup without bundles, in a folder of its own. Bundles are files beside it, so that each is sent once.
//! The state does not wait long for them: an app whose bundle is missing can be deployed again, but lost data cannot.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pontoon_backup::seal::{SecretString, open_from};
use pontoon_core::command::{NoteLatestBackup, NoteStoredState};
use pontoon_core::data::readiness;
use pontoon_core::{State, level};
use pontoon_kit::{CancellationToken, next_tick};
use pontoon_model::{BackupsRow, Digest};
use sha2::{Digest as _, Sha256};
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout_at};
use tokio_util::io::ReaderStream;

use super::task::{BackupMaker, CHECK_EVERY, PATIENCE};
use super::{Source, Target, TargetError};
use crate::leader::{LeaderTask, Term};

/// With the 20 s between two chunks of WAL, the loss of all sites costs less than a minute of a database's writes.
const INTERVAL: Duration = Duration::from_secs(30);
/// A round that is almost due does not wait for another tick.
const TICK_JITTER: Duration = Duration::from_secs(1);
/// How long a state waits for its new bundles.
const BUNDLES_GRACE: Duration = Duration::from_secs(5);
/// A failure is reported when it has happened this often in a row.
const REPORTED_AFTER: u32 = 3;
const READ_AT_ONCE: usize = 256 * 1024;
const OPENED_AT_ONCE: usize = 8;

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
    const FOLDER: &str = "bundles";

    /// Those that the passphrase opens. The apps of others can be deployed again, so they must not stop a restore.
    pub async fn list(latest: &Target, passphrase: SecretString) -> Result<Self, TargetError> {
        let mut bundles = Self::list_all(latest, passphrase).await?;
        bundles.stored = &bundles.stored - &bundles.unreadable().await?;
        Ok(bundles)
    }

    /// Those that an earlier passphrase has encrypted, as before `backup off`, or whose header is damaged.
    async fn unreadable(&self) -> Result<BTreeSet<Digest>, TargetError> {
        let check = async |digest: Digest| {
            let opens = self.folder.opens(&digest.to_string(), self.passphrase.clone()).await?;
            Ok::<_, TargetError>((!opens).then_some(digest))
        };
        let checks = stream::iter(Vec::from_iter(self.stored.iter().copied().map(check)));
        let found: Vec<_> = checks.buffer_unordered(OPENED_AT_ONCE).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    async fn list_all(latest: &Target, passphrase: SecretString) -> Result<Self, TargetError> {
        let (folder, stored) = (latest.below(Self::FOLDER), Self::digests(latest).await?);
        Ok(Self { folder, stored, passphrase, runtime: Handle::current() })
    }

    pub(super) async fn digests(latest: &Target) -> Result<BTreeSet<Digest>, TargetError> {
        Ok(latest.below(Self::FOLDER).files().await?.into_iter().filter_map(|(name, _)| name.parse().ok()).collect())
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
        let (mut stored, mut due) = (None, Instant::now());
        let mut reporter = Reporter { maker: &self.0, failures: 0 };
        // The time of the `backup set` after which this leader has opened all bundles.
        let mut opened_since = None;
        loop {
            next_tick(CHECK_EVERY).await;
            let state = self.0.feed.snapshot();
            // A new snapshot may have pushed out the one that the stored state lists.
            let is_urgent = || reporter.failures == 0 && readiness::is_stored_state_behind(&state);
            if Instant::now() + TICK_JITTER < due && !is_urgent() {
                continue;
            }
            // A restore finds the cluster by a scheduled backup.
            let row = state.backups().filter(|row| row.progress.last.is_some() && state.is_target_open());
            let Some(row) = row.filter(|_| stored != Some(state.index())) else { continue };
            due = Instant::now() + INTERVAL - BUNDLES_GRACE;
            let running = async {
                let round = Round::new(&self.0, term, &state, row)?;
                if opened_since != Some(row.progress.since) {
                    round.remove_unreadable_bundles().await?;
                    opened_since = Some(row.progress.since);
                }
                round.run(&mut reporter).await
            };
            let result = running.await;
            match &result {
                Ok(_) => reporter.succeeded().await,
                Err(error) => reporter.failed(error).await,
            }
            stored = result.ok();
        }
    }
}

/// Tells `status` of failures that last.
struct Reporter<'a> {
    maker: &'a BackupMaker,
    /// Since the last round that succeeded.
    failures: u32,
}

impl Reporter<'_> {
    async fn succeeded(&mut self) {
        self.failures = 0;
        self.record(None).await;
    }

    async fn failed(&mut self, error: &TargetError) {
        tracing::warn!(%error, "the latest state or a bundle was not stored in the backup target; trying again");
        self.failures += 1;
        if self.failures >= REPORTED_AFTER {
            self.record(Some(error.to_string())).await;
        }
    }

    async fn record(&self, error: Option<String>) {
        let state = self.maker.feed.snapshot();
        let is_news = state.backups().is_some_and(|row| row.latest_error.is_some() != error.is_some());
        if is_news && let Err(error) = self.maker.proposer.propose(NoteLatestBackup { error }.into()).await {
            tracing::debug!(%error, "could not record how the backup of the latest state went");
        }
    }
}

/// Brings the folder of the latest state up to date.
struct Round<'a> {
    maker: &'a BackupMaker,
    term: &'a Term,
    /// The state at the start, and its `row`.
    before: &'a State,
    row: &'a BackupsRow,
    latest: Target,
    passphrase: SecretString,
    /// The bundles that are in the target by now.
    present: Mutex<BTreeSet<Digest>>,
}

impl<'a> Round<'a> {
    fn new(
        maker: &'a BackupMaker,
        term: &'a Term,
        before: &'a State,
        row: &'a BackupsRow,
    ) -> Result<Self, TargetError> {
        let (target, passphrase) = Target::with_passphrase(&row.target, &maker.sealing)?;
        let cluster = before.trust().founding().map_or("", |founding| &founding.cluster);
        let latest = folder(&target.place_of(&before.backup_writer().folder), cluster);
        Ok(Self { maker, term, before, row, latest, passphrase, present: Mutex::default() })
    }

    fn present(&self) -> MutexGuard<'_, BTreeSet<Digest>> {
        self.present.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// So that they are stored again.
    async fn remove_unreadable_bundles(&self) -> Result<(), TargetError> {
        let bundles = Bundles::list_all(&self.latest, self.passphrase.clone()).await?;
        let unreadable = bundles.unreadable().await?;
        if !unreadable.is_empty() {
            self.claim().await?;
        }
        for digest in unreadable {
            bundles.folder.remove(&digest.to_string()).await?;
        }
        Ok(())
    }

    /// Returns the index of a state that needs no further round.
    async fn run(&self, reporter: &mut Reporter<'_>) -> Result<u64, TargetError> {
        let bundles = Arc::new(Bundles::list_all(&self.latest, self.passphrase.clone()).await?);
        self.present().clone_from(&bundles.stored);
        let (wanted_before, all_sent) = (self.bundles_of(self.before), CancellationToken::new());
        let sending = async {
            let sent = self.store_new_bundles(&bundles, &wanted_before).await;
            all_sent.cancel();
            sent
        };
        let (sent, ()) = tokio::join!(sending, self.store_states_until(&all_sent, reporter));
        let (state, index) = self.term.uninterrupted(self.store_state()).await?;
        let wanted = self.bundles_of(&state);
        for digest in bundles.stored.difference(&wanted) {
            bundles.folder.remove(&digest.to_string()).await?;
        }
        sent?;
        let has_all_bundles = wanted.is_subset(&wanted_before);
        Ok(if has_all_bundles { index } else { self.before.index() })
    }

    /// Fails if this round may no longer write where it began, as after a fence, or with its passphrase.
    fn current_state(&self) -> Result<Arc<State>, TargetError> {
        let state = self.maker.feed.snapshot();
        let is_same_place = state.backups().is_some_and(|row| row.progress.since == self.row.progress.since)
            && state.backup_writer().folder == self.before.backup_writer().folder;
        if !is_same_place || !state.is_target_open() {
            return Err(TargetError::Refused(format!("this cluster no longer writes to {}", self.latest.url())));
        }
        Ok(state)
    }

    fn bundles_of(&self, state: &State) -> BTreeSet<Digest> {
        if self.row.target.bundles { state.kept_blobs() } else { BTreeSet::new() }
    }

    async fn store_states_until(&self, all_sent: &CancellationToken, reporter: &mut Reporter<'_>) {
        let mut due = Instant::now() + BUNDLES_GRACE;
        while timeout_at(due, all_sent.cancelled()).await.is_err() {
            due = Instant::now() + INTERVAL;
            if let Err(error) = self.term.uninterrupted(self.store_state()).await {
                reporter.failed(&error).await;
            }
        }
    }

    /// What is there stays until its replacement has been read back. Returns the state, and the index up to which
    /// nothing else has changed.
    async fn store_state(&self) -> Result<(Arc<State>, u64), TargetError> {
        // What was there before the claim is older, whatever the time in its name says.
        let earlier = self.latest.list(None).await?;
        self.claim().await?;
        let (state, at) = (self.current_state()?, self.maker.feed.now());
        let present = self.present().clone();
        let source = Source::new(state.clone(), &self.maker.sealing, None, PATIENCE);
        let source = source.map_err(|error| TargetError::local(&error))?;
        let stored = self.maker.store(&self.latest, source, at, self.passphrase.clone()).await?;
        for backup in earlier.iter().filter(|backup| backup.name != stored.name) {
            self.latest.remove(&backup.name).await?;
        }
        let index = self.note_stored(&state, &present).await?;
        Ok((state, index))
    }

    /// Returns the index of the note if nothing came between it and `state`, so that it causes no further round.
    async fn note_stored(&self, state: &State, bundles: &BTreeSet<Digest>) -> Result<u64, TargetError> {
        let stored = Some(readiness::stored_state(state, &|digest| bundles.contains(digest)));
        let is_news = self.maker.feed.look(|now| now.backups().is_some_and(|row| row.stored != stored));
        if !is_news || state.feature_level() < level::STORED_STATE {
            return Ok(state.index());
        }
        let noted = self.maker.copier.commit(NoteStoredState { since: self.row.progress.since, stored }).await;
        let (_, index) = noted.map_err(|error| TargetError::local(&error))?;
        Ok(if index == state.index() + 1 { index } else { state.index() })
    }

    async fn claim(&self) -> Result<(), TargetError> {
        self.current_state()?;
        self.maker.claim_target(self.row).await
    }

    /// A damaged bundle holds up no other.
    async fn store_new_bundles(&self, bundles: &Arc<Bundles>, wanted: &BTreeSet<Digest>) -> Result<(), TargetError> {
        if !wanted.is_subset(&bundles.stored) {
            self.claim().await?;
        }
        let mut damage = None;
        for digest in wanted.difference(&bundles.stored) {
            self.current_state()?;
            match self.term.uninterrupted(self.store_bundle(bundles, *digest)).await {
                Err(error @ TargetError::Content(_)) => damage = Some(error),
                other => other?,
            }
        }
        damage.map_or(Ok(()), Err)
    }

    async fn store_bundle(&self, bundles: &Arc<Bundles>, digest: Digest) -> Result<(), TargetError> {
        if let Err(error) = self.maker.fetcher.ensure(&digest).await {
            // As in a scheduled backup. A restore says how many are missing.
            tracing::debug!(%error, "a bundle is missing from the backup of the latest state");
            return Ok(());
        }
        // Otherwise it would be sent in vain in every round.
        if !self.maker.store.is_intact(&digest).await.map_err(|error| TargetError::local(&error))? {
            return Err(TargetError::Content(format!(
                "the bundle {} is damaged on the leader; delete that file, and it is fetched from another controller, \
                 or deploy its app again",
                self.maker.store.path(&digest).display()
            )));
        }
        let (blob, file) = self.maker.store.read(&digest).await.map_err(|error| TargetError::local(&error))?;
        let (name, bytes) = (digest.to_string(), ReaderStream::with_capacity(file, READ_AT_ONCE));
        bundles.folder.write(&name, bytes, blob.size.0, bundles.passphrase.clone()).await?;
        let reader = Arc::clone(bundles);
        let read_back = pontoon_kit::spawn_blocking(move || reader.copy(&digest, &mut io::sink())).await;
        let Err(error) = read_back.unwrap_or_else(|error| Err(TargetError::local(&error))) else {
            self.present().insert(digest);
            return Ok(());
        };
        // It must not be taken for a good one.
        bundles.folder.remove(&name).await.and(Err(error))
    }
}
