//! A worker's connections to peers: one to each, opened when first needed or by the peer itself.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use super::pulse::Pulse;
use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, Shared};
use hyper::client::conn::http2::SendRequest;
use hyper_util::rt::TokioIo;
use pontoon_model::BalancerName;
use pontoon_relay::Relays;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::peers::links::{self, Stream};
use crate::peers::watch::PROBE_INTERVAL;
use crate::peers::{OfferedConnection, Peer};
use crate::proxy::client::local::LocalExecutor;
use crate::proxy::client::request_body::RequestBody;

type Sender = SendRequest<RequestBody>;
/// Shared by all requests that need the connection while it is being opened.
type Dialling = Shared<LocalBoxFuture<'static, Result<OpenLink, Arc<io::Error>>>>;

/// How long to wait for a peer that opens the connections itself. It has connected to another worker already, and
/// connects to this one at the same moment or after its retry pause ([`crate::peers::offer`]).
const OFFER_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Links {
    all: RefCell<HashMap<BalancerName, Link>>,
    /// Notified when a peer has opened a connection.
    connected: Notify,
}

struct Link {
    peer: Arc<Peer>,
    /// The peer's when this worker dialled; `None` for a connection that the peer has opened, which is probed all the time.
    generation: Option<u32>,
    state: State,
}

impl Link {
    fn is_outdated(&self) -> bool {
        self.peer.gone.is_cancelled() || self.generation.is_some_and(|generation| generation != self.peer.generation())
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if let State::Open(open_link) = &self.state {
            open_link.pulse.retire();
        }
    }
}

enum State {
    Dialling(Dialling),
    Open(OpenLink),
}

#[derive(Clone)]
pub(in crate::proxy) struct OpenLink {
    pub(in crate::proxy) sender: Sender,
    /// Whether the peer still responds.
    pub(in crate::proxy) pulse: Rc<Pulse>,
}

impl Links {
    /// Returns the connection to `peer`, and opens it if there is none.
    pub(in crate::proxy) async fn to(&self, peer: &Arc<Peer>, relays: &Relays) -> Result<OpenLink, Arc<io::Error>> {
        if peer.is_offering() {
            return self.offered_by(peer).await;
        }
        let dialling = match self.known(peer) {
            Some(State::Open(open_link)) => return Ok(open_link),
            Some(State::Dialling(dialling)) => dialling,
            None => {
                let dialling = start_dialling(peer.clone(), relays.clone());
                self.put(peer.clone(), Some(peer.generation()), State::Dialling(dialling.clone()));
                dialling
            }
        };
        let dialled = dialling.clone().await;
        let mut all = self.all.borrow_mut();
        let is_mine = |link: &Link| matches!(&link.state, State::Dialling(of) if of.ptr_eq(&dialling));
        match (all.get_mut(&peer.name).filter(|link| is_mine(link)), &dialled) {
            (Some(link), Ok(open_link)) => link.state = State::Open(open_link.clone()),
            (Some(_), Err(_)) => drop(all.remove(&peer.name)),
            (None, _) => {}
        }
        dialled
    }

    /// The connection that `peer` has opened or is about to open.
    async fn offered_by(&self, peer: &Arc<Peer>) -> Result<OpenLink, Arc<io::Error>> {
        let coming = async {
            loop {
                // Registered before looking, so that no connection is missed.
                let mut connected = pin!(self.connected.notified());
                connected.as_mut().enable();
                if let Some(State::Open(open_link)) = self.known(peer) {
                    return open_link;
                }
                connected.await;
            }
        };
        timeout(OFFER_TIMEOUT, coming).await.map_err(|_| Arc::new(io::ErrorKind::NotConnected.into()))
    }

    /// Uses a connection that `peer` has opened, for as long as the peer responds.
    pub(in crate::proxy) async fn use_offered(
        self: Rc<Self>,
        peer: Arc<Peer>,
        stream: Stream,
        offered: OfferedConnection,
    ) {
        let (mut sender, connection) = match links::client_builder(LocalExecutor).handshake(TokioIo::new(stream)).await
        {
            Ok(made) => made,
            Err(error) => {
                return tracing::debug!(peer = %peer.name, %error, "a connection opened by a peer closed immediately");
            }
        };
        let open_link = OpenLink::new(peer.clone(), sender.clone());
        let listening = open_link.monitor();
        self.put(peer.clone(), None, State::Open(open_link));
        self.connected.notify_waiters();
        tracing::debug!(peer = %peer.name, "a peer has opened a connection");
        let asking = async {
            loop {
                match links::probe(&mut sender, RequestBody::empty()).await {
                    Ok(took) => peer.answered(took),
                    Err(error) => return error,
                }
                sleep(PROBE_INTERVAL).await;
            }
        };
        tokio::select! {
            ended = connection => if let Err(error) = ended {
                tracing::debug!(peer = %peer.name, %error, "a connection opened by a peer closed");
            },
            error = asking => {
                tracing::info!(peer = %peer.name, %error, "closing a connection opened by a peer: the peer does not respond");
                peer.note_silence(&error);
            }
            () = listening => {}
            () = peer.gone.cancelled() => {}
        }
        drop(offered);
    }

    /// Drops closed and outdated connections. Their requests go on.
    pub(in crate::proxy) fn sweep(&self) {
        self.all.borrow_mut().retain(|_, link| {
            let closed = matches!(&link.state, State::Open(open_link) if open_link.sender.is_closed());
            !closed && !link.is_outdated()
        });
    }

    fn known(&self, peer: &Arc<Peer>) -> Option<State> {
        let all = self.all.borrow();
        let link = all.get(&peer.name).filter(|link| Arc::ptr_eq(&link.peer, peer) && !link.is_outdated())?;
        match &link.state {
            State::Open(open_link) if open_link.sender.is_closed() => None,
            State::Open(open_link) => Some(State::Open(open_link.clone())),
            State::Dialling(dialling) => Some(State::Dialling(dialling.clone())),
        }
    }

    fn put(&self, peer: Arc<Peer>, generation: Option<u32>, state: State) {
        self.all.borrow_mut().insert(peer.name.clone(), Link { peer, generation, state });
    }
}

impl OpenLink {
    fn new(peer: Arc<Peer>, sender: Sender) -> Self {
        Self { sender, pulse: Rc::new(Pulse::new(peer)) }
    }

    /// Checks whether the peer responds. Does not return; must be cancelled with the connection.
    fn monitor(&self) -> impl Future<Output = ()> + 'static {
        let (pulse, sender) = (self.pulse.clone(), self.sender.clone());
        async move {
            pulse.monitor(sender).await;
            // Without a sender, the connection closes after its last response.
            std::future::pending().await
        }
    }
}

/// Runs as a task of its own, so that it continues if the request that started it is gone.
fn start_dialling(peer: Arc<Peer>, relays: Relays) -> Dialling {
    let task = tokio::task::spawn_local(async move {
        let (stream, _) = links::dial(&peer, &relays).await?;
        let made = links::client_builder(LocalExecutor).handshake(TokioIo::new(stream)).await;
        let (sender, connection) = made.map_err(io::Error::other)?;
        let open_link = OpenLink::new(peer.clone(), sender);
        let listening = open_link.monitor();
        tokio::task::spawn_local(async move {
            tokio::select! {
                ended = connection => if let Err(error) = ended {
                    tracing::debug!(peer = %peer.name, %error, "a connection to a peer closed");
                },
                () = listening => {}
            }
        });
        Ok(open_link)
    });
    async move { task.await.unwrap_or_else(|error| Err(io::Error::other(error))).map_err(Arc::new) }
        .boxed_local()
        .shared()
}
