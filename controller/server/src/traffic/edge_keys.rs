//! The keys with which balancers sign cookies and encrypt session tickets: the leader makes the first and a new one
//! every day.

use std::time::Duration;

use pontoon_core::command::RotateEdgeKeys;
use pontoon_core::{Command, State};
use pontoon_kit::next_tick;
use pontoon_model::{Digest, SecretPlace, Timestamp};

use crate::leader::{LeaderTask, Term};
use crate::sealing::SealingKeys;
use pontoon_consensus::{Proposer, StateFeed};

/// Time between keys. Eight are kept, so whatever was made with one stays valid for a week.
const ROTATE_EVERY: Duration = Duration::from_secs(24 * 3600);
/// How often it is checked whether a key is due. Short, because there is no session affinity before the first key.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Makes new keys while this controller leads.
pub struct EdgeKeyRotator {
    pub feed: StateFeed,
    pub proposer: Proposer,
    pub sealing: SealingKeys,
}

impl LeaderTask for EdgeKeyRotator {
    const NAME: &'static str = "balancer key rotation";

    async fn lead(&mut self, _: &Term) {
        loop {
            let now = self.feed.now();
            let due = self.feed.look(|state| due(state, now, &self.sealing));
            if let Some(command) = due {
                match self.proposer.propose(command.into()).await {
                    // Waits until this controller has applied it, so that no second key is made.
                    Ok((_, index)) => drop(tokio::time::timeout(CHECK_EVERY, self.feed.at(index)).await),
                    Err(error) => tracing::debug!(%error, "could not generate a new key for balancers; trying again"),
                }
            }
            next_tick(CHECK_EVERY).await;
        }
    }
}

/// The command for the next key, if one is due.
fn due(state: &State, now: Timestamp, sealing: &SealingKeys) -> Option<RotateEdgeKeys> {
    let keys = state.edge().keys();
    if keys.is_some_and(|row| row.made_at.plus(ROTATE_EVERY) > now) {
        return None;
    }
    let follows = keys.and_then(|row| row.keys.first()).map(|key| Digest::of(key.0.as_bytes()));
    // The key must be sealed, so wait until the cluster has a sealing key.
    state.trust().sealing_key()?;
    let key = format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>());
    let sealed = sealing.seal(state.trust(), &SecretPlace::EdgeKeys, &key);
    let key = sealed
        .inspect_err(|error| tracing::debug!(%error, "could not generate a new key for balancers; trying again"))
        .ok()?;
    let command = RotateEdgeKeys { follows, key };
    (Command::from(command.clone()).level() <= state.feature_level()).then_some(command)
}

#[cfg(test)]
mod tests {
    use pontoon_core::command::{AdoptSealingKey, RaiseFeatureLevel};
    use pontoon_core::{Entry, KeyedCommand};
    use pontoon_model::IdempotencyKey;

    use super::*;
    use crate::sealing::tests::one_key;

    #[test]
    fn the_first_key_is_due_once_all_can_read_it_and_the_next_a_day_later() {
        let mut state = State::default();
        let apply = |state: &mut State, command: Command, time| {
            let index = state.index() + 1;
            let commands = vec![KeyedCommand { key: IdempotencyKey(u128::from(index)), command }];
            state.apply(index, &Entry { time, commands }).remove(0).unwrap();
        };
        let start = Timestamp(1_000);
        let (_folder, sealing, id) = one_key();
        let due = |state: &State, now| due(state, now, &sealing);
        assert_eq!(due(&state, start), None);
        (2..=3).for_each(|to| apply(&mut state, RaiseFeatureLevel { to }.into(), start));
        assert_eq!(due(&state, start), None, "it could not be sealed yet");
        apply(&mut state, AdoptSealingKey { follows: None, id }.into(), start);
        let first = due(&state, start).unwrap();
        assert_eq!((first.follows, first.key.value_len(), first.key.is_sealed()), (None, 64, true));
        apply(&mut state, first.clone().into(), start);
        assert_eq!(due(&state, Timestamp(start.plus(ROTATE_EVERY).0 - 1)), None);
        let second = due(&state, start.plus(ROTATE_EVERY)).unwrap();
        assert_eq!(second.follows, Some(Digest::of(first.key.0.as_bytes())));
        assert_ne!(second.key, first.key);
        apply(&mut state, second.into(), start.plus(ROTATE_EVERY));
    }
}
