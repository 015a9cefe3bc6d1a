//! Carries requests and responses between clients and servos.
//!
//! [`accept`] runs each [`worker`], and [`connection`] detects the protocol of a connection. [`request::pipeline`]
//! sends a request to one servo after another, in the order that [`request::attempts`] gives, over one of two
//! transports: [`fast`] for plain HTTP/1.1 and [`request::exchange`] (hyper) for everything else. [`ports`] carries TCP
//! that is not HTTP, [`hop`] requests between sites.

mod accept;
mod buffers;
pub(crate) mod client;
mod connection;
mod date;
mod fast;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzzing;
mod hop;
mod patience;
pub(crate) mod ports;
pub(crate) mod request;
mod upstream;
mod worker;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread;

use pontoon_kit::CancellationToken;
use pontoon_relay::Relays;
use tokio::sync::{mpsc, oneshot};

use tokio_rustls::TlsAcceptor;

use crate::access_log::AccessLog;
use crate::config::Config;
use crate::deaths::Deaths;
use crate::error::BalancerError;
use crate::handover::Purpose;
use crate::health::Watcher;
use crate::hosts::Hosts;
use crate::listen::{self, Inherited};
use crate::peers::offer::{PeerConnection, WorkerSenders};
use crate::readiness::Readiness;
use crate::table::Table;
use crate::tail::SharedTails;
use accept::Listener;
use client::connection_limit::ConnectionLimit;
use connection::Kind;
use worker::{ListenPorts, Peering, Shared};

/// A proxy whose sockets are open, so that nothing can fail any more, and which does not accept yet.
pub(crate) struct Prepared {
    address: SocketAddr,
    tls_address: Option<SocketAddr>,
    peer_address: Option<SocketAddr>,
    /// By worker.
    listeners: Vec<Vec<Listener>>,
    /// By worker: connections with other balancers that were accepted or opened by another thread.
    peer_connections: Vec<mpsc::UnboundedReceiver<PeerConnection>>,
    worker_senders: WorkerSenders,
    shared: Shared,
    log_writer: Option<thread::JoinHandle<()>>,
}

pub(crate) struct Dependencies<'a> {
    pub(crate) table: &'a Arc<Table>,
    pub(crate) watcher: &'a Watcher,
    pub(crate) deaths: &'a Arc<Deaths>,
    pub(crate) hosts: &'a Arc<Hosts>,
    pub(crate) relays: &'a Relays,
    pub(crate) controllers: &'a pontoon_enrol::ControllerList,
    pub(crate) readiness: &'a Arc<Readiness>,
}

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    pub(crate) tls_address: Option<SocketAddr>,
    /// Address for connections from other balancers.
    pub(crate) peer_address: Option<SocketAddr>,
    /// Passes connections of other balancers to workers.
    pub(crate) worker_senders: WorkerSenders,
    pub(crate) log: AccessLog,
    workers: Vec<oneshot::Receiver<io::Result<()>>>,
    log_writer: Option<thread::JoinHandle<()>>,
}

impl Proxy {
    /// Opens the listening sockets, reusing `inherited` ones.
    pub(crate) fn prepare(
        config: &Config,
        dependencies: &Dependencies<'_>,
        inherited: &mut Inherited,
        handed_over: &CancellationToken,
        tails: &SharedTails,
    ) -> Result<Prepared, BalancerError> {
        let count = config.worker_count();
        let (address, plain) = listen_on(config.listen, count, inherited.take(Purpose::Plain, config.listen))?;
        let tls = config.listen_tls.map(|address| listen_on(address, count, inherited.take(Purpose::Tls, address)));
        let (tls_address, tls) = tls.transpose()?.map_or((None, Vec::new()), |(address, all)| (Some(address), all));
        let peer = config.peer_listen.map(|address| listen_on(address, count, inherited.take(Purpose::Peer, address)));
        let (peer_address, peer) = peer.transpose()?.map_or((None, Vec::new()), |(address, all)| (Some(address), all));
        let (senders, peer_connections): (Vec<_>, Vec<_>) = (0..count).map(|_| mpsc::unbounded_channel()).unzip();
        let worker_senders = WorkerSenders(senders.into());
        let Dependencies { table, watcher, deaths, hosts, relays, controllers, readiness } = *dependencies;
        let acceptor = TlsAcceptor::from(table.secrets().server_config().map_err(BalancerError::Tls)?);
        let (log, log_writer) =
            AccessLog::open(config.access_log.as_ref(), tails.clone()).map_err(|source| BalancerError::AccessLog {
                path: config.access_log.as_ref().map(|log| log.path.clone()).unwrap_or_default(),
                source,
            })?;
        let shared = Shared {
            table: table.clone(),
            watcher: watcher.clone(),
            hosts: hosts.clone(),
            controllers: controllers.clone(),
            deaths: deaths.clone(),
            tls: acceptor,
            log: log.clone(),
            listen_ports: ListenPorts { plain: address.port(), tls: tls_address.map(|address| address.port()) },
            expects_proxy_header: config.proxy_protocol,
            trusted: config.trusted_proxies.clone(),
            http1_transport: config.http1,
            handed_over: handed_over.clone(),
            connection_limit: ConnectionLimit::of_this_process(),
            readiness: readiness.clone(),
            peering: Peering { relays: relays.clone(), worker_senders: worker_senders.clone() },
        };
        let mut listeners: Vec<Vec<Listener>> = std::iter::repeat_with(Vec::new).take(count).collect();
        for (kind, sockets) in [(Kind::Plain, plain), (Kind::Tls, tls), (Kind::Peer, peer)] {
            for (at, socket) in sockets.into_iter().enumerate() {
                listeners[at % count].push(Listener { socket, kind });
            }
        }
        Ok(Prepared {
            address,
            tls_address,
            peer_address,
            listeners,
            peer_connections,
            worker_senders,
            shared,
            log_writer,
        })
    }
}

impl Prepared {
    /// Copies of the listening sockets, for the process that takes over.
    pub(crate) fn sockets(&self) -> io::Result<Vec<(Purpose, TcpListener)>> {
        let purpose = |kind| match kind {
            Kind::Plain => Purpose::Plain,
            Kind::Tls => Purpose::Tls,
            Kind::Peer => Purpose::Peer,
        };
        let all = self.listeners.iter().flatten();
        all.map(|listener| Ok((purpose(listener.kind), listener.socket.try_clone()?))).collect()
    }

    /// Starts the workers, which run until `shutdown`.
    pub(crate) fn serve(self, shutdown: &CancellationToken) -> Result<Proxy, BalancerError> {
        let Self {
            address,
            tls_address,
            peer_address,
            listeners,
            peer_connections,
            worker_senders,
            shared,
            log_writer,
        } = self;
        let log = shared.log.clone();
        let mut workers = Vec::with_capacity(listeners.len());
        for (worker, (listeners, peer_connections)) in listeners.into_iter().zip(peer_connections).enumerate() {
            let (shared, shutdown) = (shared.clone(), shutdown.clone());
            let (done, ended) = oneshot::channel();
            thread::Builder::new()
                .name(format!("balancer-{worker}"))
                // If the receiver is gone, nobody waits for the result. A panic drops `done`, which the receiver
                // notices.
                .spawn(move || drop(done.send(accept::run(listeners, peer_connections, shared, shutdown))))
                .map_err(|source| BalancerError::Start { worker, source })?;
            workers.push(ended);
        }
        Ok(Proxy { address, tls_address, peer_address, worker_senders, log, workers, log_writer })
    }
}

impl Proxy {
    /// Returns when all workers have ended after `shutdown`, or as soon as one ends without it.
    pub(crate) async fn ended(&mut self, shutdown: &CancellationToken) -> Result<(), BalancerError> {
        while !self.workers.is_empty() {
            let (ended, at, _) = futures_util::future::select_all(&mut self.workers).await;
            drop(self.workers.remove(at));
            match ended {
                Ok(Ok(())) if shutdown.is_cancelled() => {}
                Ok(Err(error)) => {
                    tracing::error!(%error, "a worker stopped");
                    return Err(BalancerError::Ended { part: "a worker" });
                }
                _ => return Err(BalancerError::Ended { part: "a worker" }),
            }
        }
        self.log = AccessLog::default();
        if let Some(writer) = self.log_writer.take() {
            // The workers were the last to write to it. A panic of the writer has been logged.
            let _ = pontoon_kit::spawn_blocking(move || writer.join()).await;
        }
        Ok(())
    }
}

fn listen_on(
    address: SocketAddr,
    count: usize,
    inherited: Vec<TcpListener>,
) -> Result<(SocketAddr, Vec<TcpListener>), BalancerError> {
    let wrap = |source| BalancerError::Listen { address, source };
    let listeners = listen::listen(address, count, inherited).map_err(wrap)?;
    let bound = listeners[0].local_addr().map_err(wrap)?;
    Ok((bound, listeners))
}
