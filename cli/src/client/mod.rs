//! The CLI's transport for calls of the REST API: sends each to a controller that answers, with retries and TLS.

mod calls;
mod error;
mod event_stream;
mod known_urls;
mod log_stream;
mod service;
mod terminal;
pub(crate) mod tls;
mod tunnel;

use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use pontoon_api::builds::source::DOWNLOAD_TIMEOUT;
use pontoon_api::endpoint::client::Request;
use pontoon_api::{CONTROLLERS_HEADER, Endpoint, STALE_HEADER};
use pontoon_kit::Backoff;
use reqwest::{Response, StatusCode};
use tokio_util::io::ReaderStream;

use crate::context::Context;
use crate::output;
use known_urls::KnownUrls;
use tls::{LacksAddress, TrustUpdate};

pub use error::ClientError;
pub(crate) use error::unless_forbidden;
pub use event_stream::{Event, EventStream};
pub use log_stream::{LineStream, LogStream};
pub use service::ServiceSocket;
pub use terminal::{FromTerminal, TerminalSocket};

/// Default port of a controller's REST API.
pub(crate) const REST_PORT: u16 = 7700;
/// Default port of a controller for other machines.
pub(crate) const GRPC_PORT: u16 = 7710;
/// Long enough for several round trips around the world.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than the 10 s that a controller waits for a leader, so that its own error arrives.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Instead, if a host must first unpack and flush an archive, or read the index of a repository.
const HOST_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// For the other controllers, if one has answered that it is stale. `status` takes a second while a controller is down.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(4);
/// No retries after this: long enough for several elections, short enough for a person who waits.
const RETRY_WINDOW: Duration = Duration::from_secs(10);
/// First and longest backoff between rounds over all controllers.
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MOST: Duration = Duration::from_secs(1);
/// An upload slower than this times out.
const UPLOAD_BYTES_PER_SECOND: u64 = 16 * 1024;
/// Detects a controller that vanished while we follow a log without new lines.
const TCP_KEEPALIVE: Duration = Duration::from_secs(10);

/// Response header with the Raft index of a change.
const INDEX_HEADER: &str = "pontoon-index";

/// Called with the number of bytes of an upload that have been sent.
pub type OnSent = Arc<dyn Fn(u64) + Send + Sync>;

/// A streamed response body.
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Bytes, ClientError>> + Send>>;

/// Sends calls to the controller that answered last, and to the next one if it fails.
#[derive(Debug)]
pub struct Client {
    http: reqwest::Client,
    urls: Vec<String>,
    token: String,
    /// Index into `urls` of the controller that answered last.
    current: AtomicUsize,
    /// Raft index of our last change: later reads must be at least as new.
    index: AtomicU64,
    retry_window: Duration,
    /// The authorities (PEM) of the context.
    ca: Option<String>,
    trust_update: TrustUpdate,
    lacks_address: LacksAddress,
    known_urls: KnownUrls,
}

/// A request that can be sent several times.
struct Outgoing {
    request: Request,
    upload: Option<Upload>,
    /// Idempotency key: the change is applied once, however often it is sent.
    key: Option<String>,
    /// The key of a WebSocket, if the connection is to become one.
    websocket: Option<String>,
}

/// Files as the body of a request.
struct Upload {
    /// It is sent before them.
    head: Bytes,
    paths: Vec<PathBuf>,
    size: u64,
    on_sent: OnSent,
}

impl Outgoing {
    fn new(request: Request) -> Self {
        let key = request.endpoint().takes_idempotency_key().then(|| format!("{:032x}", rand::random::<u128>()));
        Self { request, upload: None, key, websocket: None }
    }

    fn is_change(&self) -> bool {
        self.request.method() != "GET"
    }

    fn timeout(&self) -> Duration {
        let transfer =
            Duration::from_secs(self.upload.as_ref().map_or(0, |upload| upload.size / UPLOAD_BYTES_PER_SECOND));
        let waits_for_host = matches!(
            self.request.endpoint(),
            Endpoint::CloneProject
                | Endpoint::ImportVolume
                | Endpoint::ListSnapshotFiles
                | Endpoint::ExportSnapshot
                | Endpoint::UpgradeHost
        );
        let downloads = matches!(
            self.request.endpoint(),
            Endpoint::DownloadSource
                | Endpoint::ConnectGit
                | Endpoint::DisconnectGit
                | Endpoint::SetPreviews
                | Endpoint::DeployProject
                | Endpoint::DryRunProject
                | Endpoint::DeployTemplate
                | Endpoint::PutTemplateSource
                | Endpoint::SearchTemplates
                | Endpoint::ShowTemplate
        );
        transfer
            + if downloads { DOWNLOAD_TIMEOUT } else { Duration::ZERO }
            + if waits_for_host { HOST_TIMEOUT } else { ANSWER_TIMEOUT }
    }
}

impl Client {
    pub fn new(context: &Context) -> Result<Self, ClientError> {
        let (mut urls, mut secure) = (Vec::new(), false);
        for url in context.known.iter().chain(&context.url) {
            let is_valid = |url: &reqwest::Url| matches!(url.scheme(), "http" | "https") && url.has_host();
            let parsed = reqwest::Url::parse(url).ok().filter(is_valid);
            let parsed = parsed.ok_or_else(|| ClientError::Address { url: url.clone() })?;
            secure |= parsed.scheme() == "https";
            let url = url.trim_end_matches('/').to_owned();
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        if urls.is_empty() {
            return Err(ClientError::Address { url: String::new() });
        }
        let (mut builder, trust_update) = (pontoon_kit::tls::http_client(), TrustUpdate::default());
        let lacks_address = LacksAddress::default();
        if secure {
            builder = builder.tls_backend_preconfigured(match &context.ca {
                Some(ca) => tls::config(ca, trust_update.clone(), lacks_address.clone())?,
                None => tls::of_system()?,
            });
        }
        // As browsers and curl do, and not every resolver (RFC 6761).
        let names = urls.iter().filter_map(|url| Some(reqwest::Url::parse(url).ok()?.domain()?.to_owned()));
        for name in names.filter(|name| name.ends_with(".localhost")) {
            builder = builder.resolve(&name, ([127, 0, 0, 1], 0).into());
        }
        let http = builder
            .user_agent(concat!("pontoon/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_keepalive(TCP_KEEPALIVE)
            // Ignore proxies from the environment: the token must go to the controllers only.
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .build()
            .map_err(|source| ClientError::Setup { source })?;
        Ok(Self {
            http,
            urls,
            token: context.token.clone(),
            current: AtomicUsize::new(0),
            index: AtomicU64::new(0),
            retry_window: RETRY_WINDOW,
            ca: context.ca.clone(),
            trust_update,
            lacks_address,
            known_urls: KnownUrls::default(),
        })
    }

    /// The authorities (PEM) to trust instead of the context's, if the cluster's authority was rotated since.
    pub fn new_ca(&self) -> Option<String> {
        self.trust_update.get()
    }

    /// The authorities (PEM) to trust; `None` without TLS, or with those of the system.
    pub(crate) fn authorities(&self) -> Option<String> {
        self.new_ca().or_else(|| self.ca.clone())
    }

    pub(crate) fn token(&self) -> &str {
        &self.token
    }

    /// Whether the controllers' certificates are only for the name [`tls::CONTROLLER`], as the last handshake has shown.
    pub(crate) fn lacks_address(&self) -> bool {
        self.lacks_address.load(Ordering::Relaxed)
    }

    /// The controllers' current URLs, beginning with the one that answered; empty if none has reported them.
    pub fn known_urls(&self) -> Vec<String> {
        self.known_urls.get()
    }

    /// Tries each controller only once per call, for callers that poll anyway.
    pub fn without_retries(mut self) -> Self {
        self.retry_window = Duration::ZERO;
        self
    }

    /// Tries the controllers in turn, beginning with the one that answered last: each at least once, and repeatedly
    /// within the retry window.
    async fn until_answered<T>(&self, attempt: impl AsyncFn(&str) -> Result<T, ClientError>) -> Result<T, ClientError> {
        self.answered_within(self.retry_window, attempt).await
    }

    async fn answered_within<T>(
        &self,
        retry_window: Duration,
        attempt: impl AsyncFn(&str) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let started = Instant::now();
        let mut backoff = Backoff::new(RETRY_FIRST, RETRY_MOST);
        // Which error to report in the end: the response of a controller (most of all that the fate of a change is
        // unknown) before "nobody answers", even if that came later; and a permanent error of one controller before a
        // temporary one of the others.
        let (mut permanent, mut any_temporary, mut temporary): (_, _, Option<ClientError>) = (None, false, None);
        for tried in 1.. {
            let at = self.current.load(Ordering::Relaxed);
            match attempt(&self.urls[at]).await {
                Ok(answer) => return Ok(answer),
                Err(error) if error.is_temporary() => {
                    any_temporary = true;
                    temporary = match temporary {
                        Some(before) if before.is_response() && !error.is_response() => Some(before),
                        _ => Some(error),
                    };
                }
                Err(error) if error.is_of_one_controller() => permanent = Some(error),
                Err(error) => return Err(error),
            }
            self.current.store((at + 1) % self.urls.len(), Ordering::Relaxed);
            if tried % self.urls.len() != 0 {
                continue;
            }
            let wait = backoff.wait();
            let is_over = started.elapsed() + wait >= retry_window;
            let permanent = permanent.take();
            if is_over && let Some(error) = temporary.take_if(|error| permanent.is_none() || error.is_response()) {
                return Err(error);
            }
            if let Some(error) = permanent.filter(|_| is_over || !any_temporary) {
                return Err(error);
            }
            any_temporary = false;
            if tried == self.urls.len() {
                output::note(&format!("no controller can answer yet; retrying for {} s", retry_window.as_secs()));
            }
            tokio::time::sleep(wait).await;
        }
        unreachable!("the loop ends only by returning")
    }

    /// One attempt. If the controller at `url` says that its answer to a read is stale, that of another is preferred.
    async fn send_to(&self, url: &str, call: &Outgoing, whole: bool) -> Result<Response, ClientError> {
        let mut response = self.response_of(url, call, whole).await?;
        if is_stale(&response) && call.websocket.is_none() {
            response = self.current_response(url, call, whole).await.unwrap_or(response);
        }
        let status = response.status();
        if status.is_success() || status == StatusCode::SWITCHING_PROTOCOLS {
            return Ok(response);
        }
        let body = response.bytes().await.map_err(|error| broken(&error))?;
        Err(ClientError::of_answer(url, &call.request.to_string(), status.as_u16(), &body))
    }

    /// Asks all other controllers at once, and goes on with the first that has an answer which is not stale.
    async fn current_response(&self, stale_url: &str, call: &Outgoing, whole: bool) -> Option<Response> {
        let others = self.urls.iter().enumerate().filter(|(_, url)| *url != stale_url);
        let mut asking: FuturesUnordered<_> =
            others.map(async |(at, url)| (at, self.response_of(url, call, whole).await)).collect();
        let is_answer =
            |response: &Response| response.status().is_success() || response.status() == StatusCode::NOT_FOUND;
        let first = async {
            while let Some((at, response)) = asking.next().await {
                if let Some(response) = response.ok().filter(|response| is_answer(response) && !is_stale(response)) {
                    self.current.store(at, Ordering::Relaxed);
                    return Some(response);
                }
            }
            None
        };
        tokio::time::timeout(OTHERS_TIMEOUT, first).await.ok().flatten()
    }

    /// The response of one controller, whatever its status is.
    async fn response_of(&self, url: &str, call: &Outgoing, whole: bool) -> Result<Response, ClientError> {
        let sent = match self.index.load(Ordering::Relaxed) {
            index if index > 0 && !call.is_change() => call.request.clone().at_index(index),
            _ => call.request.clone(),
        };
        let method = sent.method().parse().expect("the table of endpoints has only HTTP methods");
        let request = self.http.request(method, format!("{url}{}", sent.target()));
        let mut request = request.bearer_auth(&self.token).header(CONTROLLERS_HEADER, "?");
        if let Some(key) = &call.key {
            request = request.header("Idempotency-Key", key);
        }
        if let Some(key) = &call.websocket {
            request = request
                .header("Connection", "Upgrade")
                .header("Upgrade", "websocket")
                .header("Sec-WebSocket-Version", "13")
                .header("Sec-WebSocket-Key", key);
        }
        if let Some(json) = sent.body() {
            request = request.header("Content-Type", "application/json").body(json.to_vec());
        }
        if let Some(upload) = &call.upload {
            request = request
                .header("Content-Type", "application/gzip")
                .header("Content-Length", upload.size)
                .body(upload_body(upload).await?);
        }
        let timeout = call.timeout();
        // For a streamed response the timeout covers only the headers.
        let answer = if whole {
            request.timeout(timeout).send().await
        } else {
            tokio::time::timeout(timeout, request.send())
                .await
                .map_err(|_| self.unreachable("it does not answer in time".into()))?
        };
        let response = answer.map_err(|error| match ClientError::of_failure(url, &self.urls.join(", "), &error) {
            ClientError::Tls { .. } if self.ca.is_none() => {
                ClientError::Untrusted { url: url.to_owned(), why: error::innermost(&error) }
            }
            error => error,
        })?;
        self.known_urls.update(url, response.headers());
        Ok(response)
    }

    fn unreachable(&self, reason: String) -> ClientError {
        ClientError::Unreachable { urls: self.urls.join(", "), reason }
    }

    /// Makes later reads at least as new as the change at `index`.
    fn require_index(&self, index: u64) {
        self.index.fetch_max(index, Ordering::Relaxed);
    }
}

fn is_stale(response: &Response) -> bool {
    response.headers().contains_key(STALE_HEADER)
}

fn broken(error: &reqwest::Error) -> ClientError {
    ClientError::Broken { reason: error::innermost(error) }
}

/// Streams the files; `on_sent` is called with the number of bytes so far.
async fn upload_body(Upload { head, paths, on_sent, .. }: &Upload) -> Result<reqwest::Body, ClientError> {
    let mut files = Vec::new();
    for path in paths {
        let file = tokio::fs::File::open(path).await;
        let file = file.map_err(|source| ClientError::Archive { path: path.clone(), source })?;
        files.push(ReaderStream::with_capacity(file, 64 * 1024));
    }
    let (mut done, on_sent) = (0, on_sent.clone());
    let head = stream::iter((!head.is_empty()).then(|| Ok(head.clone())));
    let parts = head.chain(stream::iter(files).flatten()).inspect_ok(move |part| {
        done += part.len() as u64;
        on_sent(done);
    });
    Ok(reqwest::Body::wrap_stream(parts))
}

#[cfg(test)]
mod tests;
