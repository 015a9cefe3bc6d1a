//! The routing table: maps host names to servos. Read by every request and changed while requests run.
//!
//! Guarantees to the controllers:
//! - once [`Table::progress`] reports `applied = V`, no request picks a servo that V or an older version removed,
//!   however long ago the request began;
//! - once it reports `drained = V`, no request (or upgraded connection) is in flight to such a servo.
//!
//! Most routes of a large table are never used. They are kept *asleep*, in compact form ([`Route`]).

mod app;
mod change;
mod choose;
mod domains;
mod edge;
mod guard;
mod htpasswd;
mod list;
mod packed;
mod pick;
mod route;
mod routes;
mod servo;
pub(crate) mod sign_in;
mod sites;
mod split;
mod statistics;
mod target;
mod update;
mod wanted;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pontoon_model::{
    EdgeEntry, EdgeKey, EdgeTable, NoServo, RouteServo, RouteVersion, ServoId, SiteName, Zone, is_below_localhost,
};
use pontoon_proto::{BalancerAck, EdgeDelta};
use tokio::sync::{Notify, watch};

pub use app::{App, Settings};
use change::IncomingTable;
pub use choose::{Draw, ServoFilter};
use domains::Domains;
pub(crate) use domains::is_below;
pub use edge::PortEntry;
use edge::{Change, Edge};
pub use list::List;
pub use route::{Counted, Route, Waiting};
use routes::Routes;
pub(crate) use servo::Key as ServoKey;
pub use servo::{Failure, InFlight, Servo};
use sites::Sites;
pub use split::Split;
use split::Splits;
pub use statistics::{LATENCY_BOUNDS, Statistics};
pub use target::Target;
use update::Updater;
use wanted::Wanted;

use crate::peers::Peers;
use crate::secrets::Secrets;

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The delta does not start at the current version.
    #[error("a delta from version {from} does not apply to table version {have}; the full table is needed")]
    Gap { from: RouteVersion, have: RouteVersion },
    /// The table is older than the current one, because its sender is behind.
    #[error("a table of version {given} is older than the current version {have}")]
    Older { given: RouteVersion, have: RouteVersion },
}

#[derive(Debug)]
pub enum Picked {
    /// Counts the request as in flight until it is dropped.
    Servo(InFlight),
    /// The route has no servo, for this reason.
    Empty(NoServo, String),
    /// All servos were tried.
    Exhausted,
    /// The remaining servos have reached their request limit.
    Full,
    /// The host name was removed meanwhile.
    Gone,
}

pub struct Table {
    routes: Routes,
    sites: Arc<Sites>,
    domains: Domains,
    splits: Splits,
    secrets: Arc<Secrets>,
    pub(crate) sign_in: sign_in::SignIn,
    peers: Arc<Peers>,
    zone: watch::Sender<Option<Arc<Zone>>>,
    /// As in [`EdgeEntry::Https`].
    main_hosts: arc_swap::ArcSwapOption<BTreeMap<String, String>>,
    /// Locked for a whole change, or to see a consistent table; always before `updater`. Contains the table that is
    /// being received, if any.
    incoming: Mutex<Option<IncomingTable>>,
    /// Locked for one route at a time, because a request that wakes an app has to wait for it; other requests never
    /// lock it. Supports fair unlocking.
    updater: parking_lot::Mutex<Updater>,
    /// Locked while all routes are listed.
    listing: Mutex<()>,
    /// Locked before `updater`, if both are needed.
    edge: Mutex<Edge>,
    applied: AtomicU64,
    applied_watch: watch::Sender<RouteVersion>,
    edge_changed: watch::Sender<RouteVersion>,
    drained: Arc<Notify>,
    wanted: Wanted,
}

impl Table {
    /// An empty table of version 0, for a balancer in `site`.
    pub fn new(site: SiteName) -> Self {
        let drained = Arc::<Notify>::default();
        let sites = Arc::new(Sites::new(site.clone()));
        Self {
            routes: Routes::default(),
            domains: Domains::default(),
            splits: Splits::default(),
            secrets: Arc::default(),
            sign_in: Default::default(),
            peers: Arc::new(Peers::new(site)),
            zone: watch::Sender::new(None),
            main_hosts: Default::default(),
            incoming: Mutex::default(),
            listing: Mutex::default(),
            edge: Mutex::default(),
            updater: parking_lot::Mutex::new(Updater::new(sites.clone(), drained.clone())),
            sites,
            applied: AtomicU64::new(0),
            applied_watch: watch::Sender::new(RouteVersion(0)),
            edge_changed: watch::Sender::new(RouteVersion(0)),
            drained,
            wanted: Wanted::default(),
        }
    }

    /// The route of `host` (in lower case, without port).
    pub fn route(&self, host: &str) -> Option<Arc<Route>> {
        self.routes.get(host)
    }

    /// The route for `path` on `host` (in lower case, without port): by custom domain, by the route's own host name, or
    /// by wildcard.
    pub fn find(&self, host: &str, path: &str) -> Option<Arc<Route>> {
        self.find_with_prefix(host, path).map(|(route, _)| route)
    }

    /// Also returns how many bytes at the beginning of `path` the app does not get.
    pub(crate) fn find_with_prefix(&self, host: &str, path: &str) -> Option<(Arc<Route>, usize)> {
        let own = || Some((self.route(host)?, 0));
        // The usual case in small clusters.
        if self.domains.is_empty() {
            return own();
        }
        let route = |host: &str, prefix| Some((self.route(host)?, prefix));
        let exact = self.domains.exact(host, path, route).flatten();
        exact.or_else(own).or_else(|| {
            // No app has the dashboard's name itself, but its wildcard may cover it.
            self.domains.wild(host, path, route).flatten().filter(|_| !self.sign_in.is_dashboard(host))
        })
    }

    /// All splits, with the host names of their routes.
    pub fn splits(&self) -> Vec<(Box<str>, Arc<Split>)> {
        self.splits.all()
    }

    pub(crate) fn secrets(&self) -> &Arc<Secrets> {
        &self.secrets
    }

    /// The name with a certificate at which a plain request for `host` belongs: itself, or its app's domain.
    pub(crate) fn secure_name(&self, host: &str) -> Option<String> {
        let main_hosts = self.main_hosts.load();
        let main = std::iter::once_with(|| main_hosts.as_ref()?.get(host).map(String::as_str)).flatten();
        let mut names = main_hosts.is_some().then_some(host).into_iter().chain(main);
        names.find(|name| !is_below_localhost(name) && self.secrets.has_certificate(name)).map(str::to_owned)
    }

    /// Sleeping apps that have requests.
    pub(crate) fn wanted(&self) -> &Wanted {
        &self.wanted
    }

    pub fn peers(&self) -> &Arc<Peers> {
        &self.peers
    }

    /// Has a value while the balancers are name servers.
    pub(crate) fn watch_zone(&self) -> watch::Receiver<Option<Arc<Zone>>> {
        self.zone.subscribe()
    }

    /// The edge table in the form that controllers send.
    pub fn edge(&self) -> EdgeTable {
        self.lock_edge().table()
    }

    pub fn ports(&self) -> BTreeMap<u16, PortEntry> {
        self.lock_edge().ports()
    }

    /// Replaces the edge table.
    pub fn apply_edge(&self, table: &EdgeTable) -> Result<(), ApplyError> {
        let mut edge = self.lock_edge();
        if table.version < edge.version() {
            return Err(ApplyError::Older { given: table.version, have: edge.version() });
        }
        edge.replace_table(table, |change| self.apply_change(change));
        self.edge_changed.send_replace(edge.version());
        Ok(())
    }

    /// Applies a difference to the edge table.
    pub fn apply_edge_delta(&self, delta: &EdgeDelta) -> Result<(), ApplyError> {
        let mut edge = self.lock_edge();
        if delta.from != edge.version() || delta.to < edge.version() {
            return Err(ApplyError::Gap { from: delta.from, have: edge.version() });
        }
        edge.change(delta.to, &delta.changed, &delta.removed, |change| self.apply_change(change));
        self.edge_changed.send_replace(edge.version());
        Ok(())
    }

    fn apply_change(&self, change: Change<'_>) {
        match change {
            Change::Put(entry) => match &**entry {
                EdgeEntry::Domain { domain, route, strips_prefix } => self.domains.put(domain, route, *strips_prefix),
                EdgeEntry::App { app, traffic } => self.updater.lock().set_traffic(app, Some(traffic.clone())),
                EdgeEntry::Access { app, access } => self.updater.lock().set_access(app, Some(access.clone())),
                EdgeEntry::Certificate(certificate) => self.secrets.put_certificate(certificate),
                EdgeEntry::Keys(keys) => self.set_keys(keys),
                EdgeEntry::Dashboard(entry) => self.sign_in.set(Some(entry)),
                EdgeEntry::Challenge(challenge) => self.secrets.put_challenge(challenge),
                EdgeEntry::Peer(row) => self.peers.put(row),
                EdgeEntry::Zone(zone) => drop(self.zone.send_replace(Some(zone.clone().into()))),
                EdgeEntry::Https { main_hosts } => self.main_hosts.store(Some(main_hosts.clone().into())),
                // Listeners watch the edge version and read the ports themselves.
                EdgeEntry::Port { .. } => {}
                EdgeEntry::Split { app, route, beside, share } => {
                    self.splits.put(app, route, beside, *share);
                    self.notify_sharing_route(beside);
                }
            },
            Change::Remove(key) => match key {
                EdgeKey::Domain(domain) => self.domains.take(domain),
                EdgeKey::App(app) => self.updater.lock().set_traffic(app, None),
                EdgeKey::Access(app) => self.updater.lock().set_access(app, None),
                EdgeKey::Certificate(fingerprint) => self.secrets.remove_certificate(fingerprint),
                EdgeKey::Keys => self.set_keys(&[]),
                EdgeKey::Dashboard => self.sign_in.set(None),
                EdgeKey::Challenge(host) => self.secrets.remove_challenge(host),
                EdgeKey::Peer(name) => self.peers.take(name),
                EdgeKey::Zone => drop(self.zone.send_replace(None)),
                EdgeKey::Https => self.main_hosts.store(None),
                EdgeKey::Port(_) => {}
                EdgeKey::Split(app) => self.splits.take(app),
            },
        }
    }

    fn set_keys(&self, keys: &[pontoon_model::Secret]) {
        self.secrets.set_keys(keys);
        self.sign_in.set_keys(keys);
    }

    fn lock_edge(&self) -> MutexGuard<'_, Edge> {
        // Each entry is complete in itself, and the next whole table repairs whatever a panic left undone.
        self.edge.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn edge_version(&self) -> RouteVersion {
        *self.edge_changed.borrow()
    }

    /// Notifies of each new version of the edge table.
    pub fn watch_edge(&self) -> watch::Receiver<RouteVersion> {
        self.edge_changed.subscribe()
    }

    /// The version that new requests are routed by.
    pub fn version(&self) -> RouteVersion {
        RouteVersion(self.applied.load(Ordering::Acquire))
    }

    /// The versions to acknowledge to the controllers.
    pub fn progress(&self) -> BalancerAck {
        let mut updater = self.updater.lock();
        let applied = self.version();
        BalancerAck { applied, drained: updater.drained(applied) }
    }

    /// Removed servos that still have requests in flight.
    pub fn busy(&self) -> Vec<ServoId> {
        self.updater.lock().busy()
    }

    /// Waits until `drained` may have grown without a change of the table. Wakes a single waiter.
    pub async fn drained(&self) {
        self.drained.notified().await;
    }

    pub fn watch(&self) -> watch::Receiver<RouteVersion> {
        self.applied_watch.subscribe()
    }

    pub fn len(&self) -> usize {
        self.routes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether `wanted` holds for any route.
    pub(crate) fn any_route(&self, wanted: impl FnMut(&Arc<Route>) -> bool) -> bool {
        self.routes.any(wanted)
    }

    /// Whether `wanted` holds for any of a route's servos. It gets the servo's site, and the servo itself if the route
    /// is awake.
    pub(crate) fn any_servo(&self, route: &Route, wanted: impl Fn(&SiteName, Option<&Servo>) -> bool) -> bool {
        match route.target().as_ref() {
            Some(target) => target.servos().iter().any(|servo| wanted(&servo.site, Some(servo))),
            None => route.packed().rows().any(|row| wanted(&self.sites.name(row.site), None)),
        }
    }

    /// The servos of a route, without waking it.
    pub(crate) fn servos_of(&self, route: &Route) -> Vec<RouteServo> {
        route::to_model(route, &route.packed(), &self.sites).servos
    }

    /// All routes, unordered.
    pub fn routes(&self) -> Vec<Arc<Route>> {
        self.routes.all()
    }

    /// All routes of apps that are awake, unordered.
    pub fn awake(&self) -> Vec<Arc<Route>> {
        self.updater.lock().awake_routes()
    }
}

#[cfg(test)]
mod tests;
