//! Keeps connections between all controllers open before they are needed. Followers do not talk to each other until
//! their leader is dead, and then a new connection takes three round trips before the first vote can be requested. Over
//! a long distance that is enough for the other follower to become a candidate too, which splits the votes and starts
//! another election.

use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, FuturesUnordered, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use pontoon_proto::RaftMessage;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tonic::Streaming;

use super::super::types::{Peer, Raft, TypeConfig};
use super::{Connection, Network, Purpose};

/// A controller that is back can be asked for its vote a second later.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A stream does not notice that its connection was replaced, so it is opened again after this time.
const MAX_WATCH: Duration = Duration::from_secs(15);

/// The connections that an election needs, and the new leader right after it.
const WARM: [Purpose; 2] = [Purpose::Entries, Purpose::Heartbeats];

/// Keeps the connections to all other members open; never returns.
pub(in super::super) async fn keep_warm(network: Network, raft: Raft) {
    let mut server = raft.server_metrics();
    loop {
        let seen = server.borrow_and_update().clone();
        let others = seen.membership_config.nodes().filter(|(id, _)| **id != seen.id);
        let others: Vec<(u64, Peer)> = others.map(|(id, peer)| (*id, peer.clone())).collect();
        // The metrics also change with every heartbeat.
        let has_changed = |now: &RaftServerMetrics<TypeConfig>| {
            now.vote != seen.vote || now.membership_config != seen.membership_config
        };
        network.shared.addresses.set_members(others.iter().map(|(id, peer)| (*id, peer.grpc)));
        network.keep_only(&others.iter().map(|(id, _)| *id).collect::<Vec<_>>());
        let opened = join_all(others.iter().map(|(id, peer)| network.warm(*id, peer))).await;
        if let Some(streams) = opened.into_iter().flatten().collect::<Option<Vec<_>>>() {
            let (_open, answers): (Vec<_>, Vec<_>) = streams.into_iter().unzip();
            let mut ended: FuturesUnordered<_> = answers.into_iter().map(StreamExt::into_future).collect();
            tokio::select! {
                biased;
                _ = server.wait_until(has_changed) => {}
                Some(_) = ended.next() => {}
                () = sleep(MAX_WATCH) => {}
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// A stream without messages, which every version accepts. It ends with its connection, or when the sender is dropped.
pub(super) type IdleStream = (oneshot::Sender<()>, Streaming<RaftMessage>);

impl Network {
    /// Connects to `target` if that is not done yet. `None` for each connection that fails.
    async fn warm(&self, target: u64, peer: &Peer) -> Vec<Option<IdleStream>> {
        join_all(WARM.map(|purpose| async move {
            let connection = self.connection(target, peer, purpose);
            let stream = timeout(pontoon_kit::rpc::CONNECT_TIMEOUT, connection.idle_stream()).await.ok().flatten();
            if stream.is_none() {
                connection.give_up_address();
            }
            stream
        }))
        .await
    }
}

impl Connection {
    /// `None` if the other controller refuses it, or cannot be dialled. The caller bounds the wait.
    pub(super) async fn idle_stream(&self) -> Option<IdleStream> {
        let (open, closed) = oneshot::channel();
        let answers = self.client().ok()?.append(stream::pending().take_until(closed)).await;
        let answers = answers.inspect_err(|status| tracing::debug!(target_id = self.target, %status, "no connection"));
        Some((open, answers.ok()?.into_inner()))
    }
}

#[cfg(test)]
mod tests {
    use pontoon_kit::{Authority, Credentials, Role};
    use tokio::net::TcpListener;

    use super::super::super::addresses::Addresses;
    use super::*;

    #[tokio::test]
    async fn connections_are_opened_before_they_are_needed() {
        let identity = Authority::create().unwrap().issue(Role::Controller, "north").unwrap();
        let credentials = Credentials::new(identity).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = Peer { name: "east".parse().unwrap(), grpc: listener.local_addr().unwrap() };
        let network = Network::new(1, credentials, Addresses::default());
        let warming = pontoon_kit::spawn(async move { network.warm(2, &peer).await });
        for _ in WARM {
            timeout(Duration::from_secs(5), listener.accept()).await.unwrap().unwrap();
        }
        warming.abort();
    }
}
