//! Keeps sealing keys up to date: fetches those that the state refers to and this controller lacks. The leader also
//! creates new keys and seals all values with the newest.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use pontoon_core::command::{AdoptSealingKey, PutCertificate, Reseal, Resealed, RetireSealingKey};
use pontoon_core::{State, Trust, level};
use pontoon_kit::{CancellationToken, SealKey, next_tick};
use pontoon_model::{Certificate, ControllerId, SealingKeyId, Secret, SecretPlace};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::keys::{SealError, SealingKeys, id_of};
use crate::causes::with_causes;
use crate::certificate_chain::without_key;
use crate::peers::sealing_keys_all;
use pontoon_consensus::{Leadership, Peers, Proposer, Reads, StateFeed};

/// How often it is checked whether something is to be done. Short, because people who set a value wait for the first
/// key.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(1);

/// Bytes of values that are resealed in one log entry, which may have 512 KiB: an entry holds each value twice, and
/// sealing makes it longer.
const MAX_BATCH_BYTES: usize = 96 * 1024;
/// Number of values that are resealed in one log entry.
const MAX_BATCH: usize = 256;

pub struct SealingKeeper {
    pub own: ControllerId,
    pub keys: SealingKeys,
    /// Has the ids of the keys and the sealed values.
    pub feed: StateFeed,
    pub proposer: Proposer,
    /// Tells how far this controller must have applied the log to be up to date.
    pub reads: Reads,
    /// Only the leader creates keys and reseals values.
    pub leadership: watch::Receiver<Leadership>,
    /// Give missing keys and store new ones.
    pub peers: Peers,
}

/// What earlier checks have progress.
#[derive(Default)]
struct Progress {
    caught_up: bool,
    /// Every value is sealed with this key. The state accepts no other any more, so it stays true.
    resealed_with: Option<SealingKeyId>,
    /// The last logged error, so that it is not logged again.
    logged: Option<String>,
    /// The keys of the state that the file agrees with.
    followed: Option<Vec<SealingKeyId>>,
}

impl SealingKeeper {
    /// Runs until `stop`.
    pub async fn run(self, stop: CancellationToken) {
        let mut trusted = self.feed.trust();
        let mut progress = Progress::default();
        loop {
            trusted.mark_unchanged();
            let check = async {
                progress.caught_up = progress.caught_up || self.has_caught_up().await;
                // Use the current state. One from before this controller had caught up lacks newer keys, and those
                // would be deleted for good.
                let state = self.feed.snapshot();
                self.check(state.trust(), &mut progress).await
            };
            let result = tokio::select! {
                () = stop.cancelled() => return,
                result = check => result,
            };
            let wait = if let Err(why) = result {
                if progress.logged.as_ref() != Some(&why) {
                    tracing::error!("{why}");
                    progress.logged = Some(why);
                }
                sleep(RETRY)
            } else {
                progress.logged = None;
                next_tick(CHECK_EVERY)
            };
            tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = trusted.changed() => {}
                () = wait => {}
            }
        }
    }

    /// Whether this controller has applied all that was committed before now.
    async fn has_caught_up(&self) -> bool {
        match timeout(RETRY, self.reads.index()).await {
            Ok(Ok(index)) => self.feed.snapshot().index() >= index,
            Ok(Err(_)) | Err(_) => false,
        }
    }

    /// One pass. The error says why values cannot be sealed or opened at this controller.
    async fn check(&self, trust: &Trust, progress: &mut Progress) -> Result<(), String> {
        let missing = self.keys.missing(trust);
        let fetched = if missing.is_empty() { Ok(()) } else { self.fetch(&missing).await };
        let referenced = Some(trust.sealing_keys().iter().map(|row| row.id).collect());
        if progress.caught_up && progress.followed != referenced {
            let (keys, trust) = (self.keys.clone(), trust.clone());
            on_disk(move || keys.follow(&trust)).await?;
            progress.followed = referenced.filter(|_| missing.is_empty());
        }
        let state = self.feed.snapshot();
        if self.leadership.borrow().leading && state.feature_level() >= level::OLDEST {
            if is_due(trust) {
                self.adopt(trust).await?;
            } else if let Some(newest) = trust.sealing_key().map(|key| key.id).filter(|id| self.keys.holds(*id)) {
                if progress.resealed_with != Some(newest) {
                    self.reseal(newest).await?;
                    progress.resealed_with = Some(newest);
                }
                self.retire(trust).await;
            }
        }
        fetched
    }

    /// Fetches missing keys from the other controllers.
    async fn fetch(&self, missing: &[SealingKeyId]) -> Result<(), String> {
        let mut left: BTreeSet<SealingKeyId> = missing.iter().copied().collect();
        for (_, _, given) in sealing_keys_all(self.own, &self.peers.others(), None).await {
            for key in given.iter().filter_map(decode) {
                if left.remove(&id_of(&key)) {
                    tracing::info!(key = %id_of(&key), "got a sealing key from another controller");
                    let keys = self.keys.clone();
                    on_disk(move || keys.store(&key, true)).await?;
                }
            }
        }
        match left.first() {
            None => Ok(()),
            Some(key) => Err(self.feed.look(|state| SealError::missing(state, *key)).to_string()),
        }
    }

    /// Adopts a new key once a majority of the voters has stored it: if it were lost, so would be everything sealed
    /// with it.
    async fn adopt(&self, trust: &Trust) -> Result<(), String> {
        let keys = self.keys.clone();
        let next = on_disk(move || keys.next()).await?;
        let others = self.peers.others();
        let kept = sealing_keys_all(self.own, &others, Some(Bytes::copy_from_slice(next.bytes()))).await;
        let voters = 1 + others.iter().filter(|peer| peer.is_voter()).count();
        let kept_by = |id: ControllerId| kept.iter().any(|(by, kept, _)| *by == id && *kept);
        let have = 1 + others.iter().filter(|peer| peer.is_voter() && kept_by(peer.id())).count();
        if have * 2 <= voters {
            return Err(format!(
                "cannot use a new sealing key yet: {have} of {voters} controllers have stored it, and a majority must; the others do not \
                 answer or cannot write"
            ));
        }
        let follows = trust.sealing_key().map(|key| key.id);
        let command = AdoptSealingKey { follows, id: id_of(&next) };
        let adopted = self.proposer.propose(command.into()).await;
        let (_, index) = adopted.map_err(|error| format!("cannot use a new sealing key yet: {error}"))?;
        let _ = timeout(RETRY, self.feed.at(index)).await;
        tracing::info!(key = %id_of(&next), controllers = have, "a new sealing key is in use");
        Ok(())
    }

    /// Removes private keys from stored certificate chains: until feature level 3, chains were stored as uploaded,
    /// including a key in the same file.
    async fn remove_keys_from_chains(&self, state: &State) -> Result<(), String> {
        for row in state.edge().certificates() {
            let Some(chain) = without_key(&row.chain) else { continue };
            let key = self.feed.look(|state| state.edge().certificate(&row.fingerprint).map(|row| row.key.clone()));
            let Some(key) = key else { continue };
            let certificate = Certificate { chain, key, ..Certificate::clone(row) };
            let put = self.proposer.propose(PutCertificate { certificate }.into()).await;
            put.map_err(|error| format!("cannot remove a private key that is stored beside a certificate: {error}"))?;
            tracing::warn!(
                certificate = %row.fingerprint.short(),
                "removed a private key that was stored unencrypted beside this certificate; older logs and backups still have it"
            );
        }
        Ok(())
    }

    /// Reseals every value that is plain or sealed with a former key.
    async fn reseal(&self, newest: SealingKeyId) -> Result<(), String> {
        let state = self.feed.snapshot();
        let snapshot = state.clone();
        // A million values take a second or so.
        let due = pontoon_kit::spawn_blocking(move || due(&snapshot, newest)).await;
        let due = due.map_err(|error| error.to_string())?;
        let (mut values, mut bytes, mut unopened) = (Vec::new(), 0, None);
        let count = due.len();
        for (place, text) in due {
            let from = Secret(text);
            let opened = match self.keys.open_one(&place, &from) {
                Ok(opened) => opened,
                // This controller, or any, cannot open it: leave the value and keep its key.
                Err(error) => {
                    unopened = Some(error.to_string());
                    continue;
                }
            };
            let to = self.keys.seal(state.trust(), &place, &opened).map_err(|error| error.to_string())?;
            bytes += from.0.len() + to.0.len();
            values.push(Resealed { place, from, to });
            if bytes >= MAX_BATCH_BYTES || values.len() >= MAX_BATCH {
                self.propose_resealed(std::mem::take(&mut values)).await?;
                bytes = 0;
            }
        }
        if !values.is_empty() {
            self.propose_resealed(values).await?;
        }
        self.remove_keys_from_chains(&state).await?;
        if let Some(why) = unopened {
            return Err(why);
        }
        if count > 0 {
            tracing::info!(values = count, "resealed values with the newest key");
        }
        Ok(())
    }

    async fn propose_resealed(&self, values: Vec<Resealed>) -> Result<(), String> {
        let proposed = self.proposer.propose(Reseal { values }.into()).await;
        let (_, index) = proposed.map_err(|error| format!("cannot reseal values yet: {error}"))?;
        let _ = timeout(RETRY, self.feed.at(index)).await;
        Ok(())
    }

    /// Retires former keys. The state refuses that while it has a value that is sealed with the key.
    async fn retire(&self, trust: &Trust) {
        let Some(newest) = trust.sealing_key().map(|key| key.id) else { return };
        for id in trust.sealing_keys().iter().map(|row| row.id).filter(|id| *id != newest) {
            match self.proposer.propose(RetireSealingKey { id }.into()).await {
                Ok(_) => tracing::info!(key = %id, "retired a former sealing key"),
                Err(error) => tracing::debug!(%error, key = %id, "a former sealing key is still needed"),
            }
        }
    }
}

/// Whether a new key is due: the first one, and another after each rotation of the authority, since the reason for that
/// applies to the keys, too.
fn is_due(trust: &Trust) -> bool {
    match (trust.sealing_key(), trust.signing()) {
        (None, _) => true,
        (Some(key), Some(authority)) => authority.crossed.is_some() && authority.sequence > key.sequence,
        (Some(_), None) => false,
    }
}

/// The distinct values that are not sealed with `newest`.
fn due(state: &State, newest: SealingKeyId) -> BTreeSet<(SecretPlace, String)> {
    state
        .secrets()
        .filter(|(_, secret)| !secret.is_sealed_with(newest))
        .map(|(place, secret)| (place, secret.0.clone()))
        .collect()
}

/// Decodes a key that another controller has sent.
pub(super) fn decode(bytes: &Bytes) -> Option<SealKey> {
    Some(SealKey::from_bytes(bytes.as_ref().try_into().ok()?))
}

/// The id of a key that another controller has sent.
pub(crate) fn id_of_sent(bytes: &Bytes) -> Option<SealingKeyId> {
    decode(bytes).as_ref().map(id_of)
}

async fn on_disk<T: Send + 'static>(work: impl FnOnce() -> Result<T, SealError> + Send + 'static) -> Result<T, String> {
    match pontoon_kit::spawn_blocking(work).await {
        Ok(done) => done.map_err(|error| with_causes(&error)),
        Err(error) => Err(error.to_string()),
    }
}

/// Returns when `keys` has every key that the state refers to at or after the time of the call. A controller must have
/// them before it counts towards the majority that stores each key.
pub async fn complete(keys: SealingKeys, feed: StateFeed, reads: Reads) {
    loop {
        if let Ok(index) = reads.index().await
            && keys.missing(feed.at(index).await.trust()).is_empty()
        {
            return;
        }
        sleep(CHECK_EVERY).await;
    }
}

impl SealingKeys {
    /// Answers another controller: whether this one has stored the offered key, and the cluster's keys that it has.
    pub(crate) async fn answer(&self, trust: &Trust, offered: Option<Bytes>) -> (bool, Vec<Bytes>) {
        let kept = match offered.as_ref().and_then(decode) {
            Some(key) => {
                let keys = self.clone();
                let kept = on_disk(move || keys.store(&key, false)).await;
                kept.inspect_err(|why| tracing::error!(%why, "cannot store a new sealing key")).is_ok()
            }
            None => false,
        };
        let keys = self.get_all(trust.sealing_keys().iter().map(|row| row.id));
        (kept, keys.iter().map(|key| Bytes::copy_from_slice(key.bytes())).collect())
    }
}
