//! A machine's control connection to one controller.

use std::collections::HashMap;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pontoon_kit::{Backoff, CancellationToken, Credentials, Role, tls};
use pontoon_proto::network::{Callee, FromRelay, Presence, Ticket, ToRelay, Way};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use crate::{CONTROL_PROTOCOL, PING_INTERVAL, QUEUE, SILENCE_LIMIT, STEP_TIMEOUT, frame, lock, socket};

/// First and longest pause between attempts. A controller behind NAT is cut off from a restarted one until it has connected again.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));

/// The state of the connection to the controller at one address.
pub(crate) struct Control {
    pub(crate) address: SocketAddr,
    state: Mutex<State>,
}

#[derive(Clone)]
pub(crate) enum State {
    /// The first attempt has not ended yet.
    Unknown,
    /// The address does not answer. Connections to this controller take the `detour` until `is_back` is cancelled.
    Unreachable {
        is_back: CancellationToken,
        detour: Option<Way>,
    },
    Open(Arc<Open>),
}

pub(crate) struct Open {
    /// The controller's name.
    pub(crate) name: String,
    outbox: mpsc::Sender<ToRelay>,
    /// Who waits for the answer to a `Find`.
    finds: Mutex<HashMap<u64, oneshot::Sender<Option<Ticket>>>>,
    /// When the last ping was sent, and the last round trip.
    ping: Mutex<(Instant, Option<Duration>)>,
}

/// What all control connections of a machine share.
#[derive(Clone)]
pub(crate) struct Machine {
    pub(crate) credentials: Credentials,
    pub(crate) presence: watch::Sender<Presence>,
    pub(crate) callbacks: mpsc::Sender<TcpStream>,
}

impl Control {
    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address, state: Mutex::new(State::Unknown) }
    }

    pub(crate) fn state(&self) -> State {
        lock(&self.state).clone()
    }

    /// Notes that a connection to this controller has taken `way`. Returns a token that is cancelled when its address works again.
    pub(crate) fn note_detour(&self, way: Way) -> CancellationToken {
        let mut state = lock(&self.state);
        let is_back = match &*state {
            State::Unreachable { is_back, .. } => is_back.clone(),
            State::Unknown => CancellationToken::new(),
            // It came back a moment ago.
            State::Open(_) => {
                let is_back = CancellationToken::new();
                is_back.cancel();
                return is_back;
            }
        };
        *state = State::Unreachable { is_back: is_back.clone(), detour: Some(way) };
        is_back
    }

    fn set_reachable(&self, now: State) {
        if let State::Unreachable { is_back, .. } = std::mem::replace(&mut *lock(&self.state), now) {
            is_back.cancel();
        }
    }

    fn set_unreachable(&self) {
        let mut state = lock(&self.state);
        if !matches!(*state, State::Unreachable { .. }) {
            *state = State::Unreachable { is_back: CancellationToken::new(), detour: None };
        }
    }

    /// Connects again and again. Never returns.
    pub(crate) async fn keep(self: Arc<Self>, machine: Machine) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        loop {
            let connecting = async {
                let stream = TcpStream::connect(self.address).await?;
                tls::handshake(stream, Role::Controller, Some(CONTROL_PROTOCOL), &machine.credentials).await
            };
            let error = match timeout(STEP_TIMEOUT, connecting).await.unwrap_or_else(|late| Err(late.into())) {
                Ok(stream) => {
                    let Err(error) = self.run(stream, &machine, &mut backoff).await;
                    error
                }
                Err(error) => error,
            };
            tracing::debug!(controller = %self.address, %error, "no control connection");
            self.set_unreachable();
            sleep(backoff.wait()).await;
        }
    }

    async fn run(&self, stream: tls::Stream, machine: &Machine, backoff: &mut Backoff) -> io::Result<Infallible> {
        let name = stream.caller().peer().map(|peer| peer.id.clone()).unwrap_or_default();
        let (outbox, queue) = mpsc::channel(QUEUE);
        let ping = Mutex::new((Instant::now(), None));
        let open = Arc::new(Open { name, outbox, finds: Mutex::default(), ping });
        let (reader, writer) = tokio::io::split(stream);
        tokio::select! {
            ended = open.write(writer, queue, machine.presence.subscribe()) => ended,
            ended = self.read(reader, &open, machine, backoff) => ended,
        }
    }

    async fn read(
        &self,
        mut reader: impl AsyncRead + Unpin,
        open: &Arc<Open>,
        machine: &Machine,
        backoff: &mut Backoff,
    ) -> io::Result<Infallible> {
        loop {
            match timeout(SILENCE_LIMIT, frame::read(&mut reader)).await?? {
                FromRelay::Pong => {
                    let mut ping = lock(&open.ping);
                    // Only the first answer shows that the controller accepts this machine's certificate.
                    if ping.1.is_none() {
                        self.set_reachable(State::Open(open.clone()));
                        backoff.reset();
                    }
                    ping.1 = Some(ping.0.elapsed());
                }
                FromRelay::Found { id, ticket } => {
                    // Nobody waits if another relay was faster.
                    let _ = lock(&open.finds).remove(&id).map(|waiting| waiting.send(ticket));
                }
                FromRelay::CallBack(ticket) => {
                    drop(pontoon_kit::spawn(call_back(self.address, ticket, machine.callbacks.clone())))
                }
            }
        }
    }
}

impl Open {
    /// A ticket for a connection to `callee`, if that has a control connection to this relay. The caller must set a timeout.
    pub(crate) async fn find(&self, callee: &Callee) -> Option<Ticket> {
        let (id, (sender, found)) = (rand::random(), oneshot::channel());
        {
            let mut finds = lock(&self.finds);
            finds.retain(|_, waiting| !waiting.is_closed());
            finds.insert(id, sender);
        }
        self.outbox.try_send(ToRelay::Find { id, callee: callee.clone() }).ok()?;
        tokio::select! {
            found = found => found.ok()?,
            () = self.outbox.closed() => None,
        }
    }

    async fn write(
        &self,
        mut writer: impl AsyncWrite + Unpin,
        mut queue: mpsc::Receiver<ToRelay>,
        mut presence: watch::Receiver<Presence>,
    ) -> io::Result<Infallible> {
        let mut pings = interval(PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        presence.mark_changed();
        loop {
            let message = tokio::select! {
                biased;
                Ok(()) = presence.changed() => ToRelay::Presence(presence.borrow_and_update().clone()),
                _ = pings.tick() => {
                    let mut ping = lock(&self.ping);
                    ping.0 = Instant::now();
                    ToRelay::Ping(ping.1)
                }
                Some(message) = queue.recv() => message,
            };
            frame::write(&mut writer, &message).await?;
        }
    }
}

async fn call_back(relay: SocketAddr, ticket: Ticket, callbacks: mpsc::Sender<TcpStream>) {
    let calling = async { callbacks.send(socket::redeem(relay, ticket).await?).await.map_err(io::Error::other) };
    if let Err(error) = timeout(STEP_TIMEOUT, calling).await.unwrap_or_else(|late| Err(late.into())) {
        tracing::debug!(%relay, %error, "cannot call back");
    }
}
