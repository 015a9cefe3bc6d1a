//! Live tails of requests: from all balancers to a client of any controller.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use pontoon_kit::{Backoff, SpawnBoxed};
use pontoon_model::{BalancerName, ControllerId};
use pontoon_proto::{BalancerDirective, TailChunk, TailRequest};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tonic::{Request, Status};

use pontoon_consensus::{Peer, Peers};

/// Queued chunks per reader, a few seconds' worth. A reader that falls behind is told how many requests it missed.
const BUFFER: usize = 64;
/// For opening a tail at another controller.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// First and longest pause between tries to open a tail at another controller. The longest is also how often the list
/// of controllers is read again.
const RETRY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(5));

type Outbox = mpsc::Sender<Result<BalancerDirective, Status>>;

/// Opens tails of requests. Clones share them.
#[derive(Debug, Clone)]
pub struct Tails {
    peers: Peers,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// Connected balancers whose version supports tails, by session.
    balancers: BTreeMap<u64, Outbox>,
    readers: BTreeMap<u64, Reader>,
}

#[derive(Debug)]
struct Reader {
    request: TailRequest,
    chunks: mpsc::Sender<TailChunk>,
    /// Requests that were dropped because the queue was full.
    missed: Arc<AtomicU64>,
}

/// A tail of requests. When it is dropped, the balancers stop sending.
#[derive(Debug)]
pub struct TailStream {
    chunks: mpsc::Receiver<TailChunk>,
    missed: Arc<AtomicU64>,
    _guard: StreamGuard,
}

impl Stream for TailStream {
    type Item = TailChunk;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<TailChunk>> {
        let polled = self.chunks.poll_recv(context);
        polled.map(|chunk| {
            chunk.map(|mut chunk| {
                chunk.left_out += self.missed.swap(0, Ordering::Relaxed);
                chunk
            })
        })
    }
}

#[derive(Debug)]
struct StreamGuard {
    stream: u64,
    shared: Arc<Mutex<Shared>>,
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let mut shared = lock(&self.shared);
        shared.readers.remove(&self.stream);
        for outbox in shared.balancers.values() {
            // If the outbox is full, the balancer is told when its next chunk finds no reader.
            let _ = outbox.try_send(Ok(BalancerDirective::TailUnwanted { stream: self.stream }));
        }
    }
}

/// A connected balancer that can send its requests. Unregistered when dropped.
#[derive(Debug)]
pub(super) struct TailSource {
    session: u64,
    shared: Arc<Mutex<Shared>>,
}

impl Drop for TailSource {
    fn drop(&mut self) {
        lock(&self.shared).balancers.remove(&self.session);
    }
}

impl TailSource {
    /// Forwards a chunk to its reader, or tells the balancer that there is none.
    pub(super) fn forward(&self, balancer: &BalancerName, mut chunk: TailChunk) {
        chunk.lines.truncate(TailChunk::MOST_LINES);
        chunk.balancer = Some(balancer.clone());
        let shared = lock(&self.shared);
        let Some(reader) = shared.readers.get(&chunk.stream) else {
            if let Some(outbox) = shared.balancers.get(&self.session) {
                let _ = outbox.try_send(Ok(BalancerDirective::TailUnwanted { stream: chunk.stream }));
            }
            return;
        };
        if let Err(error) = reader.chunks.try_send(chunk) {
            let chunk = error.into_inner();
            reader.missed.fetch_add(chunk.left_out + chunk.lines.len() as u64, Ordering::Relaxed);
        }
    }
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    // Plain data: a panic elsewhere leaves it usable.
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Tails {
    /// Uses the balancers that are connected here, and those of `peers`.
    pub fn new(peers: Peers) -> Self {
        Self { peers, shared: Arc::default() }
    }

    /// Registers a connected balancer and asks it for the tails that are already open.
    pub(super) fn add_balancer(&self, outbox: &Outbox) -> TailSource {
        let session = rand::random();
        let mut shared = lock(&self.shared);
        for (stream, reader) in &shared.readers {
            let directive = BalancerDirective::TailWanted { stream: *stream, request: reader.request.clone() };
            // The outbox of a new session has room; if not, the session is about to fail.
            let _ = outbox.try_send(Ok(directive));
        }
        shared.balancers.insert(session, outbox.clone());
        TailSource { session, shared: self.shared.clone() }
    }

    /// A tail of the balancers that are connected to this controller, now or later.
    pub fn open_here(&self, request: TailRequest) -> TailStream {
        let (stream, missed) = (rand::random(), Arc::<AtomicU64>::default());
        let (sender, chunks) = mpsc::channel(BUFFER);
        let mut shared = lock(&self.shared);
        for outbox in shared.balancers.values() {
            let directive = BalancerDirective::TailWanted { stream, request: request.clone() };
            // A balancer with a full outbox does not read; its session is about to fail.
            let _ = outbox.try_send(Ok(directive));
        }
        shared.readers.insert(stream, Reader { request, chunks: sender, missed: missed.clone() });
        drop(shared);
        TailStream { chunks, missed, _guard: StreamGuard { stream, shared: self.shared.clone() } }
    }

    /// A tail of all balancers, until the stream is dropped.
    pub fn open(&self, request: TailRequest) -> impl Stream<Item = TailChunk> + Send + use<> {
        let (sender, chunks) = mpsc::channel(BUFFER);
        let (here, peers) = (self.open_here(request.clone()), self.peers.clone());
        pontoon_kit::spawn(async move {
            let follow = follow_peers(peers, &request, &sender);
            tokio::select! {
                () = follow => {}
                () = sender.closed() => {}
            }
        });
        let remote = tokio_stream::wrappers::ReceiverStream::new(chunks);
        futures_util::stream::select(here, remote)
    }
}

/// Forwards the tails of all other controllers, including those that join later.
async fn follow_peers(peers: Peers, request: &TailRequest, sender: &mpsc::Sender<TailChunk>) {
    let mut followed: BTreeMap<ControllerId, tokio::task::AbortHandle> = BTreeMap::new();
    let mut tasks = JoinSet::new();
    loop {
        let others = peers.others();
        followed.retain(|id, task| {
            let stays = others.iter().any(|peer| peer.id() == *id);
            if !stays {
                task.abort();
            }
            stays
        });
        for peer in others {
            let (id, request, sender) = (peer.id(), request.clone(), sender.clone());
            followed.entry(id).or_insert_with(|| tasks.spawn_boxed(follow(peer, request, sender)));
        }
        while tasks.try_join_next().is_some() {}
        sleep(RETRY.1).await;
    }
}

async fn follow(peer: Peer, request: TailRequest, sender: mpsc::Sender<TailChunk>) {
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    loop {
        let mut client = peer.client();
        // Retried for ever: a controller that is down may come back, and one that is too old may be upgraded.
        if let Ok(Ok(opened)) = timeout(PEER_TIMEOUT, client.open_tail(Request::new(request.clone()))).await {
            let mut chunks = opened.into_inner();
            while let Some(Ok(chunk)) = chunks.next().await {
                backoff.reset();
                if sender.send(chunk).await.is_err() {
                    return;
                }
            }
        }
        sleep(backoff.wait()).await;
    }
}
