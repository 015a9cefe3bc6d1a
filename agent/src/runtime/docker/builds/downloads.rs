//! Fetches the URLs of `ADD` for the builds of projects. Docker would fetch them itself, from the host's network. Instead it asks this
//! relay on loopback, which checks each address, also after a redirect.

use std::convert::Infallible;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::LOCATION;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use pontoon_kit::SpawnBoxed;
use pontoon_model::Wall;
use pontoon_proto::{BalancerSources, LogLine};
use reqwest::redirect::Policy;
use reqwest::{Body, Client, Url};
use tokio::net::{TcpListener, lookup_host};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

use super::build::{log, with_causes};
use crate::host::walls;
use crate::runtime::docker::engine::socket::Failure;

/// How the relay's errors begin. The classic builder quotes them.
pub(super) const REFUSAL: &str = "ADD cannot download";
/// The whole download has the time of the build.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// As Docker follows.
const MOST_REDIRECTS: usize = 10;

pub(super) struct Relay {
    listener: TcpListener,
    /// The beginning of each path, so that other programs of the host cannot use it.
    secret: String,
}

pub(super) struct Downloader {
    pub(super) wall: Wall,
    pub(super) cluster: BalancerSources,
    pub(super) log: mpsc::Sender<LogLine>,
}

impl Relay {
    pub(super) async fn bind() -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        Ok(Self { listener, secret: format!("/{:016x}", rand::random::<u64>()) })
    }

    pub(super) fn url(&self) -> io::Result<String> {
        Ok(format!("http://{}{}", self.listener.local_addr()?, self.secret))
    }

    /// Until the result is dropped.
    pub(super) fn serve(self, downloader: Downloader) -> AbortOnDropHandle<()> {
        let shared = Arc::new((self.secret, downloader));
        AbortOnDropHandle::new(pontoon_kit::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = self.listener.accept().await {
                let shared = Arc::clone(&shared);
                let service = service_fn(move |request: Request<_>| {
                    let (shared, target) = (Arc::clone(&shared), request.uri().to_string());
                    async move { Ok::<_, Infallible>(shared.1.answer(target.strip_prefix(&shared.0)).await) }
                });
                let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                // Docker reports a download that breaks off.
                connections.spawn_boxed(async { drop(connection.await) });
            }
        }))
    }
}

impl Downloader {
    /// `target` is as in `/https/example.org/a.tar`.
    async fn answer(&self, target: Option<&str>) -> Response<Body> {
        match self.fetch(target.unwrap_or_default()).await {
            Ok(response) => response.into(),
            Err(error) => {
                let why = format!("{REFUSAL}: {}", with_causes(&*error));
                log(&self.log, &why).await;
                let mut refusal = Response::new(Body::from(why));
                *refusal.status_mut() = StatusCode::BAD_GATEWAY;
                refusal
            }
        }
    }

    async fn fetch(&self, target: &str) -> Result<reqwest::Response, Failure> {
        let mut url = Url::parse(&target.trim_start_matches('/').replacen('/', "://", 1))?;
        for _ in 0..=MOST_REDIRECTS {
            let sent = self.client_for(&url).await?.get(url.clone()).send().await;
            let response = sent.map_err(reqwest::Error::without_url)?;
            match response.headers().get(LOCATION).filter(|_| response.status().is_redirection()) {
                Some(next) => url = url.join(next.to_str()?)?,
                None => return Ok(response),
            }
        }
        Err(format!("there are more than {MOST_REDIRECTS} redirects").into())
    }

    /// A client that connects to the checked addresses, whatever DNS says next.
    async fn client_for(&self, url: &Url) -> Result<Client, Failure> {
        let (host, port) = url.host_str().zip(url.port_or_known_default()).ok_or("the URL has no host")?;
        let found = lookup_host((host.trim_matches(['[', ']']), port)).await;
        let addresses = Vec::from_iter(found.map_err(|error| format!("{host} cannot be resolved: {error}"))?);
        if let Some(refused) = addresses.iter().find(|to| !walls::admits(&self.wall.allowed, &self.cluster, **to)) {
            let advice = match refused.ip().is_loopback() || refused.is_ipv6() {
                true => "no project can reach it".to_owned(),
                false => {
                    format!("a cluster admin can run `pontoon project network {} --allow {refused}`", self.wall.project)
                }
            };
            return Err(format!("{refused} is not on the internet; {advice}").into());
        }
        let client = pontoon_kit::tls::http_client_of_system()
            .user_agent(concat!("pontoon/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(Policy::none())
            // Through a proxy, nobody could check the address.
            .no_proxy()
            .resolve_to_addrs(host, &addresses);
        Ok(client.build()?)
    }
}
