//! What the listener of a port shares with its connections: its settings, its counters and its limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use arc_swap::ArcSwap;
use pontoon_kit::CancellationToken;
use pontoon_model::AppName;
use pontoon_proto::PortReport;

use super::Dependencies;
use super::settle::RecentSenders;
use crate::table::PortEntry;

/// A port that the app wants, and whether it is open.
#[derive(Debug)]
pub(crate) struct Status {
    pub(crate) port: u16,
    pub(crate) app: AppName,
    /// Why the balancer does not listen on it.
    pub(crate) problem: Option<String>,
    pub(crate) counts: Counts,
}

/// Counted since the port was opened.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(super) open: AtomicU32,
    /// Closed at once because there were too many.
    pub(super) refused: AtomicU64,
    /// Bytes from clients to servos.
    pub(super) received: AtomicU64,
    /// Bytes from servos to clients.
    pub(super) sent: AtomicU64,
}

impl Counts {
    /// Open connections, refused connections, bytes received and bytes sent.
    pub(crate) fn read(&self) -> (u32, u64, u64, u64) {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        (self.open.load(Ordering::Relaxed), read(&self.refused), read(&self.received), read(&self.sent))
    }
}

/// Compares what users see, so without the counters.
impl PartialEq for Status {
    fn eq(&self, other: &Self) -> bool {
        (self.port, &self.app, &self.problem) == (other.port, &other.app, &other.problem)
    }
}

impl Status {
    pub(super) fn failed(port: u16, entry: &PortEntry, problem: String) -> Self {
        Self { port, app: entry.app.clone(), problem: Some(problem), counts: Counts::default() }
    }

    pub(super) fn report(&self) -> PortReport {
        PortReport { port: self.port, problem: self.problem.clone() }
    }
}

pub(super) struct Shared {
    pub(super) parts: Dependencies,
    pub(super) status: Arc<Status>,
    pub(super) entry: ArcSwap<PortEntry>,
    pub(super) recent_senders: RecentSenders,
    pub(super) cut: CancellationToken,
}

/// Counts a connection towards the port's limit until it is dropped.
pub(super) struct ConnectionPermit {
    pub(super) shared: Arc<Shared>,
}

impl ConnectionPermit {
    pub(super) fn take(shared: &Arc<Shared>) -> Option<Self> {
        let most = shared.entry.load().settings.connections;
        // Created before the check, because dropping it decrements the counter.
        let permit = Self { shared: shared.clone() };
        (shared.status.counts.open.fetch_add(1, Ordering::AcqRel) < most).then_some(permit)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.shared.status.counts.open.fetch_sub(1, Ordering::AcqRel);
    }
}
