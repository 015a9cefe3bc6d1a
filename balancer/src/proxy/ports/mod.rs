//! TCP ports for processes that do not speak HTTP: listens on the ports that controllers name and copies bytes both
//! ways.
//!
//! [`listener`] accepts on one port, [`connection`] carries one connection, [`reach`] finds a servo for it, [`settle`]
//! checks whether the servo keeps it, and [`header`] writes its PROXY header.

mod connection;
mod header;
mod listener;
mod port;
mod reach;
mod settle;
mod sockets;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::CancellationToken;
use pontoon_model::AppName;
use pontoon_proto::PortReport;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::time;
use tokio_util::task::TaskTracker;

use super::worker::DRAIN_TIMEOUT;
use crate::access_log::AccessLog;
use crate::handover::Purpose;
use crate::health::Watcher;
use crate::hosts::Hosts;
use crate::listen::{self, Inherited};
use crate::proxy::client::trusted::TrustedProxies;
use crate::table::{PortEntry, Table};
use listener::Listener;
pub(crate) use port::Status;
pub(crate) use sockets::Sockets;

/// How often to retry a port that could not be opened: another process may have released it.
const RETRY: Duration = Duration::from_secs(2);

/// What listeners and connections share.
#[derive(Clone)]
pub(crate) struct Dependencies {
    pub(crate) table: Arc<Table>,
    pub(crate) watcher: Watcher,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) log: AccessLog,
    /// Whether connections begin with a PROXY header.
    pub(crate) expects_proxy_header: bool,
    pub(crate) trusted: TrustedProxies,
}

/// The state of all ports, for status and metrics. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct PortStatuses(Arc<watch::Sender<Vec<Arc<Status>>>>);

impl PortStatuses {
    /// All configured ports, in order.
    pub(crate) fn all(&self) -> Vec<Arc<Status>> {
        self.0.borrow().clone()
    }

    pub(crate) fn follow(&self) -> watch::Receiver<Vec<Arc<Status>>> {
        self.0.subscribe()
    }

    /// The part that controllers get.
    pub(crate) fn reports(&self) -> Vec<PortReport> {
        self.0.borrow().iter().map(|status| status.report()).collect()
    }

    fn show(&self, all: Vec<Arc<Status>>) {
        self.0.send_if_modified(|shown| {
            let other = *shown != all;
            if other {
                *shown = all;
            }
            other
        });
    }
}

#[derive(Debug)]
pub(crate) struct Binding {
    pub(crate) ip: IpAddr,
    /// Sockets of the process before this one.
    pub(crate) inherited: Inherited,
    /// Copies of the open sockets, for the next process.
    pub(crate) sockets: Sockets,
}

/// Listens on the ports that controllers name.
pub(crate) struct Ports {
    parts: Dependencies,
    binding: Binding,
    threads: usize,
    port_statuses: PortStatuses,
    /// Started with the first port: most balancers have none.
    engine: Option<Engine>,
    open: BTreeMap<u16, Listener>,
    failed: BTreeMap<u16, Arc<Status>>,
}

/// Carries connections on threads of its own, so that they take no time from the HTTP workers.
struct Engine {
    runtime: Option<Runtime>,
    connections: TaskTracker,
    cut: CancellationToken,
}

impl Drop for Engine {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Ports {
    pub(crate) fn new(parts: Dependencies, binding: Binding, threads: usize, port_statuses: PortStatuses) -> Self {
        Self { parts, binding, threads, port_statuses, engine: None, open: BTreeMap::new(), failed: BTreeMap::new() }
    }

    /// Follows the edge table until `shutdown`; then connections have as much time to end as requests.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        let mut versions = self.parts.table.watch_edge();
        loop {
            versions.borrow_and_update();
            self.follow(self.parts.table.ports());
            // What is left belonged to ports that no longer exist.
            drop(std::mem::take(&mut self.binding.inherited));
            let again = async {
                match self.failed.is_empty() {
                    true => std::future::pending().await,
                    false => time::sleep(RETRY).await,
                }
            };
            tokio::select! {
                changed = versions.changed() => if changed.is_err() { break },
                () = again => {}
                () = shutdown.cancelled() => break,
            }
        }
        self.open.clear();
        self.binding.sockets.retain(|_| false);
        if let Some(engine) = &self.engine {
            engine.connections.close();
            if time::timeout(DRAIN_TIMEOUT, engine.connections.wait()).await.is_err() {
                tracing::warn!(
                    "closed {} connection(s) to TCP ports that did not finish within {DRAIN_TIMEOUT:?}",
                    engine.connections.len()
                );
                engine.cut.cancel();
            }
        }
    }

    fn follow(&mut self, wanted: BTreeMap<u16, PortEntry>) {
        // Dropping a listener closes the port; its connections continue as long as their servos do.
        let is_its = |port: &u16, app: &AppName| wanted.get(port).is_some_and(|entry| entry.app == *app);
        self.open.retain(|port, listener| is_its(port, &listener.status().app));
        self.binding.sockets.retain(|port| self.open.contains_key(&port));
        for (port, entry) in &wanted {
            match self.open.get(port) {
                Some(listener) => listener.update(entry),
                None => self.listen(*port, entry),
            }
        }
        self.failed.retain(|port, _| wanted.contains_key(port) && !self.open.contains_key(port));
        let open = self.open.iter().map(|(port, listener)| (*port, listener.status().clone()));
        let all: BTreeMap<u16, Arc<Status>> = open.chain(self.failed.clone()).collect();
        self.port_statuses.show(all.into_values().collect());
    }

    fn listen(&mut self, port: u16, entry: &PortEntry) {
        match self.open(port, entry) {
            Ok(listener) => {
                tracing::info!(port, app = %entry.app, "listening for TCP connections");
                self.open.insert(port, listener);
            }
            Err(error) => {
                let problem = format!("cannot listen on {}: {error}", SocketAddr::new(self.binding.ip, port));
                // Logged once, not with every attempt.
                if self.failed.get(&port).is_none_or(|before| before.problem.as_ref() != Some(&problem)) {
                    tracing::error!(port, app = %entry.app, "{problem}; retrying every {RETRY:?}");
                }
                self.failed.insert(port, Arc::new(Status::failed(port, entry, problem)));
            }
        }
    }

    fn open(&mut self, port: u16, entry: &PortEntry) -> io::Result<Listener> {
        let address = SocketAddr::new(self.binding.ip, port);
        let inherited = self.binding.inherited.take(Purpose::Port, address);
        let socket = listen::listen(address, 1, inherited)?.swap_remove(0);
        let copy = socket.try_clone()?;
        let engine = match &mut self.engine {
            Some(engine) => engine,
            None => {
                let mut builder = Builder::new_multi_thread();
                let runtime =
                    builder.worker_threads(self.threads).thread_name("balancer-ports").enable_all().build()?;
                let (connections, cut) = (TaskTracker::new(), CancellationToken::new());
                self.engine.insert(Engine { runtime: Some(runtime), connections, cut })
            }
        };
        let Some(runtime) = &engine.runtime else { return Err(io::ErrorKind::BrokenPipe.into()) };
        let (connections, cut) = (engine.connections.clone(), engine.cut.clone());
        let listener = Listener::start(socket, entry, self.parts.clone(), runtime.handle(), connections, cut)?;
        self.binding.sockets.put(port, copy);
        Ok(listener)
    }
}
