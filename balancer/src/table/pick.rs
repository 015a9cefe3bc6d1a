//! Picks servos for requests, and wakes apps that are asleep.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;
use pontoon_kit::CancellationToken;
use pontoon_model::ServoId;

use super::choose::{Choice, ServoFilter};
use super::route::{Counted, Route};
use super::servo::{Refused, Servo};
use super::split::Split;
use super::{Picked, Table};

/// Interval of the check for unused apps. An app falls asleep after one to two intervals without a request.
const SLEEP_INTERVAL: Duration = Duration::from_secs(600);

impl Table {
    /// Picks a servo of `route` and counts the request as in flight. If the table has changed, `route` is replaced with
    /// its successor.
    pub fn pick(&self, route: &mut Arc<Route>, filter: &ServoFilter<'_>) -> Picked {
        let mut split = self.split_of(route);
        loop {
            if let Some(picked) = pick_of(route, split.as_ref(), filter) {
                return picked;
            }
            match self.awake_route(&route.host) {
                Some(newer) => *route = newer,
                None => return Picked::Gone,
            }
            split = self.split_of(route);
        }
    }

    /// The route of `host`, awake.
    fn awake_route(&self, host: &str) -> Option<Arc<Route>> {
        let route = self.route(host)?;
        if route.is_asleep() { self.updater.lock().wake(&self.routes, host) } else { Some(route) }
    }

    /// Counts a request of `route` until the returned value is dropped.
    pub fn begin(&self, route: &Arc<Route>) -> Counted {
        self.wake(route);
        route.begin()
    }

    /// Like [`Self::begin`] for a request that another balancer counts. Its end still wakes requests that wait for a
    /// free servo.
    pub fn begin_forwarded(&self, route: &Arc<Route>) -> Counted {
        self.wake(route);
        route.begin_forwarded()
    }

    /// Only routes that are awake are included in the counts.
    fn wake(&self, route: &Route) {
        if route.is_asleep() {
            // None if the route was removed: then nobody needs its counts.
            self.awake_route(&route.host);
        }
    }

    /// The route that gets a share of this route's requests, and how large the share is.
    fn split_of(&self, route: &Route) -> Option<(Arc<Split>, Arc<Route>)> {
        // The usual case.
        if self.splits.is_empty() {
            return None;
        }
        let split = self.splits.of(&route.host)?;
        let side = self.awake_route(&split.side_route)?;
        Some((split, side))
    }

    pub(crate) fn is_split(&self, route: &Route) -> bool {
        !self.splits.is_empty() && self.splits.of(&route.host).is_some()
    }

    /// If the route's traffic is split, counts a response for the release that gave it.
    pub fn answered(&self, route: &Route, servo: ServoId, status: u16, after: Duration) {
        if let Some((split, side)) = self.split_of(route) {
            let by_side = side.target().as_ref().is_some_and(|target| target.has(servo));
            split.statistics(by_side).answered(status, after);
        }
    }

    /// Puts unused apps to sleep until `shutdown`.
    pub(crate) async fn keep_unused_asleep(self: Arc<Self>, shutdown: CancellationToken) {
        while tokio::time::timeout(SLEEP_INTERVAL, shutdown.cancelled()).await.is_err() {
            self.sleep_unused_apps();
        }
    }

    /// Puts apps to sleep that were not used since the last call.
    pub(super) fn sleep_unused_apps(&self) {
        let incoming = self.incoming();
        // When the table has been received completely, its removed servos must be found and marked.
        if incoming.is_some() {
            return;
        }
        let mut updater = self.updater.lock();
        for app in updater.awake() {
            updater.sleep_if_unused(&app);
            MutexGuard::bump(&mut updater);
        }
    }
}

/// Picks a servo and counts the request as in flight. None if the route is asleep or its servos have changed.
fn pick_of(route: &Route, split: Option<&(Arc<Split>, Arc<Route>)>, filter: &ServoFilter<'_>) -> Option<Picked> {
    let (target, side) = (route.target(), split.map(|(split, side)| (split, side.target())));
    let target = target.as_ref()?;
    loop {
        let choice = match &side {
            Some((split, side)) => split.choose(target, side.as_ref()?, filter),
            None => target.choose(filter),
        };
        let is_empty =
            || target.is_empty() && side.iter().all(|(_, side)| side.as_ref().is_none_or(|side| side.is_empty()));
        let servo = match choice {
            Choice::Servo(servo) => servo,
            Choice::Full => return Some(Picked::Full),
            Choice::Exhausted if is_empty() => return Some(Picked::Empty(target.cause, target.reason.to_string())),
            Choice::Exhausted => return Some(Picked::Exhausted),
        };
        match Servo::admit(servo, filter.max_requests) {
            Ok(in_flight) => return Some(Picked::Servo(in_flight)),
            // Other requests were faster: the next search sees that it is full.
            Err(Refused::Full) => {}
            // The servo was removed after `target` was read. New targets are in place before servos are marked as
            // removed, so reading the route again finds another servo. Each round needs another change of the table.
            Err(Refused::Removed) => return None,
        }
    }
}
