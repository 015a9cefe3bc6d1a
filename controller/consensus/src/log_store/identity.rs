//! The controller that a store belongs to, in a small file beside the database, so that a lost database is not mistaken
//! for a new one.

use std::io;
use std::path::{Path, PathBuf};

use pontoon_kit::file;
use pontoon_model::ControllerId;
use pontoon_model::wire;
use pontoon_model::wire::WireError;
use serde::{Deserialize, Serialize};

/// Identity of a store; a store that replaces a lost one has a new id.
#[wire(kind = 600, level = 1)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityRecord {
    pub(crate) id: u64,
    /// Whether the cluster was created: `initialize` is called once in the life of a store, and never by a replacement.
    pub(crate) initialized: bool,
    /// The id of the store that this one replaced on the same machine.
    pub(super) replaces: Option<u64>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum IdentityError {
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{}: {source}", path.display())]
    Wire { path: PathBuf, source: WireError },
}

fn path_in(folder: &Path) -> PathBuf {
    folder.join("identity")
}

impl IdentityRecord {
    /// For a store that was never part of a cluster.
    pub(crate) fn new(id: ControllerId) -> Self {
        Self { id: id.0, initialized: false, replaces: None }
    }

    /// For the store of the only member of a new cluster.
    pub(crate) fn beginning(id: ControllerId) -> Self {
        Self { initialized: true, ..Self::new(id) }
    }

    /// For a store that replaces that of `old`, with an id that was never used.
    pub(super) fn replacing(old: ControllerId) -> Self {
        Self { id: rand::random(), initialized: true, replaces: Some(old.0) }
    }

    /// The id that this one replaces.
    pub fn replaces(self) -> Option<ControllerId> {
        self.replaces.map(ControllerId)
    }

    /// The identity in `folder`, if there is one.
    pub(super) fn load(folder: &Path) -> Result<Option<Self>, IdentityError> {
        let path = path_in(folder);
        match file::read_if_there(&path) {
            Ok(Some(bytes)) => wire::decode(&bytes).map(Some).map_err(|source| IdentityError::Wire { path, source }),
            Ok(None) => Ok(None),
            Err(source) => Err(IdentityError::Io { path, source }),
        }
    }

    /// Writes it durably.
    pub(super) fn save(self, folder: &Path) -> Result<(), IdentityError> {
        let path = path_in(folder);
        let bytes = match wire::encode(&self) {
            Ok(bytes) => bytes,
            Err(source) => return Err(IdentityError::Wire { path, source }),
        };
        file::replace(&path, &bytes, 0o600).map_err(|source| IdentityError::Io { path, source })
    }

    pub fn id(self) -> ControllerId {
        ControllerId(self.id)
    }
}
