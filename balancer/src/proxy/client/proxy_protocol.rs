//! The PROXY protocol: a proxy in front of the balancer names the client at the beginning of each connection.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ppp::{HeaderResult, PartialResult, v1, v2};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time;

/// Longest accepted header: version 1 has at most 107 bytes, version 2 has 16, addresses and optional fields.
const MAX_HEADER_BYTES: usize = 1_024;
/// Wait before reading an incomplete header again. Senders write it in one piece, so this is rare.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProxiedClient {
    pub(crate) address: IpAddr,
    /// Whether the client connected to the proxy over TLS.
    pub(crate) secure: bool,
}

/// Reads the header off a connection from `peer` and returns the client.
pub(crate) async fn read_client(stream: &mut TcpStream, peer: SocketAddr) -> io::Result<ProxiedClient> {
    Ok(read(stream).await?.unwrap_or(ProxiedClient { address: peer.ip(), secure: false }))
}

/// None if the proxy itself is the client (health checks).
async fn read(stream: &mut TcpStream) -> io::Result<Option<ProxiedClient>> {
    let mut begin = [0; MAX_HEADER_BYTES];
    loop {
        let len = stream.peek(&mut begin).await?;
        if len == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let header = HeaderResult::parse(&begin[..len]);
        if header.is_incomplete() && len < MAX_HEADER_BYTES {
            time::sleep(RETRY_INTERVAL).await;
            continue;
        }
        let (taken, source) = parts(&header).ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, "the connection does not begin with a PROXY protocol header")
        })?;
        // All of it was peeked, so this returns at once.
        stream.read_exact(&mut begin[..taken]).await?;
        return Ok(source);
    }
}

/// The header's length and the client it names.
pub(crate) fn parts(header: &HeaderResult<'_>) -> Option<(usize, Option<ProxiedClient>)> {
    match header {
        HeaderResult::V1(Ok(header)) => {
            let source = match header.addresses {
                v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
                v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.into()),
                v1::Addresses::Unknown => None,
            };
            Some((header.header.len(), source.map(|address| ProxiedClient { address, secure: false })))
        }
        HeaderResult::V2(Ok(header)) => {
            let source = match header.addresses {
                v2::Addresses::IPv4(addresses) => Some(addresses.source_address.into()),
                v2::Addresses::IPv6(addresses) => Some(addresses.source_address.into()),
                v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
            };
            let source = source.filter(|_| header.command == v2::Command::Proxy);
            Some((header.len(), source.map(|address| ProxiedClient { address, secure: is_over_tls(header) })))
        }
        HeaderResult::V1(Err(_)) | HeaderResult::V2(Err(_)) => None,
    }
}

/// Reads the SSL field, whose first byte has a bit for this (PP2_CLIENT_SSL).
fn is_over_tls(header: &v2::Header<'_>) -> bool {
    const CLIENT_SSL: u8 = 1;
    let mut notes = header.tlvs().filter_map(Result::ok);
    notes.any(|note| {
        note.kind == u8::from(v2::Type::SSL) && note.value.first().is_some_and(|bits| bits & CLIENT_SSL != 0)
    })
}
