//! The state of a worker: its client connections, pools and buffers. [`accept`](super::accept) runs its thread.

use std::cell::{Cell, RefCell};
use std::ops::Deref;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hyper::server::conn::{http1, http2};
use hyper_util::rt::TokioTimer;
use pontoon_kit::CancellationToken;
use pontoon_relay::Relays;
use slab::Slab;
use tokio::time::{self, MissedTickBehavior};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::TaskTracker;

use crate::access_log::AccessLog;
use crate::config::Http1;
use crate::deaths::Deaths;
use crate::health::Watcher;
use crate::hosts::Hosts;
use crate::millis;
use crate::peers::links;
use crate::peers::offer::WorkerSenders;
use crate::proxy::buffers::BufferPool;
use crate::proxy::client::activity::{Activity, Shutdown};
use crate::proxy::client::connection_limit::ConnectionLimit;
use crate::proxy::client::local::{LocalExecutor, ResponseExecutor};
use crate::proxy::client::splice::PipePool;
use crate::proxy::client::trusted::TrustedProxies;
use crate::proxy::date::Date;
use crate::proxy::upstream::links::Links;
use crate::proxy::upstream::pool::Pool;
use crate::readiness::Readiness;
use crate::secrets::CookieKeys;
use crate::table::Table;

/// How long requests in flight may take after a stop: the same as controllers grant to servos.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Largest request head: enough for a page of cookies.
pub(crate) const MAX_HEAD_BYTES: usize = 32 * 1024;
/// Headers per request. High, because their total size is limited anyway.
const MAX_HEADERS: usize = 1_000;
/// Largest buffer per client connection.
const BUFFER_BYTES: usize = 64 * 1024;
/// How often connections and pools are checked; their timeouts are many seconds.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// When the connection limit is reached, each sweep closes one in this many of a worker's connections, those idle for
/// longest, if they were idle for at least [`MIN_EVICTION_IDLE`]. Not all of them, since they would all reconnect at
/// once.
const EVICTED_FRACTION: usize = 8;
const MIN_EVICTION_IDLE: Duration = Duration::from_secs(1);

/// Concurrent requests per HTTP/2 connection (RFC 9113 recommends at least 100).
const MAX_STREAMS: u32 = 128;
/// Flow-control windows for request bodies, per request and per connection. With a round trip of 80 ms a connection
/// carries 12 MB/s.
const STREAM_WINDOW: u32 = 256 * 1024;
const CONNECTION_WINDOW: u32 = 1024 * 1024;

#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) table: Arc<Table>,
    pub(crate) watcher: Watcher,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) controllers: pontoon_enrol::ControllerList,
    pub(crate) deaths: Arc<Deaths>,
    pub(crate) tls: TlsAcceptor,
    pub(crate) log: AccessLog,
    pub(crate) listen_ports: ListenPorts,
    /// Whether connections begin with a PROXY header.
    pub(crate) expects_proxy_header: bool,
    pub(crate) trusted: TrustedProxies,
    /// Transport for plain HTTP/1.1.
    pub(crate) http1_transport: Http1,
    /// Cancelled when another process has taken over accepting connections.
    pub(crate) handed_over: CancellationToken,
    pub(crate) connection_limit: ConnectionLimit,
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) peering: Peering,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ListenPorts {
    pub(crate) plain: u16,
    pub(crate) tls: Option<u16>,
}

#[derive(Clone)]
pub(crate) struct Peering {
    pub(crate) relays: Relays,
    /// Passes connections that peers have opened to workers.
    pub(crate) worker_senders: WorkerSenders,
}

pub(crate) struct Worker {
    shared: Shared,
    shutting_down: Cell<bool>,
    pub(crate) pool: Rc<Pool>,
    pub(crate) buffer_pool: BufferPool,
    pub(crate) pipes: PipePool,
    pub(crate) date: Date,
    pub(crate) http1: http1::Builder,
    pub(crate) http2: http2::Builder<ResponseExecutor>,
    pub(crate) http2_for_peers: http2::Builder<LocalExecutor>,
    pub(crate) links: Rc<Links>,
    /// When an unreadable response of a servo was last logged.
    pub(crate) unreadable_logged_at: Cell<Option<std::time::Instant>>,
    activities: RefCell<Slab<Weak<Activity>>>,
    connections: TaskTracker,
    /// Connections that switched to another protocol, such as WebSocket.
    pub(crate) tunnels: TaskTracker,
    pub(crate) close_tunnels: CancellationToken,
}

impl Deref for Worker {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

impl Worker {
    pub(super) fn new(shared: Shared) -> Self {
        let mut http1 = http1::Builder::new();
        http1
            .timer(TokioTimer::new())
            // [`Activity::check`] does this.
            .header_read_timeout(None)
            .max_header_size(MAX_HEAD_BYTES)
            .max_headers(MAX_HEADERS)
            .max_buf_size(BUFFER_BYTES);
        let mut http2 = http2::Builder::new(ResponseExecutor);
        http2
            .timer(TokioTimer::new())
            .max_concurrent_streams(MAX_STREAMS)
            .max_header_list_size(MAX_HEAD_BYTES as u32)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW);
        Self {
            shared,
            shutting_down: Cell::new(false),
            http2_for_peers: links::server_builder(LocalExecutor),
            links: Rc::default(),
            pool: Rc::default(),
            buffer_pool: BufferPool::default(),
            pipes: PipePool::default(),
            date: Date::default(),
            http1,
            http2,
            unreadable_logged_at: Cell::default(),
            activities: RefCell::default(),
            connections: TaskTracker::new(),
            tunnels: TaskTracker::new(),
            close_tunnels: CancellationToken::new(),
        }
    }

    /// Whether the worker is shutting down. Responses then close their connections, so that clients reconnect
    /// elsewhere.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.shutting_down.get()
    }

    pub(super) fn begin_shutdown(&self) {
        self.shutting_down.set(true);
    }

    pub(crate) fn cookies(&self) -> Arc<CookieKeys> {
        self.table.secrets().cookies()
    }

    /// Spawns a connection's task; the worker waits for it when it stops.
    pub(crate) fn track(&self, serving: impl Future<Output = ()> + 'static) {
        self.connections.spawn_local(serving);
    }

    /// Includes a connection in the periodic checks.
    pub(crate) fn register(&self, activity: &Arc<Activity>) {
        let index = self.activities.borrow_mut().insert(Arc::downgrade(activity));
        activity.index.store(index, Ordering::Relaxed);
    }

    /// Removes a connection that has ended. The next sweep would do it too, but short connections can arrive by the ten
    /// thousand a second, and each would keep its memory until then.
    pub(crate) fn unregister(&self, activity: &Activity) {
        self.activities.borrow_mut().try_remove(activity.index.load(Ordering::Relaxed));
    }

    /// The activities of all open connections.
    fn open_connections(&self) -> Vec<Arc<Activity>> {
        self.activities.borrow().iter().filter_map(|(_, activity)| activity.upgrade()).collect()
    }

    pub(super) async fn sweep(&self) {
        let mut ticks = time::interval(SWEEP_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.pool.sweep();
            self.links.sweep();
            let now = millis::now();
            self.activities
                .borrow_mut()
                .retain(|_, activity| activity.upgrade().map(|activity| activity.check(now)).is_some());
            if self.connection_limit.is_full() {
                self.pipes.clear();
                self.evict_idle(now);
            }
        }
    }

    /// Closes the connections that have been idle for longest, because new ones wait for a permit.
    fn evict_idle(&self, now: u64) {
        let open_connections = self.open_connections();
        let idle = |activity: &Arc<Activity>| activity.idle_for(now).filter(|idle| *idle >= MIN_EVICTION_IDLE);
        let mut all: Vec<_> =
            open_connections.iter().filter_map(|activity| Some((idle(activity)?, activity))).collect();
        all.sort_unstable_by_key(|(idle, _)| std::cmp::Reverse(*idle));
        let share = (open_connections.len() / EVICTED_FRACTION).max(1);
        all.iter().take(share).for_each(|(_, activity)| activity.request_shutdown(Shutdown::Graceful));
    }

    /// If an idle HTTP/1 connection were closed now, its client might just be sending a request. So each has `linger`
    /// to send one more, and the response closes the connection.
    pub(super) async fn await_last_requests(&self, linger: Duration) {
        // HTTP/2 tells the client which request was the last, so it needs no such wait.
        self.open_connections()
            .iter()
            .filter(|activity| activity.is_http2())
            .for_each(|activity| activity.request_shutdown(Shutdown::Graceful));
        self.connections.close();
        tokio::select! {
            _ = time::timeout(linger, self.connections.wait()) => {}
            () = self.sweep() => {}
        }
    }

    /// Waits for tunnels to end by themselves and closes them after `grace`.
    pub(super) async fn end_tunnels(&self, grace: Duration) {
        self.tunnels.close();
        if time::timeout(grace, self.tunnels.wait()).await.is_err() {
            tracing::info!("closing {} tunnel(s) that are still open", self.tunnels.len());
            self.close_tunnels.cancel();
            // Closing one takes a bounded time.
            self.tunnels.wait().await;
        }
    }

    /// Closes idle connections and waits for requests in flight.
    pub(super) async fn finish(&self) {
        self.open_connections().iter().for_each(|activity| activity.request_shutdown(Shutdown::Graceful));
        self.connections.close();
        if time::timeout(DRAIN_TIMEOUT, self.connections.wait()).await.is_err() {
            tracing::warn!(
                "closed {} connection(s) whose requests did not finish within {DRAIN_TIMEOUT:?}",
                self.connections.len()
            );
        }
    }
}
