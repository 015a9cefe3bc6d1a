//! Connections between balancers: mTLS with the cluster's certificates, then HTTP/2 with many concurrent requests.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Request, StatusCode, Uri, Version};
use http_body::Body;
use hyper::client::conn::http2;
use hyper::server;
use hyper_util::rt::TokioTimer;
pub(crate) use pontoon_kit::tls::Stream;
use pontoon_kit::{Credentials, Role, tls};
use pontoon_proto::network::{Callee, Way};
use pontoon_relay::Relays;
use tokio::time::timeout;

use super::Peer;
use super::hello::{self, Hello};

/// Flow-control window of a single request or response: with a round trip of 80 ms it carries 6 MB/s.
const STREAM_WINDOW: u32 = 512 * 1024;
/// Flow-control window of the whole connection. Practically unlimited, so that a slow reader holds back only its own
/// response.
const CONNECTION_WINDOW: u32 = i32::MAX as u32;
/// Concurrent requests per connection. One connection carries the requests of many users.
const MAX_STREAMS: u32 = 10_000;
/// Reset streams per connection. Users who disconnect cause many resets at once, which is no attack here.
const MAX_RESETS: usize = 10_000;
/// Largest head: the headers that users may send, with HTTP/2's overhead per line, and those that balancers add.
const MAX_HEAD_BYTES: u32 = 256 * 1024;
/// While a connection has requests, it is pinged this often and closed if no answer comes: nothing else reveals that a
/// site has vanished.
/// A little longer than between probes, so that their connection needs no pings.
const PING_INTERVAL: Duration = Duration::from_millis(1_100);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for connecting to a peer: TCP, TLS and the greeting take three round trips, over any distance.
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_secs(2);
/// A peer that does not answer a probe within this time counts as down.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// Header for everything that balancers tell each other about a request; removed from users' requests. A single name,
/// so that none can be forgotten when it is removed.
pub(crate) const HOP: http::HeaderName = http::HeaderName::from_static("x-pontoon-hop");
/// Value of [`HOP`] in probes and their responses.
pub(crate) const PROBE_VALUE: &str = "probe";

/// Opens a connection for requests to a peer, through a relay if necessary; times out after [`DIAL_TIMEOUT`].
pub(crate) async fn dial(peer: &Peer, relays: &Relays) -> io::Result<(Stream, Way)> {
    let dialling = async {
        let (mut stream, way) = relays.dial(&Callee::Balancer(peer.name.clone()), peer.address(), None).await?;
        hello::greet(&mut stream, Hello::Ask).await?;
        Ok((stream, way))
    };
    timeout(DIAL_TIMEOUT, dialling).await?
}

/// Like [`dial`], without a relay and with any greeting. Also returns the number of the peer's workers.
pub(crate) async fn dial_directly(peer: &Peer, hello: Hello, credentials: &Credentials) -> io::Result<(Stream, u16)> {
    let address = peer.address().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let dialling = async {
        let mut stream = tls::dial(address, Role::Balancer, peer.name.as_str(), credentials).await?;
        let workers = hello::greet(&mut stream, hello).await?;
        Ok((stream, workers))
    };
    timeout(DIAL_TIMEOUT, dialling).await?
}

/// HTTP/2 client settings for peer links.
pub(crate) fn client_builder<E: Clone>(executor: E) -> http2::Builder<E> {
    let mut builder = http2::Builder::new(executor);
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(MAX_HEAD_BYTES)
        .max_concurrent_reset_streams(MAX_RESETS)
        .max_local_error_reset_streams(None)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}

/// HTTP/2 server settings for peer links.
pub(crate) fn server_builder<E: Clone>(executor: E) -> server::conn::http2::Builder<E> {
    let mut builder = server::conn::http2::Builder::new(executor);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_RESETS)
        .max_local_error_reset_streams(None)
        .max_header_list_size(MAX_HEAD_BYTES)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        // For forwarding upgrades (RFC 8441).
        .enable_connect_protocol();
    builder
}

/// Checks whether the other side responds; returns how long that took.
pub(crate) async fn probe<B>(sender: &mut http2::SendRequest<B>, empty: B) -> io::Result<Duration>
where
    B: Body<Data = Bytes> + 'static,
{
    let mut request = Request::new(empty);
    *request.method_mut() = Method::OPTIONS;
    *request.version_mut() = Version::HTTP_2;
    *request.uri_mut() = Uri::from_static("http://pontoon/");
    request.headers_mut().insert(HOP, http::HeaderValue::from_static(PROBE_VALUE));
    let started = Instant::now();
    let answer = timeout(PROBE_TIMEOUT, sender.send_request(request)).await.map_err(|_| io::ErrorKind::TimedOut)?;
    let answer = answer.map_err(io::Error::other)?;
    let is_balancer = answer.headers().get(HOP).is_some_and(|value| value == PROBE_VALUE);
    if answer.status() != StatusCode::NO_CONTENT || !is_balancer {
        return Err(io::Error::other("it responds, but not like a balancer"));
    }
    Ok(started.elapsed())
}
