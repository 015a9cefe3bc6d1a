//! Probe requests: an app's health path, asked of the balancers outside the isolated site.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_core::State;
use pontoon_core::state::host_names::default_host_of;
use pontoon_model::{AppName, Balancer, Reach, SiteName};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};

const TIMEOUT: Duration = Duration::from_secs(5);
/// More would only add load.
const MOST_BALANCERS: usize = 4;

/// A client that sends the requests for all apps to one balancer.
pub(super) struct Entrance {
    client: Client,
    port: u16,
}

impl Entrance {
    /// Those that answer now, and a sentence for each other one.
    pub(super) async fn outside(state: &State, site: &SiteName, apps: &[&AppName]) -> (Vec<Self>, Vec<String>) {
        let finding = state.balancers().filter(|row| row.site != *site).map(async |row| {
            let entrance = Self::open(state, row, apps).await;
            entrance.ok_or_else(|| format!("the balancer {}, which the leader cannot dial", row.name))
        });
        let (mut found, mut missing) = (Vec::new(), Vec::new());
        for entrance in join_all(finding).await {
            entrance.map_or_else(|why| missing.push(why), |entrance| found.push(entrance));
        }
        found.truncate(MOST_BALANCERS);
        (found, missing)
    }

    async fn open(state: &State, balancer: &Balancer, apps: &[&AppName]) -> Option<Self> {
        Self::at(state, address_of(state, balancer)?, apps).await
    }

    /// `None` unless a balancer answers there.
    pub(super) async fn at(state: &State, address: SocketAddr, apps: &[&AppName]) -> Option<Self> {
        // No secret is sent, and an app may have no certificate for its default name.
        let mut client = pontoon_kit::tls::http_client()
            .no_proxy()
            .timeout(TIMEOUT)
            .tls_danger_accept_invalid_certs(true)
            .user_agent("pontoon-drill");
        for app in apps {
            client = client.resolve(&default_host_of(state, app), SocketAddr::new(address.ip(), 0));
        }
        // The balancer's own redirect to HTTPS says nothing about the app.
        let client = client.redirect(Policy::custom(|attempt| match attempt.previous() {
            [first] if attempt.url().scheme() == "https" && attempt.url().host() == first.host() => attempt.follow(),
            _ => attempt.stop(),
        }));
        let client = client.build().ok()?;
        // In a home, another machine may have this address.
        let health = client.get(format!("http://{address}/.well-known/pontoon/health")).send().await.ok()?;
        (health.status() == StatusCode::OK).then_some(Self { client, port: address.port() })
    }

    pub(super) async fn request(&self, state: &State, app: &AppName) -> Result<(), String> {
        let path = state.live_release(app).and_then(|release| release.health.path.as_deref()).unwrap_or("/");
        let url = format!("http://{}:{}{path}", default_host_of(state, app), self.port);
        // Otherwise the balancer would send the request on to the app's domain, in whichever site.
        let request = self.client.get(url).header("x-forwarded-proto", "https");
        match request.send().await.map(|response| response.status()) {
            Ok(status) if status.is_server_error() => Err(format!("the answer is {status}")),
            Ok(_) => Ok(()),
            // The error has the path, whose query may hold a token.
            Err(error) => Err(error.without_url().to_string()),
        }
    }
}

fn address_of(state: &State, balancer: &Balancer) -> Option<SocketAddr> {
    let of_peer = match state.edge().peer(&balancer.name).map(|peer| peer.reach) {
        Some(Reach::At(address)) => Some(address.ip()),
        _ => None,
    };
    let of_host = || state.hosts().find(|host| host.name.as_str() == balancer.name.as_str())?.facts.servo_ip;
    let ip = Some(balancer.listen.ip()).filter(|ip| !ip.is_unspecified()).or(of_peer).or_else(of_host)?;
    Some(SocketAddr::new(ip, balancer.listen.port()))
}
