//! Random choices that stay the same when other steps are removed, so that sequences shrink well.

use std::fmt::Display;

#[derive(Clone, Copy)]
pub struct Dice {
    state: u64,
    /// Steps with the same focus prefer the same project and app, so that they build on each other.
    focus: u64,
}

/// The output function of SplitMix64.
fn mix(value: u64) -> u64 {
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

fn rank(seed: u64, name: &impl Display) -> u64 {
    name.to_string().bytes().fold(seed, |hash, byte| mix(hash ^ u64::from(byte)))
}

impl Dice {
    pub fn new(seed: u64, focus: u64) -> Self {
        Self { state: mix(seed), focus }
    }

    pub fn roll(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.state)
    }

    pub fn below(&mut self, limit: u32) -> u32 {
        (self.roll() % u64::from(limit)) as u32
    }

    pub fn one_in(&mut self, cases: u32) -> bool {
        self.below(cases) == 0
    }

    pub fn of<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u32) as usize].clone()
    }

    /// One of a list that has the oldest first. Later ones are more likely.
    pub fn recent<T>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let all = Vec::from_iter(all);
        let back = self.of(&[0, 0, 0, 0, 1, 1, 1, 2, 2, 3, 5]).min(all.len().saturating_sub(1));
        all.into_iter().nth_back(back)
    }

    /// The choice does not depend on which other names there are.
    pub fn named<T: Display>(&mut self, all: impl IntoIterator<Item = T>) -> Option<T> {
        let other = self.roll();
        let seed = if self.one_in(5) { other } else { self.focus };
        all.into_iter().min_by_key(|name| rank(seed, name))
    }
}
