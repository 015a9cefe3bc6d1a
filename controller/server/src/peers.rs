//! Asks all controllers at once for their status, and for what each of them knows of the machines connected to it.
//! [`pontoon_consensus::Peers`] holds their addresses and connections.

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use pontoon_kit::{clock, next_tick};
use pontoon_model::{AppName, BalancerName, ControllerId, MemoryBytes, RouteVersion, Timestamp};
use pontoon_proto::headers::RELEASE_STORAGE;
use pontoon_proto::network::{NetworkReply, NetworkRequest};
use pontoon_proto::services::PeersClient;
use pontoon_proto::{
    ConnectedReply, ConnectedRequest, EdgeProgressRequest, HistoryReply, HistoryRequest, InspectRequest, Inspected,
    MeasureRequest, MeasuredReply, RequestStatsReply, RequestStatsRequest, ScalingReply, ScalingRequest,
    SealingKeysReply, SealingKeysRequest, UsageReply, UsageRequest,
};
use tokio::time::timeout;
use tonic::{Request, Status};

use crate::blobs::{self, BlobStore};
use pontoon_consensus::{Consensus, Link, Peer, Peers, StateFeed};

/// Between two readings of the other controllers' clocks, and after one that has failed.
const CLOCK_INTERVAL: Duration = Duration::from_secs(15);
const CLOCK_RETRY: Duration = Duration::from_secs(2);
/// For an answer. A slower controller is shown as unreachable: people wait for the list.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// This controller's own status. `voter` is that of its configuration.
pub(crate) async fn inspect(consensus: &Consensus, store: &BlobStore, data_dir: &Path, voter: bool) -> Inspected {
    let (position, state) = (consensus.position(), consensus.feed().snapshot());
    let missing = blobs::missing(store, &state).await;
    Inspected {
        version: pontoon_model::version::with_commit(),
        feature_level: pontoon_core::level::NEWEST,
        term: position.term,
        applied: position.applied,
        last: position.last,
        free_disk: free_disk(data_dir),
        clock: clock::unix_millis(),
        missing_blobs: missing.len() as u64,
        wants_vote: voter && !consensus.peers().is_voter(),
        is_disk_full: consensus.health().disk_full().is_some(),
    }
}

fn free_disk(folder: &Path) -> u64 {
    // 0 if it cannot be read: nothing depends on it.
    rustix::fs::statvfs(folder).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// The result of asking one controller.
#[derive(Debug, Clone)]
pub(crate) struct PeerResult {
    pub(crate) id: ControllerId,
    /// `None` if it did not answer in time.
    pub(crate) answer: Option<PeerStatus>,
}

/// What a controller reported.
#[derive(Debug, Clone)]
pub(crate) struct PeerStatus {
    pub(crate) details: Inspected,
    /// Its clock minus ours in milliseconds, measured at the middle of the round trip.
    pub(crate) clock_offset: i64,
}

/// Asks all of `others` for their status at the same time.
pub(crate) async fn inspect_all(from: ControllerId, others: &[Peer]) -> Vec<PeerResult> {
    join_all(others.iter().map(|peer| async move {
        let answer = timeout(PEER_TIMEOUT, ask(from, peer)).await.ok().flatten();
        PeerResult { id: peer.id(), answer }
    }))
    .await
}

/// Asks all of `others` at the same time; returns the answers of those that support the request and answer in time.
async fn ask_all<T, F>(others: &[Peer], ask: impl Fn(PeersClient<Link>, ControllerId) -> F) -> Vec<T>
where
    F: Future<Output = Result<T, Status>>,
{
    let answers = join_all(others.iter().map(|peer| timeout(PEER_TIMEOUT, ask(peer.client(), peer.id())))).await;
    answers.into_iter().filter_map(|answer| answer.ok()?.ok()).collect()
}

/// The agents and balancers that are connected to `others`. Here and below, controllers that do not answer are left
/// out.
pub(crate) async fn connected_all(from: ControllerId, others: &[Peer]) -> Vec<ConnectedReply> {
    let ask = |mut client: PeersClient<Link>, _| async move {
        Ok(client.connected(ConnectedRequest { from }).await?.into_inner())
    };
    ask_all(others, ask).await
}

/// What the relays of `others` know.
pub(crate) async fn network_all(from: ControllerId, others: &[Peer]) -> Vec<NetworkReply> {
    let ask = |mut client: PeersClient<Link>, _| async move {
        Ok(client.network(NetworkRequest { from }).await?.into_inner())
    };
    ask_all(others, ask).await
}

/// The request counts that balancers have reported to `others`, one answer per controller.
pub(crate) async fn requests_all(from: ControllerId, others: &[Peer], app: Option<&AppName>) -> Vec<RequestStatsReply> {
    let ask = |mut client: PeersClient<Link>, _| {
        let question = RequestStatsRequest { from, app: app.cloned() };
        async move { Ok(client.requests(question).await?.into_inner()) }
    };
    ask_all(others, ask).await
}

/// The histories of `others` after a minute or an hour.
pub(crate) async fn history_of(from: ControllerId, others: &[Peer], hours: bool, after: u64) -> Vec<HistoryReply> {
    let ask = |mut client: PeersClient<Link>, _| async move {
        Ok(client.history(HistoryRequest { from, hours, after }).await?.into_inner())
    };
    ask_all(others, ask).await
}

/// What the agents of `others` have reported about their hosts.
pub(crate) async fn usage_all(from: ControllerId, others: &[Peer]) -> Vec<UsageReply> {
    let ask =
        |mut client: PeersClient<Link>, _| async move { Ok(client.usage(UsageRequest { from }).await?.into_inner()) };
    ask_all(others, ask).await
}

/// The autoscaler's latest evaluation of an app.
pub(crate) async fn scaling_of(from: ControllerId, leader: Peer, app: &AppName) -> Option<ScalingReply> {
    let ask = |mut client: PeersClient<Link>, _| {
        let question = ScalingRequest { from, app: app.clone() };
        async move { Ok(client.scaling(question).await?.into_inner()) }
    };
    ask_all(&[leader], ask).await.pop()
}

/// The edge table version of each balancer that is connected to `others`.
pub(crate) async fn edge_progress_all(from: ControllerId, others: &[Peer]) -> Vec<(BalancerName, RouteVersion)> {
    let ask = |mut client: PeersClient<Link>, _| async move {
        Ok(client.edge_progress(EdgeProgressRequest { from }).await?.into_inner().balancers)
    };
    ask_all(others, ask).await.into_iter().flatten().collect()
}

/// How much room the files of all releases may take on each of `others`.
pub(crate) async fn release_storage_all(from: ControllerId, others: &[Peer]) -> Vec<MemoryBytes> {
    let ask = |mut client: PeersClient<Link>, _| async move {
        let reply = client.inspect(InspectRequest { from }).await?;
        Ok(reply.metadata().get(RELEASE_STORAGE).and_then(|bytes| bytes.to_str().ok()?.parse().ok()).map(MemoryBytes))
    };
    ask_all(others, ask).await.into_iter().flatten().collect()
}

/// The Raft timing of `others`.
pub(crate) async fn measure_all(from: ControllerId, others: &[Peer]) -> Vec<(ControllerId, MeasuredReply)> {
    let ask = |mut client: PeersClient<Link>, id| async move {
        Ok((id, client.measure(MeasureRequest { from }).await?.into_inner()))
    };
    ask_all(others, ask).await
}

/// Offers a sealing key to `others`. Returns for each whether it has stored the key, and which of the cluster's keys it
/// has.
pub(crate) async fn sealing_keys_all(
    from: ControllerId,
    others: &[Peer],
    offered: Option<Bytes>,
) -> Vec<(ControllerId, bool, Vec<Bytes>)> {
    let ask = |mut client: PeersClient<Link>, id| {
        let request = SealingKeysRequest { from, offered: offered.clone() };
        async move {
            let SealingKeysReply { kept, keys } = client.sealing_keys(request).await?.into_inner();
            Ok((id, kept, keys))
        }
    };
    ask_all(others, ask).await
}

/// Keeps the cluster's time informed of the other voters' clocks. Never returns.
pub(crate) async fn compare_clocks(from: ControllerId, peers: Peers, feed: StateFeed) {
    loop {
        let voters = Vec::from_iter(peers.others().into_iter().filter(Peer::is_voter));
        let readings = voters.iter().map(async |peer| {
            let details = timeout(PEER_TIMEOUT, ask(from, peer)).await.ok()??.details;
            // It is late by half a round trip, which errs on the side that does not last.
            Some((tokio::time::Instant::now(), Timestamp(details.clock)))
        });
        let readings = join_all(readings).await;
        feed.set_other_clocks(&readings);
        let pause = if readings.contains(&None) { CLOCK_RETRY } else { CLOCK_INTERVAL };
        next_tick(pause).await;
    }
}

async fn ask(from: ControllerId, peer: &Peer) -> Option<PeerStatus> {
    let (started, asked_at) = (Instant::now(), clock::unix_millis());
    let mut request = Request::new(InspectRequest { from });
    request.set_timeout(PEER_TIMEOUT);
    let details = peer.client().inspect(request).await.ok()?.into_inner();
    let middle = asked_at as i64 + (started.elapsed() / 2).as_millis() as i64;
    Some(PeerStatus { clock_offset: details.clock as i64 - middle, details })
}
