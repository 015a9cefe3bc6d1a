//! Creates the parts of a balancer and connects them.

use std::net::SocketAddr;
use std::sync::Arc;

use pontoon_enrol::{ASK_EVERY, ControllerList, Renewal, watch_revocations};
use pontoon_kit::{CancellationToken, Credentials, FolderLock, Identity, LockError, OwnAddress, SealKey, SpawnBoxed};
use pontoon_model::{BalancerName, Reach};
use pontoon_proto::network::Callee;
use pontoon_relay::Relays;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::task::{JoinHandle, JoinSet};

use crate::active::{Active, StopSignals};
use crate::admin::{self, Admin};
use crate::config::Config;
use crate::deaths::Deaths;
use crate::error::BalancerError;
use crate::error::HandoverError;
use crate::handover::{HandoverSocket, Offer, Predecessor, Progress, Purpose, Respawn, Takeover};
use crate::health::Watcher;
use crate::hosts::{self, Hosts};
use crate::listen::Inherited;
use crate::names::NameServer;
use crate::peers;
use crate::proxy::ports::{self, Binding, PortStatuses, Ports, Sockets};
use crate::proxy::{Dependencies, Proxy};
use crate::readiness::Readiness;
use crate::session::Session;
use crate::sources;
use crate::status::Link;
use crate::store::Store;
use crate::table::Table;
use crate::tail::SharedTails;

pub struct Balancer {
    table: Arc<Table>,
    parts: Mutex<Parts>,
    address: SocketAddr,
    tls_address: Option<SocketAddr>,
    peer_address: Option<SocketAddr>,
    admin_address: Option<SocketAddr>,
    signals: StopSignals,
    membership: Membership,
}

/// Identifies the balancer as a member of its cluster.
#[derive(Clone)]
struct Membership {
    name: BalancerName,
    credentials: Credentials,
    store: Store,
}

/// Running parts, none of which may end by itself.
struct Parts {
    proxy: Proxy,
    /// Ends with the workers.
    ports: JoinHandle<()>,
    tasks: JoinSet<()>,
}

/// Checks whether the files named in `config` can be used. Creates nothing and opens no port.
pub fn check(config: &Config) -> Result<(), BalancerError> {
    credentials(config)?;
    let Some(log) = &config.access_log else { return Ok(()) };
    log.check().map_err(|source| BalancerError::AccessLog { path: log.path.clone(), source })
}

fn credentials(config: &Config) -> Result<Credentials, BalancerError> {
    Identity::load(&config.tls_dir).and_then(Credentials::new).map_err(BalancerError::Identity)
}

impl Balancer {
    /// Like [`Self::start_as`], for a balancer that is part of another program and cannot start its own successor.
    pub async fn start(config: Config) -> Result<Self, BalancerError> {
        Self::start_as(config, None).await
    }

    /// Loads the last table, opens the ports, starts serving and connects to a controller. If a process of this
    /// balancer is already running, takes over from it. `respawn`: how to start a successor.
    pub async fn start_as(config: Config, respawn: Option<Respawn>) -> Result<Self, BalancerError> {
        let credentials = credentials(&config)?;
        let data_dir = |source| BalancerError::DataDir { path: config.data_dir.clone(), source };
        let key = SealKey::of_machine(&config.tls_dir).map_err(data_dir)?;
        let store = Store::open(&config.data_dir, key).map_err(data_dir)?;
        let (mut lock, mut takeover, mut inherited) = Self::begin(&config, respawn.is_some()).await?;
        let table = Arc::new(Table::new(config.site.clone()));
        load(&table, &store).map_err(data_dir)?;
        let (signals, mut tasks) = (StopSignals::default(), JoinSet::new());
        let admin_socket = match config.admin_listen {
            Some(address) => Some(
                admin::listen(address, &mut inherited).map_err(|source| BalancerError::Listen { address, source })?,
            ),
            None => None,
        };
        let deaths = Arc::<Deaths>::default();
        let (relays, callbacks) = Relays::new(&credentials, None);
        let hosts =
            Arc::new(Hosts::open(&config.data_dir, config.site.clone(), config.plain_between_sites, relays.clone()));
        let controllers = ControllerList::open(&config.data_dir, &config.site, &config.controllers)
            .map_err(BalancerError::NoController)?;
        tasks.spawn_boxed(run_until(controllers.clone().follow_names(), &signals.running, &signals));
        let all = controllers.clone();
        let known = move || all.addresses();
        // Until the end, because requests in flight may need a relay.
        tasks.spawn_boxed(run_until(relays.clone().run(known.clone()), &signals.running, &signals));
        let (watcher, watching) = Watcher::new(hosts.clone(), deaths.clone(), signals.running.clone());
        let tails = SharedTails::default();
        let readiness = Arc::new(Readiness::new(config.name.clone(), table.clone(), signals.serving.clone()));
        let dependencies = Dependencies {
            table: &table,
            watcher: &watcher,
            deaths: &deaths,
            hosts: &hosts,
            relays: &relays,
            controllers: &controllers,
            readiness: &readiness,
        };
        let prepared = Proxy::prepare(&config, &dependencies, &mut inherited, &signals.handed_over, &tails)?;
        let mut sockets = prepared.sockets().map_err(data_dir)?;
        sockets.extend(
            admin_socket
                .as_ref()
                .map(|socket| Ok((Purpose::Admin, socket.try_clone()?)))
                .transpose()
                .map_err(data_dir)?,
        );
        // Closes sockets that are no longer needed; connections in their backlog belong to the old process.
        drop(inherited);
        let mut inherited_ports = Inherited::default();
        let before = match &mut takeover {
            Some(takeover) => {
                let (ack, of_ports) = takeover.prepared().await?;
                inherited_ports = Inherited::from_predecessor(of_ports);
                load(&table, &store).map_err(data_dir)?;
                let have = table.version();
                if have < ack.applied {
                    return Err(HandoverError::Behind { have, wanted: ack.applied }.into());
                }
                Some(ack)
            }
            None => None,
        };
        let progress = Arc::new(Progress::new(table.clone(), before));
        // If anything fails from here on, the workers are stopped.
        let serving = signals.serving.clone().drop_guard();
        let proxy = prepared.serve(&signals.serving)?;
        let (address, tls_address, peer_address) = (proxy.address, proxy.tls_address, proxy.peer_address);
        let (link, port_statuses) = (Arc::new(Link::default()), PortStatuses::default());
        let parts = ports::Dependencies {
            table: table.clone(),
            watcher: watcher.clone(),
            hosts: hosts.clone(),
            log: proxy.log.clone(),
            expects_proxy_header: config.proxy_protocol,
            trusted: config.trusted_proxies.clone(),
        };
        let sockets_of_ports = Sockets::default();
        let binding = Binding { ip: config.listen.ip(), inherited: inherited_ports, sockets: sockets_of_ports.clone() };
        let ports = Ports::new(parts, binding, config.worker_count(), port_statuses.clone());
        let ports = pontoon_kit::spawn(ports.run(signals.serving.clone()));
        let (names, names_report) = NameServer::new(&config, table.clone(), readiness.clone());
        tasks.spawn_boxed(run_until(names.run(), &signals.serving, &signals));
        let mut admin_address = None;
        if let Some(socket) = admin_socket {
            admin_address = Some(socket.local_addr().map_err(data_dir)?);
            let (link, progress, ports) = (link.clone(), progress.clone(), port_statuses.clone());
            let admin = Admin { table: table.clone(), link, progress, ports, readiness };
            let listener = TcpListener::from_std(socket).map_err(data_dir)?;
            tasks.spawn_boxed(run_until_stopped(admin.run(listener, signals.alone.clone()), signals.running.clone()));
        }
        tasks.spawn_boxed(watching);
        tasks.spawn_boxed(run_until_stopped(
            table.clone().keep_unused_asleep(signals.running.clone()),
            signals.running.clone(),
        ));
        // Stops when another process takes over, because that one then offers connections.
        let dials_out = config.dials_out().then_some(true).or(config.dial_out);
        let peers = peers::watch::keep(table.peers().clone(), relays.clone(), proxy.worker_senders.clone(), dials_out);
        tasks.spawn_boxed(run_until(peers, &signals.alone, &signals));
        tasks.spawn_boxed(run_until(hosts::probe::keep(hosts.clone(), table.clone()), &signals.alone, &signals));
        let advertised = config.peer_advertised.or(peer_address).map(Reach::At);
        let reach = advertised.or_else(|| config.dials_out().then_some(Reach::DialsOut));
        relays.answer_as(reach.map(|_| Callee::Balancer(config.name.clone())));
        let accepting = peers::offer::accept_callbacks(callbacks, proxy.worker_senders.clone());
        let accepting = signals.serving.clone().run_until_cancelled_owned(accepting);
        let answering = async move {
            accepting.await;
            relays.answer_as(None);
        };
        tasks.spawn_boxed(run_until_stopped(answering, signals.running.clone()));
        if let Some(takeover) = takeover {
            let predecessor = Predecessor::take_over(takeover).await?;
            tasks.spawn_boxed(predecessor.follow(progress.clone(), store.clone(), signals.running.clone()));
            lock.name_holder().map_err(data_dir)?;
        }
        tracing::info!(name = %config.name, site = %config.site, %address, "balancer is listening");
        let offer = Offer { name: config.name.clone(), lock: lock.file().try_clone().map_err(data_dir)?, sockets };
        let handover_socket = HandoverSocket::open(&config.data_dir, offer, respawn);
        let membership =
            Membership { name: config.name.clone(), credentials: credentials.clone(), store: store.clone() };
        let (renewal, asked) = watch::channel(0);
        let renewing = Renewal { credentials: credentials.clone(), folder: config.tls_dir, asked };
        let hearing = watch_revocations(credentials.clone(), known.clone(), ASK_EVERY, signals.alone.clone());
        tasks.spawn_boxed(run_until_stopped(hearing, signals.running.clone()));
        let (report, reported) = watch::channel(None);
        let looking = sources::keep(credentials.clone(), known.clone(), report, signals.alone.clone());
        tasks.spawn_boxed(run_until_stopped(looking, signals.running.clone()));
        tasks.spawn_boxed(run_until_stopped(renewing.keep(known, signals.alone.clone()), signals.running.clone()));
        let listen = config.listen_advertised.unwrap_or(address);
        let is_behind_router = listen.port() == 80 && address.port() != 80;
        let own_address = OwnAddress::new(listen.ip(), &config.data_dir).advertising(config.advertise);
        let session = Session {
            name: config.name,
            site: config.site,
            listen,
            https_port: tls_address.map(|tls| if is_behind_router { 443 } else { tls.port() }),
            own_address,
            reach,
            controllers,
            credentials,
            renewal,
            table: table.clone(),
            hosts,
            progress: progress.clone(),
            reporter: std::sync::Mutex::default(),
            tails,
            link,
            ports: port_statuses,
            names_report,
            sources: reported,
        };
        let session = Arc::new(session);
        let active = Active { session, store, table: table.clone(), progress, ports: sockets_of_ports, lock };
        let running = active.begin();
        tasks.spawn_boxed(active.run(running, handover_socket, signals.clone()));
        let parts = Mutex::new(Parts { proxy, ports, tasks });
        serving.disarm();
        Ok(Self { table, parts, address, tls_address, peer_address, admin_address, signals, membership })
    }

    /// Locks the data folder, or takes it over from the running process.
    async fn begin(config: &Config, alone: bool) -> Result<(FolderLock, Option<Takeover>, Inherited), BalancerError> {
        match FolderLock::try_take(&config.data_dir) {
            Err(LockError::Held { .. }) => {
                if let Some((takeover, given)) = Takeover::begin(&config.data_dir, &config.name).await? {
                    return Ok((given.lock, Some(takeover), Inherited::from_predecessor(given.sockets)));
                }
            }
            Ok(lock) => {
                let inherited = if alone { Inherited::from_service_manager() } else { Ok(Inherited::default()) };
                return Ok((lock, None, inherited.map_err(BalancerError::Inherited)?));
            }
            Err(error) => return Err(error.into()),
        }
        // The running process may be stopping.
        Ok((FolderLock::take(&config.data_dir).await?, None, Inherited::default()))
    }

    /// Address for HTTP, with the actual port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Address for HTTPS, with the actual port.
    pub fn tls_address(&self) -> Option<SocketAddr> {
        self.tls_address
    }

    /// Address for other balancers, with the actual port.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        self.peer_address
    }

    /// Address of `/healthz` and `/metrics`.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin_address
    }

    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// Returns if a part ends that must not.
    pub async fn failed(&self) -> BalancerError {
        let mut parts = self.parts.lock().await;
        let Parts { proxy, ports, tasks } = &mut *parts;
        tokio::select! {
            ended = proxy.ended(&self.signals.serving) => ended.err().unwrap_or(BalancerError::Ended { part: "the proxy" }),
            ended = ports => {
                if let Err(error) = ended {
                    tracing::error!(%error, "a task stopped");
                }
                BalancerError::Ended { part: "the TCP port listener" }
            }
            ended = tasks.join_next() => {
                if let Some(Err(error)) = ended {
                    tracing::error!(%error, "a task stopped");
                }
                BalancerError::Ended { part: "the session, store or admin task" }
            }
        }
    }

    /// Returns when another process has taken over. Then call [`Self::stop`], which finishes the requests in flight.
    pub async fn handed_over(&self) {
        self.signals.handed_over.cancelled().await;
    }

    /// Returns when the cluster reports that this balancer was revoked. Then call [`Self::leave`].
    pub async fn revoked(&self) {
        self.membership.credentials.until_revoked().await;
    }

    /// Like [`Self::stop`], but also deletes the stored tables. A revoked balancer gets no updates, and before long a
    /// servo's address may belong to another app.
    pub async fn leave(self) -> BalancerError {
        let Membership { name, store, .. } = self.membership.clone();
        tracing::error!(%name, "this balancer was revoked by its cluster and stops serving");
        if let Err(error) = self.stop().await {
            return error;
        }
        match store.forget() {
            Ok(()) => BalancerError::Revoked { name },
            Err(source) => BalancerError::DataDir { path: store.folder().to_owned(), source },
        }
    }

    /// Stops accepting, waits for requests in flight, then ends the session and writes the table.
    pub async fn stop(mut self) -> Result<(), BalancerError> {
        self.signals.serving.cancel();
        let Parts { proxy, ports, tasks } = self.parts.get_mut();
        // First, because it holds the access log. A panic is already in the log.
        let _ = ports.await;
        let ended = proxy.ended(&self.signals.serving).await;
        self.signals.stop_all();
        while tasks.join_next().await.is_some() {}
        ended
    }
}

/// Loads the tables from disk. An empty table accepts any version.
fn load(table: &Table, store: &Store) -> std::io::Result<()> {
    if let Some(last) = store.load()? {
        let (version, routes) = (last.version(), last.len());
        table.replace_table(version, last.routes()).map_err(std::io::Error::other)?;
        tracing::info!(%version, routes, "serving with the last known table");
    }
    if let Some(last) = store.load_edge()? {
        table.apply_edge(&last).map_err(std::io::Error::other)?;
    }
    Ok(())
}

/// Runs `work`, which never ends by itself, until `stop`.
fn run_until<W: Future>(work: W, stop: &CancellationToken, signals: &StopSignals) -> impl Future<Output = ()> + use<W> {
    let work = stop.clone().run_until_cancelled_owned(work);
    run_until_stopped(async { drop(work.await) }, signals.running.clone())
}

/// Runs `work`, which may end before the balancer does, without counting its end as a failure.
async fn run_until_stopped(work: impl Future<Output = ()>, running: CancellationToken) {
    work.await;
    running.cancelled().await;
}

impl Drop for Balancer {
    /// Stops a balancer that is dropped without [`Balancer::stop`].
    fn drop(&mut self) {
        self.signals.stop_all();
    }
}
