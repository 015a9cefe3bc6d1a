//! Replaces a leader whose process has ended as soon as its lease is over.
//!
//! A follower normally waits for the lease and then for an election timeout, since a silent leader may only be slow.
//! One that refuses connections is not slow, so the second wait protects nobody.

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::super::config::Timing;
use super::super::types::Raft;
use super::{LastHeard, Network, Purpose};

/// The first follower waits for this share of a heartbeat interval, since the others may have heard the leader later.
const MARGIN_DIVISOR: u32 = 5;

impl Network {
    /// For a follower that has last heard its leader at `silent_since`. Starts a pre-vote if that leader has crashed;
    /// the other voters still grant it only if they have not heard the leader for a whole lease either.
    pub(in super::super) async fn replace_crashed_leader(
        &self,
        raft: &Raft,
        heard: &LastHeard,
        silent_since: Instant,
        timing: Timing,
    ) {
        let server = raft.server_metrics().borrow_watched().clone();
        let members = server.membership_config.membership();
        let Some((leader, peer)) = server.current_leader.and_then(|id| Some((id, members.get_node(&id)?))) else {
            return;
        };
        // The followers take turns, a heartbeat interval apart, so that they do not split the votes.
        let Some(turn) = members.voter_ids().filter(|id| *id != leader).position(|id| id == server.id) else { return };
        let lease_end = silent_since + timing.election_max;
        let connection = self.connection(leader, peer, Purpose::Heartbeats);
        let is_refused = timeout_at(lease_end, connection.idle_stream()).await.is_ok_and(|stream| stream.is_none());
        if !is_refused {
            return;
        }
        sleep_until(lease_end + timing.heartbeat / MARGIN_DIVISOR + timing.heartbeat * turn as u32).await;
        let last_index = raft.metrics().borrow_watched().last_log_index.unwrap_or(0);
        if heard.last() == Some(silent_since) && self.continuity().may_elect(last_index) {
            tracing::info!(leader = %peer.name, "the leader is silent and refuses connections; starting an election");
            // It fails only if Raft has stopped.
            let _ = raft.trigger().elect(true).await;
        }
    }
}
