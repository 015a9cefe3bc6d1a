//! A balancer of another site: how it is reached, its round trip and its health.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_kit::CancellationToken;
use pontoon_model::{BalancerName, MachineRole, PeerRow, Reach, SiteName};
use pontoon_proto::network::{Path, Way};
use tokio::sync::watch;

use super::flaps::Flaps;
use crate::millis;

/// A peer that is down gets a request only after this time, and only if no other is left. Meanwhile the watcher keeps
/// probing it.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Round trip before the first measurement: counts as the longest.
const UNKNOWN: u32 = u32::MAX;

#[derive(Debug)]
pub struct Peer {
    /// Must match its certificate.
    pub name: BalancerName,
    /// The site whose servos it leads to.
    pub site: SiteName,
    pub reach: Reach,
    /// Smoothed round trip in microseconds.
    round_trip: AtomicU32,
    /// Whether the last probe or connection failed.
    down: AtomicBool,
    /// When it last failed ([`millis::now`]); 0 if never.
    pub(super) failed_at: AtomicU64,
    /// Number of connections that it has opened to us.
    offered: watch::Sender<u32>,
    /// Cancelled when it turns out that it cannot dial this balancer.
    pub(super) needs_offers: CancellationToken,
    /// Grows when the connections that workers have opened should get no more requests.
    generation: AtomicU32,
    /// The best way that worked when it was last tried.
    way: Mutex<Way>,
    flaps: Mutex<Flaps>,
    /// Number of connections, of all workers, on which it does not respond while requests wait.
    silent: AtomicU32,
    /// Cancelled when the peer was removed or is now reached differently.
    pub(crate) gone: CancellationToken,
}

impl Peer {
    pub(super) fn new(row: &PeerRow) -> Self {
        Self {
            name: row.name.clone(),
            site: row.site.clone(),
            reach: row.reach,
            round_trip: AtomicU32::new(UNKNOWN),
            down: AtomicBool::new(row.reach == Reach::DialsOut),
            failed_at: AtomicU64::new(0),
            offered: watch::Sender::new(0),
            needs_offers: CancellationToken::new(),
            generation: AtomicU32::new(0),
            way: Mutex::new(Way::Direct),
            flaps: Mutex::default(),
            silent: AtomicU32::new(0),
            gone: CancellationToken::new(),
        }
    }

    /// The round trip to this peer; none before the first measurement.
    pub fn round_trip(&self) -> Option<Duration> {
        let micros = self.distance();
        (micros != UNKNOWN).then(|| Duration::from_micros(micros.into()))
    }

    pub fn is_up(&self) -> bool {
        !self.down.load(Ordering::Relaxed)
    }

    /// Where it listens, if it does.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        match self.reach {
            Reach::At(address) => Some(address),
            Reach::DialsOut => None,
        }
    }

    /// Whether it has opened connections for our requests.
    pub(crate) fn is_offering(&self) -> bool {
        *self.offered.borrow() > 0
    }

    pub(super) async fn until_offering(&self, is_offering: bool) {
        // The sender is a field of `self`, so this cannot fail.
        let _ = self.offered.subscribe().wait_for(|offered| (*offered > 0) == is_offering).await;
    }

    pub(crate) fn generation(&self) -> u32 {
        self.generation.load(Ordering::Relaxed)
    }

    pub(super) fn outdate_connections(&self) {
        self.generation.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn set_way(&self, way: Way) {
        *lock(&self.way) = way;
    }

    /// How it is reached; `None` before the first attempt has ended.
    pub(super) fn path(&self) -> Option<Path> {
        let way = self.is_up().then(|| lock(&self.way).clone());
        let round_trip = self.round_trip().filter(|_| way.is_some());
        let is_known = round_trip.is_some() || self.failed_at.load(Ordering::Relaxed) != 0;
        is_known.then(|| Path { role: MachineRole::Balancer, name: self.name.to_string(), way, round_trip })
    }

    /// Records the error of a probe on an open connection.
    pub(crate) fn note_silence(&self, error: &io::Error) {
        if error.kind() == io::ErrorKind::TimedOut {
            lock(&self.flaps).vanished();
        }
    }

    pub(super) fn is_steady(&self) -> bool {
        lock(&self.flaps).is_steady(millis::now())
    }

    /// Whether any of its connections has fallen silent. What one worker notices applies to all.
    pub(crate) fn is_silent(&self) -> bool {
        self.silent.load(Ordering::Relaxed) > 0
    }

    /// A connection has fallen silent.
    pub(crate) fn fell_silent(&self) {
        self.silent.fetch_add(1, Ordering::Relaxed);
    }

    /// A silent connection responds again or has ended.
    pub(crate) fn was_silent(&self) {
        self.silent.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn distance(&self) -> u32 {
        self.round_trip.load(Ordering::Relaxed)
    }

    pub(crate) fn answered(&self, after: Duration) {
        let sample = u32::try_from(after.as_micros()).unwrap_or(UNKNOWN).clamp(1, UNKNOWN - 1);
        let before = self.distance();
        // Smoothed as in TCP (RFC 6298), so that a single late response does not redirect traffic to another site.
        let smoothed = if before == UNKNOWN { sample } else { before - before / 8 + sample / 8 };
        self.round_trip.store(smoothed, Ordering::Relaxed);
        lock(&self.flaps).answered(millis::now());
        if self.down.swap(false, Ordering::Relaxed) {
            tracing::info!(peer = %self.name, site = %self.site, "a site's balancer responds again");
        }
    }

    /// It did not respond, or accepted no connection. If its machine is gone, the other connections are dead without a sign.
    pub(crate) fn failed(&self, why: &dyn std::fmt::Display) {
        self.failed_at.store(millis::now(), Ordering::Relaxed);
        self.outdate_connections();
        if !self.down.swap(true, Ordering::Relaxed) {
            tracing::warn!(peer = %self.name, site = %self.site, "a site's balancer does not respond: {why}");
        }
    }

    /// Counts a connection that the peer has opened until the returned value is dropped.
    pub(crate) fn count_offered(self: &Arc<Self>) -> OfferedConnection {
        self.offered.send_modify(|offered| *offered += 1);
        self.down.store(false, Ordering::Relaxed);
        OfferedConnection(self.clone())
    }

    /// Whether a request may try it although it is down.
    pub(super) fn may_retry(&self) -> bool {
        let failed_at = self.failed_at.load(Ordering::Relaxed);
        failed_at == 0 || millis::now() >= failed_at + RETRY_AFTER.as_millis() as u64
    }
}

/// A connection that a peer has opened.
#[derive(Debug)]
pub(crate) struct OfferedConnection(Arc<Peer>);

impl Drop for OfferedConnection {
    fn drop(&mut self) {
        self.0.offered.send_modify(|offered| {
            *offered -= 1;
            // Until the watcher finds another way.
            self.0.down.fetch_or(*offered == 0, Ordering::Relaxed);
        });
    }
}

/// Plain data: a panic elsewhere leaves it usable.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
