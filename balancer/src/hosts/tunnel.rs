//! A tunnel to a servo: mutual TLS to its host's agent, directly or through a relay.

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use pontoon_kit::tls;
use pontoon_proto::network::{Callee, KnownHost, ServoReply, ServoRequest, Way};
use pontoon_relay::{Relays, SERVO_PROTOCOL, frame};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

/// A direct tunnel takes three round trips, and a relayed one about twice as many.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);

/// The agent has answered.
pub(super) struct Opened {
    /// `None` if it could not connect to the servo.
    pub(super) stream: Option<tls::Stream>,
    pub(super) way: Way,
    pub(super) round_trip: Duration,
}

pub(super) async fn open(relays: &Relays, host: &KnownHost, request: ServoRequest) -> io::Result<Opened> {
    let opening = async {
        let (mut stream, way) =
            relays.dial(&Callee::Agent(host.name.clone()), host.agent, Some(SERVO_PROTOCOL)).await?;
        if !stream.speaks(SERVO_PROTOCOL) {
            return Err(io::Error::other(format!("the agent of {} accepts no tunnels to servos", host.name)));
        }
        pontoon_relay::keep_alive(stream.socket())?;
        let asked = Instant::now();
        frame::write(&mut stream, &request).await?;
        let is_connected = frame::read::<ServoReply>(&mut stream).await? == ServoReply::Connected;
        Ok(Opened { stream: is_connected.then_some(stream), way, round_trip: asked.elapsed() })
    };
    timeout(OPEN_TIMEOUT, opening).await?
}

/// A loopback connection that leads into `tunnel`. The fast path, TCP ports and health checks then treat every servo alike: they
/// peek at sockets, splice them, and tell a reset from a close.
pub(super) async fn as_socket(mut tunnel: tls::Stream) -> io::Result<TcpStream> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let near = super::plain(listener.local_addr()?).await?;
    let (mut far, from) = listener.accept().await?;
    if from != near.local_addr()? {
        return Err(io::Error::other("another process of this machine connected to the end of a tunnel"));
    }
    far.set_nodelay(true)?;
    pontoon_kit::spawn(async move {
        if let Err(error) = pontoon_relay::splice(&mut far, &mut tunnel).await {
            tracing::debug!(%error, "a tunnel to a servo broke");
            pontoon_relay::reset(&far);
        }
    });
    Ok(near)
}
