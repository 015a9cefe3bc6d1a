//! Connects the tunnels of balancers to the servos of this host, so that no request crosses sites in plain text.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use pontoon_kit::{Role, tls};
use pontoon_model::ServoReport;
use pontoon_proto::network::{ServoReply, ServoRequest};
use pontoon_relay::frame;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::board::BoardFeed;

/// The balancer sends its request with the end of the handshake.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Less than the balancer waits for the whole tunnel.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns when the tunnel has ended.
pub(super) async fn serve(mut tunnel: tls::Stream, board: BoardFeed) -> io::Result<()> {
    if tunnel.caller().peer().is_none_or(|peer| peer.role != Role::Balancer) {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "only balancers may open a tunnel to a servo"));
    }
    pontoon_relay::keep_alive(tunnel.socket())?;
    let ServoRequest { servo, address } = timeout(REQUEST_TIMEOUT, frame::read(&mut tunnel)).await??;
    let has_address = |report: &ServoReport| {
        let offset = |own: SocketAddr| address.port().checked_sub(own.port()).filter(|_| own.ip() == address.ip());
        report.address.and_then(offset).is_some_and(|offset| offset <= report.other_ports.into())
    };
    let is_here = board.borrow().servos.get(&servo).is_some_and(|report| has_address(report));
    let connected = if is_here { timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await.ok() } else { None };
    let Some(Ok(mut stream)) = connected else { return frame::write(&mut tunnel, &ServoReply::Refused).await };
    stream.set_nodelay(true)?;
    frame::write(&mut tunnel, &ServoReply::Connected).await?;
    // The balancer takes an end without TLS's closing alert as a reset.
    pontoon_relay::splice(&mut tunnel, &mut stream).await.inspect_err(|_| pontoon_relay::reset(&stream))
}
