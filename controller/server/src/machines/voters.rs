//! Lets the second and the third controller vote together (docs/decisions/0014).

use std::time::Duration;

use pontoon_consensus::Peer;
use pontoon_kit::next_tick;
use pontoon_proto::MembershipReply;

use super::admission::Admission;
use crate::leader::{LeaderTask, Term};
use crate::peers::inspect_all;

/// Somebody waits for the third machine to vote.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The fewest voters that survive the loss of one.
const ENOUGH: usize = 3;

pub(super) struct VoterKeeper(pub(super) Admission);

impl LeaderTask for VoterKeeper {
    const NAME: &'static str = "the promotion of waiting controllers";

    async fn lead(&mut self, _: &Term) {
        loop {
            next_tick(CHECK_EVERY).await;
            let (voting, learners): (Vec<_>, Vec<_>) =
                self.0.consensus.peers().others().into_iter().partition(Peer::is_voter);
            let voters = voting.len() + 1;
            if voters >= ENOUGH || voters + learners.len() < ENOUGH {
                continue;
            }
            let mut ready = Vec::new();
            for (learner, result) in learners.iter().zip(inspect_all(self.0.consensus.id(), &learners).await) {
                let details = result.answer.map(|answer| answer.details);
                if details.is_some_and(|details| details.wants_vote && details.missing_blobs == 0) {
                    ready.push(learner.name());
                }
            }
            if voters + ready.len() < ENOUGH {
                continue;
            }
            for name in ready {
                if let MembershipReply::Wait { why } | MembershipReply::Refused { why } = self.0.promote(name).await {
                    tracing::debug!(%name, why, "a controller does not vote yet");
                }
            }
        }
    }
}
