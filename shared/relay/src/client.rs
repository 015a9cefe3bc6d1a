//! A machine's side: it reaches others through relays, and calls back when they ask for it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use pontoon_kit::tls::{self, Detour};
use pontoon_kit::{CancellationToken, Credentials, Role, next_tick};
use pontoon_model::MachineRole;
use pontoon_proto::network::{Callee, Path, Presence, Way};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::control::{Control, Machine, State};
use crate::{QUEUE, RelayServer, STEP_TIMEOUT, lock, socket};

/// How long a direct attempt runs alone: TCP and TLS take two round trips, of up to 250 ms.
const HEAD_START: Duration = Duration::from_millis(500);
/// How often the list of controllers is read.
const LIST_INTERVAL: Duration = Duration::from_secs(2);

/// The relays that a machine can use. Clones share them.
#[derive(Clone)]
pub struct Relays(Arc<Shared>);

struct Shared {
    machine: Machine,
    /// That of this machine, if it is a controller.
    own_server: Option<RelayServer>,
    controls: Mutex<BTreeMap<SocketAddr, Arc<Control>>>,
    /// Addresses whose machines were last reached through a relay, so that a direct attempt gets no head start.
    undialable: Mutex<BTreeSet<SocketAddr>>,
}

impl fmt::Debug for Relays {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Relays").field(&lock(&self.0.controls).keys()).finish()
    }
}

impl Relays {
    /// From now on, gRPC channels with `credentials` go through relays to controllers that cannot be dialled. Also returns the
    /// connections on which this machine has called back, which it should treat as accepted.
    pub fn new(credentials: &Credentials, own_server: Option<RelayServer>) -> (Self, mpsc::Receiver<TcpStream>) {
        let (callbacks, called_back) = mpsc::channel(QUEUE);
        let machine = Machine { credentials: credentials.clone(), presence: watch::Sender::default(), callbacks };
        let shared = Arc::new(Shared { machine, own_server, controls: Mutex::default(), undialable: Mutex::default() });
        let detour: Weak<Shared> = Arc::downgrade(&shared);
        credentials.set_detour(detour);
        (Self(shared), called_back)
    }

    pub fn credentials(&self) -> &Credentials {
        &self.0.machine.credentials
    }

    /// Keeps a control connection to each of `controllers` until it is dropped.
    pub async fn run(self, controllers: impl Fn() -> Vec<SocketAddr>) {
        let mut tasks = BTreeMap::new();
        loop {
            let wanted = controllers();
            for (address, _task) in tasks.extract_if(.., |address, _| !wanted.contains(address)) {
                lock(&self.0.controls).remove(&address);
            }
            for address in wanted {
                let keep = || pontoon_kit::spawn(self.0.control(address).keep(self.0.machine.clone()));
                tasks.entry(address).or_insert_with(|| AbortOnDropHandle::new(keep()));
            }
            next_tick(LIST_INTERVAL).await;
        }
    }

    /// Takes the calls for `callee` from now on, or none.
    pub fn answer_as(&self, callee: Option<Callee>) {
        self.change(|presence| presence.callee = callee);
    }

    /// Tells the controllers how this machine reaches those of `role`.
    pub fn report(&self, role: MachineRole, paths: Vec<Path>) {
        self.change(|presence| {
            presence.paths.retain(|path| path.role != role);
            presence.paths.extend(paths);
            presence.paths.sort_by_key(|path| path.role);
        });
    }

    pub fn set_stuck_joining(&self, is_stuck: bool) {
        self.change(|presence| presence.is_stuck_joining = is_stuck);
    }

    pub fn presence(&self) -> Presence {
        self.0.machine.presence.borrow().clone()
    }

    fn change(&self, change: impl FnOnce(&mut Presence)) {
        self.0.machine.presence.send_if_modified(|presence| {
            let before = presence.clone();
            change(presence);
            *presence != before
        });
    }

    /// The way that working gRPC channels to the controller at `address` have taken.
    pub fn way_to_controller(&self, address: SocketAddr) -> Way {
        match self.0.control(address).state() {
            State::Unreachable { detour: Some(way), .. } => way,
            _ => Way::Direct,
        }
    }

    /// Connects to `callee` at `address`, or else through a relay. `protocol` is as in [`tls::handshake`]. The caller must set
    /// a timeout.
    pub async fn dial(
        &self,
        callee: &Callee,
        address: Option<SocketAddr>,
        protocol: Option<&[u8]>,
    ) -> io::Result<(tls::Stream, Way)> {
        let Some(address) = address else { return self.relayed(callee, protocol).await };
        let direct =
            async { Ok((self.secure(TcpStream::connect(address).await?, callee, protocol).await?, Way::Direct)) };
        let head_start = if lock(&self.0.undialable).contains(&address) { Duration::ZERO } else { HEAD_START };
        let (stream, way) = tls::direct_or_detour(direct, head_start, self.relayed(callee, protocol)).await?;
        let mut undialable = lock(&self.0.undialable);
        let _ = if way == Way::Direct { undialable.remove(&address) } else { undialable.insert(address) };
        Ok((stream, way))
    }

    /// Like [`Self::dial`], but only through a relay.
    pub async fn relayed(&self, callee: &Callee, protocol: Option<&[u8]>) -> io::Result<(tls::Stream, Way)> {
        let (stream, way) = self.0.call(callee).await?;
        Ok((self.secure(stream, callee, protocol).await?, way))
    }

    async fn secure(&self, stream: TcpStream, callee: &Callee, protocol: Option<&[u8]>) -> io::Result<tls::Stream> {
        let handshake = |role| tls::handshake(stream, role, protocol, self.credentials());
        match callee {
            Callee::Controller(_) => handshake(Role::Controller).await,
            Callee::Agent(name) => handshake(Role::Agent).await?.of(name.as_str()),
            Callee::Balancer(name) => handshake(Role::Balancer).await?.of(name.as_str()),
        }
    }
}

impl Shared {
    /// A new controller may be dialled before it is in the list.
    fn control(&self, address: SocketAddr) -> Arc<Control> {
        lock(&self.controls).entry(address).or_insert_with(|| Arc::new(Control::new(address))).clone()
    }

    /// A connection to `callee` through this machine's own relay, or else through the first one that finds it: usually the nearest.
    async fn call(&self, callee: &Callee) -> io::Result<(TcpStream, Way)> {
        if let Some(server) = &self.own_server
            && let Some(called) = server.call(callee).await
        {
            return Ok((called?, Way::Reverse));
        }
        let find = |control: &Arc<Control>| {
            let (address, State::Open(open)) = (control.address, control.state()) else { return None };
            Some(async move { Some((address, open.find(callee).await?, open.name.clone())) })
        };
        let mut finds: FuturesUnordered<_> = lock(&self.controls).values().filter_map(find).collect();
        let calling = async {
            while let Some(found) = finds.next().await {
                if let Some((relay, ticket, name)) = found {
                    return Ok((socket::redeem(relay, ticket).await?, Way::Relayed(name)));
                }
            }
            Err(io::Error::new(io::ErrorKind::NotConnected, "no controller has a connection from it"))
        };
        timeout(STEP_TIMEOUT, calling).await?
    }
}

impl Detour for Shared {
    fn head_start(&self, controller: SocketAddr) -> Option<Duration> {
        match self.control(controller).state() {
            State::Open(_) => None,
            State::Unreachable { detour: Some(_), .. } => Some(Duration::ZERO),
            State::Unknown | State::Unreachable { .. } => Some(HEAD_START),
        }
    }

    fn open(&self, controller: SocketAddr) -> BoxFuture<'_, io::Result<(TcpStream, CancellationToken)>> {
        async move {
            let (stream, way) = self.call(&Callee::Controller(controller)).await?;
            Ok((stream, self.control(controller).note_detour(way)))
        }
        .boxed()
    }
}
