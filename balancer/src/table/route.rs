//! A host name, the servos behind it, and the state of its requests.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwapOption, Guard};
use pontoon_model::{ReleaseNumber, RouteServo};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use super::app::App;
use super::packed::Packed;
use super::sites::Sites;
use super::statistics::Statistics;
use super::target::Target;

/// A host name and its servos.
///
/// A route is *asleep* until its app is used. Until then it consists only of the packed data from the controllers.
#[derive(Debug)]
pub struct Route {
    /// Lower case, no port.
    pub host: Box<str>,
    pub app: Arc<App>,
    /// The servos in compact form. Written only by the updater.
    packed: Mutex<Packed>,
    state: OnceLock<Box<RouteState>>,
}

/// When a route's release has last changed, and [`Route::answers_of_servos`] of then.
type Switch = (Instant, [u64; 5]);

/// The part of a route that exists only once it was used.
#[derive(Debug, Default)]
struct RouteState {
    statistics: Statistics,
    /// The server errors among them that are the balancer's own pages.
    own_errors: AtomicU64,
    switch: Mutex<Option<Box<Switch>>>,
    /// The servos as requests need them; none while the route is asleep. Written only by the updater.
    target: ArcSwapOption<Target>,
    /// Number of requests that wait for a servo.
    waiting: AtomicU32,
    /// Notified when a servo may be available.
    changed: Notify,
}

/// Most requests that may wait on one route; others are refused at once. Each holds its connection and the beginning of
/// its body.
const MAX_WAITING: u32 = 1_000;
/// The limit of `[deploy] watch`.
const LONGEST_WATCH: Duration = Duration::from_mins(15);

impl Route {
    pub(super) fn new(host: &str, app: Arc<App>, packed: Packed) -> Self {
        Self { host: host.into(), app, packed: Mutex::new(packed), state: OnceLock::new() }
    }

    fn state(&self) -> &RouteState {
        self.state.get_or_init(Box::default)
    }

    pub fn statistics(&self) -> &Statistics {
        &self.state().statistics
    }

    /// Counts a response: a servo's if `by_servo`, else the balancer's own. Those before the app's first release are not
    /// counted, because they would be server errors of an app that has never run.
    pub(crate) fn answered(&self, status: u16, after: Duration, by_servo: bool) {
        if by_servo || self.release().is_some() {
            self.statistics().answered(status, after);
            if !by_servo && status >= 500 {
                self.state().own_errors.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// By the first digit of their status, from 1. The balancer's redirects and refusals are among them.
    fn answers_of_servos(&self) -> [u64; 5] {
        let mut answers = self.statistics().answers();
        answers[4] = answers[4].saturating_sub(self.state().own_errors.load(Ordering::Relaxed));
        answers
    }

    /// The same since its release has changed, for as long as a new release may be watched.
    pub(crate) fn answers_of_new_release(&self) -> Option<[u64; 5]> {
        let (at, before) = **self.state.get()?.switch.lock().unwrap_or_else(PoisonError::into_inner).as_ref()?;
        let now = self.answers_of_servos();
        (at.elapsed() < LONGEST_WATCH).then(|| std::array::from_fn(|class| now[class].saturating_sub(before[class])))
    }

    /// The current servos; none while the route is asleep.
    pub fn target(&self) -> Guard<Option<Arc<Target>>> {
        self.state.get().map_or_else(|| Guard::from_inner(None), |state| state.target.load())
    }

    pub(super) fn is_asleep(&self) -> bool {
        self.target().is_none()
    }

    pub fn release(&self) -> Option<ReleaseNumber> {
        self.packed().release()
    }

    pub(super) fn packed(&self) -> Packed {
        // Always replaced as a whole, so a panic does no harm.
        self.packed.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn set_packed(&self, packed: Packed) {
        if self.release().is_some_and(|before| Some(before) != packed.release()) {
            let switch = Box::new((Instant::now(), self.answers_of_servos()));
            *self.state().switch.lock().unwrap_or_else(PoisonError::into_inner) = Some(switch);
        }
        *self.packed.lock().unwrap_or_else(PoisonError::into_inner) = packed;
    }

    /// Installs `target` and returns the previous one.
    pub(super) fn replace(&self, target: Arc<Target>) -> Option<Arc<Target>> {
        let before = self.state().target.swap(Some(target));
        self.notify_waiting();
        before
    }

    pub(super) fn sleep(&self) {
        self.state().target.store(None);
    }

    /// Wakes waiting requests, because the route or its servos have changed.
    pub(super) fn notify_waiting(&self) {
        if let Some(state) = self.state.get() {
            state.changed.notify_waiters();
        }
    }

    /// Registers a waiting request; none if too many are waiting.
    pub fn wait(self: &Arc<Self>) -> Option<Waiting> {
        // Created before the check, because dropping it decrements the counter.
        let waiting = Waiting { route: self.clone() };
        (self.state().waiting.fetch_add(1, Ordering::AcqRel) < MAX_WAITING).then_some(waiting)
    }

    pub fn waiting(&self) -> u32 {
        self.state.get().map_or(0, |state| state.waiting.load(Ordering::Acquire))
    }

    /// Counts a request until the returned value is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> Counted {
        self.statistics().begin();
        Counted { route: self.clone() }
    }

    /// The same for a request that another balancer counts.
    pub(super) fn begin_forwarded(self: &Arc<Self>) -> Counted {
        self.statistics().begin_forwarded();
        Counted { route: self.clone() }
    }
}

/// The route in the form that controllers send.
pub(super) fn to_model(route: &Route, packed: &Packed, sites: &Sites) -> pontoon_model::Route {
    let servos = packed.rows().map(|row| RouteServo {
        id: row.id,
        site: sites.name(row.site),
        address: row.address,
        suspect: row.suspect,
    });
    pontoon_model::Route {
        host: route.host.to_string(),
        app: route.app.name.clone(),
        release: packed.release(),
        servos: servos.collect(),
        reason: packed.reason(),
    }
}

#[derive(Debug)]
pub struct Waiting {
    route: Arc<Route>,
}

impl Waiting {
    /// Completes when it is worth trying again. Create it *before* trying, so that no change is missed.
    pub fn changed(&self) -> Notified<'_> {
        self.route.state().changed.notified()
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.route.state().waiting.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A request that is counted on its route.
#[derive(Debug)]
pub struct Counted {
    route: Arc<Route>,
}

impl Counted {
    /// The request will be counted again elsewhere.
    pub(crate) fn forget(self) {
        self.route.statistics().forget();
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let state = self.route.state();
        state.statistics.end();
        // Wakes a request that waits for a free servo. Callers drop this after the servo's own count, so the servo is
        // free by now.
        if state.waiting.load(Ordering::Acquire) > 0 {
            state.changed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::Table;

    #[test]
    fn the_number_of_waiting_requests_is_limited() {
        let table = Table::new("here".parse().unwrap());
        let route = pontoon_model::Route {
            host: "a.example".into(),
            app: "shop".parse().unwrap(),
            release: None,
            servos: Vec::new(),
            reason: pontoon_model::Route::NOT_READY.into(),
        };
        let version = pontoon_model::RouteVersion(1);
        table.apply_table(&pontoon_model::RouteTable { version, routes: vec![Arc::new(route)] }).unwrap();
        let route = table.route("a.example").unwrap();
        let mut all: Vec<_> = std::iter::repeat_with(|| route.wait()).take(MAX_WAITING as usize).collect();
        assert!(all.iter().all(Option::is_some));
        for _ in 0..2 {
            assert!(route.wait().is_none());
            assert_eq!(route.waiting(), MAX_WAITING, "refused requests do not count");
        }
        all.pop();
        assert!(route.wait().is_some());
        drop(all);
        assert_eq!(route.waiting(), 0);
    }
}
