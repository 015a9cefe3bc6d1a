//! Whether users should be sent to this site, for health checks of DNS services and load balancers.

use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use pontoon_kit::CancellationToken;
use pontoon_model::{AppName, BalancerName, RouteVersion};

use crate::table::{Route, Table};

/// Below `.well-known`, which apps do not use for pages (RFC 8615).
pub(crate) const PATH: &str = "/.well-known/pontoon/health";
/// What a probe by another balancer adds, and where it finds [`Readiness::proof`].
pub(crate) const PROBE_QUERY: &str = "probe=";
pub(crate) const PROOF_HEADER: &str = "pontoon-proof";
/// How long a result is cached: anybody may send these checks as often as they like.
const CACHE_TIME: Duration = Duration::from_secs(1);

/// Why users should be sent elsewhere. Public, so it contains no names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NotReady {
    #[error("this balancer is stopping")]
    Stopping,
    #[error("this balancer has not received any routes yet")]
    NoRoutes,
    #[error("no servo of any app can be reached from here")]
    NoServo,
    #[error("no servo of this app can be reached from here, or there is no such app")]
    NoServoOfApp,
}

pub(crate) struct Readiness {
    name: BalancerName,
    table: Arc<Table>,
    /// Cancelled when this balancer accepts no more requests.
    serving: CancellationToken,
    cache: Mutex<Cache>,
}

/// Cached results.
#[derive(Default)]
struct Cache {
    any: Option<(Instant, bool)>,
    /// Apps with a servo that can be reached; computed only when someone asks for an app.
    apps: Option<(Instant, HashSet<AppName>)>,
}

impl Readiness {
    pub(crate) fn new(name: BalancerName, table: Arc<Table>, serving: CancellationToken) -> Self {
        Self { name, table, serving, cache: Mutex::default() }
    }

    /// Signs the `ADDRESS,NONCE` of another balancer's probe, if that address is this balancer's. Whoever gets a home's former
    /// address can therefore not pass for it.
    pub(crate) fn proof(&self, probe: &str) -> Option<String> {
        let (address, zone) = (probe.split_once(',')?.0.parse().ok()?, self.table.watch_zone().borrow().clone()?);
        zone.balancers.get(&self.name)?.addresses.get(&address)?;
        self.table.secrets().probes.load().sign(probe.as_bytes())
    }

    /// Whether a request for this app, or for any app, would find a servo, as far as is known.
    pub(crate) fn check(&self, app: Option<&str>) -> Result<(), NotReady> {
        if self.serving.is_cancelled() {
            return Err(NotReady::Stopping);
        }
        if self.table.version() == RouteVersion(0) {
            return Err(NotReady::NoRoutes);
        }
        let fresh = |at: &Instant| at.elapsed() < CACHE_TIME;
        // A panic can only leave an outdated result.
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        match app {
            None => {
                let known = cache.any.filter(|(at, _)| fresh(at)).map(|(_, ready)| ready);
                let ready = known.unwrap_or_else(|| self.table.any_route(|route| self.is_reachable(route)));
                if known.is_none() {
                    cache.any = Some((Instant::now(), ready));
                }
                if ready { Ok(()) } else { Err(NotReady::NoServo) }
            }
            Some(name) => {
                let name: AppName = name.parse().map_err(|_| NotReady::NoServoOfApp)?;
                if cache.apps.as_ref().is_none_or(|(at, _)| !fresh(at)) {
                    cache.apps = Some((Instant::now(), self.reachable_apps()));
                }
                let ready = cache.apps.as_ref().is_some_and(|(_, apps)| apps.contains(&name));
                if ready { Ok(()) } else { Err(NotReady::NoServoOfApp) }
            }
        }
    }

    fn reachable_apps(&self) -> HashSet<AppName> {
        let mut apps = HashSet::new();
        self.table.any_route(|route| {
            if self.is_reachable(route) {
                apps.insert(route.app.name.clone());
            }
            false
        });
        apps
    }

    /// Whether any servo of the route can be reached. Those of other sites count as reachable if a balancer there is
    /// up, or if their site has none.
    fn is_reachable(&self, route: &Route) -> bool {
        let peers = self.table.peers();
        self.table.any_servo(route, |site, servo| {
            let by_peer = if *site == *peers.own_site() { None } else { peers.answers(site) };
            // The servos of a sleeping route have had no request that could fail.
            by_peer.unwrap_or_else(|| servo.is_none_or(|servo| !servo.is_avoided()))
        })
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::{RouteTable, SiteName};

    use super::*;

    #[test]
    fn the_first_reason_that_applies_is_reported() {
        let table = Arc::new(Table::new(SiteName::new("here").unwrap()));
        let serving = CancellationToken::new();
        let readiness = Readiness::new("b".parse().unwrap(), table.clone(), serving.clone());
        assert_eq!(readiness.check(None), Err(NotReady::NoRoutes));
        table.apply_table(&RouteTable { version: RouteVersion(1), routes: Vec::new() }).unwrap();
        assert_eq!(readiness.check(None), Err(NotReady::NoServo));
        assert_eq!(readiness.check(Some("shop")), Err(NotReady::NoServoOfApp));
        serving.cancel();
        assert_eq!(readiness.check(None), Err(NotReady::Stopping));
    }
}
