//! Serves the API over TCP, with HTTP/1.1 or HTTP/2.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use futures_util::{Stream, StreamExt};
use pontoon_http::{Answering, Connection, InFlight};
use pontoon_kit::CancellationToken;
use pontoon_kit::{Role, tls};
use pontoon_relay::{REST_PROTOCOL, REST_READY};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::TaskTracker;

use super::Rest;
use crate::rest_tls::Tls;

/// Pause after `accept` has failed, e.g. because there are too many open files, until some are closed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// For a client's TLS handshake, which takes a few round trips.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves `rest`, with TLS if there is a certificate, until `stop`. Returns when all in-flight requests have ended.
pub async fn serve(
    listener: TcpListener,
    rest: Rest,
    tls: Option<Arc<Tls>>,
    (connections, stop): (TaskTracker, CancellationToken),
) -> io::Result<()> {
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, from)) => {
                let acceptor = tls.as_ref().map(|tls| tls.acceptor());
                drop(connections.spawn(serve_client(stream, from.ip(), acceptor, rest.clone(), stop.clone())));
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(listener);
    connections.close();
    connections.wait().await;
    Ok(())
}

async fn serve_client(
    stream: TcpStream,
    from: IpAddr,
    acceptor: Option<TlsAcceptor>,
    rest: Rest,
    stop: CancellationToken,
) {
    // Responses are written as a whole, so Nagle's algorithm would only delay them.
    let _ = stream.set_nodelay(true);
    let is_local = from.is_loopback() || stream.local_addr().is_ok_and(|own| own.ip().to_canonical() == from);
    let sender = if is_local { Sender::OnThisMachine(from) } else { Sender::Client(from) };
    let Some(acceptor) = acceptor else { return connection(stream, sender, rest, stop).await };
    let handshake = tokio::select! {
        biased;
        () = stop.cancelled() => return,
        result = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)) => result,
    };
    match handshake {
        Ok(Ok(stream)) => connection(stream, sender, rest, stop).await,
        Ok(Err(error)) => tracing::debug!(%from, %error, "the TLS handshake with a client of the REST port failed"),
        Err(_) => tracing::debug!(%from, "a client of the REST port did not finish its TLS handshake"),
    }
}

/// Serves those connections of the gRPC port on which balancers pass on requests, and returns the others.
pub fn divert_balancers(
    incoming: impl Stream<Item = io::Result<tls::Stream>>,
    rest: Rest,
    (connections, stop): (TaskTracker, CancellationToken),
) -> impl Stream<Item = io::Result<tls::Stream>> {
    incoming.filter_map(move |accepted| {
        std::future::ready(match accepted {
            Ok(mut stream) if stream.speaks(REST_PROTOCOL) => {
                let (rest, stop) = (rest.clone(), stop.clone());
                let is_balancer = stream.caller().peer().is_some_and(|peer| peer.role == Role::Balancer);
                connections.spawn(async move {
                    let _ = pontoon_relay::keep_alive(stream.get_ref().get_ref().0);
                    if is_balancer
                        && !stop.is_cancelled()
                        && stream.write_u8(REST_READY).await.is_ok()
                        && stream.flush().await.is_ok()
                    {
                        connection(stream, Sender::Balancer, rest, stop).await;
                    }
                });
                None
            }
            other => Some(other),
        })
    })
}

#[derive(Clone, Copy)]
enum Sender {
    Client(IpAddr),
    OnThisMachine(IpAddr),
    /// It has proved that with its certificate, so its word on the client's address counts.
    Balancer,
}

impl Sender {
    fn client_of(self, request: &mut Request) -> IpAddr {
        match self {
            Self::Client(address) => address,
            Self::OnThisMachine(address) => {
                request.extensions_mut().insert(super::allowlist::OnThisMachine);
                address
            }
            Self::Balancer => {
                request.extensions_mut().insert(pontoon_dashboard::AtOwnAddress);
                // Such a client could not use the controllers' own addresses.
                request.headers_mut().remove(pontoon_api::CONTROLLERS_HEADER);
                let address =
                    request.headers().get("x-forwarded-for").and_then(|text| text.to_str().ok()?.parse().ok());
                address.unwrap_or(IpAddr::from([0, 0, 0, 0]))
            }
        }
    }
}

async fn connection(stream: impl Connection, sender: Sender, rest: Rest, stop: CancellationToken) {
    let answer = Box::new(move |mut request: Request, in_flight: InFlight| -> Answering {
        let (rest, from) = (rest.clone(), sender.client_of(&mut request));
        Box::pin(async move {
            let answer = rest.answer(request, from).await;
            drop(in_flight);
            Ok(answer)
        })
    });
    pontoon_http::serve(Box::new(stream), answer, stop).await;
}
