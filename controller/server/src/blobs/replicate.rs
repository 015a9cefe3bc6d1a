//! Replicates blobs. Like a log entry, a blob counts as stored when a majority of the controllers has it.
//!
//! An agent reports a build only after its bundle is stored this way, so every release has its bundle on a majority.

use std::time::Duration;

use pontoon_kit::SpawnBoxed;
use pontoon_model::BlobRef;
use pontoon_proto::BlobRequest;
use tokio::task::JoinSet;
use tonic::Request;

use super::{BlobStore, parts};
use pontoon_consensus::{Peer, Peers};

/// For another controller to say whether it has a blob.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit of a push: this much, …
const PUSH_BASE: Duration = Duration::from_secs(15);
/// … and this much per mebibyte, for a slow home connection.
const PUSH_PER_MIB: Duration = Duration::from_secs(2);

/// Too few controllers have the blob.
#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "only {copies} of {voters} controllers have stored blob {}, and {needed} must ({}); \
     try again when more controllers are reachable",
    blob.digest.short(), missing.join("; ")
)]
pub struct ReplicateError {
    pub blob: BlobRef,
    /// Controllers that have it, including this one.
    pub copies: u32,
    /// Controllers that must have it.
    pub needed: u32,
    pub voters: u32,
    /// Controllers that lack it, and why.
    pub missing: Vec<String>,
}

#[derive(Debug, Clone)]
pub struct Replicator {
    store: BlobStore,
    peers: Peers,
}

impl Replicator {
    /// Pushes from `store` to `peers`.
    pub fn new(store: BlobStore, peers: Peers) -> Self {
        Self { store, peers }
    }

    /// Returns the number of copies as soon as a majority of the controllers, including this one, has the blob. The
    /// remaining pushes continue; a controller that gets none fetches the blob once the state refers to it.
    pub async fn replicate(&self, blob: BlobRef) -> Result<u32, ReplicateError> {
        let others = self.peers.others();
        let own = u32::from(self.peers.is_voter());
        let voting = others.iter().filter(|peer| peer.is_voter()).count() as u32;
        let (voters, mut copies, mut missing) = (voting + own, own, Vec::new());
        let needed = voters / 2 + 1;
        let mut pushes = JoinSet::new();
        for peer in others {
            let store = self.store.clone();
            pushes.spawn_boxed(async move {
                let pushed = push(&store, &peer, blob).await.map_err(|why| format!("{}: {why}", peer.name()));
                pushed.map(|()| u32::from(peer.is_voter()))
            });
        }
        while copies < needed {
            match pushes.join_next().await {
                Some(Ok(Ok(copy))) => copies += copy,
                Some(Ok(Err(why))) => missing.push(why),
                Some(Err(panicked)) => missing.push(panicked.to_string()),
                None => return Err(ReplicateError { blob, copies, needed, voters, missing }),
            }
        }
        pushes.detach_all();
        Ok(copies)
    }
}

async fn push(store: &BlobStore, peer: &Peer, blob: BlobRef) -> Result<(), String> {
    let mut request = Request::new(BlobRequest { digest: blob.digest });
    request.set_timeout(PEER_TIMEOUT);
    let answer = peer.client().has_blob(request).await.map_err(|status| status.message().to_owned())?;
    if answer.into_inner().present {
        return Ok(());
    }
    let stream = parts(store, &blob.digest).await.map_err(|error| error.to_string())?;
    // A read error ends the stream early, which the receiver notices.
    let stream = futures_util::StreamExt::filter_map(stream, |part| std::future::ready(part.ok()));
    let mib = (blob.size.0 >> 20) as u32;
    let limit = PUSH_BASE + PUSH_PER_MIB * mib;
    match tokio::time::timeout(limit, peer.client().put_blob(stream)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(status)) => Err(status.message().to_owned()),
        Err(_) => Err(format!("not done within {} s", limit.as_secs())),
    }
}
