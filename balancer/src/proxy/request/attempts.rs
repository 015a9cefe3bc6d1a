//! Decides, for one request, which servo to try next, when to wait for one and when to give up. Both transports use it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::Backoff;
use pontoon_model::{NoServo, ServoId, SiteName};
use tokio::time::{self, Instant};

use crate::deaths::Suspicion;
use crate::health;
use crate::peers::Peer;
use crate::proxy::patience::Patience;
use crate::proxy::request::context::RequestContext;
use crate::proxy::request::pages::Page;
use crate::table::{Draw, Failure, InFlight, Picked, Route, Servo, ServoFilter, Target};

/// A request is not sent to another servo once this many have died or timed out with it: the request itself is probably
/// the cause. If other servos die without it, one more is allowed for each of them (docs/decisions/0024).
const MAX_KILLED: usize = 3;
/// How long to wait for such other deaths. Servos that lose their machine or network fail within a moment of each
/// other, and the most recent deaths do not count yet ([`crate::deaths`]).
const OUTAGE_WAIT: Duration = Duration::from_millis(250);
/// The same after timeouts. Whether a silent servo's machine is gone is known only when a new connection to it has
/// timed out ([`crate::health`]).
const SILENT_OUTAGE_WAIT: Duration = Duration::from_millis(1_500);
/// How often to check meanwhile.
const OUTAGE_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// A request that may have killed this many servos is not retried, however many others die. Balancers can report up to
/// a hundred to each other ([`crate::proxy::hop`]).
const MAX_KILLED_IN_OUTAGE: usize = 64;

/// A servo whose connection broke is not tried again before its agent may have restarted it. Until then Docker's port
/// proxy still accepts connections with no process behind it. Finding that out three times would look like three dead
/// processes.
const RESTART_TIME: Duration = Duration::from_secs(1);

/// Backoff while all servos of an app refuse connections: a restarted process needs a moment to listen.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_millis(50);
pub(crate) const LONGEST_PAUSE: Duration = Duration::from_millis(800);

/// Which servos may answer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Everywhere,
    OwnSite,
}

pub(crate) enum Next {
    Servo(InFlight),
    /// A balancer of another site, which forwards the request to a servo there: to this one, if it is given.
    Peer(Arc<Peer>, Option<ServoId>),
}

pub(crate) enum Responder {
    /// A servo that this balancer asked.
    Servo(InFlight),
    /// A servo that another site's balancer asked.
    Peer { servo: ServoId, site: SiteName },
}

impl Responder {
    pub(crate) fn servo(&self) -> ServoId {
        match self {
            Self::Servo(in_flight) => in_flight.servo().id,
            Self::Peer { servo, .. } => *servo,
        }
    }
}

/// The state of a request's attempts.
pub(crate) struct Attempts {
    scope: Scope,
    /// The servo that the client's session is pinned to.
    pub(crate) session: Option<ServoId>,
    pub(crate) tried: Vec<Arc<Servo>>,
    /// Balancers of other sites that could not be reached or whose connection broke.
    pub(crate) failed_peers: Vec<Arc<Peer>>,
    /// Sites whose servos have all been tried.
    pub(crate) tried_sites: Vec<SiteName>,
    /// Attempts in which the servo's connection broke or no response came.
    pub(crate) killed: usize,
    /// Servos that closed a connection before they responded, and when.
    died: Vec<(Arc<Servo>, Instant)>,
    /// When another site's balancer last reported that.
    pub(crate) died_elsewhere_at: Option<Instant>,
    pub(crate) last_failure: Failure,
    /// Servos that did not respond in time or not in valid HTTP. They may still be working on the request, or would
    /// respond the same way, so they never get it again.
    excluded: Vec<Arc<Servo>>,
    /// Sites whose servos did so.
    excluded_sites: Vec<SiteName>,
    /// One for each servo that died with the request or left it unanswered.
    suspicions: Vec<Suspicion>,
    /// When the first attempt began that was left unanswered.
    unanswered_since: Option<Instant>,
    patience: Patience,
    backoff: Backoff,
    /// Random number that selects the release, if traffic is split.
    draw: Draw,
}

impl Attempts {
    pub(crate) fn new(session: Option<ServoId>) -> Self {
        let backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        Self {
            scope: Scope::Everywhere,
            session,
            tried: Vec::new(),
            failed_peers: Vec::new(),
            tried_sites: Vec::new(),
            killed: 0,
            died: Vec::new(),
            died_elsewhere_at: None,
            last_failure: Failure::Broken,
            excluded: Vec::new(),
            excluded_sites: Vec::new(),
            suspicions: Vec::new(),
            unanswered_since: None,
            patience: Patience::default(),
            backoff,
            draw: Draw::default(),
        }
    }

    /// For a request from another site's balancer: only servos of this site may answer.
    pub(crate) fn for_peer(session: Option<ServoId>, killed: usize) -> Self {
        Self { scope: Scope::OwnSite, killed, ..Self::new(session) }
    }

    /// Selects whom to ask now: a servo of this site, or else a balancer of another site, or else a servo there
    /// directly.
    pub(crate) fn pick_now(&self, context: &RequestContext<'_>, route: &mut Arc<Route>) -> Result<Next, Picked> {
        let (table, peers) = (&context.worker.table, context.worker.table.peers());
        let only_site = (self.scope == Scope::OwnSite).then(|| peers.own_site());
        let filter = ServoFilter {
            tried_sites: &self.tried_sites,
            only_site,
            draw: Some(&self.draw),
            ..ServoFilter::for_app(&context.settings.traffic, &self.tried, self.session)
        };
        let in_flight = match table.pick(route, &filter) {
            Picked::Servo(in_flight) => in_flight,
            Picked::Exhausted if only_site.is_none() && !peers.is_empty() => {
                let left = peers.select_down(&self.other_sites(context, route), &self.failed_peers);
                return left.map(|peer| Next::Peer(peer, self.session)).ok_or(Picked::Exhausted);
            }
            other => return Err(other),
        };
        let servo = in_flight.servo();
        if only_site.is_some() || servo.site == *peers.own_site() || peers.is_empty() {
            return Ok(Next::Servo(in_flight));
        }
        // The release was selected together with the servo; the balancer there must not select again.
        let wanted = table.is_split(route).then_some(servo.id).or(self.session);
        let sites = match route.target().as_ref() {
            Some(target) if wanted != Some(servo.id) => target.sites_like(servo, &filter),
            _ => vec![servo.site.clone()],
        };
        let peer = peers.select(&sites, &self.failed_peers);
        Ok(peer.map_or(Next::Servo(in_flight), |peer| Next::Peer(peer, wanted)))
    }

    /// Other sites that have servos of the route and have not been tried.
    pub(crate) fn other_sites(&self, context: &RequestContext<'_>, route: &Route) -> Vec<SiteName> {
        let (own, target) = (context.worker.table.peers().own_site(), route.target());
        target.as_ref().map(|target| target.other_sites(own, &self.tried_sites)).unwrap_or_default()
    }

    /// Called when [`Attempts::pick_now`] found none: waits for a servo as long as the app allows, unless there is
    /// already a response to fall back on (`answered`). Returns the error page if none becomes available.
    pub(crate) async fn wait(
        &mut self,
        context: &RequestContext<'_>,
        route: &mut Arc<Route>,
        found: Picked,
        answered: bool,
    ) -> Result<Next, Page> {
        let hold = Duration::from_millis(context.settings.traffic.hold_ms.into());
        // A peer's request waits at the balancer that received it.
        if answered || hold.is_zero() || self.scope == Scope::OwnSite || !self.is_temporary(&found) {
            return Err(self.unavailable_page(context, found));
        }
        'route: loop {
            let waited = route.clone();
            let Some(waiting) = waited.wait() else { return Err(Page::Crowded { host: context.host.to_owned() }) };
            loop {
                // Registered before looking, so that no change is missed.
                let mut again = pin!(waiting.changed());
                again.as_mut().enable();
                let found = match self.pick_now(context, route) {
                    Ok(next) => return Ok(next),
                    Err(found) => found,
                };
                if matches!(&found, Picked::Empty(NoServo::Sleeping, _)) {
                    context.worker.table.wanted().ask(&route.app.name);
                }
                let until = self.patience.until(&found, hold);
                if !self.is_temporary(&found) || Instant::now() >= until {
                    return Err(self.unavailable_page(context, found));
                }
                let exhausted = matches!(found, Picked::Exhausted);
                let wake = if exhausted { (Instant::now() + self.backoff.wait()).min(until) } else { until };
                tokio::select! {
                    () = again => {}
                    () = time::sleep_until(wake) => {}
                }
                if exhausted {
                    self.allow_retries();
                }
                // A removed route notifies its waiters a last time; the table may have a new one under the same host
                // name.
                match context.worker.table.route(&route.host) {
                    Some(newer) if !Arc::ptr_eq(&newer, route) => {
                        *route = newer;
                        continue 'route;
                    }
                    Some(_) => {}
                    None => return Err(Page::UnknownHost(context.host.to_owned())),
                }
            }
        }
    }

    /// Allows servos to be tried again, except those that died just now or did not respond.
    fn allow_retries(&mut self) {
        let just = |at: &Instant| at.elapsed() < RESTART_TIME;
        let (died, excluded) = (&self.died, &self.excluded);
        let is_excluded = |servo: &_| excluded.iter().any(|one| Arc::ptr_eq(one, servo));
        let has_just_died = |servo: &_| died.iter().any(|(one, at)| Arc::ptr_eq(one, servo) && just(at));
        self.tried.retain(|servo| is_excluded(servo) || has_just_died(servo));
        self.failed_peers.clear();
        if !self.died_elsewhere_at.as_ref().is_some_and(just) {
            self.tried_sites.clone_from(&self.excluded_sites);
        }
    }

    /// The servos of `site` did not respond in time.
    pub(crate) fn exclude_site(&mut self, site: &SiteName) {
        self.excluded_sites.push(site.clone());
        self.tried_sites.push(site.clone());
    }

    /// `responder` did respond, but another servo shall be tried.
    pub(crate) fn skip(&mut self, responder: &Responder) {
        match responder {
            Responder::Servo(in_flight) => self.tried.push(in_flight.servo().clone()),
            Responder::Peer { site, .. } => self.tried_sites.push(site.clone()),
        }
    }

    /// Records a servo's failure. `repeatable`: whether the request may be sent again although a servo may have
    /// processed it. Returns the error page if no other servo may be tried.
    pub(crate) async fn failed(
        &mut self,
        context: &RequestContext<'_>,
        route: &Route,
        in_flight: InFlight,
        failure: Failure,
        repeatable: bool,
    ) -> Result<(), Page> {
        let servo = in_flight.servo().clone();
        // One URL that an app answers with invalid HTTP says nothing about the servo's health.
        let is_news = failure != Failure::Unreadable && note_failure(context, &servo, failure);
        let (deaths, app) = (&context.worker.deaths, &route.app.name);
        let was_there = match failure {
            // Only connections to ports end like that.
            Failure::Unreached | Failure::Ended => {
                deaths.record_death(app, &servo);
                false
            }
            Failure::Broken => {
                self.suspicions.push(deaths.record_broken(app, &servo));
                self.died.push((servo.clone(), Instant::now()));
                true
            }
            Failure::TimedOut => {
                self.suspicions.push(deaths.record_silence(app, &servo));
                self.excluded.push(servo.clone());
                let waited = Duration::from_millis(context.settings.traffic.first_byte_ms.into());
                self.unanswered_since
                    .get_or_insert_with(|| Instant::now().checked_sub(waited).unwrap_or_else(Instant::now));
                true
            }
            Failure::Unreadable => {
                self.excluded.push(servo.clone());
                true
            }
        };
        // Released before waiting below: the wait does not count as a request in flight.
        drop(in_flight);
        self.tried.push(servo);
        if !was_there {
            return Ok(());
        }
        self.killed += 1;
        self.last_failure = failure;
        if failure == Failure::TimedOut && is_news && repeatable && self.killed < MAX_KILLED {
            self.probe_other_servos(context, route).await;
        }
        match self.give_up(context, repeatable) {
            Some(_) if repeatable && self.is_outage(context, route).await => Ok(()),
            Some(page) => Err(page),
            None => Ok(()),
        }
    }

    /// Called when a servo did not respond. Probes the app's other servos: if they do not respond either, this request
    /// is not the cause, and they are avoided from now on (docs/decisions/0024).
    async fn probe_other_servos(&self, context: &RequestContext<'_>, route: &Route) {
        let peers = context.worker.table.peers();
        // Servos of other sites are probed by their own balancers.
        let is_probed = |servo: &&Arc<Servo>| {
            let near = peers.is_empty() || servo.site == *peers.own_site();
            near && !servo.is_avoided() && !self.tried.iter().any(|tried| Arc::ptr_eq(tried, servo))
        };
        let others = |target: &Target| target.servos().iter().filter(is_probed).cloned().collect();
        let others: Vec<_> = route.target().as_deref().map(others).unwrap_or_default();
        for (servo, failure) in health::find_unresponsive(&context.worker.hosts, others, context.host).await {
            note_failure(context, &servo, failure);
            if failure == Failure::Unreached {
                context.worker.deaths.record_death(&route.app.name, &servo);
            }
        }
    }

    /// Whether the failures are an outage rather than caused by the request: waits a moment for servos to die that did
    /// not have it.
    async fn is_outage(&self, context: &RequestContext<'_>, route: &Route) -> bool {
        if self.killed > self.suspicions.len() || self.killed >= MAX_KILLED_IN_OUTAGE {
            return false;
        }
        let since = self.unanswered_since;
        let until = Instant::now() + if since.is_some() { SILENT_OUTAGE_WAIT } else { OUTAGE_WAIT };
        loop {
            if self.killed
                < MAX_KILLED + context.worker.deaths.count_unrelated(&route.app.name, &self.suspicions, since)
            {
                return true;
            }
            if Instant::now() >= until {
                return false;
            }
            time::sleep(OUTAGE_CHECK_INTERVAL).await;
        }
    }

    /// A servo has responded: the request did not kill the others.
    pub(crate) fn answered(&mut self) {
        self.suspicions.drain(..).for_each(Suspicion::clear);
    }

    /// Returns the error page if the request, which was sent but not answered, may not be sent to another servo.
    pub(crate) fn give_up(&self, context: &RequestContext<'_>, repeatable: bool) -> Option<Page> {
        (!repeatable || self.killed >= MAX_KILLED).then(|| self.failure_page(context))
    }

    /// Whether a servo may become available soon. A request that timed out at every servo has waited long enough.
    fn is_temporary(&self, found: &Picked) -> bool {
        match found {
            Picked::Exhausted => {
                let (excluded, tried) = (
                    self.excluded.len() + self.excluded_sites.len(),
                    self.tried.len() + self.failed_peers.len() + self.tried_sites.len(),
                );
                excluded == 0 || excluded < tried
            }
            Picked::Full => true,
            Picked::Empty(cause, _) => *cause != NoServo::Lasting,
            Picked::Servo(_) | Picked::Gone => false,
        }
    }

    /// The error page for a request that was sent and whose outcome is unknown.
    fn failure_page(&self, context: &RequestContext<'_>) -> Page {
        let host = context.host.to_owned();
        match self.last_failure {
            Failure::TimedOut => {
                return Page::TimedOut { host, millis: context.settings.traffic.first_byte_ms };
            }
            Failure::Unreadable => return Page::Unreadable { host },
            _ => {}
        }
        // Count a servo that was tried twice only once.
        let mut died: Vec<_> = self.died.iter().map(|(servo, _)| servo.id).collect();
        died.sort_unstable();
        died.dedup();
        Page::Broken { host, servos: self.killed.saturating_sub(self.died.len()) + died.len() }
    }

    fn unavailable_page(&self, context: &RequestContext<'_>, found: Picked) -> Page {
        let host = context.host.to_owned();
        match found {
            Picked::Servo(_) | Picked::Gone => Page::UnknownHost(host),
            Picked::Empty(_, reason) => Page::NoServo { host, reason },
            Picked::Full => Page::Crowded { host },
            Picked::Exhausted if self.killed > 0 => self.failure_page(context),
            Picked::Exhausted => Page::Unreachable { host, tried: self.tried.len() + self.tried_sites.len() },
        }
    }
}

/// Records a servo's failure and has its health checked. Returns whether the failure is news.
fn note_failure(context: &RequestContext<'_>, servo: &Arc<Servo>, failure: Failure) -> bool {
    let is_news = servo.failed(failure);
    if is_news {
        context.worker.watcher.watch(servo, failure, context.host);
    }
    is_news
}
