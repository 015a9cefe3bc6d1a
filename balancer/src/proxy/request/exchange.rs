//! The transport through hyper, for every request that [`crate::proxy::fast`] does not handle.
//!
//! What may be retried: requests that were not sent, and sent ones if their method is idempotent (or the app declares
//! all methods to be) and their body can be sent again. A POST whose outcome is unknown gets a 502.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use http::header::{CONTENT_LENGTH, HOST, HeaderMap, HeaderValue, TE, TRANSFER_ENCODING};
use http::uri::Authority;
use http::{Method, Request, Response, Uri, Version};
use hyper::body::Incoming;
use pontoon_model::{AppName, ServoId, Traffic};
use tokio::time::{self, Instant};

use crate::peers::Peer;
use crate::proxy::client::activity::UnreadBody;
use crate::proxy::client::request_body::{MAX_KEPT, RequestBody, Source};
use crate::proxy::request::attempts::Attempts;
use crate::proxy::request::context::RequestContext;
use crate::proxy::request::headers;
use crate::proxy::request::pages::Page;
use crate::proxy::request::pipeline::{self, Delivered, Transport};
use crate::proxy::request::tunnel::UpgradeRequest;
use crate::proxy::upstream::pool::{Protocol, Sender};
use crate::table::{Failure as Fault, Route, Servo};

pub(crate) struct Answer {
    pub(crate) response: Response<Incoming>,
    pub(crate) sender: Sender,
}

pub(crate) enum Origin {
    User,
    /// Another site's balancer.
    Peer {
        tunnel: Option<UpgradeRequest>,
    },
}

pub(crate) enum Failure {
    Servo(Fault),
    /// The client failed to send its body.
    Client(ClientFault),
    /// This machine has no resources left for a connection.
    OutOfResources,
}

#[derive(Clone, Copy)]
pub(crate) enum ClientFault {
    /// It did not send the whole body.
    Cut,
    /// It stopped sending the body.
    Stalled,
    /// The body exceeds the app's limit.
    TooLarge,
}

impl ClientFault {
    pub(crate) fn page(self, context: &RequestContext<'_>) -> Page {
        match self {
            Self::Cut => Page::BodyCut,
            Self::Stalled => Page::BodyStalled,
            Self::TooLarge => Page::BodyTooLarge { max: context.settings.traffic.body_bytes },
        }
    }
}

/// Default timeout for more of a request's body, while a servo waits for it. Proxies commonly use the same.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// How often to check whether the whole body has arrived, while a client is sending it.
const BODY_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Timeouts until a response begins.
#[derive(Clone, Copy)]
pub(crate) struct ResponseTimeouts {
    /// Counted from the moment when the servo read the last piece of the body.
    first_byte: Duration,
    /// While the servo waits for more of the body and the client sends nothing.
    stalled: Duration,
}

impl ResponseTimeouts {
    pub(crate) fn of(traffic: &Traffic) -> Self {
        let millis = |millis: u32| Duration::from_millis(millis.into());
        let stalled = if traffic.idle_ms == 0 { BODY_TIMEOUT } else { millis(traffic.idle_ms) };
        Self { first_byte: millis(traffic.first_byte_ms), stalled }
    }

    pub(crate) fn extended_by(self, more: Duration) -> Self {
        Self { first_byte: self.first_byte + more, stalled: self.stalled + more }
    }
}

/// A request and everything that its attempts need.
pub(crate) struct Exchange {
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) headers: HeaderMap,
    id: Option<HeaderValue>,
    pub(crate) source: Source,
    pub(crate) tunnel: Option<UpgradeRequest>,
    /// A request that was not sent because its connection had closed.
    pub(crate) unsent: Option<Request<RequestBody>>,
    protocol: Protocol,
    /// Whether it may be sent twice.
    repeat: bool,
}

impl Exchange {
    /// `unread`: notified when the whole body has been received.
    pub(crate) fn new(
        mut request: Request<Incoming>,
        context: &RequestContext<'_>,
        origin: Origin,
        unread: Option<UnreadBody>,
    ) -> Self {
        let traffic = &context.settings.traffic;
        let of_user = matches!(origin, Origin::User);
        let tunnel = match origin {
            Origin::User => {
                let upgrade = headers::upgrade_of(request.headers()).filter(|_| request.version() == Version::HTTP_11);
                upgrade.map(|protocol| UpgradeRequest { protocol, client: hyper::upgrade::on(&mut request) })
            }
            Origin::Peer { tunnel } => tunnel,
        };
        let (mut parts, body) = request.into_parts();
        // Switching protocols is possible only in HTTP/1.1.
        let protocol = if traffic.http2 && tunnel.is_none() { Protocol::Http2 } else { Protocol::Http1 };
        let trailers = protocol == Protocol::Http2 && headers::takes_trailers(&parts.headers);
        headers::strip(&mut parts.headers);
        if parts.version == Version::HTTP_2 {
            headers::as_http1(&mut parts.headers, &parts.uri);
        }
        if of_user {
            headers::describe_client(&mut parts.headers, context.client);
        }
        if let Some(prefix) = parts.extensions.get::<super::paths::Prefix>() {
            prefix.describe(&mut parts.headers);
        }
        if let Some(member) = parts.extensions.get() {
            crate::proxy::request::members::describe(&mut parts.headers, member);
        }
        if let Some(tunnel) = &tunnel {
            headers::add_upgrade(&mut parts.headers, tunnel.protocol.clone());
        }
        let repeat = parts.method.is_idempotent() || traffic.retry_unsafe;
        let max_kept = if traffic.retry_unsafe { pontoon_model::Traffic::MOST_KEPT_BYTES } else { MAX_KEPT };
        let source = Source::new(body, if repeat { max_kept } else { 0 }, traffic.body_bytes, unread);
        let path = headers::origin_form(&parts.uri);
        let uri = match protocol {
            Protocol::Http1 => {
                if !source.is_empty() && !parts.headers.contains_key(CONTENT_LENGTH) {
                    // Set explicitly, because hyper assumes that a GET of unknown length has no body.
                    parts.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
                }
                path
            }
            Protocol::Http2 => {
                if trailers {
                    parts.headers.insert(TE, HeaderValue::from_static("trailers"));
                }
                // The host was validated when the request was routed. Without one, HTTP/2 sends no authority.
                let host = parts.headers.remove(HOST);
                let host = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
                headers::absolute_form(host, path)
            }
        };
        Self {
            method: parts.method,
            uri,
            id: parts.headers.get(headers::X_REQUEST_ID).cloned(),
            headers: parts.headers,
            source,
            tunnel,
            unsent: None,
            protocol,
            repeat,
        }
    }

    /// The servo that the client's session is pinned to, if the app uses affinity.
    pub(crate) fn session(&self, context: &RequestContext<'_>, app: &AppName) -> Option<ServoId> {
        let affinity = context.settings.traffic.affinity;
        affinity.then(|| context.worker.cookies().read(&self.headers, app)).flatten()
    }

    /// The request id for logs.
    pub(crate) fn id(&self) -> Option<&[u8]> {
        self.id.as_ref().map(HeaderValue::as_bytes)
    }

    pub(crate) fn into_upgrade(self) -> Option<UpgradeRequest> {
        self.tunnel
    }

    /// Tries an idle connection first, then a new one.
    async fn ask_servo(&mut self, context: &RequestContext<'_>, servo: &Servo) -> Result<Answer, Failure> {
        let once = !self.is_repeatable();
        let pool = &context.worker.pool;
        let mut refused = Fault::Unreached;
        if let Some(sender) = pool.take(servo.key(), self.protocol, once) {
            let ending = sender.ending();
            match self.send(context, sender).await {
                Err(Failure::Servo(Fault::Unreached)) => {}
                Err(Failure::Servo(Fault::Broken)) if self.is_repeatable() => refused = ending.fault_if_refused(),
                done => return done,
            }
            // The servo restarted or closed its idle connections, so the others are dead too.
            pool.forget(servo.key());
        }
        // Boxed, because it is several times the size of the rest of a request's future.
        match Box::pin(pool.connect(&context.worker.hosts, servo, self.protocol)).await {
            Ok(sender) => self.send(context, sender).await,
            Err(error) => {
                tracing::debug!(servo = %servo.id, address = %servo.address, %error, "cannot connect");
                Err(if error.is_local_fault() { Failure::OutOfResources } else { Failure::Servo(refused) })
            }
        }
    }

    async fn send(&mut self, context: &RequestContext<'_>, mut sender: Sender) -> Result<Answer, Failure> {
        let timeouts = ResponseTimeouts::of(&context.settings.traffic);
        let request = self.request();
        let sent = self.wait_for_response(timeouts, sender.send(request)).await?;
        match sent {
            Ok(response) => Ok(Answer { response, sender }),
            Err(mut error) => match error.take_message() {
                Some(unsent) => {
                    self.unsent = Some(unsent);
                    Err(Failure::Servo(Fault::Unreached))
                }
                None => Err(match self.client_fault() {
                    Some(fault) => Failure::Client(fault),
                    None if error.error().is_parse() => {
                        context.log_unreadable(error.error());
                        Failure::Servo(Fault::Unreadable)
                    }
                    None => {
                        tracing::debug!(error = %error.error(), "a servo did not respond");
                        Failure::Servo(Fault::Broken)
                    }
                }),
            },
        }
    }

    /// Waits until a response begins.
    pub(crate) async fn wait_for_response<T>(
        &self,
        timeouts: ResponseTimeouts,
        answer: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        let mut answer = std::pin::pin!(answer);
        let mut next_check = self.source.progress_at() + timeouts.first_byte.min(timeouts.stalled);
        loop {
            if let Ok(sent) = time::timeout_at(next_check, answer.as_mut()).await {
                return Ok(sent);
            }
            let (progress_at, now) = (self.source.progress_at(), Instant::now());
            // The side that is waited for may change with each piece; the servo's time begins with the last piece.
            let (until, latest_check, fault) = match self.source.awaits_client() {
                true => (
                    progress_at + timeouts.stalled,
                    now + timeouts.first_byte.min(BODY_CHECK_INTERVAL),
                    Failure::Client(ClientFault::Stalled),
                ),
                false => {
                    (progress_at + timeouts.first_byte, now + timeouts.first_byte, Failure::Servo(Fault::TimedOut))
                }
            };
            if until <= now {
                return Err(fault);
            }
            next_check = until.min(latest_check);
        }
    }

    /// The client's fault, if that is why there is no response.
    pub(crate) fn client_fault(&self) -> Option<ClientFault> {
        match (self.source.is_too_large(), self.source.client_failed()) {
            (true, _) => Some(ClientFault::TooLarge),
            (false, true) => Some(ClientFault::Cut),
            (false, false) => None,
        }
    }

    /// Builds the request for the next attempt.
    fn request(&mut self) -> Request<RequestBody> {
        if let Some(unsent) = self.unsent.take() {
            self.source.touch();
            return unsent;
        }
        let mut request = Request::new(self.source.next_attempt());
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() =
            if self.is_repeatable() { self.headers.clone() } else { std::mem::take(&mut self.headers) };
        if self.protocol == Protocol::Http2 {
            *request.version_mut() = Version::HTTP_2;
        }
        request
    }
}

impl Transport for Exchange {
    type Response = Answer;
    type Stop = Page;

    fn is_repeatable(&self) -> bool {
        self.repeat && self.source.is_replayable()
    }

    fn status(answer: &Answer) -> u16 {
        answer.response.status().as_u16()
    }

    async fn try_servo(
        &mut self,
        context: &RequestContext<'_>,
        servo: &Servo,
    ) -> Result<Answer, pipeline::Failure<Page>> {
        self.ask_servo(context, servo).await.map_err(|failure| match failure {
            Failure::Servo(fault) => pipeline::Failure::Servo(fault),
            Failure::Client(fault) => pipeline::Failure::Stop(fault.page(context)),
            Failure::OutOfResources => pipeline::Failure::Stop(Page::NoRoom),
        })
    }

    async fn try_peer(
        &mut self,
        context: &RequestContext<'_>,
        route: &Route,
        attempts: &mut Attempts,
        peer: Arc<Peer>,
        wanted: Option<ServoId>,
    ) -> Result<Option<Delivered<Answer>>, Page> {
        match self.send_via_peer(context, route, attempts, &peer, wanted).await {
            Ok(delivered) => Ok(Some(delivered)),
            Err(unanswered) => self.note_peer_failure(context, attempts, peer, unanswered).map_or(Ok(None), Err),
        }
    }

    /// No need to watch the client: hyper drops the whole request when it disconnects.
    async fn unless_gone<T>(&mut self, future: LocalBoxFuture<'_, T>) -> Result<T, Page> {
        Ok(future.await)
    }
}
