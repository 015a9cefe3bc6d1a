//! Infrastructure that all roles share: certificates, TLS, gRPC endpoints, logging, backoff, atomic files.
//!
//! The client uses this crate on macOS and Windows, too. Parts for the roles, which run on Linux, are `cfg(unix)`.

pub mod address;
#[cfg(unix)]
mod background;
pub mod backoff;
pub mod clock;
pub mod dockerfile;
pub mod dotenv;
pub mod file;
pub mod guard;
#[cfg(unix)]
pub mod lock;
pub mod mask;
pub mod metrics;
pub mod network;
pub mod own_address;
pub mod password;
pub mod pki;
#[cfg(unix)]
pub mod program;
pub mod release;
pub mod rpc;
pub mod seal;
pub mod shell;
pub mod signing;
pub mod source;
mod task;
pub mod telemetry;
pub mod text;
mod tick;
pub mod tls;

pub use address::{HostPort, IpOrName};
#[cfg(unix)]
pub use background::in_background;
pub use backoff::Backoff;
#[cfg(unix)]
pub use lock::{FolderLock, LockError};
pub use network::Network;
pub use own_address::OwnAddress;
pub use pki::{Authority, Identity, KeyId, Peer, PkiError, Role};
pub use seal::{SealKey, UnsealError};
pub use task::{Blocking, SpawnBoxed, spawn, spawn_blocking};
pub use tick::next_tick;
pub use tls::{Credentials, Trust};
pub use tokio_util::sync::CancellationToken;
