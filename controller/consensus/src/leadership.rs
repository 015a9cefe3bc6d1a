//! Who leads, as far as this controller knows.

use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::{Instant as _, ServerState};
use pontoon_model::ControllerId;
use tokio::sync::watch;

use super::config::Timing;
use super::network::LastHeard;
use super::runtime;
use super::timing::Pace;
use super::types::{Raft, TypeConfig};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, if it was heard within two longest election timeouts.
    pub leader: Option<ControllerId>,
    /// Whether this controller leads and has applied everything that its predecessors committed.
    pub leading: bool,
    /// Raft's term; each has at most one leader.
    pub term: u64,
    /// When this became so, by the monotonic clock.
    pub since: Instant,
}

impl Leadership {
    fn unknown() -> Self {
        Self { leader: None, leading: false, term: 0, since: Instant::now() }
    }

    fn same(&self, other: &Self) -> bool {
        (self.leader, self.leading, self.term) == (other.leader, other.leading, other.term)
    }
}

/// Published state of the consensus.
pub(super) struct LeadershipWatch {
    pub(super) leadership: watch::Receiver<Leadership>,
    /// Why the consensus has failed by itself, if it has.
    pub(super) failure: watch::Receiver<Option<String>>,
}

/// Follows the metrics of `raft` and publishes who leads, until the consensus stops.
pub(super) fn watch_leadership(raft: &Raft, heard: LastHeard, pace: Pace) -> LeadershipWatch {
    let (sender, leadership) = watch::channel(Leadership::unknown());
    let (failed, failure) = watch::channel(None);
    let (mut server, mut data, all) = (raft.server_metrics(), raft.data_metrics(), raft.metrics());
    runtime::spawn(async move {
        // A silent leader changes no metric, so a timer is needed as well.
        let mut check_at = tokio::time::Instant::now();
        let mut is_settled = true;
        loop {
            // Data metrics change with each entry, so they are watched only while they can change who leads.
            let mut ended = tokio::select! {
                biased;
                changed = server.changed() => changed.is_err(),
                changed = data.changed(), if !is_settled => changed.is_err(),
                () = tokio::time::sleep_until(check_at) => false,
                () = sender.closed() => return,
            };
            let fatal = all.borrow_watched().running_state.clone().err();
            ended |= fatal.is_some();
            let (now, valid_for) = match ended {
                true => (Leadership::unknown(), Duration::ZERO),
                false => leadership_from(&server.borrow_and_update(), &data.borrow_and_update(), &heard, pace.timing()),
            };
            check_at = tokio::time::Instant::now() + valid_for;
            is_settled = now.leading || now.leader != Some(ControllerId(server.borrow_watched().id));
            sender.send_if_modified(|before| {
                let changed = !before.same(&now);
                if changed {
                    tracing::info!(
                        leader = now.leader.map(tracing::field::display),
                        leading = now.leading,
                        term = now.term,
                        "leadership changed"
                    );
                    *before = now;
                }
                changed
            });
            if let Some(fatal) = &fatal {
                failed.send_replace(Some(fatal.to_string()));
            }
            if ended {
                return;
            }
        }
    });
    LeadershipWatch { leadership, failure }
}

/// Derives the leadership from the metrics. These alone are not enough: openraft names the leader it last voted for,
/// however long ago that one was heard. Also returns how long the result holds unless they change.
fn leadership_from(
    server: &RaftServerMetrics<TypeConfig>,
    data: &RaftDataMetrics<TypeConfig>,
    heard: &LastHeard,
    timing: Timing,
) -> (Leadership, Duration) {
    let recent: Duration = timing.election_max * 2;
    let term = server.vote.leader_id().term;
    let mut leadership = Leadership { term, ..Leadership::unknown() };
    let leads = server.state == ServerState::Leader && server.current_leader == Some(server.id);
    // A leader that is the only voter gets no acknowledgements: the last ones it knows are from before the others left.
    let alone = server.membership_config.voter_ids().all(|id| id == server.id);
    let silence = if leads && alone {
        Duration::ZERO
    } else if leads {
        data.last_quorum_acked.map_or(Duration::ZERO, |acked| acked.elapsed())
    } else {
        heard.last().map_or(recent, |last| last.elapsed())
    };
    if silence < recent {
        leadership.leader = server.current_leader.map(ControllerId);
        // A new leader's first entry is blank; once it is applied, so are all entries of its predecessors.
        let applied_term = data.last_applied.as_ref().map(|id| **id.committed_leader_id());
        leadership.leading = leads && applied_term == Some(term);
    }
    (leadership, recent.saturating_sub(silence).max(timing.heartbeat))
}

/// Waits until `found` returns a value for what is watched, checking after each change; none when the consensus stops.
pub(super) async fn wait_for_some<W, T>(
    watched: &mut watch::Receiver<W>,
    mut found: impl FnMut(&W) -> Option<T>,
) -> Option<T> {
    loop {
        if let Some(value) = found(&watched.borrow_and_update()) {
            return Some(value);
        }
        runtime::changed(watched).await.ok()?;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use openraft::type_config::alias::InstantOf;

    use super::super::types::{Membership, Peer, StoredMembership, Vote};
    use super::*;

    fn leader_of(voters: &[u64]) -> RaftServerMetrics<TypeConfig> {
        let nodes: BTreeMap<u64, Peer> = voters.iter().map(|id| (*id, Peer::default())).collect();
        let membership = Membership::new(vec![BTreeSet::from_iter(voters.iter().copied())], nodes).unwrap();
        RaftServerMetrics {
            id: 1,
            vote: Vote::new_committed(3, 1),
            state: ServerState::Leader,
            current_leader: Some(1),
            last_leader_contact: None,
            membership_config: StoredMembership::new(None, membership).into(),
            committed_membership_config: Default::default(),
        }
    }

    #[test]
    fn a_leader_without_a_quorum_does_not_count_unless_it_is_the_only_voter() {
        let timing = Timing::lan();
        let long_ago = InstantOf::<TypeConfig>::now() - timing.election_max * 3;
        let data = RaftDataMetrics { last_quorum_acked: Some(long_ago.into()), ..Default::default() };
        let leader =
            |voters: &[u64]| leadership_from(&leader_of(voters), &data, &LastHeard::default(), timing).0.leader;
        assert_eq!(leader(&[1, 2, 3]), None);
        assert_eq!(leader(&[1]), Some(ControllerId(1)));
        assert_eq!(leader(&[2]), None, "it leads, and does not vote");
    }
}
