//! Accepts connections on one port.

use std::io;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use arc_swap::ArcSwap;
use pontoon_kit::CancellationToken;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::time;
use tokio_util::task::TaskTracker;

use super::port::{ConnectionPermit, Counts, Shared, Status};
use super::settle::RecentSenders;
use super::{Dependencies, connection};
use crate::listen;
use crate::table::PortEntry;

/// After a failed accept (no file descriptors left): time for some connections to end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// An open port; it closes when this is dropped.
pub(super) struct Listener {
    shared: Arc<Shared>,
    closed: CancellationToken,
}

impl Listener {
    pub(super) fn start(
        socket: StdListener,
        entry: &PortEntry,
        parts: Dependencies,
        runtime: &Handle,
        connections: TaskTracker,
        cut: CancellationToken,
    ) -> io::Result<Self> {
        let port = socket.local_addr()?.port();
        let status = Arc::new(Status { port, app: entry.app.clone(), problem: None, counts: Counts::default() });
        let shared = Arc::new(Shared {
            parts,
            status,
            entry: ArcSwap::from_pointee(entry.clone()),
            recent_senders: RecentSenders::default(),
            cut,
        });
        let closed = CancellationToken::new();
        let listener = {
            // The socket must be registered with the runtime that reads it.
            let _inside = runtime.enter();
            TcpListener::from_std(socket)?
        };
        // Tracked like the connections, because it may still accept some when it ends.
        connections.spawn_on(accept(listener, shared.clone(), connections.clone(), closed.clone()), runtime);
        Ok(Self { shared, closed })
    }

    pub(super) fn status(&self) -> &Arc<Status> {
        &self.shared.status
    }

    /// Applies changed settings to new connections.
    pub(super) fn update(&self, entry: &PortEntry) {
        if **self.shared.entry.load() != *entry {
            self.shared.entry.store(Arc::new(entry.clone()));
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.closed.cancel();
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>, connections: TaskTracker, closed: CancellationToken) {
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = closed.cancelled() => break,
        };
        match accepted {
            Ok((stream, peer)) => begin(&shared, &connections, stream, peer),
            Err(error) if listen::is_aborted_connection(&error) => {}
            Err(error) => {
                tracing::warn!(port = shared.status.port, %error, "cannot accept connections; trying again");
                time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    // Other processes may accept from the same queue, so the loop is bounded.
    for (stream, peer) in listen::accept_backlog(listener).take(listen::BACKLOG as usize) {
        begin(&shared, &connections, stream, peer);
    }
}

fn begin(shared: &Arc<Shared>, connections: &TaskTracker, stream: TcpStream, peer: SocketAddr) {
    match ConnectionPermit::take(shared) {
        Some(permit) => drop(connections.spawn(connection::serve(permit, stream, peer))),
        None => refused(shared, peer),
    }
}

fn refused(shared: &Shared, peer: SocketAddr) {
    let before = shared.status.counts.refused.fetch_add(1, Ordering::Relaxed);
    if before == 0 {
        let most = shared.entry.load().settings.connections;
        tracing::warn!(
            port = shared.status.port, %peer,
            "refused a connection: the limit of {most} is reached; logged once, /metrics counts the others"
        );
    }
}
