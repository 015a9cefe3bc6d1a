//! How a connection to a servo has ended, which tells whether the request may have killed the servo.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use tokio::net::TcpStream;

use crate::table::Failure as Fault;

/// Records how a connection ended, and limits what may arrive before a response.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ending(Arc<EndingState>);

#[derive(Debug)]
struct EndingState {
    reset: AtomicBool,
    /// Bytes that may still arrive before the response head is complete; [`ANY`] while no response is expected.
    left: AtomicU32,
}

const ANY: u32 = u32::MAX;

impl Default for EndingState {
    fn default() -> Self {
        Self { reset: AtomicBool::new(false), left: AtomicU32::new(ANY) }
    }
}

impl Ending {
    /// Records how the connection ended.
    pub(crate) fn note(&self, stream: &TcpStream) {
        self.0.reset.store(is_reset(stream), Ordering::Relaxed);
    }

    /// The servo may send `limit` bytes until its response head is complete.
    pub(super) fn await_answer(&self, limit: u32) {
        self.0.left.store(limit, Ordering::Relaxed);
    }

    pub(super) fn answered(&self) {
        self.0.left.store(ANY, Ordering::Relaxed);
    }

    /// Counts received bytes; returns whether they exceed the limit without a response.
    pub(crate) fn exceeds_limit(&self, received: usize) -> bool {
        let left = self.0.left.load(Ordering::Relaxed);
        if left == ANY {
            return false;
        }
        let left = (left as usize).saturating_sub(received);
        self.0.left.store(left as u32, Ordering::Relaxed);
        left == 0
    }

    pub(crate) fn fault_if_refused(&self) -> Fault {
        fault_of(self.0.reset.load(Ordering::Relaxed))
    }
}

/// How a servo failed that closed an idle connection when a request was sent on it, and then refused a new one. A reset
/// means that the process was already gone, so the request did not kill it.
pub(crate) fn fault_if_refused(stream: &TcpStream) -> Fault {
    fault_of(is_reset(stream))
}

fn fault_of(reset: bool) -> Fault {
    if reset { Fault::Unreached } else { Fault::Broken }
}

/// Whether a closed connection was reset, even if its end has been read already.
fn is_reset(stream: &TcpStream) -> bool {
    stream.peer_addr().is_err()
}
