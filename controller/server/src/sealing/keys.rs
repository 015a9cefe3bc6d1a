//! Stores this controller's sealing keys, and seals and opens values with them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use pontoon_core::{State, Trust};
use pontoon_kit::file::Private;
use pontoon_kit::{SealKey, UnsealError, file};
use pontoon_model::wire;
use pontoon_model::wire::WireError;
use pontoon_model::{AcmeRow, Certificate, Sealed, SealingKeyId, Secret, SecretPlace};
use serde::{Deserialize, Serialize};

/// The file is beside the controller's own key and not in `data_dir`, so that a copy of the data alone contains no key.
const FILE: &str = "sealing.keys";

/// Largest number of stored keys that were offered by a leader but never used, because the leader failed first.
const MAX_OFFERED: usize = 4;

/// The content of the file.
#[wire(kind = 640, level = 1)]
#[derive(Debug, Serialize, Deserialize)]
struct KeysRecord {
    keys: Vec<KeyRecord>,
}

#[derive(Serialize, Deserialize)]
struct KeyRecord {
    key: [u8; 32],
    in_use: bool,
}

impl std::fmt::Debug for KeyRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeyRecord { key: [hidden] }")
    }
}

/// Why this controller cannot seal or open a value.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// This controller lacks the key.
    #[error(
        "this controller lacks the key {key} that {place} is sealed with, so it cannot read the value: its file `sealing.keys`, \
         beside its certificate, was lost or is out of date. It gets the key as soon as it reaches another controller that has \
         it; if none has, restore the file from a copy or a backup"
    )]
    Missing { key: SealingKeyId, place: SecretPlace },
    /// The sealed value is damaged or belongs to another place.
    #[error("{place} cannot be decrypted: {why}. Set it again")]
    Damaged { place: SecretPlace, why: String },
    #[error(
        "{} cannot be used ({why}): move it away, and this controller gets the keys from the others; if there is no other, \
         restore the file from a copy or a backup", path.display()
    )]
    Record { path: PathBuf, why: WireError },
    #[error("cannot read or write {}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// Others can read the file.
    #[error("other users can read {}: run `chmod 600` on it, and `pontoon ca rotate` for a new key if somebody may have read it", path.display())]
    Exposed { path: PathBuf },
}

impl SealError {
    /// The error for a missing key that the state refers to; names one of the values that need it.
    pub(super) fn missing(state: &State, key: SealingKeyId) -> Self {
        Self::Missing { key, place: state.sealed_with(key).unwrap_or(SecretPlace::EdgeKeys) }
    }
}

#[derive(Debug, Clone)]
struct StoredKey {
    key: SealKey,
    /// Whether the state has ever referred to it.
    in_use: bool,
}

/// This controller's keys. Clones share them.
#[derive(Debug, Clone)]
pub struct SealingKeys {
    path: Arc<PathBuf>,
    held: Arc<Mutex<BTreeMap<SealingKeyId, StoredKey>>>,
}

impl SealingKeys {
    /// Reads the keys from the file in `folder`; there are none if there is no file.
    pub fn open(folder: &Path) -> Result<Self, SealError> {
        let path = folder.join(FILE);
        let io_error = |source| SealError::File { path: path.clone(), source };
        let mut held = BTreeMap::new();
        match file::read_private(&path).map_err(io_error)? {
            Private::Absent => {}
            Private::Exposed => return Err(SealError::Exposed { path }),
            Private::Bytes(bytes) => {
                let record = wire::decode::<KeysRecord>(&bytes);
                let record = record.map_err(|why| SealError::Record { path: path.clone(), why })?;
                for KeyRecord { key, in_use } in record.keys {
                    let key = SealKey::from_bytes(key);
                    held.insert(id_of(&key), StoredKey { key, in_use });
                }
            }
        }
        Ok(Self { path: path.into(), held: Arc::new(held.into()) })
    }

    /// Whether any key was in use, which means that this controller was a member of a cluster.
    pub(crate) fn were_in_use(&self) -> bool {
        self.lock().values().any(|held| held.in_use)
    }

    /// Creates the file in `folder` with the keys of a restored cluster.
    pub(crate) fn restore(folder: &Path, keys: &[SealKey]) -> Result<Self, SealError> {
        let made = Self { path: folder.join(FILE).into(), held: Arc::default() };
        keys.iter().try_for_each(|key| made.store(key, true))?;
        Ok(made)
    }

    /// Whether this controller has a key.
    pub fn holds(&self, id: SealingKeyId) -> bool {
        self.lock().contains_key(&id)
    }

    /// Returns those of the given keys that this controller has.
    pub fn get_all(&self, ids: impl IntoIterator<Item = SealingKeyId>) -> Vec<SealKey> {
        let held = self.lock();
        ids.into_iter().filter_map(|id| held.get(&id)).map(|held| held.key.clone()).collect()
    }

    /// The keys that the state refers to and this controller lacks.
    pub fn missing(&self, trust: &Trust) -> Vec<SealingKeyId> {
        let held = self.lock();
        trust.sealing_keys().iter().map(|row| row.id).filter(|id| !held.contains_key(id)).collect()
    }

    /// Stores a key durably.
    pub(super) fn store(&self, key: &SealKey, in_use: bool) -> Result<(), SealError> {
        self.change(|held| {
            let known = held.get(&id_of(key)).is_some_and(|held| held.in_use || !in_use);
            if known {
                return false;
            }
            held.insert(id_of(key), StoredKey { key: key.clone(), in_use });
            let offered: Vec<_> = held.iter().filter(|(_, held)| !held.in_use).map(|(id, _)| *id).collect();
            for id in offered.iter().filter(|id| **id != id_of(key)).take(offered.len().saturating_sub(MAX_OFFERED)) {
                held.remove(id);
            }
            true
        })
    }

    /// Follows the state: marks keys that it refers to as in use, and deletes keys that it no longer refers to, which
    /// were retired and open nothing any more. Call this only when this controller has caught up with the log.
    pub(super) fn follow(&self, trust: &Trust) -> Result<(), SealError> {
        let referenced: Vec<_> = trust.sealing_keys().iter().map(|row| row.id).collect();
        if referenced.is_empty() {
            // A cluster that has had a key always has one, so this is an old state.
            return Ok(());
        }
        self.change(|held| {
            let before = held.len();
            held.retain(|id, held| !held.in_use || referenced.contains(id));
            let now_used = held.iter_mut().filter(|(id, held)| !held.in_use && referenced.contains(id));
            let now_used = now_used.map(|(_, held)| held.in_use = true).count();
            now_used > 0 || held.len() < before
        })
    }

    /// The key to adopt next: a stored one that is not in use yet, or a new one.
    pub(super) fn next(&self) -> Result<SealKey, SealError> {
        let offered = self.lock().values().find(|held| !held.in_use).map(|held| held.key.clone());
        match offered {
            Some(key) => Ok(key),
            None => {
                let key = SealKey::generate();
                self.store(&key, false)?;
                Ok(key)
            }
        }
    }

    /// Seals a value with the cluster's newest key, so that it can be proposed. If there is no key yet, the value stays
    /// plain.
    pub fn seal(&self, trust: &Trust, place: &SecretPlace, value: &str) -> Result<Secret, SealError> {
        let Some(newest) = trust.sealing_key() else { return Ok(Secret(value.to_owned())) };
        let key = self.key(newest.id, place)?;
        Ok(Secret::sealed(newest.id, &key.seal(&place.context(), value.as_bytes())))
    }

    /// Like [`Self::seal`], but returns one of `known` if that already holds the value, so that an unchanged value
    /// compares equal.
    pub fn seal_like<'s>(
        &self,
        trust: &Trust,
        place: &SecretPlace,
        value: &str,
        known: impl IntoIterator<Item = &'s Secret>,
    ) -> Result<Secret, SealError> {
        let newest = trust.sealing_key().map(|key| key.id);
        let is_same = |known: &&Secret| {
            let sealed_with = known.seal().ok().map(|seal| seal.map(|seal| seal.key));
            sealed_with == Some(newest) && self.open_one(place, known).is_ok_and(|opened| opened == value)
        };
        match known.into_iter().find(is_same) {
            Some(known) => Ok(known.clone()),
            None => self.seal(trust, place, value),
        }
    }

    /// Decrypts a value. A plain one is returned as it is.
    pub fn open_one(&self, place: &SecretPlace, secret: &Secret) -> Result<String, SealError> {
        let damaged = |why: String| SealError::Damaged { place: place.clone(), why };
        let Some(Sealed { key, bytes }) = secret.seal().map_err(|error| damaged(error.to_string()))? else {
            return Ok(secret.0.clone());
        };
        let opened = self.key(key, place)?.open(&place.context(), &bytes);
        let opened = opened.map_err(|error: UnsealError| damaged(error.to_string()))?;
        String::from_utf8(opened).map_err(|error| damaged(error.to_string()))
    }

    /// The certificate with its key decrypted.
    pub(crate) fn open_certificate(&self, row: &Certificate) -> Result<Certificate, SealError> {
        let key = self.open_one(&SecretPlace::Certificate(row.fingerprint), &row.key)?;
        Ok(Certificate { key: Secret(key), ..row.clone() })
    }

    /// The ACME settings and account with their secrets decrypted.
    pub(crate) fn open_acme(&self, row: &AcmeRow) -> Result<AcmeRow, SealError> {
        let mut row = row.clone();
        if let Some(external) = &mut row.settings.external {
            let place = SecretPlace::AcmeExternal { kid: external.kid.clone() };
            external.hmac = Secret(self.open_one(&place, &external.hmac)?);
        }
        if let Some(account) = &mut row.account {
            let place = SecretPlace::AcmeAccount { url: account.url.clone() };
            account.credentials = Secret(self.open_one(&place, &account.credentials)?);
        }
        Ok(row)
    }

    /// All keys that are needed to read `state`.
    pub(crate) fn needed_by(&self, state: &State) -> Result<Vec<SealKey>, SealError> {
        let rows = state.trust().sealing_keys();
        rows.iter().map(|row| self.held(row.id).ok_or_else(|| SealError::missing(state, row.id))).collect()
    }

    fn key(&self, id: SealingKeyId, place: &SecretPlace) -> Result<SealKey, SealError> {
        self.held(id).ok_or_else(|| SealError::Missing { key: id, place: place.clone() })
    }

    fn held(&self, id: SealingKeyId) -> Option<SealKey> {
        self.lock().get(&id).map(|held| held.key.clone())
    }

    /// Changes the keys in the file, then in memory. `change` returns whether it has changed anything.
    fn change(&self, change: impl FnOnce(&mut BTreeMap<SealingKeyId, StoredKey>) -> bool) -> Result<(), SealError> {
        // Stay locked while the file is written, so that no concurrent change is lost.
        let mut held = self.lock();
        let mut next = held.clone();
        if !change(&mut next) {
            return Ok(());
        }
        let keys = next.values().map(|held| KeyRecord { key: *held.key.bytes(), in_use: held.in_use }).collect();
        let path = || self.path.to_path_buf();
        let bytes = wire::encode(&KeysRecord { keys }).map_err(|why| SealError::Record { path: path(), why })?;
        file::replace(&self.path, &bytes, 0o600).map_err(|source| SealError::File { path: path(), source })?;
        *held = next;
        Ok(())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<SealingKeyId, StoredKey>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn id_of(key: &SealKey) -> SealingKeyId {
    SealingKeyId(key.id())
}
