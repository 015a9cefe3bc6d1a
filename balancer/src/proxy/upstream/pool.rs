//! Pool of connections to servos. Each worker has its own, so that nothing is shared between threads.

use std::cell::RefCell;
use std::collections::HashMap;
use std::mem::MaybeUninit;
use std::rc::Rc;
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioIo, TokioTimer};
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::time::{self, Instant};

use crate::hosts::Hosts;
use crate::proxy::client::connection_limit;
use crate::proxy::client::local::LocalExecutor;
use crate::proxy::client::request_body::RequestBody;
use crate::proxy::upstream::ending::Ending;
use crate::proxy::upstream::with_ending::WithEnding;
use crate::table::{Servo, ServoKey};

/// Idle connections are closed after this. A retried request on a dead connection costs time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Shorter limit for requests that must not be sent twice. Servers close idle connections after a second or more; if
/// that happened while the request was on its way, the client would get a 502.
const IDLE_TIMEOUT_FOR_ONCE: Duration = Duration::from_millis(500);
/// Some servers close a connection after their response without announcing it. So a request that must not be sent twice
/// only gets a connection that has already carried this many responses, or that stayed open this long after the last.
const PROVEN_RESPONSES: u32 = 2;
const PROVEN_IDLE: Duration = Duration::from_millis(5);
/// Idle connections kept per servo and worker; larger bursts open new ones.
const MAX_IDLE_CONNECTIONS: usize = 512;
/// Read buffer per connection, and so the largest piece in which responses are passed on.
const BUFFER_BYTES: usize = 256 * 1024;
/// Headers per response.
pub(crate) const MAX_HEADERS: usize = 256;
/// A servo that sends this much without completing a response head is broken. One buffer is enough for the head; a
/// second one allows for informational responses (1xx), one a second for hours. Otherwise a servo that sends them
/// endlessly would keep a core busy until the response times out.
const MAX_BEFORE_RESPONSE: u32 = 2 * BUFFER_BYTES as u32;
/// Flow-control window of an HTTP/2 response: with a round trip of 1 ms inside a site it carries 250 MB/s.
const WINDOW_BYTES: u32 = 256 * 1024;
/// A connection that does not become ready for the next request within this time (the servo is still reading the last
/// one) is closed.
const READY_TIMEOUT: Duration = Duration::from_secs(1);
/// HTTP/2 pings: nothing else reveals that a host has vanished.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    /// Concurrent requests, without TLS ("prior knowledge"): what gRPC needs.
    Http2,
}

pub(crate) enum Sender {
    Http1(Http1),
    Http2(http2::SendRequest<RequestBody>),
}

impl Sender {
    /// Sends a request; returns it in the error if nothing of it was sent.
    #[expect(clippy::result_large_err, reason = "hyper's error, which holds the request")]
    pub(crate) async fn send(
        &mut self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, TrySendError<Request<RequestBody>>> {
        match self {
            Self::Http1(http1) => {
                http1.ending.await_answer(MAX_BEFORE_RESPONSE);
                let sent = http1.sender.try_send_request(request).await;
                http1.ending.answered();
                sent
            }
            Self::Http2(sender) => sender.try_send_request(request).await,
        }
    }

    /// Reports how the connection ended, once it has.
    pub(crate) fn ending(&self) -> Ending {
        match self {
            Self::Http1(http1) => http1.ending.clone(),
            // Its end is noticed at once, because hyper always reads from it.
            Self::Http2(_) => Ending::default(),
        }
    }
}

/// A hyper connection that carries one request at a time.
pub(crate) struct Http1 {
    sender: http1::SendRequest<RequestBody>,
    ending: Ending,
}

/// Not by address alone, which a servo in another site may have too. Keys come from the cluster, so the hash need not resist
/// chosen ones.
type ByServo<T> = RefCell<HashMap<ServoKey, T, foldhash::fast::RandomState>>;

/// Idle connections by servo, the most recently used last.
struct IdleConnections<T>(ByServo<Vec<Idle<T>>>);

struct Idle<T> {
    connection: T,
    since: Instant,
}

impl<T> Default for IdleConnections<T> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<T> IdleConnections<T> {
    /// Takes the most recently used one. `once`: for a request that must not be sent twice.
    fn take(&self, servo: ServoKey, once: bool, is_ready: impl Fn(&T) -> bool) -> Option<T> {
        let mut all = self.0.borrow_mut();
        let connections = all.get_mut(&servo)?;
        let longest = if once { IDLE_TIMEOUT_FOR_ONCE } else { IDLE_TIMEOUT };
        while let Some(newest) = connections.last() {
            if newest.since.elapsed() > longest {
                return None;
            }
            let connection = connections.pop().map(|idle| idle.connection);
            if let Some(connection) = connection.filter(&is_ready) {
                return Some(connection);
            }
        }
        None
    }

    fn put(&self, servo: ServoKey, connection: T) {
        let mut all = self.0.borrow_mut();
        let connections = all.entry(servo).or_default();
        if connections.len() < MAX_IDLE_CONNECTIONS {
            connections.push(Idle { connection, since: Instant::now() });
        }
    }

    fn forget(&self, servo: ServoKey) {
        self.0.borrow_mut().remove(&servo);
    }

    fn sweep(&self, is_open: impl Fn(&T) -> bool) {
        self.0.borrow_mut().retain(|_, connections| {
            connections.retain(|idle| idle.since.elapsed() <= IDLE_TIMEOUT && is_open(&idle.connection));
            !connections.is_empty()
        });
    }
}

#[derive(Default)]
pub(crate) struct Pool {
    idle: IdleConnections<Http1>,
    /// Connections of the fast path ([`crate::proxy::fast`]).
    raw: IdleConnections<RawConnection>,
    /// HTTP/2 connections, each used by many requests at the same time.
    shared: ByServo<Shared>,
}

struct Shared {
    sender: http2::SendRequest<RequestBody>,
    /// When a request last used it.
    used_at: Instant,
}

impl Pool {
    /// An open connection to `servo`, the most recently used of the idle ones. `once`: for a request that must not be
    /// sent twice.
    pub(crate) fn take(&self, servo: ServoKey, protocol: Protocol, once: bool) -> Option<Sender> {
        if protocol == Protocol::Http2 {
            let mut all = self.shared.borrow_mut();
            let shared = all.get_mut(&servo).filter(|shared| !shared.sender.is_closed())?;
            shared.used_at = Instant::now();
            return Some(Sender::Http2(shared.sender.clone()));
        }
        self.idle.take(servo, once, |http1| http1.sender.is_ready()).map(Sender::Http1)
    }

    /// The same for the fast path.
    pub(crate) fn take_raw(&self, servo: ServoKey, once: bool) -> Option<RawConnection> {
        if !once {
            return self.raw.take(servo, once, |raw| is_open(&raw.stream));
        }
        // If the servo's close has already arrived unnoticed, a request that must not be sent twice would be lost.
        let raw = self.raw.take(servo, once, |raw| is_open_now(&raw.stream))?;
        if raw.answers >= PROVEN_RESPONSES || raw.answered_at.elapsed() >= PROVEN_IDLE {
            return Some(raw);
        }
        // Good enough for a request that may be sent twice.
        self.raw.put(servo, raw);
        None
    }

    /// Keeps a connection whose response was read to its end.
    pub(crate) fn put_raw(&self, servo: ServoKey, mut raw: RawConnection) {
        if is_open(&raw.stream) {
            raw.answers += 1;
            raw.answered_at = Instant::now();
            self.raw.put(servo, raw);
        }
    }

    /// Drops all idle connections to `servo`: one was dead, so the others are too.
    pub(crate) fn forget(&self, servo: ServoKey) {
        self.idle.forget(servo);
        self.raw.forget(servo);
        self.shared.borrow_mut().remove(&servo);
    }

    /// Opens a connection. If this machine has no resources left, closes the idle ones and tries again.
    async fn dial(&self, hosts: &Hosts, servo: &Servo) -> Result<TcpStream, ConnectError> {
        match hosts.connect(servo).await {
            Err(error) if connection_limit::is_local_fault(&error) => {
                self.idle.0.borrow_mut().clear();
                self.raw.0.borrow_mut().clear();
                Ok(hosts.connect(servo).await?)
            }
            dialled => Ok(dialled?),
        }
    }

    /// Closes connections that were idle for too long. An HTTP/2 connection that is dropped here ends with its last
    /// request.
    pub(crate) fn sweep(&self) {
        self.idle.sweep(|http1| !http1.sender.is_closed());
        self.raw.sweep(|raw| is_open(&raw.stream));
        let used = |shared: &Shared| shared.used_at.elapsed() <= IDLE_TIMEOUT && !shared.sender.is_closed();
        self.shared.borrow_mut().retain(|_, shared| used(shared));
    }

    pub(crate) async fn connect(
        &self,
        hosts: &Hosts,
        servo: &Servo,
        protocol: Protocol,
    ) -> Result<Sender, ConnectError> {
        let (ending, id) = (Ending::default(), servo.id);
        let stream = TokioIo::new(WithEnding::new(self.dial(hosts, servo).await?, ending.clone()));
        let ended = move |result: Result<(), hyper::Error>| {
            if let Err(error) = result {
                // The request's sender gets the error too; this is only for debugging.
                tracing::debug!(servo = %id, %error, "connection to a servo closed");
            }
        };
        if protocol == Protocol::Http1 {
            let (sender, connection) = http1_builder().handshake(stream).await?;
            tokio::task::spawn_local(async move { ended(connection.with_upgrades().await) });
            return Ok(Sender::Http1(Http1 { sender, ending }));
        }
        let (sender, connection) = http2::Builder::new(LocalExecutor)
            .timer(TokioTimer::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(4 * WINDOW_BYTES)
            .keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .handshake(stream)
            .await?;
        tokio::task::spawn_local(async move { ended(connection.await) });
        let shared = Shared { sender: sender.clone(), used_at: Instant::now() };
        self.shared.borrow_mut().insert(servo.key(), shared);
        Ok(Sender::Http2(sender))
    }

    /// Opens a connection for the fast path.
    pub(crate) async fn connect_raw(&self, hosts: &Hosts, servo: &Servo) -> Result<RawConnection, ConnectError> {
        Ok(RawConnection { stream: self.dial(hosts, servo).await?, answers: 0, answered_at: Instant::now() })
    }
}

/// A connection of the fast path.
pub(crate) struct RawConnection {
    pub(crate) stream: TcpStream,
    answers: u32,
    /// When the last response ended.
    answered_at: Instant,
}

/// Accepts the same responses as [`crate::proxy::fast`].
fn http1_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .max_buf_size(BUFFER_BYTES)
        .max_headers(MAX_HEADERS)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true);
    builder
}

/// Whether an idle connection is open and the servo has sent nothing on it. Asks the kernel only if data has arrived.
fn is_open(stream: &TcpStream) -> bool {
    let nothing = stream.try_read(&mut [0]);
    nothing.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

/// The same, but always asks the kernel.
fn is_open_now(stream: &TcpStream) -> bool {
    let nothing = SockRef::from(stream).recv(&mut [MaybeUninit::uninit()]);
    nothing.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

/// Returns a connection whose response was read to its end to the pool.
pub(crate) fn give_back(pool: &Rc<Pool>, servo: ServoKey, sender: Sender) {
    // HTTP/2 connections stay in the pool while they are used.
    let Sender::Http1(mut http1) = sender else { return };
    if http1.sender.is_ready() {
        pool.idle.put(servo, http1);
    } else if !http1.sender.is_closed() {
        // The connection's own task has not noticed the end of the response yet.
        let pool = pool.clone();
        tokio::task::spawn_local(async move {
            if let Ok(Ok(())) = time::timeout(READY_TIMEOUT, http1.sender.ready()).await {
                pool.idle.put(servo, http1);
            }
        });
    }
}

/// Why there is no connection. Nothing was sent.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("{0}")]
    Refused(#[from] std::io::Error),
    #[error("{0}")]
    Handshake(#[from] hyper::Error),
}

impl ConnectError {
    /// Whether this machine is the cause and not the servo.
    pub(crate) fn is_local_fault(&self) -> bool {
        matches!(self, Self::Refused(error) if connection_limit::is_local_fault(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::upstream::ending::fault_if_refused;
    use crate::table::Failure as Fault;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    async fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let ours = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (ours, listener.accept().await.unwrap().0)
    }

    async fn end(stream: &mut TcpStream) {
        let read = stream.read(&mut [0]).await;
        assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
    }

    #[tokio::test]
    async fn a_servo_that_was_dead_before_the_request_did_not_die_of_it() {
        let (mut ours, servo) = pair().await;
        drop(servo);
        ours.write_all(b"GET").await.unwrap();
        end(&mut ours).await;
        assert_eq!(fault_if_refused(&ours), Fault::Unreached);
        // It was alive but had not read the request either.
        let (mut ours, servo) = pair().await;
        ours.write_all(b"GET").await.unwrap();
        servo.readable().await.unwrap();
        drop(servo);
        end(&mut ours).await;
        assert_eq!(fault_if_refused(&ours), Fault::Unreached);
    }

    #[tokio::test]
    async fn a_servo_that_has_read_the_request_may_have_died_of_it() {
        let (ours, mut servo) = pair().await;
        let ending = Ending::default();
        let mut ours = WithEnding::new(ours, ending.clone());
        ours.write_all(b"GET").await.unwrap();
        servo.read_exact(&mut [0; 3]).await.unwrap();
        drop(servo);
        assert_eq!(ours.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(ending.fault_if_refused(), Fault::Broken);
        // The next request did not kill it.
        let _ = ours.write_all(b"GET").await;
        let _ = ours.read(&mut [0]).await;
        assert_eq!(ending.fault_if_refused(), Fault::Unreached);
    }
}
