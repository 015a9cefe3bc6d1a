//! Remembers which servos died recently and which requests they had, to tell an outage from a request that kills every
//! servo it is sent to (docs/decisions/0024).
//!
//! Only failures are recorded: a request that the first servo answers costs nothing.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use pontoon_model::{AppName, ServoId};
use tokio::time::Instant;

use crate::table::Servo;

/// Only after this does a death count as a sign of an outage. By then all requests at the servo have noticed its death,
/// on other workers too, and the harmless ones have been answered by other servos.
const SETTLED: Duration = Duration::from_millis(100);
/// Older deaths do not count: they probably have another cause.
const RECENT: Duration = Duration::from_secs(2);
/// A servo that keeps failing counts as the same death, with the same suspects, for this long after its last failure.
const RETENTION: Duration = Duration::from_secs(60);
/// Most deaths remembered; the oldest are forgotten first.
const MAX_DEATHS: usize = 1_024;

#[derive(Debug, Default)]
pub(crate) struct Deaths(Mutex<VecDeque<Arc<Death>>>);

/// The death or silence of one servo, from its first failure on.
#[derive(Debug)]
struct Death {
    app: AppName,
    servo: (ServoId, SocketAddr),
    started: Instant,
    /// Time of the last failure, in milliseconds after `started`.
    last_seen: AtomicU32,
    /// When the servo was found to be dead, in milliseconds after `started`; [`ALIVE`] while it has only been silent.
    died: AtomicU32,
    /// Requests that were at the servo when it died and that no other has answered since.
    broken_off: AtomicU32,
    /// Requests that the servo left unanswered and that no other has answered since.
    unanswered: AtomicU32,
    /// To check whether requests still wait for it.
    at: Weak<Servo>,
}

/// Value of [`Death::died`].
const ALIVE: u32 = u32::MAX;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    /// It closed a connection or accepts none.
    Dead,
    /// It left a request unanswered.
    Silent,
}

/// Records that a request was at a servo when it died or fell silent. It stays recorded unless it is cleared.
pub(crate) struct Suspicion {
    death: Arc<Death>,
    sign: Sign,
}

impl Suspicion {
    /// A servo has answered the request, so it is not what kills them.
    pub(crate) fn clear(self) {
        self.death.suspects(self.sign).fetch_sub(1, Ordering::AcqRel);
    }
}

impl Deaths {
    /// A connection to a servo of `app` broke during a request, which may be the cause.
    pub(crate) fn record_broken(&self, app: &AppName, servo: &Arc<Servo>) -> Suspicion {
        self.record(app, servo, Sign::Dead)
    }

    /// A servo of `app` left a request unanswered, which may be the request's fault. It counts as a death only when the
    /// servo also accepts no connection.
    pub(crate) fn record_silence(&self, app: &AppName, servo: &Arc<Servo>) -> Suspicion {
        self.record(app, servo, Sign::Silent)
    }

    /// A servo of `app` was found dead by a request that had not been sent to it.
    pub(crate) fn record_death(&self, app: &AppName, servo: &Arc<Servo>) {
        Self::find_or_add(&mut self.lock(), app, servo, Sign::Dead);
    }

    /// A servo that failed before accepts no connection.
    pub(crate) fn confirm_death(&self, servo: &Arc<Servo>) {
        let mut all = self.lock();
        if let Some(app) = all.iter().find(|death| death.is_of(servo)).map(|death| death.app.clone()) {
            Self::find_or_add(&mut all, &app, servo, Sign::Dead);
        }
    }

    fn record(&self, app: &AppName, servo: &Arc<Servo>, sign: Sign) -> Suspicion {
        let mut all = self.lock();
        let death = Self::find_or_add(&mut all, app, servo, sign);
        death.suspects(sign).fetch_add(1, Ordering::AcqRel);
        Suspicion { death, sign }
    }

    fn find_or_add(all: &mut VecDeque<Arc<Death>>, app: &AppName, servo: &Arc<Servo>, sign: Sign) -> Arc<Death> {
        let now = Instant::now();
        all.retain(|death| death.is_kept(now));
        if let Some(death) = all.iter().find(|death| death.is_of(servo)).cloned() {
            let passed = millis(now.duration_since(death.started));
            death.last_seen.store(passed, Ordering::Relaxed);
            if sign == Sign::Dead && death.died_at().is_none() {
                death.died.store(passed, Ordering::Release);
            }
            return death;
        }
        if all.len() >= MAX_DEATHS {
            all.pop_front();
        }
        let death = Arc::new(Death::new(app.clone(), servo, now, sign));
        all.push_back(death.clone());
        death
    }

    /// Counts the app's recent deaths that the request suspected of `own` cannot have caused: it was not at those
    /// servos, and every request that was has been answered by another since. If servos have left the request
    /// unanswered since `unanswered`, deaths from then on count, and requests that those servos left unanswered are
    /// suspects too.
    pub(crate) fn count_unrelated(&self, app: &AppName, own: &[Suspicion], unanswered: Option<Instant>) -> usize {
        let now = Instant::now();
        let recent = unanswered.map_or(RECENT, |since| RECENT.max(now.duration_since(since)));
        let speaks = |death: &&Arc<Death>| {
            death.app == *app
                && death.died_at().is_some_and(|died| (SETTLED..=recent).contains(&now.duration_since(died)))
                && death.broken_off.load(Ordering::Acquire) == 0
                && (unanswered.is_none() || death.silence_is_cleared())
                && !own.iter().any(|suspicion| suspicion.death.servo == death.servo)
        };
        self.lock().iter().filter(speaks).count()
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Arc<Death>>> {
        // Each entry is consistent in itself, so a panic elsewhere does no harm.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Death {
    fn new(app: AppName, servo: &Arc<Servo>, started: Instant, sign: Sign) -> Self {
        Self {
            app,
            servo: (servo.id, servo.address),
            started,
            last_seen: AtomicU32::new(0),
            died: AtomicU32::new(if sign == Sign::Dead { 0 } else { ALIVE }),
            broken_off: AtomicU32::new(0),
            unanswered: AtomicU32::new(0),
            at: Arc::downgrade(servo),
        }
    }

    fn is_of(&self, servo: &Servo) -> bool {
        self.servo == (servo.id, servo.address)
    }

    /// None while the servo has only been silent.
    fn died_at(&self) -> Option<Instant> {
        let died = self.died.load(Ordering::Acquire);
        (died != ALIVE).then(|| self.started + Duration::from_millis(died.into()))
    }

    /// Whether no request is left that this servo did not answer, or that still waits for it. When a process dies, its
    /// requests notice at once; when its machine is gone, each waits until its timeout.
    fn silence_is_cleared(&self) -> bool {
        self.unanswered.load(Ordering::Acquire) == 0 && self.at.upgrade().is_none_or(|servo| servo.in_flight() == 0)
    }

    /// Number of requests suspected of this.
    fn suspects(&self, sign: Sign) -> &AtomicU32 {
        match sign {
            Sign::Dead => &self.broken_off,
            Sign::Silent => &self.unanswered,
        }
    }

    fn unseen_for(&self, now: Instant) -> Duration {
        let last_seen = Duration::from_millis(self.last_seen.load(Ordering::Relaxed).into());
        now.duration_since(self.started).saturating_sub(last_seen)
    }

    fn is_kept(&self, now: Instant) -> bool {
        self.unseen_for(now) < RETENTION
    }
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(ALIVE - 1).min(ALIVE - 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{Picked, Route, ServoFilter, Table};

    fn app() -> AppName {
        "shop".parse().unwrap()
    }

    fn servos(ids: std::ops::Range<u64>) -> Vec<Arc<Servo>> {
        routed(ids).2
    }

    /// Servos with these ids, and the table and route that contain them.
    fn routed(ids: std::ops::Range<u64>) -> (Table, Arc<Route>, Vec<Arc<Servo>>) {
        let table = Table::new("here".parse().unwrap());
        let servo = |id| pontoon_model::RouteServo {
            id: ServoId(id),
            site: "here".parse().unwrap(),
            address: ([127, 0, 0, 1], id as u16 + 1).into(),
            suspect: false,
        };
        let route = pontoon_model::Route {
            host: "a.example".into(),
            app: app(),
            release: None,
            servos: ids.map(servo).collect(),
            reason: String::new(),
        };
        let version = pontoon_model::RouteVersion(1);
        table.apply_table(&pontoon_model::RouteTable { version, routes: vec![Arc::new(route)] }).unwrap();
        let mut route = table.route("a.example").unwrap();
        // The route is unpacked when it is first used.
        table.pick(&mut route, &ServoFilter::for_app(&pontoon_model::Traffic::default(), &[], None));
        let servos = route.target().as_ref().unwrap().servos().to_vec();
        (table, route, servos)
    }

    async fn pass(time: Duration) {
        tokio::time::advance(time).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_death_without_requests_counts_as_an_outage_after_a_moment_and_not_for_ever() {
        let (deaths, servos) = (Deaths::default(), servos(0..3));
        let own = vec![deaths.record_broken(&app(), &servos[0])];
        deaths.record_death(&app(), &servos[1]);
        deaths.record_death(&"other".parse().unwrap(), &servos[2]);
        assert_eq!(deaths.count_unrelated(&app(), &own, None), 0, "other workers may not have noticed it yet");
        pass(SETTLED).await;
        assert_eq!(deaths.count_unrelated(&app(), &own, None), 1, "neither its own death nor another app's");
        deaths.record_death(&app(), &servos[1]);
        assert_eq!(deaths.count_unrelated(&app(), &own, None), 1, "it was dead already");
        pass(RECENT).await;
        deaths.record_death(&app(), &servos[1]);
        assert_eq!(deaths.count_unrelated(&app(), &own, None), 0);
        pass(RETENTION).await;
        deaths.record_death(&app(), &servos[1]);
        pass(SETTLED).await;
        assert_eq!(deaths.count_unrelated(&app(), &own, None), 1, "it was alive in between");
    }

    #[tokio::test(start_paused = true)]
    async fn unanswered_requests_do_not_clear_each_other() {
        let (deaths, servos) = (Deaths::default(), servos(0..6));
        // Two that kill three servos each, and a harmless one that was at a servo of the second.
        let one: Vec<_> = servos[..3].iter().map(|servo| deaths.record_broken(&app(), servo)).collect();
        let two: Vec<_> = servos[3..].iter().map(|servo| deaths.record_broken(&app(), servo)).collect();
        let harmless = deaths.record_broken(&app(), &servos[3]);
        pass(SETTLED).await;
        harmless.clear();
        // Later requests find them dead, which is no new death.
        servos.iter().for_each(|servo| deaths.record_death(&app(), servo));
        pass(SETTLED).await;
        assert_eq!((deaths.count_unrelated(&app(), &one, None), deaths.count_unrelated(&app(), &two, None)), (0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn an_answered_request_clears_the_servos_it_was_at() {
        let (deaths, servos) = (Deaths::default(), servos(0..5));
        let one: Vec<_> = servos[..3].iter().map(|servo| deaths.record_broken(&app(), servo)).collect();
        let other: Vec<_> = servos[2..].iter().map(|servo| deaths.record_broken(&app(), servo)).collect();
        pass(SETTLED).await;
        assert_eq!(deaths.count_unrelated(&app(), &one, None), 0);
        other.into_iter().for_each(Suspicion::clear);
        assert_eq!(deaths.count_unrelated(&app(), &one, None), 2, "the third is one of its own");
    }

    #[tokio::test(start_paused = true)]
    async fn after_timeouts_only_dead_servos_count_and_not_those_that_hang() {
        let (deaths, (table, mut route, servos)) = (Deaths::default(), routed(0..8));
        let started = Instant::now();
        let own: Vec<_> = servos[..3].iter().map(|servo| deaths.record_silence(&app(), servo)).collect();
        let unrelated = || deaths.count_unrelated(&app(), &own, Some(started));
        let harmless = deaths.record_silence(&app(), &servos[3]);
        pass(SETTLED).await;
        assert_eq!(unrelated(), 0, "it is alive but hangs");
        deaths.confirm_death(&servos[3]);
        pass(SETTLED).await;
        assert_eq!(unrelated(), 0, "the request it left unanswered may be the cause");
        harmless.clear();
        assert_eq!(unrelated(), 1);
        // Another request still waits there and may be the cause.
        let others: Vec<_> = servos.iter().filter(|servo| servo.id != servos[3].id).cloned().collect();
        let waits = table.pick(&mut route, &ServoFilter::for_app(&pontoon_model::Traffic::default(), &others, None));
        assert!(matches!(&waits, Picked::Servo(at) if at.servo().id == servos[3].id), "{waits:?}");
        assert_eq!(unrelated(), 0);
        drop(waits);
        pass(RECENT).await;
        assert_eq!(unrelated(), 1, "its attempts began before");
        assert_eq!(deaths.count_unrelated(&app(), &own, Some(Instant::now())), 0, "those of another began after");
        assert_eq!(deaths.count_unrelated(&app(), &own, None), 0);
        // Neither its own servos count, nor those at which a similar request was left unanswered.
        servos[..3].iter().for_each(|servo| deaths.confirm_death(servo));
        let _another: Vec<_> = servos[4..7].iter().map(|servo| deaths.record_silence(&app(), servo)).collect();
        servos[4..7].iter().for_each(|servo| deaths.record_death(&app(), servo));
        // No failure was recorded for this one.
        deaths.confirm_death(&servos[7]);
        pass(SETTLED).await;
        assert_eq!(unrelated(), 1);
        // For a broken connection, silences do not matter.
        let broken = vec![deaths.record_broken(&app(), &servos[7])];
        assert_eq!(deaths.count_unrelated(&app(), &broken, None), 6);
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_remembered_deaths_is_limited() {
        let (deaths, servos) = (Deaths::default(), servos(0..MAX_DEATHS as u64 + 10));
        servos.iter().for_each(|servo| deaths.record_death(&app(), servo));
        assert_eq!(deaths.lock().len(), MAX_DEATHS);
    }
}
