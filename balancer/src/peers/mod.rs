//! Balancers of other sites, through which requests reach the servos there: their addresses, round trips and health.
//!
//! The list comes with the edge table ([`crate::table`]). [`watch`] probes the peers, [`links`] defines the connections
//! between balancers, and [`offer`] opens connections for balancers that cannot be reached from outside. `proxy::hop`
//! forwards requests through them.

mod flaps;
pub(crate) mod hello;
pub(crate) mod links;
pub(crate) mod offer;
mod peer;
pub(crate) mod watch;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwap;
use pontoon_model::{BalancerName, PeerRow, SiteName};
use rand::RngExt as _;
use tokio::sync::watch as watched;

pub(crate) use peer::OfferedConnection;
pub use peer::Peer;

/// Balancers of a site share the requests if their round trips differ at most by this from the shortest. Distances
/// within a site differ by less, and so do repeated measurements.
const NEAR_MARGIN: Duration = Duration::from_millis(2);

/// The peers of this balancer; changed while requests run.
#[derive(Debug)]
pub struct Peers {
    own_site: SiteName,
    /// By name. Balancers of the own site are not included, because its servos are reached directly.
    all: ArcSwap<BTreeMap<BalancerName, Arc<Peer>>>,
    /// Serializes changes.
    changing: Mutex<()>,
    changed: watched::Sender<()>,
}

impl Peers {
    pub(crate) fn new(own_site: SiteName) -> Self {
        let changed = watched::Sender::new(());
        Self { own_site, all: ArcSwap::default(), changing: Mutex::default(), changed }
    }

    pub(crate) fn own_site(&self) -> &SiteName {
        &self.own_site
    }

    pub fn all(&self) -> Vec<Arc<Peer>> {
        self.all.load().values().cloned().collect()
    }

    pub(crate) fn find(&self, name: &str) -> Option<Arc<Peer>> {
        let name: BalancerName = name.parse().ok()?;
        self.all.load().get(&name).cloned()
    }

    /// Offers connections to the peer `name`, which reaches this balancer only through a relay, as soon as it is known. Never returns.
    pub(crate) async fn keep_offering_to(&self, name: &str) {
        let mut changes = self.watch();
        loop {
            self.find(name).inspect(|peer| peer.needs_offers.cancel());
            // The sender is a field of `self`, so this cannot fail.
            let _ = changes.changed().await;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.load().is_empty()
    }

    /// Whether any peer of `site` is up; none if the site has no peers.
    pub(crate) fn answers(&self, site: &SiteName) -> Option<bool> {
        let all = self.all.load();
        let mut of_site = all.values().filter(|peer| peer.site == *site).peekable();
        of_site.peek()?;
        Some(of_site.any(|peer| peer.is_up()))
    }

    /// Selects a peer for servos in one of `sites`: the nearest that is up, except those in `excluded`. One that has vanished
    /// lately is selected only if no steady one is left.
    pub(crate) fn select(&self, sites: &[SiteName], excluded: &[Arc<Peer>]) -> Option<Arc<Peer>> {
        let all = self.all.load();
        let up = || candidates(&all, sites, excluded).filter(|peer| peer.is_up());
        let has_steady = up().any(|peer| peer.is_steady());
        let left = || up().filter(|peer| !has_steady || peer.is_steady());
        let nearest = left().min_by_key(|peer| peer.distance())?;
        let farthest = nearest.distance().saturating_add(NEAR_MARGIN.as_micros() as u32);
        let is_as_near = |peer: &&Arc<Peer>| peer.site == nearest.site && peer.distance() <= farthest;
        // Contains at least the nearest, unless it has gone down in between.
        let near: Vec<_> = left().filter(is_as_near).collect();
        let chosen = if near.is_empty() { nearest } else { near[rand::rng().random_range(0..near.len())] };
        Some(chosen.clone())
    }

    /// Like [`Self::select`] for peers that are down: the last resort.
    pub(crate) fn select_down(&self, sites: &[SiteName], excluded: &[Arc<Peer>]) -> Option<Arc<Peer>> {
        let all = self.all.load();
        candidates(&all, sites, excluded).filter(|peer| peer.may_retry()).min_by_key(|peer| peer.distance()).cloned()
    }

    pub(crate) fn put(&self, row: &PeerRow) {
        let own = row.site == self.own_site;
        self.change(|all| {
            let known = all.get(&row.name).is_some_and(|peer| peer.site == row.site && peer.reach == row.reach);
            if !known {
                forget(all, &row.name);
                if !own {
                    all.insert(row.name.clone(), Arc::new(Peer::new(row)));
                }
            }
        });
    }

    pub(crate) fn take(&self, name: &BalancerName) {
        self.change(|all| forget(all, name));
    }

    /// Notifies of changes.
    pub(crate) fn watch(&self) -> watched::Receiver<()> {
        self.changed.subscribe()
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<BalancerName, Arc<Peer>>)) {
        let _one = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut all = BTreeMap::clone(&self.all.load());
        change(&mut all);
        self.all.store(Arc::new(all));
        self.changed.send_replace(());
    }
}

fn candidates<'a>(
    all: &'a BTreeMap<BalancerName, Arc<Peer>>,
    sites: &'a [SiteName],
    excluded: &'a [Arc<Peer>],
) -> impl Iterator<Item = &'a Arc<Peer>> {
    let is_excluded = |peer: &Arc<Peer>| excluded.iter().any(|excluded| Arc::ptr_eq(excluded, peer));
    all.values().filter(move |peer| sites.contains(&peer.site) && !is_excluded(peer))
}

fn forget(all: &mut BTreeMap<BalancerName, Arc<Peer>>, name: &BalancerName) {
    if let Some(gone) = all.remove(name) {
        gone.gone.cancel();
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::atomic::Ordering;

    use pontoon_model::Reach;

    use super::*;

    fn site(name: &str) -> SiteName {
        SiteName::new(name).unwrap()
    }

    fn peers(all: &[(&str, &str, u64)]) -> Peers {
        let peers = Peers::new(site("here"));
        for (name, of, millis) in all {
            let reach = Reach::At("127.0.0.1:1".parse().unwrap());
            peers.put(&PeerRow { name: name.parse().unwrap(), site: site(of), reach });
            if let Some(peer) = peers.find(name) {
                peer.answered(Duration::from_millis(*millis));
            }
        }
        peers
    }

    fn order(peers: &Peers, sites: &[&str]) -> Vec<String> {
        let sites: Vec<_> = sites.iter().map(|name| site(name)).collect();
        let mut excluded = Vec::new();
        while let Some(peer) = peers.select(&sites, &excluded) {
            excluded.push(peer);
        }
        excluded.iter().map(|peer| peer.name.to_string()).collect()
    }

    #[test]
    fn the_nearest_peer_that_is_up_is_selected_and_never_one_of_the_own_site() {
        let peers = peers(&[("own", "here", 1), ("far", "a", 90), ("near", "b", 10), ("next", "b", 30), ("x", "c", 5)]);
        assert_eq!(order(&peers, &["a", "b", "here"]), ["near", "next", "far"]);
        peers.find("near").unwrap().failed(&"test");
        assert_eq!(order(&peers, &["a", "b"]), ["next", "far"]);
        peers.find("next").unwrap().failed(&"test");
        assert_eq!(order(&peers, &["b"]), Vec::<String>::new());
        assert!(peers.select_down(&[site("b")], &[]).is_none(), "they failed just now");
        for name in ["near", "next"] {
            peers.find(name).unwrap().failed_at.store(0, Ordering::Relaxed);
        }
        assert_eq!(peers.select_down(&[site("b")], &[]).unwrap().name.as_str(), "near");
        peers.find("next").unwrap().answered(Duration::from_millis(30));
        peers.find("near").unwrap().answered(Duration::from_millis(10));
        assert_eq!(order(&peers, &["b"]), ["near", "next"]);
        peers.take(&"near".parse().unwrap());
        assert_eq!((order(&peers, &["b"]), peers.answers(&site("b"))), (vec!["next".to_owned()], Some(true)));
        assert_eq!(peers.answers(&site("nowhere")), None);
    }

    #[test]
    fn a_peer_that_vanished_comes_after_steady_ones_and_one_that_restarted_does_not() {
        let peers = peers(&[("near", "a", 10), ("far", "b", 90)]);
        let near = peers.find("near").unwrap();
        for (kind, expected) in
            [(io::ErrorKind::ConnectionReset, ["near", "far"]), (io::ErrorKind::TimedOut, ["far", "near"])]
        {
            let generation = near.generation();
            near.note_silence(&kind.into());
            near.failed(&kind);
            near.answered(Duration::from_millis(10));
            assert_eq!(order(&peers, &["a", "b"]), expected);
            assert_ne!(near.generation(), generation, "earlier connections may be dead");
        }
    }

    #[test]
    fn equally_near_balancers_share_the_requests_of_their_site() {
        let peers = peers(&[("one", "a", 10), ("other", "a", 11), ("far", "a", 40)]);
        let mut selected = BTreeMap::<_, u32>::new();
        for _ in 0..1_000 {
            *selected.entry(peers.select(&[site("a")], &[]).unwrap().name.to_string()).or_default() += 1;
        }
        assert!(selected["one"] > 300 && selected["other"] > 300 && !selected.contains_key("far"), "{selected:?}");
    }

    #[test]
    fn a_peer_that_connects_itself_is_used_while_it_is_connected() {
        let peers = Peers::new(site("here"));
        peers.put(&PeerRow { name: "pi".parse().unwrap(), site: site("attic"), reach: Reach::DialsOut });
        assert_eq!(order(&peers, &["attic"]), Vec::<String>::new());
        let offered = peers.find("pi").unwrap().count_offered();
        assert_eq!(order(&peers, &["attic"]), ["pi"]);
        drop(offered);
        assert_eq!(order(&peers, &["attic"]), Vec::<String>::new());
    }

    #[test]
    fn a_peer_is_replaced_only_if_it_has_changed() {
        let peers = peers(&[("b", "a", 1)]);
        let before = peers.find("b").unwrap();
        let row = PeerRow { name: before.name.clone(), site: before.site.clone(), reach: before.reach };
        peers.put(&row);
        assert!(Arc::ptr_eq(&before, &peers.find("b").unwrap()));
        peers.put(&PeerRow { reach: Reach::DialsOut, ..row.clone() });
        assert!(before.gone.is_cancelled() && peers.find("b").unwrap().round_trip().is_none());
        peers.put(&PeerRow { site: site("here"), ..row });
        assert!(peers.is_empty());
    }
}
