//! Connections to machines that cannot be dialled, such as those behind NAT (decision 0043).
//!
//! Every machine keeps a control connection to each controller that it can dial ([`Relays`]). When another machine wants to reach
//! it, such a controller ([`RelayServer`]) has it call back, and joins the two TCP connections. The ends then make their usual TLS
//! handshake, so a relay can neither read nor change what passes.
//!
//! Nothing here depends on Raft: one controller that both ends can dial is enough, with or without a quorum.

mod client;
mod control;
pub mod frame;
mod server;
mod socket;
#[cfg(test)]
mod tests;

use std::time::Duration;

pub use client::Relays;
pub use server::RelayServer;
pub use socket::{keep_alive, reset, splice};

/// The ALPN name of control connections, on the gRPC port of controllers.
const CONTROL_PROTOCOL: &[u8] = b"pontoon-relay/1";
/// The ALPN name of the HTTP/1.1 requests that balancers pass on for the dashboard's address, on the gRPC port of controllers.
pub const REST_PROTOCOL: &[u8] = b"pontoon-rest/1";
/// A controller sends this byte first. Until then, the balancer may still choose another one.
pub const REST_READY: u8 = 1;
/// The ALPN name of tunnels from balancers to servos, on the port of agents.
pub const SERVO_PROTOCOL: &[u8] = b"pontoon-servo/1";

/// Interval of pings on a control connection. It also keeps the mapping of a NAT router.
const PING_INTERVAL: Duration = Duration::from_secs(3);
/// Either end closes a control connection that was silent for this long.
const SILENCE_LIMIT: Duration = Duration::from_secs(8);
/// For each step of a connection through a relay. It allows for one lost SYN.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// Messages that wait on a control connection. More are dropped, and their connections fail.
const QUEUE: usize = 256;

/// These locks protect plain data, which a panic leaves usable.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
