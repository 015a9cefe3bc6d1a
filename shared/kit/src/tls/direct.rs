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
use super::detour::direct_or_detour;
use crate::pki::{Peer, Role};

/// A TLS connection between two machines, whichever of them opened it.
pub type Stream = Secured<TlsStream<TcpStream>>;

/// Connects to the machine `id` of `role`, and fails if another machine answers. The caller must set a timeout. The peer may
/// still refuse this machine's certificate: that is only certain when it has sent something.
pub async fn dial(address: SocketAddr, role: Role, id: &str, credentials: &Credentials) -> io::Result<Stream> {
    handshake(TcpStream::connect(address).await?, role, None, credentials).await?.of(id)
}

/// Like [`dial`], for a `protocol` that the peer may offer beside gRPC (see [`super::incoming_with`]). `None` if it does not.
pub async fn dial_with(
    protocol: &[u8],
    address: SocketAddr,
    role: Role,
    id: &str,
    credentials: &Credentials,
) -> io::Result<Option<Stream>> {
    let stream = handshake(TcpStream::connect(address).await?, role, Some(protocol), credentials).await?.of(id)?;
    Ok(stream.speaks(protocol).then_some(stream))
}

/// The client's handshake with any machine of `role`. It asks for `protocol` first, and then for gRPC.
pub async fn handshake(
    stream: TcpStream,
    role: Role,
    protocol: Option<&[u8]>,
    credentials: &Credentials,
) -> io::Result<Stream> {
    let mut config = credentials.client();
    if let Some(protocol) = protocol {
        Arc::make_mut(&mut config).alpn_protocols.insert(0, protocol.to_vec());
    }
    Ok(secure(stream, role, Some(credentials), config).await?.map(TlsStream::from))
}

impl Stream {
    /// Fails unless the machine at the other end is called `id`: machines in different sites may have the same address.
    pub fn of(self, id: &str) -> io::Result<Self> {
        match self.caller().peer() {
            Some(peer) if peer.id == id => Ok(self),
            other => Err(refused(format!("expected {id}, but {} answered", name_of(other)))),
        }
    }

    /// Whether both sides have agreed on `protocol`.
    pub fn speaks(&self, protocol: &[u8]) -> bool {
        self.get_ref().get_ref().1.alpn_protocol() == Some(protocol)
    }

    pub fn socket(&self) -> &TcpStream {
        self.get_ref().get_ref().0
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
pub async fn accept(stream: TcpStream, role: Role, credentials: &Credentials) -> io::Result<Stream> {
    let stream = TlsAcceptor::from(credentials.server()).accept(stream).await?;
    let caller = Caller::of(stream.get_ref().1.peer_certificates()).map_err(io::Error::other)?;
    match caller.peer() {
        Some(peer) if peer.role == role => Ok(Secured::new(stream.into(), caller, Some(credentials))),
        other => Err(refused(format!("only machines of the role {role} may connect here, not {}", name_of(other)))),
    }
}

/// Connects to a machine of `role`, using `config`; to a controller also over the detour of `credentials`.
pub(crate) async fn connect(
    address: SocketAddr,
    role: Role,
    credentials: Option<&Credentials>,
    config: Arc<ClientConfig>,
) -> io::Result<Secured<client::TlsStream<TcpStream>>> {
    let direct = async { secure(TcpStream::connect(address).await?, role, credentials, config.clone()).await };
    let detour = credentials.filter(|_| role == Role::Controller).and_then(Credentials::detour);
    let Some((head_start, detour)) = detour.and_then(|detour| Some((detour.head_start(address)?, detour))) else {
        return direct.await;
    };
    let detour = async {
        let (stream, is_obsolete) = detour.open(address).await?;
        Ok(secure(stream, role, credentials, config.clone()).await?.until(is_obsolete))
    };
    direct_or_detour(direct, head_start, detour).await
}

/// The client's handshake. The connection is registered with `credentials`, so that it ends when the peer is revoked.
async fn secure(
    stream: TcpStream,
    role: Role,
    credentials: Option<&Credentials>,
    config: Arc<ClientConfig>,
) -> io::Result<Secured<client::TlsStream<TcpStream>>> {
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
