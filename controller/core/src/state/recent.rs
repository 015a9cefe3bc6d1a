//! The newest answers to idempotency keys of controllers; the oldest are forgotten first.
//!
//! The newest answers are in a list, with a hash table of their positions. When the list is as long as a block, it becomes an
//! immutable block, which is later forgotten as a whole. A lookup only searches blocks with entries after the key's birth, so it
//! nearly always ends in the list.

use std::hash::{BuildHasherDefault, Hasher};
use std::sync::{Arc, OnceLock};

use imbl::Vector;
use pontoon_model::IdempotencyKey;

use super::answers::StoredOutcome;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Answer {
    pub(super) key: IdempotencyKey,
    pub(super) index: u64,
    pub(super) outcome: StoredOutcome,
}

/// A fixed number of answers that no longer changes.
#[derive(Debug)]
struct Block {
    /// In the order they were given.
    answers: Vec<Answer>,
    /// Positions sorted by key. Built on the first lookup, which only a late retry needs.
    positions: OnceLock<Vec<(IdempotencyKey, u32)>>,
}

impl PartialEq for Block {
    fn eq(&self, other: &Self) -> bool {
        self.answers == other.answers
    }
}

impl Block {
    fn new(answers: Vec<Answer>) -> Self {
        Self { answers, positions: OnceLock::new() }
    }

    fn get(&self, key: IdempotencyKey) -> Option<&StoredOutcome> {
        let positions = self.positions.get_or_init(|| {
            let mut positions: Vec<_> = (0..).zip(&self.answers).map(|(at, answer)| (answer.key, at)).collect();
            positions.sort_unstable();
            positions
        });
        let at = positions.binary_search_by_key(&key, |(key, _)| *key).ok()?;
        self.answers.get(positions[at].1 as usize).map(|answer| &answer.outcome)
    }

    /// Index of the entry of its newest answer.
    fn last(&self) -> u64 {
        self.answers.last().map_or(0, |answer| answer.index)
    }
}

#[expect(clippy::disallowed_types, reason = "only used for lookups, never iterated, so its order does not matter")]
type Table = std::collections::HashMap<IdempotencyKey, u32, BuildHasherDefault<KeyHasher>>;

/// The positions of the newest answers by key. This is a cache and not part of the state: a controller clones the state for each
/// entry, so a clone starts empty and is filled by the first lookup.
#[derive(Debug, Default)]
struct Positions {
    by_key: Table,
    /// How many of the newest answers it contains.
    count: usize,
}

impl Clone for Positions {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for Positions {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Positions {
    fn get(&mut self, key: IdempotencyKey, newest: &Vector<Answer>) -> Option<usize> {
        while let Some(answer) = newest.get(self.count) {
            self.add(answer.key);
        }
        self.by_key.get(&key).map(|at| *at as usize)
    }

    /// Adds the key of the next answer.
    fn add(&mut self, key: IdempotencyKey) {
        self.by_key.insert(key, self.count as u32);
        self.count += 1;
    }

    fn clear(&mut self) {
        self.by_key.clear();
        self.count = 0;
    }
}

/// A trivial hash is enough: half of each key is random.
#[derive(Debug, Default)]
struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u128(u128::from(*byte)));
    }

    fn write_u128(&mut self, key: u128) {
        // Multiplied by the golden ratio, so that consecutive numbers, as in tests, differ in all bits.
        self.0 = (self.0 ^ key as u64 ^ (key >> 64) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// How many answers are kept.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// The most answers in total.
    pub(super) max: usize,
    /// How many answers form a block and are forgotten together.
    pub(super) block: usize,
}

/// The stored answers.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct RecentAnswers {
    /// Oldest first.
    blocks: Vector<Arc<Block>>,
    /// Oldest first.
    newest: Vector<Answer>,
    positions: Positions,
    /// The number of answers in `blocks`.
    in_blocks: usize,
}

impl RecentAnswers {
    pub(super) fn len(&self) -> usize {
        self.in_blocks + self.newest.len()
    }

    pub(super) fn get(&mut self, key: IdempotencyKey, birth: u64) -> Option<&StoredOutcome> {
        if let Some(at) = self.positions.get(key, &self.newest) {
            return self.newest.get(at).map(|answer| &answer.outcome);
        }
        let after_birth = |block: &&Arc<Block>| block.last() > birth;
        self.blocks.iter().rev().take_while(after_birth).find_map(|block| block.get(key))
    }

    /// Adds the answer to a new key. If a block had to be forgotten for it, returns the index of the newest entry in that.
    pub(super) fn add(
        &mut self,
        limits: Limits,
        key: IdempotencyKey,
        index: u64,
        outcome: StoredOutcome,
    ) -> Option<u64> {
        if self.positions.count == self.newest.len() {
            self.positions.add(key);
        }
        self.newest.push_back(Answer { key, index, outcome });
        if self.newest.len() >= limits.block {
            let answers: Vec<_> = std::mem::take(&mut self.newest).into_iter().collect();
            self.positions.clear();
            self.in_blocks += answers.len();
            self.blocks.push_back(Arc::new(Block::new(answers)));
        }
        if self.len() <= limits.max {
            return None;
        }
        let forgotten = self.blocks.pop_front()?;
        self.in_blocks -= forgotten.answers.len();
        Some(forgotten.last())
    }

    /// How many of the newest answers a lookup finds without indexing them first.
    #[cfg(test)]
    pub(super) fn indexed(&self) -> usize {
        self.positions.count
    }

    /// All answers, oldest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Answer> {
        self.blocks.iter().flat_map(|block| &block.answers).chain(&self.newest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outcome::Reply;

    #[test]
    fn a_clone_has_the_answers_from_before_it_was_made_and_none_from_after() {
        let limits = Limits { max: 100, block: 10 };
        let key = |n: u64| IdempotencyKey::born(0, n);
        let mut recent = RecentAnswers::default();
        (0..25).for_each(|n| assert_eq!(recent.add(limits, key(n), n + 1, Ok(Reply::Done)), None));
        assert!(recent.get(key(24), 0).is_some());
        let mut copy = recent.clone();
        assert_eq!(copy, recent);
        recent.add(limits, key(25), 26, Ok(Reply::Done));
        (0..26).for_each(|n| assert!(recent.get(key(n), 0).is_some(), "{n}"));
        (0..26).for_each(|n| assert_eq!(copy.get(key(n), 0).is_some(), n < 25, "{n}"));
        copy.add(limits, key(30), 26, Ok(Reply::Done));
        assert!(copy.get(key(30), 0).is_some() && recent.get(key(30), 0).is_none());
        // Answers from before the key's birth cannot belong to it, so they are not searched.
        assert!(recent.get(key(3), 20).is_none() && recent.get(key(24), 20).is_some());
        assert_eq!((recent.len(), copy.len(), recent.iter().count()), (26, 26, 26));
    }
}
