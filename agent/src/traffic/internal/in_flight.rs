//! Tracks whether a servo is busy with internal connections, so that it can answer before it is stopped.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use pontoon_model::{Desired, ServoId, ServoSpec};
use tokio::time::Instant;

use super::forwarding::Namespace;

/// A connection is idle if the servo was the last to send, this long ago. Pools keep such connections open for hours.
pub(super) const IDLE_AFTER: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(100);
/// The drain of a servo whose successor waits for it, as do all new connections.
const SHORT_DRAIN: Duration = Duration::from_secs(2);

/// When the servo last sent something on a connection; `None` while it owes an answer.
pub(super) struct Activity(Mutex<Option<Instant>>);

impl Activity {
    pub(super) fn set(&self, answered: Option<Instant>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = answered;
    }

    fn is_busy(&self) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_none_or(|at| at.elapsed() < IDLE_AFTER)
    }
}

/// The connections to a servo that the kernel forwards.
#[derive(Clone)]
pub(super) struct Forwarded {
    pub(super) namespace: Namespace,
    pub(super) clients: Vec<IpAddr>,
    /// Whether the rules still send new connections to it.
    pub(super) is_routed: bool,
}

#[derive(Default)]
struct Connections {
    carried: HashMap<ServoId, Vec<Weak<Activity>>>,
    forwarded: BTreeMap<ServoId, Forwarded>,
}

/// The internal connections to the servos of this host. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct InFlight(Arc<Mutex<Connections>>);

impl InFlight {
    fn lock(&self) -> MutexGuard<'_, Connections> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// How long its connections may delay the stop of a servo.
    pub(crate) fn limit(spec: &ServoSpec) -> Duration {
        match spec.desired {
            Desired::Stop if !spec.volumes.is_empty() => SHORT_DRAIN,
            Desired::Stop => spec.grace,
            _ => Duration::ZERO,
        }
    }

    /// The connection counts until the result is dropped.
    pub(super) fn add(&self, servo: ServoId) -> Arc<Activity> {
        let activity = Arc::new(Activity(Mutex::new(Some(Instant::now()))));
        let mut all = self.lock();
        let of_servo = all.carried.entry(servo).or_default();
        of_servo.retain(|activity| activity.strong_count() > 0);
        of_servo.push(Arc::downgrade(&activity));
        activity
    }

    pub(super) fn set_forwarded(&self, forwarded: BTreeMap<ServoId, Forwarded>) {
        self.lock().forwarded = forwarded;
    }

    /// For a servo that takes no new connections.
    pub(crate) async fn until_idle(&self, servo: ServoId) {
        let open = self.lock().carried.remove(&servo).unwrap_or_default();
        while open.iter().filter_map(Weak::upgrade).any(|activity| activity.is_busy())
            || self.is_forwarding(servo).await
        {
            tokio::time::sleep(POLL).await;
        }
    }

    async fn is_forwarding(&self, servo: ServoId) -> bool {
        let Some(forwarded) = self.lock().forwarded.get(&servo).cloned() else { return false };
        forwarded.is_routed || forwarded.namespace.is_busy(&forwarded.clients).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stop_waits_for_answers_but_not_for_idle_connections() {
        let in_flight = InFlight::default();
        let (_idle, asked) = (in_flight.add(ServoId(1)), in_flight.add(ServoId(1)));
        asked.set(None);
        let mut waiting = std::pin::pin!(in_flight.until_idle(ServoId(1)));
        assert!(timeout(Duration::from_secs(20), &mut waiting).await.is_err());
        asked.set(Some(Instant::now()));
        assert!(timeout(Duration::from_secs(1), waiting).await.is_ok());
    }
}
