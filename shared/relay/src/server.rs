//! A controller's side: it holds the control connections of machines, and has them call back.

use std::collections::{BTreeMap, HashMap};
use std::future::ready;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use pontoon_enrol::machine_role;
use pontoon_kit::{CancellationToken, Credentials, Peer, Role, tls};
use pontoon_proto::network::{Callee, FromRelay, Presence, PresentMachine, Ticket, ToRelay};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout};

use crate::{CONTROL_PROTOCOL, QUEUE, SILENCE_LIMIT, STEP_TIMEOUT, frame, lock, socket};

/// Relayed connections at a time. Each takes two file descriptors and up to 64 KiB.
const MAX_RELAYED: usize = 4_096;
/// Tickets that wait for their connection.
const MAX_TICKETS: usize = 4_096;

/// The relay of a controller. Clones share it.
#[derive(Clone)]
pub struct RelayServer(Arc<Shared>);

struct Shared {
    /// In the order in which they connected.
    machines: Mutex<BTreeMap<u64, Machine>>,
    tickets: Mutex<HashMap<Ticket, (Instant, Purpose)>>,
    relayed: Semaphore,
    shutdown: CancellationToken,
}

struct Machine {
    peer: Peer,
    outbox: Outbox,
    presence: Presence,
    round_trip: Option<Duration>,
}

type Outbox = mpsc::Sender<FromRelay>;

/// What the connection with a ticket is.
enum Purpose {
    /// That of a caller, who wants the machine behind this outbox.
    Call(Outbox),
    CallBack(oneshot::Sender<TcpStream>),
}

impl RelayServer {
    /// All its connections end at `shutdown`.
    pub fn new(shutdown: CancellationToken) -> Self {
        let relayed = Semaphore::new(MAX_RELAYED);
        Self(Arc::new(Shared { machines: Mutex::default(), tickets: Mutex::default(), relayed, shutdown }))
    }

    /// Serves the relay's connections among those of `listener`. Returns the others and the controller's own `callbacks`, which
    /// are for gRPC or [`crate::REST_PROTOCOL`].
    pub fn incoming(
        &self,
        listener: TcpListener,
        callbacks: mpsc::Receiver<TcpStream>,
        credentials: Credentials,
    ) -> impl Stream<Item = io::Result<tls::Stream>> + use<> {
        let (for_tickets, server) = (self.clone(), self.clone());
        let extras = tls::Extras {
            protocols: &[CONTROL_PROTOCOL, crate::REST_PROTOCOL],
            callbacks: Some(callbacks),
            not_tls: Some(Arc::new(move |stream| for_tickets.clone().admit(stream).boxed())),
        };
        tls::incoming_with(extras, Some(listener), credentials).filter_map(move |accepted| {
            ready(match accepted {
                Ok(stream) if stream.speaks(CONTROL_PROTOCOL) => {
                    server.spawn(server.clone().serve(stream));
                    None
                }
                other => Some(other),
            })
        })
    }

    /// The machines that have a control connection.
    pub fn machines(&self) -> Vec<PresentMachine> {
        let present = |machine: &Machine| PresentMachine {
            role: machine_role(machine.peer.role),
            name: machine.peer.id.clone(),
            round_trip: machine.round_trip,
            presence: machine.presence.clone(),
        };
        lock(&self.0.machines).values().map(present).collect()
    }

    /// A connection that `callee` opens to this controller itself; `None` if it has no control connection here.
    pub(crate) async fn call(&self, callee: &Callee) -> Option<io::Result<TcpStream>> {
        Some(self.call_back(&self.find(callee)?).await)
    }

    /// Of two with the same key the older one counts, as the newer may be a clone (decision 0036).
    fn find(&self, callee: &Callee) -> Option<Outbox> {
        let machines = lock(&self.0.machines);
        let found = machines.values().find(|machine| machine.presence.callee.as_ref() == Some(callee));
        found.map(|machine| machine.outbox.clone())
    }

    async fn call_back(&self, callee: &Outbox) -> io::Result<TcpStream> {
        let (sender, called) = oneshot::channel();
        let ticket = self.issue(Purpose::CallBack(sender)).ok_or(io::ErrorKind::ResourceBusy)?;
        callee.try_send(FromRelay::CallBack(ticket)).map_err(|_| io::ErrorKind::NotConnected)?;
        timeout(STEP_TIMEOUT, called).await?.map_err(|_| io::ErrorKind::TimedOut.into())
    }

    fn issue(&self, purpose: Purpose) -> Option<Ticket> {
        let mut tickets = lock(&self.0.tickets);
        tickets.retain(|_, (issued, _)| issued.elapsed() < STEP_TIMEOUT);
        let ticket = (tickets.len() < MAX_TICKETS).then(|| Ticket(rand::random()))?;
        tickets.insert(ticket, (Instant::now(), purpose));
        Some(ticket)
    }

    /// Takes a connection that begins with a ticket.
    async fn admit(self, mut stream: TcpStream) {
        let ticket = match socket::read_ticket(&mut stream).await {
            Ok(ticket) => ticket,
            Err(error) => return tracing::debug!(%error, "refused a connection"),
        };
        match lock(&self.0.tickets).remove(&ticket).filter(|(issued, _)| issued.elapsed() < STEP_TIMEOUT) {
            Some((_, Purpose::Call(callee))) => self.spawn(self.clone().relay(stream, callee)),
            // It fails if the caller has given up.
            Some((_, Purpose::CallBack(waiting))) => drop(waiting.send(stream)),
            None => tracing::debug!("refused a connection: its ticket is unknown or has expired"),
        }
    }

    async fn relay(self, mut caller: TcpStream, callee: Outbox) -> io::Result<()> {
        let Ok(_permit) = self.0.relayed.try_acquire() else {
            tracing::warn!("refused to relay a connection: {MAX_RELAYED} are open");
            return Ok(());
        };
        let mut callee = self.call_back(&callee).await?;
        socket::splice(&mut caller, &mut callee).await.inspect_err(|_| {
            socket::reset(&caller);
            socket::reset(&callee);
        })
    }

    /// Serves a control connection.
    async fn serve(self, stream: tls::Stream) -> io::Result<()> {
        let peer = stream.caller().peer().cloned().ok_or(io::ErrorKind::PermissionDenied)?;
        let (outbox, mut queue) = mpsc::channel(QUEUE);
        let key = {
            let mut machines = lock(&self.0.machines);
            let key = machines.last_key_value().map_or(0, |(last, _)| last + 1);
            let presence = Presence::default();
            machines.insert(key, Machine { peer: peer.clone(), outbox: outbox.clone(), presence, round_trip: None });
            key
        };
        let (mut reader, mut writer) = tokio::io::split(stream);
        let writing = async {
            while let Some(message) = queue.recv().await {
                frame::write(&mut writer, &message).await?;
            }
            Ok(())
        };
        let reading = async {
            loop {
                let message = timeout(SILENCE_LIMIT, frame::read(&mut reader)).await??;
                if let Some(answer) = self.answer(key, &peer, message)? {
                    // If the machine does not read, it gives up by itself.
                    let _ = outbox.try_send(answer);
                }
            }
        };
        let ended = tokio::select! {
            ended = writing => ended,
            ended = reading => ended,
        };
        lock(&self.0.machines).remove(&key);
        ended
    }

    fn answer(&self, key: u64, peer: &Peer, message: ToRelay) -> io::Result<Option<FromRelay>> {
        Ok(match message {
            ToRelay::Presence(presence) => {
                if presence.callee.as_ref().is_some_and(|callee| !may_be(peer, callee)) {
                    return Err(io::Error::new(
                        io::ErrorKind::PermissionDenied,
                        format!("{peer} claims to be another"),
                    ));
                }
                lock(&self.0.machines).entry(key).and_modify(|machine| machine.presence = presence);
                None
            }
            ToRelay::Ping(round_trip) => {
                lock(&self.0.machines).entry(key).and_modify(|machine| machine.round_trip = round_trip);
                Some(FromRelay::Pong)
            }
            ToRelay::Find { id, callee } => {
                let ticket = self.find(&callee).and_then(|callee| self.issue(Purpose::Call(callee)));
                Some(FromRelay::Found { id, ticket })
            }
        })
    }

    fn spawn(&self, connection: impl Future<Output = io::Result<()>> + Send + 'static) {
        let logged = connection.map(|ended| {
            if let Err(error) = ended {
                tracing::debug!(%error, "a connection of the relay closed");
            }
        });
        pontoon_kit::spawn(self.0.shutdown.clone().run_until_cancelled_owned(logged));
    }
}

/// Whether the owner of a certificate may take the calls for `callee`.
fn may_be(peer: &Peer, callee: &Callee) -> bool {
    match callee {
        Callee::Controller(_) => peer.role == Role::Controller,
        Callee::Agent(name) => peer.role == Role::Agent && peer.id == name.as_str(),
        Callee::Balancer(name) => peer.role == Role::Balancer && peer.id == name.as_str(),
    }
}
