//! A servo as seen by this balancer: address, requests in flight and health.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use pontoon_model::{ServoId, SiteName};
use tokio::sync::Notify;

use crate::millis;

/// After a failure a servo is avoided (tried after all others) for at least this long, and twice as long after each
/// further one. That spares most requests the detour, and a restarted servo has its share back before anybody misses
/// it.
const FIRST_AVOIDANCE: Duration = Duration::from_secs(1);
const LONGEST_AVOIDANCE: Duration = Duration::from_secs(60);
/// One failure is forgotten for each period of this length without another.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// Set when the servo was removed from the table; the other bits count requests in flight.
const REMOVED: u32 = 1 << 31;

/// A servo that returns at another address counts as a new one; the old one drains by itself.
pub(crate) type Key = (ServoId, SocketAddr);

/// A servo of an app that is awake, shared by all routes that lead to it.
#[derive(Debug)]
pub struct Servo {
    pub id: ServoId,
    pub site: SiteName,
    pub address: SocketAddr,
    /// Number of requests in flight, and [`REMOVED`]. Both are in one word, so that a request is admitted and counted
    /// atomically: see [`Servo::admit`].
    state: AtomicU32,
    /// When it was added to the table ([`millis::now`]).
    since: AtomicU64,
    /// Until when it is avoided ([`millis::now`]); 0 if it is not.
    avoided_until: AtomicU64,
    /// Failures that are not forgotten, and when the last one happened.
    failures: AtomicU32,
    failed_at: AtomicU64,
    /// Whether a health check is running.
    being_checked: AtomicBool,
    /// Number of references from routes; written only by the updater.
    uses: AtomicU32,
    /// Notified when its last request ends after it was removed.
    drained: Arc<Notify>,
}

impl Servo {
    /// `since`: when it was added to the table ([`millis::now`]).
    pub(super) fn new(id: ServoId, site: SiteName, address: SocketAddr, since: u64, drained: Arc<Notify>) -> Self {
        Self {
            id,
            site,
            address,
            state: AtomicU32::new(0),
            since: AtomicU64::new(since),
            avoided_until: AtomicU64::new(0),
            failures: AtomicU32::new(0),
            failed_at: AtomicU64::new(0),
            being_checked: AtomicBool::new(false),
            uses: AtomicU32::new(0),
            drained,
        }
    }

    /// Counts a request as in flight, or refuses it because the servo was removed or has `most` requests already (0:
    /// any number).
    ///
    /// All changes of `state` have one order. A request whose increment comes before the removal is included in the
    /// count that [`Servo::remove`] sees. One that comes after it sees `REMOVED` and decrements the counter again.
    /// There is no third case, so once `remove` has returned, no new request can pick this servo.
    pub(super) fn admit(servo: &Arc<Self>, most: u32) -> Result<InFlight, Refused> {
        let before = servo.state.fetch_add(1, Ordering::AcqRel);
        // Dropping it decrements the counter again.
        let in_flight = InFlight { servo: servo.clone() };
        if before & REMOVED != 0 {
            return Err(Refused::Removed);
        }
        if most > 0 && before >= most { Err(Refused::Full) } else { Ok(in_flight) }
    }

    pub(crate) fn key(&self) -> Key {
        (self.id, self.address)
    }

    pub(super) fn since(&self) -> u64 {
        self.since.load(Ordering::Relaxed)
    }

    pub(super) fn uses(&self) -> u32 {
        self.uses.load(Ordering::Relaxed)
    }

    pub(super) fn add_use(&self) {
        self.uses.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns whether that was the last use.
    pub(super) fn remove_use(&self) -> bool {
        self.uses.fetch_sub(1, Ordering::Relaxed) == 1
    }

    /// Whether it has fewer than `most` requests in flight; 0: any number.
    pub(super) fn has_room(&self, most: u32) -> bool {
        most == 0 || self.in_flight() < most
    }

    /// Admits no further requests; returns whether any are still in flight.
    pub(super) fn remove(&self) -> bool {
        self.state.fetch_or(REMOVED, Ordering::AcqRel) & !REMOVED > 0
    }

    /// Admits no further requests, unless one is in flight; returns whether that succeeded.
    pub(super) fn remove_if_idle(&self) -> bool {
        self.state.compare_exchange(0, REMOVED, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Admits requests again.
    pub(super) fn readmit(&self) {
        self.state.fetch_and(!REMOVED, Ordering::AcqRel);
    }

    /// Whether it is avoided or still being checked.
    pub(super) fn is_unhealthy(&self) -> bool {
        self.is_avoided() || self.being_checked.load(Ordering::Relaxed)
    }

    /// Whether it was removed from the table.
    pub fn is_removed(&self) -> bool {
        self.state.load(Ordering::Acquire) & REMOVED != 0
    }

    /// Requests in flight, including upgraded connections.
    pub fn in_flight(&self) -> u32 {
        self.state.load(Ordering::Acquire) & !REMOVED
    }

    /// Records a failure: the servo is avoided for a while. If this returns true, the caller must start a health check,
    /// which ends with [`Servo::end_check`].
    pub fn failed(&self, failure: Failure) -> bool {
        let now = millis::now();
        let quiet = now.saturating_sub(self.failed_at.swap(now, Ordering::Relaxed));
        let forgotten = u32::try_from(quiet / FORGOTTEN_AFTER.as_millis() as u64).unwrap_or(u32::MAX);
        let count = |failures: u32| Some(failures.saturating_sub(forgotten).saturating_add(1));
        let before = self.failures.try_update(Ordering::Relaxed, Ordering::Relaxed, count).unwrap_or_default();
        let avoidance = pontoon_model::backoff(count(before).unwrap_or_default(), FIRST_AVOIDANCE, LONGEST_AVOIDANCE);
        self.avoided_until.store(now + avoidance.as_millis() as u64, Ordering::Relaxed);
        tracing::debug!(servo = %self.id, address = %self.address, "{failure}: avoided for {avoidance:?} or until it is healthy");
        !self.being_checked.swap(true, Ordering::Relaxed)
    }

    /// The health check has ended.
    pub fn end_check(&self) {
        self.being_checked.store(false, Ordering::Relaxed);
    }

    /// The servo has responded, so it is no longer avoided. Its failures are only forgotten with time, so one that
    /// fails every few seconds is avoided for longer and longer.
    pub fn mark_healthy(&self) {
        // Read first: a write for every response would move the cache line between cores.
        if self.avoided_until.load(Ordering::Relaxed) != 0 {
            self.avoided_until.store(0, Ordering::Relaxed);
        }
    }

    pub(super) fn age(&self) -> Duration {
        Duration::from_millis(millis::now().wrapping_sub(self.since()))
    }

    #[cfg(test)]
    pub(super) fn make_older(&self, by: Duration) {
        // May lie before the start of this process.
        let since = self.since.load(Ordering::Relaxed);
        self.since.store(since.wrapping_sub(by.as_millis() as u64), Ordering::Relaxed);
    }

    /// Whether it is tried only after the others: for a while after a failure, and as long as its health check fails.
    /// Otherwise a servo that accepts connections but never responds would get its share back after a second, and each
    /// of those requests would time out.
    pub fn is_avoided(&self) -> bool {
        let until = self.avoided_until.load(Ordering::Relaxed);
        until != 0 && (self.being_checked.load(Ordering::Relaxed) || millis::now() < until)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refused {
    Removed,
    Full,
}

/// How a servo failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// It accepts no connection.
    Unreached,
    /// It closed a connection before it had responded.
    Broken,
    /// It did not begin to respond in time.
    TimedOut,
    /// It accepted a connection and closed it before sending a byte, like a port proxy without a process behind it.
    Ended,
    Unreadable,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unreached => "a servo does not accept connections",
            Self::Broken => "a servo closed a connection before it had responded",
            Self::TimedOut => "a servo did not begin to respond in time",
            Self::Ended => "a servo closed a connection before sending a byte",
            Self::Unreadable => "a servo's response is not valid HTTP",
        })
    }
}

/// A request in flight at a servo; ends when dropped.
#[derive(Debug)]
pub struct InFlight {
    servo: Arc<Servo>,
}

impl InFlight {
    pub fn servo(&self) -> &Arc<Servo> {
        &self.servo
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let before = self.servo.state.fetch_sub(1, Ordering::AcqRel);
        if before == REMOVED | 1 {
            self.servo.drained.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn servo() -> Arc<Servo> {
        let address = "127.0.0.1:1".parse().unwrap();
        Arc::new(Servo::new(ServoId(1), SiteName::new("a").unwrap(), address, millis::now(), Arc::default()))
    }

    #[test]
    fn a_removed_servo_admits_no_request_and_counts_those_in_flight() {
        let servo = servo();
        let (first, second) = (Servo::admit(&servo, 0).unwrap(), Servo::admit(&servo, 0).unwrap());
        assert!(servo.remove());
        assert_eq!(Servo::admit(&servo, 0).unwrap_err(), Refused::Removed);
        assert_eq!(servo.in_flight(), 2);
        drop(first);
        drop(second);
        assert_eq!(servo.in_flight(), 0);
        assert!(!servo.remove());
    }

    #[test]
    fn a_full_servo_admits_no_request_until_one_has_ended() {
        let servo = servo();
        let first = Servo::admit(&servo, 1).unwrap();
        assert!(!servo.has_room(1) && servo.has_room(0));
        assert_eq!(Servo::admit(&servo, 1).unwrap_err(), Refused::Full);
        drop(first);
        Servo::admit(&servo, 1).unwrap();
    }

    #[tokio::test]
    async fn the_last_request_of_a_removed_servo_notifies() {
        let servo = servo();
        let request = Servo::admit(&servo, 0).unwrap();
        servo.remove();
        drop(request);
        // The notification is stored, so this returns at once or never.
        tokio::time::timeout(Duration::from_secs(5), servo.drained.notified()).await.unwrap();
    }

    #[test]
    fn a_response_ends_the_avoidance_and_repeated_failures_lengthen_it() {
        let servo = servo();
        assert!(!servo.is_avoided());
        assert!(servo.failed(Failure::Broken), "the first to notice must check it");
        assert!(servo.is_avoided());
        let remaining = |servo: &Servo| servo.avoided_until.load(Ordering::Relaxed) - millis::now();
        assert!(remaining(&servo) <= 1_000);
        servo.mark_healthy();
        assert!(!servo.is_avoided());
        for longest in [2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000] {
            assert!(!servo.failed(Failure::Broken));
            assert!((longest / 2..=longest).contains(&remaining(&servo)), "{longest}");
        }
        servo.end_check();
        assert!(servo.failed(Failure::Unreached));
    }

    #[test]
    fn a_servo_is_avoided_as_long_as_its_health_check_fails() {
        let servo = servo();
        assert!(servo.failed(Failure::TimedOut));
        // As if it had happened long ago.
        servo.avoided_until.store(1, Ordering::Relaxed);
        assert!(servo.is_avoided());
        servo.mark_healthy();
        assert!(!servo.is_avoided());
        assert!(!servo.failed(Failure::TimedOut));
        servo.avoided_until.store(1, Ordering::Relaxed);
        servo.end_check();
        assert!(!servo.is_avoided(), "no health check would notice that it recovered");
    }
}
