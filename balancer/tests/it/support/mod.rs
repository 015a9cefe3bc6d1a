//! A balancer to test, and helpers for its surroundings.

pub mod controller;
pub mod h2;
pub mod http;
pub mod servo;
pub mod sites;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pontoon_balancer::{Balancer, Config, Http1};
use pontoon_kit::{Authority, Role};
use pontoon_model::{
    AppName, BalancerName, EdgeEntry, EdgeTable, ReleaseNumber, Route, RouteServo, RouteTable, RouteVersion, Secret,
    ServoId, SiteName, Traffic,
};
use tempfile::TempDir;

/// Far more than anything here takes, so it is only reached when something hangs.
pub const BOUND: Duration = Duration::from_secs(20);

/// A balancer, its folder and its cluster's authority.
pub struct Fixture {
    pub folder: TempDir,
    pub authority: Authority,
    pub balancer: Balancer,
}

impl Fixture {
    pub async fn start() -> Self {
        // Port 1 on loopback refuses connections.
        Self::with_controllers(Authority::create().unwrap(), vec!["127.0.0.1:1".parse().unwrap()]).await
    }

    pub async fn with_controllers(authority: Authority, controllers: Vec<SocketAddr>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        authority.issue(Role::Balancer, "b1").unwrap().save(&folder.path().join("tls")).unwrap();
        let balancer = Balancer::start(config(folder.path(), controllers)).await.unwrap();
        Self { folder, authority, balancer }
    }

    pub fn address(&self) -> SocketAddr {
        self.balancer.address()
    }

    /// Applies routes as version `version`.
    pub fn route(&self, version: u64, routes: Vec<Arc<Route>>) {
        self.balancer.table().apply_table(&RouteTable { version: RouteVersion(version), routes }).unwrap();
    }
}

impl Fixture {
    /// Applies the traffic settings for the app of [`route`] and other edge entries as version `version`.
    pub fn treat(&self, version: u64, traffic: Traffic, others: Vec<EdgeEntry>) {
        let app = EdgeEntry::App { app: app(), traffic };
        let entries = others.into_iter().chain([app]).map(Arc::new).collect();
        self.balancer.table().apply_edge(&EdgeTable { version: RouteVersion(version), entries }).unwrap();
    }
}

/// The app of all routes.
pub fn app() -> AppName {
    AppName::new("guestbook").unwrap()
}

pub fn keys(all: &[&str]) -> EdgeEntry {
    EdgeEntry::Keys(all.iter().map(|&key| Secret(key.to_owned())).collect())
}

/// Transport for HTTP/1.1: the fast path, or hyper with `PONTOON_HTTP1=hyper` (`make test-slow`).
fn http1() -> Http1 {
    match std::env::var("PONTOON_HTTP1").as_deref() {
        Ok("hyper") => Http1::Hyper,
        Ok(other) => panic!("PONTOON_HTTP1 may be hyper or not set, and is {other}"),
        Err(_) => Http1::Fast,
    }
}

pub fn config(folder: &Path, controllers: Vec<SocketAddr>) -> Config {
    Config {
        name: BalancerName::new("b1").unwrap(),
        site: SiteName::new("here").unwrap(),
        data_dir: folder.join("data"),
        tls_dir: folder.join("tls"),
        controllers: controllers.into_iter().map(Into::into).collect(),
        advertise: None,
        // The servos of these tests have no agent that would take a tunnel.
        plain_between_sites: true,
        listen: "127.0.0.1:0".parse().unwrap(),
        listen_advertised: None,
        listen_tls: Some("127.0.0.1:0".parse().unwrap()),
        http1: http1(),
        workers: Some(2),
        access_log: None,
        proxy_protocol: false,
        trusted_proxies: Default::default(),
        peer_listen: None,
        peer_advertised: None,
        dial_out: None,
        admin_listen: Some("127.0.0.1:0".parse().unwrap()),
    }
}

/// A route whose servos are tried in the given order: each is in a worse tier than the one before (this site, another
/// site, suspect). Ids are the ports.
pub fn route(host: &str, servos: &[SocketAddr]) -> Arc<Route> {
    assert!(servos.len() <= 3);
    let servos = servos.iter().enumerate().map(|(at, &address)| RouteServo {
        id: ServoId(address.port().into()),
        site: SiteName::new(if at == 0 { "here" } else { "there" }).unwrap(),
        address,
        suspect: at == 2,
    });
    Arc::new(Route {
        host: host.into(),
        app: app(),
        release: Some(ReleaseNumber(1)),
        servos: servos.collect(),
        reason: String::new(),
    })
}

/// A route without servos.
pub fn empty_route(host: &str, reason: &str) -> Arc<Route> {
    Arc::new(Route { reason: reason.into(), ..(*route(host, &[])).clone() })
}

/// Waits until `check` succeeds; fails with its last error.
pub async fn until(check: impl Fn() -> Result<(), String>) {
    let started = Instant::now();
    while let Err(reason) = check() {
        assert!(started.elapsed() < BOUND, "after {BOUND:?}: {reason}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Waits for `future`; fails with `what` if it hangs.
pub async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(BOUND, future).await.unwrap_or_else(|_| panic!("{what} took longer than {BOUND:?}"))
}

/// Repeats `ask` until the result is as wanted; fails with the last one.
pub async fn until_answer<T: std::fmt::Debug>(what: &str, ask: impl AsyncFn() -> T, wanted: impl Fn(&T) -> bool) {
    let started = Instant::now();
    loop {
        let answer = ask().await;
        if wanted(&answer) {
            return;
        }
        assert!(started.elapsed() < BOUND, "after {BOUND:?} not yet: {what}: {answer:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
