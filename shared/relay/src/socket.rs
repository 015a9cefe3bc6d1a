//! The TCP connections of relays and tunnels: how they begin, how they are joined, and how their death is noticed.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pontoon_proto::network::Ticket;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// Precedes a ticket. A controller tells such a connection from TLS by its first byte.
const MAGIC: [u8; 8] = *b"PONTOONR";
/// Two of the largest TLS records.
const BUFFER_BYTES: usize = 32 * 1024;
/// An idle connection is probed after 5 s, which keeps the mapping of a NAT router, and is given up 8 s later.
const KEEP_ALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(5)).with_interval(Duration::from_secs(2)).with_retries(4);

/// Opens the connection to `relay` that `ticket` admits.
pub(crate) async fn redeem(relay: SocketAddr, ticket: Ticket) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect(relay).await?;
    keep_alive(&stream)?;
    stream.write_all(&[&MAGIC[..], &ticket.0].concat()).await?;
    Ok(stream)
}

pub(crate) async fn read_ticket(stream: &mut TcpStream) -> io::Result<Ticket> {
    let (mut magic, mut ticket) = ([0; MAGIC.len()], Ticket([0; 16]));
    stream.read_exact(&mut magic).await?;
    if magic != MAGIC {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "it begins with neither TLS nor a ticket"));
    }
    stream.read_exact(&mut ticket.0).await?;
    keep_alive(stream)?;
    Ok(ticket)
}

/// Prepares a socket that crosses sites and has no pings of its own.
pub fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&KEEP_ALIVE)
}

/// Makes closing the socket a reset, which cannot be mistaken for the end of a response.
pub fn reset(stream: &TcpStream) {
    // It fails only if the connection is gone already.
    let _ = SockRef::from(stream).set_linger(Some(Duration::ZERO));
}

/// Copies bytes both ways until both directions have ended. After an error the caller should [`reset`] both sockets.
///
/// Unlike `copy_bidirectional`, it goes on reading from a side that takes no more: a server may answer and close before it has
/// read the whole request.
pub async fn splice(
    one: impl AsyncRead + AsyncWrite + Unpin,
    other: impl AsyncRead + AsyncWrite + Unpin,
) -> io::Result<()> {
    let ((from_one, to_one), (from_other, to_other)) = (tokio::io::split(one), tokio::io::split(other));
    let is_broken = AtomicBool::new(false);
    tokio::try_join!(forward(from_one, to_other, &is_broken), forward(from_other, to_one, &is_broken))?;
    unless_broken(&is_broken)
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    is_broken: &AtomicBool,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut buffer).await? > 0 {
        if to.write_all(&buffer).await.is_err() || to.flush().await.is_err() {
            is_broken.store(true, Ordering::Relaxed);
            return Ok(());
        }
        buffer.clear();
    }
    // If the other direction has consumed the socket's error, this end only looks regular.
    unless_broken(is_broken)?;
    // If that side is gone, the other direction notices.
    let _ = to.shutdown().await;
    Ok(())
}

fn unless_broken(is_broken: &AtomicBool) -> io::Result<()> {
    if is_broken.load(Ordering::Relaxed) { Err(io::ErrorKind::BrokenPipe.into()) } else { Ok(()) }
}
