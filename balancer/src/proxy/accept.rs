//! A worker's thread: accepts connections until the balancer stops, then lets them finish.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use pontoon_kit::CancellationToken;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::LocalSet;
use tokio::time::{self, Instant};

use crate::listen;
use crate::peers::offer::PeerConnection;
use crate::proxy::connection::{self, Kind};
use crate::proxy::hop;
use crate::proxy::worker::{DRAIN_TIMEOUT, Shared, Worker};

/// After a handover, how long an HTTP/1 connection may wait for a last request. Connections in use get one sooner.
const HANDOVER_LINGER: Duration = Duration::from_secs(10);
/// The same without a handover. Nobody can connect until the next start, so it is as short as active clients allow.
const SHUTDOWN_LINGER: Duration = Duration::from_secs(1);
/// After a failed accept (no file descriptors left): time for some connections to end.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Listener {
    pub(crate) socket: std::net::TcpListener,
    pub(crate) kind: Kind,
}

/// Serves connections of `listeners` until `shutdown`, then waits for requests in flight. Blocks its thread.
pub(crate) fn run(
    listeners: Vec<Listener>,
    peer_connections: mpsc::UnboundedReceiver<PeerConnection>,
    shared: Shared,
    shutdown: CancellationToken,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let worker = Rc::new(Worker::new(shared));
    LocalSet::new().block_on(&runtime, async move {
        let listen = |one: Listener| Ok((TcpListener::from_std(one.socket)?, one.kind));
        let listeners = listeners.into_iter().map(listen).collect::<io::Result<Vec<_>>>()?;
        tokio::select! {
            _ = join_all(listeners.iter().map(|(listener, kind)| accept(&worker, listener, *kind))) => {}
            () = hop::serve::receive_connections(&worker, peer_connections) => {}
            () = worker.sweep() => {}
            () = shutdown.cancelled() => {}
        }
        let handed_over = worker.handed_over.is_cancelled();
        worker.begin_shutdown();
        stop_accepting(&worker, listeners);
        worker.await_last_requests(if handed_over { HANDOVER_LINGER } else { SHUTDOWN_LINGER }).await;
        let started = Instant::now();
        worker.finish().await;
        // Without a successor process they are closed at once: they might never end by themselves.
        worker
            .end_tunnels(if handed_over { DRAIN_TIMEOUT.saturating_sub(started.elapsed()) } else { Duration::ZERO })
            .await;
        Ok(())
    })
}

async fn accept(worker: &Rc<Worker>, listener: &TcpListener, kind: Kind) {
    loop {
        // No limit for peers: each connection carries requests of many clients.
        let permit = if kind == Kind::Peer { None } else { worker.connection_limit.permit().await };
        match listener.accept().await {
            Ok((stream, peer)) => {
                worker.track(connection::serve(worker.clone(), stream, peer, kind, permit));
            }
            Err(error) if listen::is_aborted_connection(&error) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept connections; trying again in {ACCEPT_PAUSE:?}");
                time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

fn stop_accepting(worker: &Rc<Worker>, listeners: Vec<(TcpListener, Kind)>) {
    for (listener, kind) in listeners {
        // Closing the listener would reset them, and a successor process may not have inherited this socket.
        for (stream, peer) in listen::accept_backlog(listener) {
            worker.track(connection::serve(worker.clone(), stream, peer, kind, None));
        }
    }
}
