//! gRPC clients and servers over mTLS, with the same timeouts everywhere.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Router;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Status};

use tower::layer::util::{Identity, Stack};

use crate::guard::{self, GuardLayer};
use crate::pki::{Peer, Role};
use crate::tls::{self, Caller, Credentials, Secured};

/// Timeout of a TCP connect: several round trips around the world.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval of HTTP/2 keep-alive pings. Without them a broken connection looks like a silent peer.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// A connection is closed if a keep-alive ping is not answered for this long.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// A channel to the machine of `role` at `address`. It connects on first use and reconnects by itself, each time with the current
/// `credentials`. Requests have no timeout unless the caller sets one.
pub fn channel(address: SocketAddr, role: Role, credentials: &Credentials) -> Result<Channel, tonic::transport::Error> {
    let current = credentials.clone();
    channel_with(address, role, Some(credentials.clone()), move || current.client())
}

/// Like [`channel`], but without a client certificate: for a machine whose own has expired.
pub fn anonymous_channel(
    address: SocketAddr,
    role: Role,
    credentials: &Credentials,
) -> Result<Channel, tonic::transport::Error> {
    let current = credentials.clone();
    channel_with(address, role, Some(credentials.clone()), move || current.anonymous())
}

/// A channel that uses `config`. Its connections are registered with `credentials`, so that they end when the peer is revoked.
pub(crate) fn channel_with(
    address: SocketAddr,
    role: Role,
    credentials: Option<Credentials>,
    config: impl Fn() -> Arc<ClientConfig> + Clone + Send + Sync + 'static,
) -> Result<Channel, tonic::transport::Error> {
    let connector = tower::service_fn(move |_: Uri| connect(address, role, credentials.clone(), config()));
    Ok(Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(connector))
}

type Stream = TokioIo<Secured<tokio_rustls::client::TlsStream<TcpStream>>>;

async fn connect(
    address: SocketAddr,
    role: Role,
    credentials: Option<Credentials>,
    config: Arc<ClientConfig>,
) -> io::Result<Stream> {
    tls::connect(address, role, credentials.as_ref(), config).await.map(TokioIo::new)
}

/// The layers of a server.
pub type Guarded = Stack<GuardLayer, Identity>;

/// A server for connections of [`crate::tls::incoming`]. `table` determines who may call which method.
pub fn server(table: guard::Table) -> Server<Guarded> {
    Server::builder()
        .layer(GuardLayer(table))
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
}

/// Serves the connections of `incoming` until `stop`, and then until they have closed. Not generic, so that tonic's server is compiled
/// once, here.
pub fn serve(
    services: Router<Guarded>,
    incoming: BoxStream<'static, io::Result<tls::Stream>>,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    Box::pin(services.serve_with_incoming_shutdown(incoming, stop.cancelled_owned()))
}

/// The caller of `request`, who may have no certificate.
pub fn anybody<T>(request: &Request<T>) -> Option<&Caller> {
    request.extensions().get::<Caller>()
}

/// The caller of `request` from its certificate. Fails unless it has `role`.
pub fn caller<T>(request: &Request<T>, role: Role) -> Result<Peer, Status> {
    let caller = request.extensions().get::<Caller>().and_then(Caller::peer);
    let peer = caller.ok_or_else(|| Status::unauthenticated("no client certificate"))?;
    if peer.role == role {
        Ok(peer.clone())
    } else {
        Err(Status::permission_denied(format!("{peer} may not call methods that require the role {role}")))
    }
}
