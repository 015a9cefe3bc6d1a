//! Backups: streams the whole state at one log index (`pontoon_backup` defines the format), and restores a controller
//! from that.

mod bucket;
pub(crate) mod download;
pub(crate) mod handlers;
pub(crate) mod kit;
pub(crate) mod latest;
pub(crate) mod presence;
pub(crate) mod probe;
pub(crate) mod problems;
mod repository;
pub mod rescue;
mod restore;
mod serial;
mod sftp;
mod target;
mod target_error;
pub(crate) mod task;
mod transport;
pub(crate) mod unfinished;
pub(crate) mod watch;
mod write;
mod writers;

#[cfg(test)]
mod tests;

use std::io;
use std::path::PathBuf;

use pontoon_backup::ReadError;
use pontoon_kit::PkiError;

use crate::blobs::BlobError;
use crate::sealing::SealError;
use pontoon_consensus::SnapshotError;

pub use bucket::Deleted;
pub use latest::Bundles;
pub use pontoon_api::data::backups::Access;
pub use restore::{Place, Restored, restore};
#[cfg(test)]
pub(crate) use sftp::limited::LimitedSshd;
pub(crate) use target::superfluous;
pub use target::{Found, SUFFIX, Target};
pub use target_error::TargetError;
pub(crate) use write::{Source, SourceError, stream};

/// Why a backup cannot be read or restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The file of sealing keys cannot be written.
    #[error("cannot store the sealing keys; nothing was changed")]
    Sealing(#[from] SealError),
    /// The backup has no authority that could sign a certificate for the restored controller.
    #[error(
        "the cluster of this backup issued no certificates, so the restored controller cannot get one; nothing was changed"
    )]
    NoAuthority,
    #[error(
        "{} is not empty: a controller is restored into an empty folder; choose another with --data-dir, or move this one \
         away. Nothing was changed", path.display()
    )]
    NotEmpty { path: PathBuf },
    #[error("this backup was not made for a backup target, so it lists no data there; use `pontoon backup restore`")]
    NoTarget,
    #[error("cannot {doing} {}", path.display())]
    Disk { doing: &'static str, path: PathBuf, source: io::Error },
    #[error("cannot create the certificate of the restored controller")]
    Pki(#[from] PkiError),
    #[error("cannot create the bundle store")]
    Blobs(#[from] BlobError),
    #[error("cannot create the store of the restored controller")]
    Snapshot(#[from] SnapshotError),
    #[error(
        "{0}. Nothing was restored. Try again; if it fails again, delete that file from the target, and deploy its app \
         after the restore"
    )]
    Bundle(String),
    /// The caller's last step failed.
    #[error("{0}")]
    Finish(String),
}
