//! Opens connections to peers that cannot connect to this balancer; the peers then send requests on them.

use std::sync::Arc;
use std::time::Duration;

use pontoon_kit::{Backoff, Credentials, SpawnBoxed};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::hello::Hello;
use super::links::{self, Stream};
use super::{OfferedConnection, Peer};

/// Backoff between two attempts. A restarted peer gets its connections back within a second; one that is gone for long,
/// or does not know this balancer yet, is tried rarely.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// A connection that lasted this long resets the backoff.
const GOOD_CONNECTION: Duration = Duration::from_secs(5);
/// Upper limit for the number of connections, one for each worker of the peer.
const MAX_WORKERS: u16 = 256;

/// A peer connection for a worker.
pub(crate) enum PeerConnection {
    /// A callback, before its handshake.
    Accept(std::net::TcpStream),
    /// We opened it, and the peer sends requests on it. Dropping `_until` reports that it has ended.
    Serve { stream: Box<Stream>, _until: oneshot::Sender<()> },
    /// The peer opened it, and we send requests on it.
    Use { stream: Box<Stream>, peer: Arc<Peer>, offered: OfferedConnection },
}

/// Passes peer connections to workers, by worker number.
#[derive(Debug, Clone)]
pub(crate) struct WorkerSenders(pub(crate) Arc<[mpsc::UnboundedSender<PeerConnection>]>);

impl WorkerSenders {
    pub(crate) fn workers(&self) -> u16 {
        u16::try_from(self.0.len()).unwrap_or(u16::MAX)
    }

    /// Passes a connection to this worker. It is dropped if the worker has ended.
    pub(crate) fn give(&self, worker: u16, handed: PeerConnection) {
        let _ = self.0[usize::from(worker) % self.0.len()].send(handed);
    }
}

/// Passes callbacks to the workers in turn.
pub(crate) async fn accept_callbacks(mut callbacks: mpsc::Receiver<TcpStream>, worker_senders: WorkerSenders) {
    for worker in (0..worker_senders.workers()).cycle() {
        match callbacks.recv().await.map(TcpStream::into_std) {
            Some(Ok(stream)) => worker_senders.give(worker, PeerConnection::Accept(stream)),
            Some(Err(error)) => tracing::debug!(%error, "cannot pass a callback to a worker"),
            None => return,
        }
    }
}

/// Keeps a connection to each of a peer's workers, from the time that it needs them until it is removed.
pub(crate) async fn keep(peer: Arc<Peer>, credentials: Credentials, worker_senders: WorkerSenders) {
    let gone = peer.gone.clone();
    let keeping = async {
        peer.needs_offers.cancelled().await;
        // Aborted with this task. The first connection learns how many are needed.
        let mut lines = JoinSet::new();
        let (workers_known, mut worker_counts) = mpsc::unbounded_channel();
        let line =
            |worker| keep_one(peer.clone(), worker, credentials.clone(), worker_senders.clone(), workers_known.clone());
        lines.spawn_boxed(line(0));
        let mut kept = 1;
        while let Some(workers) = worker_counts.recv().await {
            for worker in kept..workers {
                lines.spawn_boxed(line(worker));
            }
            kept = kept.max(workers);
        }
    };
    tokio::select! {
        () = gone.cancelled() => {}
        () = keeping => {}
    }
}

async fn keep_one(
    peer: Arc<Peer>,
    worker: u16,
    credentials: Credentials,
    worker_senders: WorkerSenders,
    workers_known: mpsc::UnboundedSender<u16>,
) {
    let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
    loop {
        match links::dial_directly(&peer, Hello::Offer { worker }, &credentials).await {
            Ok((stream, workers)) => {
                // If nobody listens, the peer was removed and this task ends too.
                let _ = workers_known.send(workers.min(MAX_WORKERS));
                let started = Instant::now();
                let (until, ended) = oneshot::channel();
                worker_senders.give(worker, PeerConnection::Serve { stream: Box::new(stream), _until: until });
                let _ = ended.await;
                tracing::debug!(peer = %peer.name, worker, "a connection offered to a peer was closed");
                if started.elapsed() > GOOD_CONNECTION {
                    backoff.reset();
                }
            }
            Err(error) => tracing::debug!(peer = %peer.name, worker, %error, "cannot offer a connection to a peer"),
        }
        sleep(backoff.wait()).await;
    }
}
