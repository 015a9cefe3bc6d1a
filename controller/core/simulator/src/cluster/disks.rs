//! Simulated data. Each write is a token, and folders, snapshots and WAL are sets of tokens.

use std::collections::BTreeMap;

use pontoon_core::State;
use pontoon_model::*;

use super::Cluster;
use crate::oracles::Identity;

/// Positions in [`Disks::writes`].
pub type Tokens = imbl::OrdSet<usize>;

#[derive(Clone)]
pub struct Write {
    pub at: Timestamp,
    /// The app whose user was told that it is stored.
    pub by: AppName,
    pub volume: String,
    pub migration: Option<Migration>,
}

/// One run of a release command.
#[derive(Clone, Copy)]
pub struct Migration {
    pub app: Identity,
    pub program: usize,
    pub placed_at: Timestamp,
    /// Whether its program was live already.
    pub was_live: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Store {
    Folder(HostName, String),
    Snapshot(Digest),
    Wal { history: u64 },
}

#[derive(Clone)]
pub struct Content {
    pub tokens: Tokens,
    pub project: Option<Identity>,
    /// When it was last seen as a volume.
    pub used_at: Option<Timestamp>,
}

#[derive(Clone, Default)]
pub struct Disks {
    pub writes: Vec<Write>,
    pub stores: BTreeMap<Store, Content>,
}

/// The current folders of an app or a group, by volume.
pub fn folders(state: &State, owner: &AppName) -> BTreeMap<String, Store> {
    let Some(row) = state.volumes_of(owner) else { return BTreeMap::new() };
    row.folders().into_iter().map(|(name, path)| (name, Store::Folder(row.host.clone(), path))).collect()
}

impl Disks {
    pub fn read(&self, store: &Store) -> Tokens {
        self.stores.get(store).map(|content| content.tokens.clone()).unwrap_or_default()
    }

    pub fn replaced(&self, Replaced { host, folders, .. }: &Replaced) -> Tokens {
        Tokens::unions(folders.values().map(|path| self.read(&Store::Folder(host.clone(), path.clone()))))
    }

    pub fn live(&self, state: &State, owner: &AppName) -> Tokens {
        Tokens::unions(folders(state, owner).values().map(|folder| self.read(folder)))
    }
}

impl Cluster {
    /// Creates it if it is missing.
    pub(super) fn store(&mut self, owner: &AppName, store: Store) -> &mut Tokens {
        let new = || {
            let project = self.records.identities.of_owner(&self.state, owner);
            Content { tokens: Tokens::new(), project, used_at: None }
        };
        &mut self.disks.stores.entry(store).or_insert_with(new).tokens
    }

    pub(super) fn copy(&mut self, owner: &AppName, from: &Store, to: Store) {
        *self.store(owner, to) = self.disks.read(from);
    }
}
