//! openraft checks its timers five times per heartbeat, and these wake-ups would be most of what an idle controller costs. So its
//! ticks run only while an election may be near, and the leader's heartbeats are triggered from here.

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep_until};

use super::super::network::{LastHeard, Network};
use super::super::types::Raft;
use super::Pace;

/// Returns when openraft has stopped.
pub(in super::super) async fn drive_ticks(raft: Raft, network: Network, heard: LastHeard, pace: Pace) {
    let mut server = raft.server_metrics();
    // When the leader was last heard before the latest silence. Each silence is looked into once.
    let mut checked_silence = None;
    loop {
        let (now, timing) = (Instant::now(), pace.timing());
        let state = server.borrow_and_update().state;
        let quiet_until = match state {
            ServerState::Leader => Some(now + timing.heartbeat),
            ServerState::Follower | ServerState::Learner => {
                heard.last().map(|last| last + timing.election_min).filter(|until| *until > now)
            }
            ServerState::Candidate | ServerState::Shutdown => None,
        };
        raft.runtime_config().tick(quiet_until.is_none());
        if state == ServerState::Leader && raft.trigger().heartbeat().await.is_err() {
            return;
        }
        let is_leader_silent = state == ServerState::Follower && quiet_until.is_none();
        let new_silence = heard.last().filter(|since| is_leader_silent && checked_silence != Some(*since));
        let waiting = async {
            match new_silence {
                Some(since) => network.replace_crashed_leader(&raft, &heard, since, timing).await,
                None => sleep_until(quiet_until.unwrap_or(now + timing.heartbeat)).await,
            }
        };
        checked_silence = new_silence.or(checked_silence);
        tokio::select! {
            biased;
            changed = server.changed() => if changed.is_err() { return },
            () = waiting => {}
        }
    }
}
