//! Errors that stop a controller or keep it from starting.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use pontoon_consensus::joining::rejoin::RejoinError;
use pontoon_kit::{LockError, PkiError};
use pontoon_model::ControllerName;

use crate::blobs::BlobError;
use crate::config::ConfigError;
use crate::rest_tls::TlsError;
use crate::sealing::SealError;
use pontoon_consensus::ConsensusError;

/// Why a controller cannot start or had to stop. The cause is in [`std::error::Error::source`].
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    #[error("this controller does not start, and has changed no data: {0}")]
    OlderMember(String),
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The data folder cannot be created.
    #[error("cannot create the data folder {}", path.display())]
    DataFolder { path: PathBuf, source: io::Error },
    /// The data folder cannot be locked, usually because another controller uses it.
    #[error("{}", .0.in_words(
        "another controller uses this data folder: stop that one first; a second controller needs its own machine, \
         or at least its own data folder, and must join the cluster (`pontoon controller join`)"
    ))]
    Lock(#[from] LockError),
    #[error(
        "this controller's key and certificate (its `tls_dir`) cannot be used; if a file is lost or damaged, run `pontoon \
         controller join ADDR --token TOKEN` with the same --data-dir: it gets a new certificate and keeps the configuration and \
         the store; if no other controller runs, use `pontoon controller init` with the same --data-dir instead"
    )]
    Identity(#[from] PkiError),
    #[error("this controller cannot decrypt the sealed values in its state")]
    Sealing(#[from] SealError),
    #[error("cannot read the token file {}", path.display())]
    TokenFile { path: PathBuf, source: io::Error },
    /// The file holds no valid token.
    #[error("the token file {} needs a token of at least {least} characters; write the output of `openssl rand -hex 32` into it, for example", path.display())]
    Token {
        path: PathBuf,
        /// Shortest token that is accepted, in bytes.
        least: usize,
    },
    #[error("cannot use the certificate of the REST port (`rest_tls`)")]
    RestTls(#[from] TlsError),
    #[error("cannot listen on {address} for {purpose}")]
    Listen { address: SocketAddr, purpose: &'static str, source: io::Error },
    #[error("cannot set up gRPC")]
    Grpc(#[from] tonic::transport::Error),
    #[error("cannot open the blob store")]
    Blobs(#[from] BlobError),
    #[error("cannot open the audit log")]
    Audit(#[source] io::Error),
    #[error("consensus failed")]
    Consensus(#[from] ConsensusError),
    /// The store is lost or damaged, and no other controller is known that could have a copy.
    #[error(
        "this controller's store is lost or damaged, and it knows no other controller that has a copy. If there is \
         one, add it to `members` in the configuration, and this controller recovers automatically; otherwise \
         restore a backup, or start a new cluster in an empty folder"
    )]
    OnlyCopy(#[source] ConsensusError),
    /// The store is lost or damaged, and this controller could not recover from the others.
    #[error(transparent)]
    Rejoin(#[from] RejoinError),
    /// The cluster refused this controller as a member.
    #[error("the cluster refused controller {name} as a member: {why}")]
    Join {
        name: ControllerName,
        /// The leader's reason.
        why: String,
    },
    /// This controller was removed from the cluster.
    #[error(
        "controller {name} was removed from its cluster and has stopped ({why}); to use this machine again, move its data folder \
         away and let it join with a new token; after a removal with --keep-trust, an empty data folder and a new id are enough"
    )]
    Removed { name: ControllerName, why: String },
    /// Another controller refuses this one because its certificate is revoked.
    #[error(
        "controller {name} has stopped: another controller of its cluster says that its certificate is revoked, so it is \
         no longer a member. This is expected if it was removed (`pontoon controller remove`), or if the cluster was restored \
         or recovered (`pontoon rescue`, `pontoon backup restore`, `pontoon controller recover`). To use this \
         machine again, move its data folder away and let it join with a new token"
    )]
    ShutOut { name: ControllerName },
    /// A task that must always run has ended: it is safer to restart than to continue without it.
    #[error("{task} stopped unexpectedly: {why}")]
    TaskEnded { task: &'static str, why: String },
}
