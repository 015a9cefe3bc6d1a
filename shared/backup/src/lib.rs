//! The format of backups: the whole state at one index, and the bundles it refers to. Controllers write and restore backups, the
//! client verifies what it has received.
//!
//! A backup is a tar archive whose entries have a fixed order. It is encrypted with a passphrase ([`seal`], docs/decisions/0015).
//!
//! | entry | holds |
//! |---|---|
//! | `manifest.json` | a [`Manifest`]; comes first, so that a reader can refuse a format that it does not support |
//! | `state/00000000` and further | the records of the state, each in its envelope, in parts of about a megabyte |
//! | `keys.json` | the sealing keys of values in the state, in hexadecimal digits; only if there are any |
//! | `bundles.json` | a [`Listed`] for each source and bundle that the state refers to |
//! | `bundles/SHA256` | one of these sources or bundles, if the backup includes them |
//! | `end.json` | an [`End`]: the number of records and bundles, and the sha256 of all bytes before this entry |

mod read;
pub mod seal;

use std::io;
use std::path::PathBuf;

use pontoon_model::wire::WireError;
use pontoon_model::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

pub use read::{Contents, read, verify};

/// The newest format, which this version writes. It can read this and all older ones.
pub const FORMAT: u32 = 2;
/// The format without `keys.json`, which is written if no value is sealed.
pub const FORMAT_WITHOUT_KEYS: u32 = 1;
/// The block size of tar.
pub const BLOCK: usize = 512;

/// Names of the entries, see the table above.
pub mod entry {
    /// The [`Manifest`](super::Manifest).
    pub const MANIFEST: &str = "manifest.json";
    /// Prefix of the parts of the state.
    pub const STATE: &str = "state/";
    /// The sealing keys.
    pub const KEYS: &str = "keys.json";
    /// The list of bundles.
    pub const LIST: &str = "bundles.json";
    /// Prefix of the bundles.
    pub const BUNDLES: &str = "bundles/";
    /// The [`End`](super::End).
    pub const END: &str = "end.json";
}

/// Describes a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// See [`FORMAT`].
    pub format: u32,
    pub cluster: String,
    /// Raft index of the state.
    pub index: u64,
    /// Time of that log entry.
    pub time: Timestamp,
    pub version: String,
    /// The feature level of the cluster (docs/decisions/0006).
    pub feature_level: u32,
    /// Whether it includes sources and bundles.
    pub bundles: bool,
}

/// A source or bundle that the state refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    pub digest: Digest,
    /// In bytes.
    pub size: u64,
}

/// The last entry. It shows that the backup is complete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct End {
    /// Number of records of the state.
    pub records: u64,
    pub bundles: u64,
    /// Bundles that were deleted while the backup was written, because nothing referred to them any more.
    pub missing: Vec<Digest>,
    /// sha256 of all bytes before this entry.
    pub sha256: Digest,
}

/// Why a backup cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// An error of the file or the connection.
    #[error("cannot read the rest of the backup")]
    Read(#[source] io::Error),
    /// It is not a backup of Pontoon.
    #[error("this is not a Pontoon backup: {why}")]
    Foreign { why: String },
    /// It was made by a newer version of Pontoon.
    #[error(
        "this backup has format {format}, and this Pontoon reads up to format {FORMAT}: use the version of Pontoon that \
         made it ({version}), or a newer one"
    )]
    TooNew { format: u64, version: String },
    /// Bytes are missing or changed.
    #[error("the backup is truncated or damaged: {why}; use an older one; nothing was changed")]
    Damaged { why: String },
    #[error("the state in the backup cannot be used: {0}; nothing was changed")]
    State(#[source] WireError),
    #[error("this backup lacks the keys that its values are encrypted with: {0}; nothing was changed")]
    Keys(String),
    /// The reader could not store a bundle.
    #[error("cannot write {}", path.display())]
    Keep { path: PathBuf, source: io::Error },
}

impl ReadError {
    pub fn damaged(why: impl Into<String>) -> Self {
        Self::Damaged { why: why.into() }
    }
}
