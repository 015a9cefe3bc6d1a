//! Outcomes of commands by idempotency key, so that a retry gets the same answer and is not applied again.
//!
//! Keys of controllers contain their birth: the Raft index at which they were made, which is lower than that of the command's
//! entry. A fixed number of their newest answers is kept, with the index up to which answers were forgotten. An unknown key
//! that was born before that index may have been answered and forgotten, so it is refused; one born later is certainly new
//! ([`RecentAnswers`]). Keys of clients have no birth. They are kept for a fixed time and never forgotten earlier: if there are
//! too many, new ones are refused.

use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, Vector};
use pontoon_model::wire::WireError;
use pontoon_model::{IdempotencyKey, Timestamp, wire};
use serde::{Deserialize, Serialize};

use super::State;
use super::recent::{Limits, RecentAnswers};
use crate::outcome::{Outcome, Rejected, RejectedKind, Reply};

/// How many answers to keys of controllers are kept. The latest retry comes after a failover, during which only the commands in
/// flight and those queued behind them are applied. At about 100 bytes each this is at most 6 MB.
pub const KEPT: usize = 65_536;

/// How many answers are forgotten at once: a sixteenth of all, and few enough that the newest fit into the processor's cache.
const BLOCK: usize = 4_096;

const LIMITS: Limits = Limits { max: KEPT, block: BLOCK };

/// How long an answer to a client's key is kept: longer than any client retries.
pub const CLIENT_KEPT_FOR: Duration = Duration::from_secs(600);

/// How many answers to keys of clients are kept: 166 changes a second for ten minutes, about 10 MB.
pub const CLIENT_KEPT: usize = 100_000;

/// A stored outcome. Rejections are rare, so they are behind a pointer to keep this small.
pub(super) type StoredOutcome = Result<Reply, Arc<Rejected>>;

fn outcome_of(outcome: &StoredOutcome) -> Outcome {
    outcome.clone().map_err(|rejected| Rejected::clone(&rejected))
}

/// The stored outcomes by idempotency key.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Answers {
    to_controllers: RecentAnswers,
    to_clients: OrdMap<IdempotencyKey, StoredOutcome>,
    /// The keys of `to_clients`, oldest first, each with the time of its entry.
    client_order: Vector<(Timestamp, IdempotencyKey)>,
    /// Index of the newest entry with a forgotten answer.
    forgotten_upto: u64,
}

/// What is known about the key of a command.
pub(crate) enum KeyStatus {
    /// The command was applied or rejected before, with this outcome.
    Answered(Outcome),
    /// The command was certainly not applied.
    New,
    /// The command may have been applied, but its answer is forgotten.
    Expired,
    /// There is no room to remember another key.
    Full,
}

/// One answer in a snapshot.
#[wire(kind = 191, level = 1, legacy_duplicate)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AnsweredRow {
    key: IdempotencyKey,
    /// For a controller's key the index of its entry, for a client's key the time of its entry.
    at: u64,
    outcome: Outcome,
}

impl State {
    /// Whether the outcome of a command with this key of a client is stored.
    pub fn has_answered(&self, key: IdempotencyKey) -> bool {
        self.answers.to_clients.contains_key(&key)
    }

    /// That outcome.
    pub fn answer_to(&self, key: IdempotencyKey) -> Option<Outcome> {
        self.answers.to_clients.get(&key).map(outcome_of)
    }
}

impl Answers {
    pub(crate) fn status(&mut self, key: IdempotencyKey) -> KeyStatus {
        let outcome = match key.birth() {
            Some(birth) => self.to_controllers.get(key, birth),
            None => self.to_clients.get(&key),
        };
        if let Some(outcome) = outcome {
            return KeyStatus::Answered(outcome_of(outcome));
        }
        match key.birth() {
            Some(birth) if birth < self.forgotten_upto => KeyStatus::Expired,
            None if self.client_order.len() >= CLIENT_KEPT => KeyStatus::Full,
            _ => KeyStatus::New,
        }
    }

    /// Stores the answer to a key that [`Answers::status`] called new.
    pub(crate) fn remember(&mut self, key: IdempotencyKey, index: u64, time: Timestamp, outcome: &Outcome) {
        let at = if key.birth().is_some() { index } else { time.0 };
        self.keep(LIMITS, key, at, outcome.clone().map_err(Arc::new));
    }

    /// Stores an answer; `at` is as in [`AnsweredRow`].
    fn keep(&mut self, limits: Limits, key: IdempotencyKey, at: u64, outcome: StoredOutcome) {
        if key.birth().is_none() {
            self.to_clients.insert(key, outcome);
            self.client_order.push_back((Timestamp(at), key));
        } else if let Some(index) = self.to_controllers.add(limits, key, at, outcome) {
            self.forgotten_upto = index;
        }
    }

    /// Forgets keys of clients after [`CLIENT_KEPT_FOR`].
    pub(crate) fn expire(&mut self, now: Timestamp) {
        while let Some((at, key)) = self.client_order.front().copied()
            && now.since(at) >= CLIENT_KEPT_FOR
        {
            self.client_order.pop_front();
            self.to_clients.remove(&key);
        }
    }

    pub(crate) fn forgotten_upto(&self) -> u64 {
        self.forgotten_upto
    }

    pub(crate) fn set_forgotten_upto(&mut self, index: u64) {
        self.forgotten_upto = index;
    }

    /// All answers, oldest first: those to controllers, then those to clients.
    pub(crate) fn rows(&self) -> impl Iterator<Item = AnsweredRow> + '_ {
        let row = |key, at, outcome: &StoredOutcome| AnsweredRow { key, at, outcome: outcome_of(outcome) };
        let to_controllers =
            self.to_controllers.iter().map(move |answer| row(answer.key, answer.index, &answer.outcome));
        let client_order = self.client_order.iter();
        let to_clients = client_order.filter_map(move |(time, key)| Some(row(*key, time.0, self.to_clients.get(key)?)));
        to_controllers.chain(to_clients)
    }

    /// Restores one row of [`Answers::rows`]; call it in the same order.
    pub(crate) fn put_row(&mut self, row: AnsweredRow) -> Result<(), WireError> {
        self.put_row_within(LIMITS, row)
    }

    fn put_row_within(
        &mut self,
        limits: Limits,
        AnsweredRow { key, at, outcome }: AnsweredRow,
    ) -> Result<(), WireError> {
        if matches!(self.status(key), KeyStatus::Answered(_)) {
            return Err(WireError::Malformed("the same answer twice"));
        }
        self.keep(limits, key, at, outcome.map_err(Arc::new));
        Ok(())
    }

    /// A broken invariant, if any.
    pub(crate) fn violation(&self, index: u64) -> Option<String> {
        let (controllers, clients) = (self.to_controllers.len(), self.client_order.len());
        let indexes: Vec<u64> = self.to_controllers.iter().map(|answer| answer.index).collect();
        let oldest = indexes.first().copied().unwrap_or(index);
        let fits = indexes.len() == controllers
            && self.to_clients.len() == clients
            && controllers <= KEPT
            && clients <= CLIENT_KEPT
            && indexes.is_sorted()
            && self.forgotten_upto <= oldest;
        (!fits).then(|| {
            format!(
                "{controllers} answers to controllers from {oldest}, {clients} to clients of {}, forgotten up to {}",
                self.to_clients.len(),
                self.forgotten_upto
            )
        })
    }
}

impl Rejected {
    /// There is no room to remember another client's idempotency key.
    pub(crate) fn no_room() -> Self {
        let message = format!(
            "the controllers remember at most {CLIENT_KEPT} changes with an Idempotency-Key, and that limit was \
             reached in the last {} minutes; send it later, or without the key",
            CLIENT_KEPT_FOR.as_secs() / 60
        );
        Self::new(RejectedKind::Busy, message)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Otherwise each command indexes up to 4,096 answers again, which takes most of a busy controller's time.
    #[test]
    fn a_command_that_is_tried_on_a_copy_keeps_the_index_of_the_answers() {
        let mut state = State::default().at_level(crate::level::NEWEST);
        let create = |n: u64| {
            let command = crate::command::CreateApp { name: format!("app-{n}").parse().unwrap() }.into();
            crate::KeyedCommand { key: IdempotencyKey::born(0, n), command }
        };
        let outcomes = state.apply(1, &crate::Entry { time: Timestamp(1), commands: (0..3).map(create).collect() });
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        assert_eq!(state.answers.to_controllers.indexed(), 3);
    }

    #[derive(Debug, Clone)]
    enum Step {
        /// A new command, from a controller that lags this many entries behind.
        Take { behind: u64 },
        /// A retry of an earlier command.
        Again(prop::sample::Index),
        /// An entry without such commands.
        Pass,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let one = prop_oneof![
            4 => (0..12_u64).prop_map(|behind| Step::Take { behind }),
            3 => any::<prop::sample::Index>().prop_map(Step::Again),
            1 => Just(Step::Pass),
        ];
        prop::collection::vec(one, 1..120)
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        /// Keeps only five answers, so that most are forgotten.
        #[test]
        fn a_command_is_applied_at_most_once_whatever_comes_between(steps in steps(), per_entry in 1..4_usize) {
            const LIMITS: Limits = Limits { max: 5, block: 2 };
            let mut answers = Answers::default();
            let (mut keys, mut applied) = (Vec::new(), BTreeSet::new());
            let mut index = 0;
            for (at, step) in steps.iter().enumerate() {
                index += u64::from(at % per_entry == 0);
                // A key is always born before the entry of its command.
                let key = match step {
                    Step::Pass => continue,
                    Step::Take { behind } => {
                        keys.push(IdempotencyKey::born((index - 1).saturating_sub(*behind), at as u64));
                        *keys.last().unwrap()
                    }
                    Step::Again(which) if !keys.is_empty() => *which.get(&keys),
                    Step::Again(_) => continue,
                };
                match answers.status(key) {
                    KeyStatus::New => {
                        prop_assert!(applied.insert(key), "{key:?} is applied twice");
                        answers.keep(LIMITS, key, index, Ok(Reply::Done));
                    }
                    KeyStatus::Answered(outcome) => prop_assert!(applied.contains(&key) && outcome.is_ok()),
                    KeyStatus::Expired => prop_assert!(key.birth().unwrap() < answers.forgotten_upto()),
                    KeyStatus::Full => prop_assert!(false, "controllers' keys are always taken"),
                }
                prop_assert!(answers.to_controllers.len() <= LIMITS.max);
                prop_assert_eq!(answers.violation(index), None);
                // A key that is born now is never refused as expired.
                prop_assert!(!matches!(answers.status(IdempotencyKey::born(index, u64::MAX)), KeyStatus::Expired));
            }
            let mut back = Answers::default();
            back.set_forgotten_upto(answers.forgotten_upto());
            answers.rows().for_each(|row| back.put_row_within(LIMITS, row).unwrap());
            prop_assert_eq!(back, answers);
        }
    }
}
