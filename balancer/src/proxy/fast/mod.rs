//! The fast path: HTTP/1.1 directly between the sockets, for simple requests with a small body or none. Nearly all
//! requests are like that. It takes half the processor time of hyper and, while a connection is idle, a tenth of the
//! memory.
//!
//! It complements the path through hyper. Everything else (upgrades, chunked or large bodies, other versions, anything
//! that two parsers might read differently: see [`request`]) is handed over together with its connection, before it was
//! processed in any way, and the connection stays with hyper from then on ([`HandOver`]). Both paths share the code
//! that selects servos, retries and checks the app's rules. `tests/it` runs on both paths, and
//! `tests/it/differential.rs` compares them.

mod answer;
mod carry;
mod chunks;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod head;
mod relay;
mod request;
mod scan;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::future::LocalBoxFuture;
use http::StatusCode;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, Sleep};
use tokio_rustls::server::TlsStream;
use tokio_util::io::poll_read_buf;

use super::worker::{MAX_HEAD_BYTES, Worker};
use crate::access_log::RequestInfo;
use crate::proxy::buffers::Buffers;
use crate::proxy::client::activity::{Activity, Shutdown};
use crate::proxy::client::write_timeout::ClientSocket;
use crate::proxy::client::{Client, PREFACE};
use crate::proxy::request::attempts::Attempts;
use crate::proxy::request::authority;
use crate::proxy::request::context::{RequestContext, protocol};
use crate::proxy::request::https;
use crate::proxy::request::members::{self, Gate};
use crate::proxy::request::pages::Page;
use crate::proxy::request::pipeline::{self, Completion};
use crate::proxy::request::rules::{self, RequestMeta};
use carry::{Carrier, Stop};
use request::{Head, Method};
use scan::Scan;

/// Largest body on the fast path: it is buffered completely, so that every attempt has it. Larger ones are streamed
/// through hyper.
const MAX_BODY_BYTES: usize = 16 * 1024;
/// A body that has not arrived this long after its head is streamed through hyper.
const BODY_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// The socket, if data can be written to it directly (no TLS).
    fn socket(&mut self) -> Option<&mut ClientSocket>;
}

impl Stream for ClientSocket {
    fn socket(&mut self) -> Option<&mut ClientSocket> {
        Some(self)
    }
}

impl Stream for Box<TlsStream<ClientSocket>> {
    fn socket(&mut self) -> Option<&mut ClientSocket> {
        None
    }
}

/// A connection that continues on the hyper path.
pub(crate) struct HandOver<S> {
    pub(crate) stream: S,
    /// Data that was read from it and still has to be processed.
    pub(crate) prefix: BytesMut,
    /// Whether it begins with the HTTP/2 preface.
    pub(crate) http2: bool,
    /// What was tried for its first request, if that happened.
    pub(crate) attempts: Option<Box<Attempts>>,
}

/// Serves a connection until it ends, its worker ends it, or a request arrives that the fast path does not handle.
pub(crate) async fn serve<S: Stream>(
    worker: &Worker,
    stream: S,
    client: &Client,
    activity: &Arc<Activity>,
) -> Option<HandOver<S>> {
    let mut connection = Connection { worker, client, activity, stream, buffers: None, timer: None };
    loop {
        let (http2, attempts) = match connection.head().await {
            // Boxed, because most connections have no request most of the time.
            RequestStart::Head(len) => match Box::pin(connection.request(len)).await {
                Flow::NextRequest => continue,
                Flow::Close => break,
                Flow::HandOver => (false, None),
                Flow::HandOverWith(attempts) => (false, Some(attempts)),
            },
            RequestStart::Unsupported { http2 } => (http2, None),
            RequestStart::Closed => break,
        };
        let prefix = connection.buffers.take().map(|buffers| buffers.input).unwrap_or_default();
        return Some(HandOver { stream: connection.stream, prefix, http2, attempts });
    }
    // Reused by the next connection.
    connection.buffers.into_iter().for_each(|buffers| worker.buffer_pool.put(buffers));
    None
}

struct Connection<'a, S> {
    worker: &'a Worker,
    client: &'a Client,
    activity: &'a Arc<Activity>,
    stream: S,
    /// None while the connection is idle.
    buffers: Option<Box<Buffers>>,
    /// Shared by everything that is waited for; created once and then reset.
    timer: Option<Pin<Box<Sleep>>>,
}

enum RequestStart {
    /// A complete head of this length.
    Head(usize),
    Unsupported {
        http2: bool,
    },
    Closed,
}

/// What happens to the connection after a request.
enum Flow {
    NextRequest,
    Close,
    HandOver,
    /// Hand over, after these attempts.
    HandOverWith(Box<Attempts>),
}

/// Properties of a request that are needed once it was sent.
#[derive(Default)]
struct RequestTraits {
    /// The method is HEAD: the response has no body.
    to_head: bool,
    /// The response gets the `Strict-Transport-Security` of the app's settings.
    own_hsts: bool,
    idempotent: bool,
    close: bool,
}

impl<S: Stream> Connection<'_, S> {
    /// Reads a complete head into the buffers.
    async fn head(&mut self) -> RequestStart {
        let mut from = 0;
        loop {
            if let Some(buffers) = self.buffers.take_if(|buffers| buffers.input.is_empty()) {
                self.worker.buffer_pool.put(buffers);
            }
            if let Some(buffers) = &self.buffers {
                let input = &buffers.input[..];
                let preface = &PREFACE[..PREFACE.len().min(input.len())];
                if input.starts_with(preface) {
                    if input.len() >= PREFACE.len() {
                        return RequestStart::Unsupported { http2: true };
                    }
                } else {
                    match scan::head_end(input, from) {
                        Scan::Whole(len) if len <= MAX_HEAD_BYTES => return RequestStart::Head(len),
                        Scan::Partial(at) if at < MAX_HEAD_BYTES => from = at,
                        _ => return RequestStart::Unsupported { http2: false },
                    }
                }
            }
            if !self.read_more().await {
                return RequestStart::Closed;
            }
        }
    }

    /// Waits for more bytes of a request; false if none will come. A connection that shall finish continues only if a
    /// request has begun.
    async fn read_more(&mut self) -> bool {
        std::future::poll_fn(|cx| {
            if let Poll::Ready(shutdown) = self.activity.poll_shutdown_requested(cx) {
                return Poll::Ready(shutdown == Shutdown::Graceful && self.buffers.is_some());
            }
            self.poll_client(cx).map(|read| {
                self.activity.head_begins();
                matches!(read, Ok(1..))
            })
        })
        .await
    }

    /// Reads what the client has sent. Allocates buffers only if there is something.
    fn poll_client(&mut self, cx: &mut Context<'_>) -> Poll<std::io::Result<usize>> {
        let mut buffers = self.buffers.take().unwrap_or_else(|| self.worker.buffer_pool.take());
        buffers.room_for_input();
        let polled = poll_read_buf(Pin::new(&mut self.stream), cx, &mut buffers.input);
        if buffers.is_empty() {
            self.worker.buffer_pool.put(buffers);
        } else {
            self.buffers = Some(buffers);
        }
        polled
    }

    /// The buffers of the current request.
    fn buffers(&mut self) -> &mut Buffers {
        self.buffers.get_or_insert_with(|| self.worker.buffer_pool.take())
    }

    fn set_timer(&mut self, after: Duration) {
        let at = Instant::now() + after;
        match &mut self.timer {
            Some(timer) => timer.as_mut().reset(at),
            None => self.timer = Some(Box::pin(tokio::time::sleep_until(at))),
        }
    }

    fn is_timer_expired(&mut self, cx: &mut Context<'_>) -> bool {
        self.timer.as_mut().is_some_and(|timer| timer.as_mut().poll(cx).is_ready())
    }

    /// Whether the client has disconnected. What it sends meanwhile is buffered, up to the size of another request
    /// head.
    fn is_client_gone(&mut self, cx: &mut Context<'_>) -> bool {
        // The buffer still contains the current request.
        while self.buffers().input.len() < 2 * MAX_HEAD_BYTES + MAX_BODY_BYTES {
            match self.poll_client(cx) {
                Poll::Ready(Ok(1..)) => {}
                Poll::Ready(_) => return true,
                Poll::Pending => return false,
            }
        }
        false
    }

    /// The output of `future`, or none if the client disconnects first.
    async fn unless_gone<T>(&mut self, mut future: LocalBoxFuture<'_, T>) -> Option<T> {
        std::future::poll_fn(|cx| match future.as_mut().poll(cx) {
            Poll::Ready(done) => Poll::Ready(Some(done)),
            Poll::Pending if self.is_client_gone(cx) => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        })
        .await
    }

    /// Waits until the input has `len` bytes; false if the client disconnects or takes too long.
    async fn has_input(&mut self, len: usize) -> bool {
        if self.buffers().input.len() >= len {
            return true;
        }
        self.set_timer(BODY_TIMEOUT);
        std::future::poll_fn(|cx| {
            while self.buffers().input.len() < len {
                match self.poll_client(cx) {
                    Poll::Ready(Ok(1..)) => {}
                    Poll::Ready(_) => return Poll::Ready(false),
                    Poll::Pending if self.is_timer_expired(cx) => return Poll::Ready(false),
                    Poll::Pending => return Poll::Pending,
                }
            }
            Poll::Ready(true)
        })
        .await
    }

    /// Answers the request whose head is the first `head_len` bytes of the input. The input is not consumed until it is
    /// certain that the fast path handles the request.
    async fn request(&mut self, head_len: usize) -> Flow {
        let started = std::time::Instant::now();
        let (worker, client) = (self.worker, self.client);
        let buffers = self.buffers();
        buffers.request.clear();
        let Some(head) = request::read(&buffers.input[..head_len], client, &mut buffers.request) else {
            return Flow::HandOver;
        };
        if head.body > MAX_BODY_BYTES || !self.has_input(head_len + head.body).await {
            return Flow::HandOver;
        }
        let Buffers { input, request, .. } = self.buffers();
        let text = |range: &std::ops::Range<usize>| std::str::from_utf8(&input[range.clone()]).ok();
        // Both are ASCII: the target was checked, and the host is only accepted if it is a valid name.
        let Some((target, host)) = text(&head.target).zip(text(&head.host).and_then(authority::normalize)) else {
            return Flow::HandOver;
        };
        // The hyper path answers challenges, before the app's rules apply.
        if worker.table.secrets().challenges().file(&host, &target[..head.path_len]).is_some() {
            return Flow::HandOver;
        }
        // The hyper path also answers requests for unknown hosts, and removes prefixes.
        let path = &target[..head.path_len];
        let Some((mut route, 0)) = worker.table.find_with_prefix(&host, path) else { return Flow::HandOver };
        let settings = route.app.settings().clone();
        let traffic = &settings.traffic;
        let retries = traffic.retry_unsafe || !traffic.retry_statuses.is_empty();
        if traffic.http2 || traffic.compress || retries || members::is_ticket(&worker.table, target) {
            return Flow::HandOver;
        }
        if let Some(access) = route.app.guard().as_ref().map(|guard| &guard.access) {
            let gate = Gate { table: &worker.table, host: &host, secure: client.secure };
            if access.www.is_some()
                || !pontoon_model::AddressRange::admit(&access.allow_from, client.address)
                || access.login.is_some()
                || !crate::proxy::request::paths::is_served(&access.paths, path)
                || (access.members && gate.rewrite(request, &route.app.name).is_none())
            {
                return Flow::HandOver;
            }
        }
        let meta = RequestMeta {
            head_bytes: head_len - head.method.name().len() - AROUND_TARGET,
            body_bytes: Some(head.body as u64),
        };
        // Refused requests are answered by the hyper path.
        if https::may_redirect(worker, traffic, client, &host) || rules::check(&meta, &settings, client, &host).is_err()
        {
            return Flow::HandOver;
        }
        let info = RequestInfo {
            client: client.address,
            method: head.method.name(),
            path: target,
            protocol: protocol(http::Version::HTTP_11, client),
        };
        let mut log = worker.log.begin(&info);
        if let Some(log) = &mut log {
            log.routed(&host, Some(&route.app.name));
            log.set_request_id(request_id(&head, input, request));
        }
        let session = || worker.cookies().read_lines(head.cookie.iter().map(|at| &input[at.clone()]), &route.app.name);
        let mut attempts = Attempts::new(traffic.affinity.then(session).flatten());
        request.extend_from_slice(&input[head_len..head_len + head.body]);
        let traits = RequestTraits {
            to_head: head.method == Method::Head,
            own_hsts: client.secure && traffic.hsts_seconds > 0,
            idempotent: head.method.is_idempotent(),
            close: head.close,
        };
        let counted = Some(worker.table.begin(&route));
        let mut completion = Completion { counted, log, serving: self.activity.serve() };
        self.activity.set_write_timeout(settings.idle());
        let context = RequestContext { worker, client, settings: &settings, host: &host };
        let mut carrier = Carrier { connection: self, traits: &traits };
        let mut delivered = pipeline::deliver(&mut carrier, &mut attempts, &context, &mut route).await;
        if matches!(delivered, Err(Stop::NeedsPeer)) {
            // Whatever was tried was not sent, or may be sent again.
            completion.forget();
            return Flow::HandOverWith(Box::new(attempts));
        }
        self.buffers().input.advance(head_len + head.body);
        if delivered.as_ref().is_ok_and(|delivered| delivered.response.answer.status == SWITCHING_PROTOCOLS) {
            delivered = Err(Stop::Page(Page::UnaskedUpgrade { host: host.clone() }));
        }
        match delivered {
            Ok(delivered) => {
                let servo = delivered.responder.servo();
                completion.answered(&context, &route, started, delivered.response.answer.status, Some(servo));
                let cookie = pipeline::session_cookie(&context, &attempts, &route, servo);
                self.relay(&context, delivered, &traits, cookie, &mut completion).await
            }
            Err(Stop::Page(page)) => {
                completion.refused(&context, &route, started, &page);
                self.page(page, &context, &traits, &mut completion).await
            }
            Err(Stop::ClientGone | Stop::NeedsPeer) => Flow::Close,
        }
    }
}

/// Never requested on this path, since upgrades go through hyper.
const SWITCHING_PROTOCOLS: u16 = StatusCode::SWITCHING_PROTOCOLS.as_u16();

/// Bytes of a request head besides method, target and headers: spaces, version, line ends.
const AROUND_TARGET: usize = " ".len() + " HTTP/1.1\r\n".len() + "\r\n".len();

/// The client's own id, or the generated one, which is the last header of the servo's request.
fn request_id<'b>(head: &Head, input: &'b [u8], request: &'b [u8]) -> &'b [u8] {
    const LEN: usize = 32;
    match &head.id {
        Some(at) => &input[at.clone()],
        None => request.strip_suffix(b"\r\n\r\n").map_or(&[], |lines| &lines[lines.len().saturating_sub(LEN)..]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::request::forward;

    fn size_of_output<A, F>(_: impl FnOnce(A) -> F) -> usize {
        size_of::<F>()
    }

    /// Each request allocates and copies its future. Box what few requests wait for, such as a new connection.
    #[test]
    fn the_future_of_a_request_is_small() {
        let fast = size_of_output(|connection: &'static mut Connection<'static, ClientSocket>| connection.request(0));
        let hyper = size_of_output(|(worker, client, request, serving)| {
            forward::answer(worker, client, request, serving, None)
        });
        assert!(fast <= 3_000 && hyper <= 5_000, "{fast} and {hyper} bytes");
    }
}
