//! Transfers sources and bundles to and from agents. A host may read only what it runs or builds, and store only what
//! it has built. Hosts of a site get blobs from each other first, and ask controllers which host has one, and which may have it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::Pin;

use futures_util::Stream;
use pontoon_core::{State, view};
use pontoon_model::{Digest, Host, HostName, HostState, ReleaseReason, Servo};
use pontoon_proto::headers::{FOR_HOST, NEIGHBOURS};
use pontoon_proto::{BlobPart, BlobStored};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;
use tonic::{Response, Status, Streaming};

use super::SESSION_TIMEOUT;
use crate::blobs::{BlobStore, Fetcher, Replicator, parts, receive};
use pontoon_consensus::{Reads, StateFeed};

/// Enough that one of them answers. Each that does not costs the asking host time.
const MOST_NEIGHBOURS: usize = 3;

pub(super) type BlobStream = Pin<Box<dyn Stream<Item = Result<BlobPart, Status>> + Send>>;

/// Decides from the state which blobs a host may read and whether it may store any.
pub(super) struct BlobAccess<'a> {
    pub(super) host: &'a str,
    pub(super) feed: &'a StateFeed,
    pub(super) reads: &'a Reads,
}

impl BlobAccess<'_> {
    /// Answers a question about a blob with a header and no content; `None` if the agent wants the blob itself.
    pub(super) async fn answer(
        &self,
        headers: &MetadataMap,
        digest: &Digest,
    ) -> Result<Option<Response<BlobStream>>, Status> {
        let (name, value) = if let Some(host) = headers.get(FOR_HOST) {
            let host = host.to_str().map_err(|_| Status::invalid_argument("the name of the host is not ASCII"))?;
            BlobAccess { host, ..*self }.check_read(digest).await?;
            (FOR_HOST, host.to_owned())
        } else if headers.contains_key(NEIGHBOURS) {
            self.check_read(digest).await?;
            let found = self.host.parse().map(|host| neighbours(&self.feed.snapshot(), &host, digest));
            let addresses: Vec<_> = found.unwrap_or_default().iter().map(SocketAddr::to_string).collect();
            (NEIGHBOURS, addresses.join(","))
        } else {
            return Ok(None);
        };
        let mut response = Response::new(Box::pin(futures_util::stream::empty()) as BlobStream);
        let value = value.parse().map_err(|_| Status::internal("the answer is not a valid header value"))?;
        response.metadata_mut().insert(name, value);
        Ok(Some(response))
    }

    /// Refuses a blob that nothing on the host needs: another app's source may hold secrets.
    pub(super) async fn check_read(&self, digest: &Digest) -> Result<(), Status> {
        let why = || format!("nothing that host {} runs or builds needs the blob {}", self.host, digest.short());
        self.check(|state, host| view::needs_blob(state, host, digest), why).await
    }

    /// Refuses uploads from a host that has no build.
    pub(super) async fn check_write(&self) -> Result<(), Status> {
        let why = || format!("host {} may not store blobs: it has no build", self.host);
        self.check(|state, host| state.builds_on(host).next().is_some(), why).await
    }

    /// The agent may have its assignment from a controller that is ahead of this one, so a refusal is given only after
    /// this controller has caught up with everything committed before the request.
    async fn check(
        &self,
        holds: impl Fn(&State, &HostName) -> bool,
        why: impl FnOnce() -> String,
    ) -> Result<(), Status> {
        let host = self.host.parse().map_err(|_| Status::permission_denied(format!("{} is not a host", self.host)))?;
        if holds(&self.feed.snapshot(), &host) {
            return Ok(());
        }
        let newest = async {
            let index = self.reads.index().await.map_err(|error| error.to_string())?;
            Ok(self.feed.at(index).await)
        };
        match timeout(SESSION_TIMEOUT, newest).await.unwrap_or_else(|_| Err("it is behind the others".to_owned())) {
            Ok(state) if holds(&state, &host) => Ok(()),
            Ok(_) => Err(Status::permission_denied(why())),
            Err(error) => Err(Status::unavailable(format!(
                "this controller does not know yet what host {host} runs: {error}; try again, or ask another controller"
            ))),
        }
    }
}

/// Where `host` can get a blob in its site: from hosts that have it, then from those that are about to get it.
fn neighbours(state: &State, host: &HostName, digest: &Digest) -> Vec<SocketAddr> {
    let Some(own) = state.host(host) else { return Vec::new() };
    let release_of = |servo: &Servo| {
        let release = state.release(&servo.app, servo.release);
        release.filter(|release| release.blobs().any(|blob| blob.digest == *digest))
    };
    let builders: BTreeSet<&HostName> = state
        .servos_on(host)
        .filter_map(|servo| match release_of(servo)?.reason {
            ReleaseReason::Deploy { build } => state.build(build)?.host.as_ref(),
            _ => None,
        })
        .collect();
    let lacks = |other: &HostName| {
        let mut running = state.servos_on(other).filter(|servo| servo.status.is_up());
        !builders.contains(other) && !running.any(|servo| release_of(servo).is_some())
    };
    let ip = |host: &Host| host.facts.blobs_at.map(|address| address.ip());
    let mut found: Vec<_> = state
        .hosts()
        // On the same machine, as in `pontoon dev`, nothing is gained.
        .filter(|other| other.site == own.site && other.state == HostState::Up && ip(other) != ip(own))
        .filter(|other| builders.contains(&other.name) || view::needs_blob(state, &other.name, digest))
        .filter_map(|other| Some((lacks(&other.name), other.facts.blobs_at?)))
        .collect();
    // Stable: those that lack it stay sorted by name, the order in which hosts wait for each other.
    found.sort_by_key(|(lacks, _)| *lacks);
    found.into_iter().take(MOST_NEIGHBOURS).map(|(_, address)| address).collect()
}

/// Streams a blob, which is fetched from another controller first if this one lacks it.
pub(super) async fn get(fetcher: &Fetcher, store: &BlobStore, digest: &Digest) -> Result<BlobStream, Status> {
    fetcher.ensure(digest).await.map_err(|error| Status::not_found(error.to_string()))?;
    let stream = parts(store, digest).await.map_err(|error| Status::internal(error.to_string()))?;
    Ok(Box::pin(stream))
}

/// Stores a blob on this controller and on a majority of all.
pub(super) async fn put(
    store: &BlobStore,
    replicator: &Replicator,
    incoming: Streaming<BlobPart>,
) -> Result<BlobStored, Status> {
    let blob = receive(store, incoming, None).await?;
    let copies = replicator.replicate(blob).await.map_err(|error| Status::unavailable(error.to_string()))?;
    Ok(BlobStored { blob, copies })
}
