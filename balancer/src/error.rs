use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use pontoon_kit::{LockError, PkiError};
use pontoon_model::wire::WireError;
use pontoon_model::{BalancerName, RouteVersion};

/// Why a balancer cannot run.
#[derive(Debug, thiserror::Error)]
pub enum BalancerError {
    #[error("no address of a controller is known; check `controllers` in the configuration, and this machine's DNS")]
    NoController(#[source] std::io::Error),
    #[error("cannot listen on {address}; is another program, or another balancer, using it?")]
    Listen { address: SocketAddr, source: io::Error },
    /// The sockets from systemd cannot be used.
    #[error("the sockets that systemd passed on (LISTEN_FDS) cannot be used")]
    Inherited(#[source] io::Error),
    #[error("cannot use the data folder {}", path.display())]
    DataDir { path: PathBuf, source: io::Error },
    /// Another balancer runs on the data folder, or that cannot be ruled out.
    #[error("{}", .0.in_words(
        "this balancer's data folder is in use: stop the balancer that uses it, or give this one its own `data_dir`, \
         name and address"
    ))]
    Lock(#[from] LockError),
    /// The running process did not hand over.
    #[error(
        "this process could not take over from the balancer that runs on its data folder, which continues to serve; to \
         start without a handover, stop that one first"
    )]
    Handover(#[from] HandoverError),
    #[error(
        "this balancer's key and certificate (its `tls_dir`) cannot be used; if a file is lost or damaged, run \
         `pontoon balancer join ADDR --token TOKEN` with the same --data-dir to get a new certificate and keep the \
         configuration"
    )]
    Identity(#[source] PkiError),
    /// The cluster no longer accepts its certificate.
    #[error(
        "balancer {name} was revoked and no longer belongs to its cluster: it receives no updates, so its routes and \
         domain certificates were deleted. To use this machine again, let it join with a new token: `pontoon \
         balancer join ADDR --token TOKEN`"
    )]
    Revoked { name: BalancerName },
    #[error("cannot open the access log {}", path.display())]
    AccessLog { path: PathBuf, source: io::Error },
    #[error("cannot set up TLS for users' connections")]
    Tls(#[source] rustls::Error),
    #[error("cannot start worker {worker}")]
    Start {
        /// Number of the worker, from 0.
        worker: usize,
        source: io::Error,
    },
    /// A part ended that must run as long as the process. The process ends too and is restarted.
    #[error("{part} stopped unexpectedly; the log above says why, and a restart is safe")]
    Ended { part: &'static str },
}

/// Why a process did not take over. The running one continues.
#[derive(Debug, thiserror::Error)]
pub enum HandoverError {
    #[error("the balancer that runs on this data folder refuses to hand over: {why}")]
    Refused { why: String },
    #[error("the other process closed the connection")]
    Closed,
    #[error("cannot communicate with the other process")]
    Io(#[from] io::Error),
    #[error("cannot read the other process's message; is its version too different from this one's?")]
    Unreadable(#[from] WireError),
    #[error("the other process sent an unexpected message: {said}")]
    Unexpected { said: String },
    #[error("the other process did not answer within {} s", .0.as_secs())]
    Slow(Duration),
    /// The table on disk is older than that of the running process.
    #[error("the table on disk has version {have}, and the running process uses version {wanted}: is the disk full?")]
    Behind {
        have: RouteVersion,
        /// In the memory of the running process.
        wanted: RouteVersion,
    },
}

impl HandoverError {
    pub(crate) fn unexpected(said: &impl std::fmt::Debug) -> Self {
        Self::Unexpected { said: format!("{said:?}") }
    }
}
