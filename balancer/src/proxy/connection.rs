//! Serves a client connection: PROXY protocol, TLS, and detection of the HTTP version.

use std::cell::Cell;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use bytes::BytesMut;
use http::header::{CONNECTION, HeaderValue};
use http::{Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::TcpStream;

use crate::access_log::RequestInfo;
use crate::config::Http1;
use crate::proxy::client::activity::{Activity, ClientStream};
use crate::proxy::client::connection_limit::ConnectionPermit;
use crate::proxy::client::proxy_protocol::{self, ProxiedClient};
use crate::proxy::client::shutdown::{drive, unless_shut_down};
use crate::proxy::client::write_timeout::ClientSocket;
use crate::proxy::client::{Client, PREFACE};
use crate::proxy::fast::{self, HandOver};
use crate::proxy::hop;
use crate::proxy::request::context::protocol;
use crate::proxy::request::forward;
use crate::proxy::request::response_body::ResponseBody;
use crate::proxy::worker::Worker;
use crate::secrets::ACME_TLS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Plain,
    Tls,
    /// From another balancer.
    Peer,
}

/// Serves a connection until it ends or its worker ends it. `permit` is held until then.
pub(crate) async fn serve(
    worker: Rc<Worker>,
    mut stream: TcpStream,
    peer: SocketAddr,
    kind: Kind,
    permit: Option<ConnectionPermit>,
) {
    let _permit = permit;
    let activity = Activity::new();
    worker.register(&activity);
    let secure = match kind {
        Kind::Peer => return Box::pin(hop::serve::connection(&worker, stream, Some(peer), &activity)).await,
        Kind::Plain => false,
        Kind::Tls => true,
    };
    let served = async {
        let mut from = ProxiedClient { address: peer.ip(), secure: false };
        if worker.expects_proxy_header && worker.trusted.sends_proxy_header(peer.ip()) {
            let announced = Box::pin(proxy_protocol::read_client(&mut stream, peer));
            match unless_shut_down(&activity, announced).await.transpose()? {
                Some(client) => from = client,
                None => return Ok(()),
            }
        }
        from.secure |= secure;
        let stream = ClientSocket::new(stream, activity.clone());
        match secure {
            false => detect_http(&worker, stream, client(&worker, from), &activity).await,
            // Boxed, so that TLS does not enlarge the future of every connection.
            true => Box::pin(serve_tls(&worker, stream, from, &activity)).await,
        }
    };
    if let Err(error) = served.await {
        tracing::debug!(%peer, %error, "client connection closed before its first request");
    }
    worker.unregister(&activity);
}

async fn serve_tls(
    worker: &Rc<Worker>,
    stream: ClientSocket,
    from: ProxiedClient,
    activity: &Arc<Activity>,
) -> io::Result<()> {
    let accepted = Box::pin(worker.tls.accept(stream));
    let Some(stream) = unless_shut_down(activity, accepted).await.transpose()? else { return Ok(()) };
    let stream = Box::new(stream);
    let protocol = stream.get_ref().1.alpn_protocol();
    if protocol == Some(ACME_TLS) {
        // The certificate authority only wanted the handshake (RFC 8737, 3).
        return Ok(());
    }
    let client = client(worker, from);
    if protocol == Some(b"h2") {
        let handed_over = HandOver { stream, prefix: BytesMut::new(), http2: true, attempts: None };
        serve_with_hyper(worker, handed_over, client, activity).await;
        return Ok(());
    }
    detect_http(worker, stream, client, activity).await
}

fn client(worker: &Worker, from: ProxiedClient) -> Rc<Client> {
    let client = Client::new(from.address, from.secure);
    Rc::new(if worker.trusted.contains(from.address) { client.behind_proxy() } else { client })
}

/// Serves a connection that may begin with HTTP/1.1 or, without TLS, with HTTP/2.
async fn detect_http<S: fast::Stream>(
    worker: &Rc<Worker>,
    mut stream: S,
    client: Rc<Client>,
    activity: &Arc<Activity>,
) -> io::Result<()> {
    let handed_over = match worker.http1_transport {
        // Behind a trusted proxy each request may come from another client, which only the hyper path supports.
        Http1::Fast if !client.behind_proxy => fast::serve(worker, stream, &client, activity).await,
        _ => {
            let mut prefix = BytesMut::new();
            let speaks = speaks_http2(&mut stream, &mut prefix);
            let Some(http2) = unless_shut_down(activity, Box::pin(speaks)).await.transpose()? else { return Ok(()) };
            Some(HandOver { stream, prefix, http2, attempts: None })
        }
    };
    if let Some(mut handed_over) = handed_over {
        handed_over.http2 &= !client.secure;
        // Boxed, because it is much larger than the future of a connection on the fast path.
        Box::pin(serve_with_hyper(worker, handed_over, client, activity)).await;
    }
    Ok(())
}

/// Whether the client begins with the HTTP/2 preface. What was read is appended to `prefix`.
async fn speaks_http2(stream: &mut (impl AsyncRead + Unpin), prefix: &mut BytesMut) -> io::Result<bool> {
    while prefix.len() < PREFACE.len() && PREFACE.starts_with(prefix) {
        if stream.read_buf(prefix).await? == 0 {
            return Ok(false);
        }
    }
    Ok(prefix.starts_with(PREFACE))
}

async fn serve_with_hyper<S: fast::Stream>(
    worker: &Rc<Worker>,
    HandOver { stream, prefix, http2, attempts }: HandOver<S>,
    client: Rc<Client>,
    activity: &Arc<Activity>,
) {
    activity.begin(http2);
    let who = client.clone();
    let service = service_fn({
        let (worker, activity, attempts) = (worker.clone(), activity.clone(), Cell::new(attempts));
        move |request: Request<Incoming>| {
            let (worker, client, serving) = (worker.clone(), client.clone(), activity.serve());
            // Only for the first request.
            let attempts = attempts.take();
            async move {
                let mut answer: Response<ResponseBody> =
                    forward::answer(&worker, &client, request, serving, attempts).await;
                // The client must reconnect, which leads it to the process that has taken over.
                if worker.is_shutting_down() && !http2 && answer.status() != StatusCode::SWITCHING_PROTOCOLS {
                    answer.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, Infallible>(answer)
            }
        }
    });
    let stream = TokioIo::new(ClientStream::new(prefix, stream, activity.clone()));
    // Clients disconnect and send garbage all the time.
    let ended = |ended: hyper::Result<()>| {
        if let Err(error) = ended {
            tracing::debug!(client = %who.address, %error, "client connection closed");
            if error.is_parse() {
                log_unreadable(worker, &who, &error);
            }
        }
    };
    if http2 {
        let connection = pin!(worker.http2.serve_connection(stream, service));
        return ended(drive(connection, activity, |connection| connection.graceful_shutdown()).await);
    }
    let connection = pin!(worker.http1.serve_connection(stream, service).with_upgrades());
    ended(drive(connection, activity, |connection| connection.graceful_shutdown()).await);
}

/// Logs a request that hyper could not parse and answered itself, so that the access log shows the client's error.
fn log_unreadable(worker: &Worker, client: &Client, error: &hyper::Error) {
    let protocol = protocol(Version::HTTP_11, client);
    let info = RequestInfo { client: client.address, method: "-", path: "-", protocol };
    if let Some(mut log) = worker.log.begin(&info) {
        let too_large = error.is_parse_too_large();
        let status = if too_large { StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE } else { StatusCode::BAD_REQUEST };
        log.answered(status.as_u16(), None);
    }
}
