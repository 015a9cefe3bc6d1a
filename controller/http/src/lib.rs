//! Serves one connection of the REST port, with HTTP/1.1 or HTTP/2.
//!
//! A crate of its own, so that hyper's generic code is compiled once and for speed, while the handlers are compiled for size.

mod batching;

use std::convert::Infallible;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
/// Counts a request as in flight until it is dropped, which must be when its response is ready.
pub use tokio_util::task::task_tracker::TaskTrackerToken as InFlight;

use self::batching::Yielding;

/// Concurrent requests per HTTP/2 connection; the client queues the others.
pub const MAX_STREAMS: u32 = 256;
/// Largest headers of an HTTP/2 request, in bytes. A token, a key and a path take a few hundred.
pub const MAX_HEADERS: u32 = 16 * 1024;
/// Read buffer of an HTTP/1.1 connection in bytes. Headers are limited to twice that, since it grows by doubling.
const MAX_READ_AHEAD: usize = 64 * 1024;
/// For a request's headers: a client that never completes them would hold its connection for ever.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval and timeout of HTTP/2 keep-alive pings: without them, a client whose machine is gone would hold its event
/// streams for ever.
const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// A TCP connection, with or without TLS.
pub trait Connection: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> Connection for T {}

pub type Answering = BoxFuture<'static, Result<Response, Infallible>>;

/// Answers a request.
pub type Answer = Box<dyn Fn(Request, InFlight) -> Answering + Send>;

/// Serves the connection until it is closed. At `stop` it takes no new requests, and completes those in flight.
pub fn serve(stream: Box<dyn Connection>, answer: Answer, stop: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(until_closed(stream, answer, stop))
}

async fn until_closed(stream: Box<dyn Connection>, answer: Answer, stop: CancellationToken) {
    let requests = TaskTracker::new();
    let counted = requests.clone();
    let service = service_fn(move |request: Request<Incoming>| answer(request.map(Body::new), counted.token()));
    let mut server = auto::Builder::new(TokioExecutor::new());
    server.http1().timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(MAX_READ_AHEAD);
    server
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(MAX_HEADERS);
    let mut served = std::pin::pin!(server.serve_connection_with_upgrades(TokioIo::new(stream), service));
    let mut yielding = Yielding::default();
    let mut polled = poll_fn(|cx| match yielding.should_yield(&requests, cx) {
        true => Poll::Pending,
        false => served.as_mut().poll(cx),
    });
    // Errors are ignored: usually the client has closed the connection.
    tokio::select! {
        biased;
        _ = &mut polled => return,
        () = stop.cancelled() => served.as_mut().graceful_shutdown(),
    }
    let _ = served.await;
}
