//! TLS connections between machines that are not managed by gRPC.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream, client};

use super::connection::{Caller, Secured};
use super::credentials::Credentials;
use crate::pki::{Peer, Role};

/// Connects to the machine `id` of `role`, and fails if another machine answers. The caller must set a timeout. The peer may
/// still refuse this machine's certificate: that is only certain when it has sent something.
pub async fn dial(
    address: SocketAddr,
    role: Role,
    id: &str,
    credentials: &Credentials,
) -> io::Result<Secured<TlsStream<TcpStream>>> {
    expect(connect(address, role, Some(credentials), credentials.client()).await?, role, id)
}

/// Like [`dial`], for a `protocol` that the peer may offer beside gRPC (see [`super::incoming_with`]). `None` if it does not.
pub async fn dial_with(
    protocol: &[u8],
    address: SocketAddr,
    role: Role,
    id: &str,
    credentials: &Credentials,
) -> io::Result<Option<Secured<TlsStream<TcpStream>>>> {
    let mut config = ClientConfig::clone(&credentials.client());
    config.alpn_protocols.insert(0, protocol.to_vec());
    let stream = expect(connect(address, role, Some(credentials), Arc::new(config)).await?, role, id)?;
    Ok((stream.get_ref().get_ref().1.alpn_protocol() == Some(protocol)).then_some(stream))
}

fn expect(
    stream: Secured<client::TlsStream<TcpStream>>,
    role: Role,
    id: &str,
) -> io::Result<Secured<TlsStream<TcpStream>>> {
    match stream.caller().peer() {
        Some(peer) if peer.role == role && peer.id == id => Ok(stream.map(TlsStream::from)),
        other => Err(refused(format!("expected {role} {id}, but {} answered", name_of(other)))),
    }
}

/// The result of [`meet`].
#[derive(Debug)]
pub enum Met {
    /// The machine accepts this one's certificate.
    Taken,
    /// The machine is there, but closes the connection with this error.
    Refused(io::Error),
}

/// Checks whether a machine of `role` is at `address` and accepts this one's certificate. Fails if no such machine answers. It
/// reads before it writes, so that the alert of a refusal is not lost. Therefore the server must send first, as in HTTP/2. The
/// caller must set a timeout.
pub async fn meet(address: SocketAddr, role: Role, credentials: &Credentials) -> io::Result<Met> {
    let mut stream = connect(address, role, Some(credentials), credentials.client()).await?;
    Ok(match stream.read_u8().await {
        Ok(_) => Met::Taken,
        Err(error) => Met::Refused(error),
    })
}

/// Accepts a connection of a machine of `role`, and fails for all others. The caller must set a timeout.
pub async fn accept(
    stream: TcpStream,
    role: Role,
    credentials: &Credentials,
) -> io::Result<Secured<TlsStream<TcpStream>>> {
    let stream = TlsAcceptor::from(credentials.server()).accept(stream).await?;
    let caller = Caller::of(stream.get_ref().1.peer_certificates()).map_err(io::Error::other)?;
    match caller.peer() {
        Some(peer) if peer.role == role => Ok(Secured::new(stream.into(), caller, Some(credentials))),
        other => Err(refused(format!("only machines of the role {role} may connect here, not {}", name_of(other)))),
    }
}

/// Connects to a machine of `role`, using `config`. The connection is registered with `credentials`, so that it ends when the
/// peer is revoked.
pub(crate) async fn connect(
    address: SocketAddr,
    role: Role,
    credentials: Option<&Credentials>,
    config: Arc<ClientConfig>,
) -> io::Result<Secured<client::TlsStream<TcpStream>>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let name = ServerName::try_from(role.domain()).map_err(io::Error::other)?;
    let stream = TlsConnector::from(config).connect(name, stream).await?;
    let server = Caller::of(stream.get_ref().1.peer_certificates()).map_err(io::Error::other)?;
    Ok(Secured::new(stream, server, credentials))
}

fn name_of(peer: Option<&Peer>) -> String {
    peer.map_or_else(|| "a machine without a certificate".to_owned(), ToString::to_string)
}

fn refused(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}
