//! Limits the answers over UDP to each network, whose address may be forged.

use std::hash::BuildHasher;
use std::net::IpAddr;

use foldhash::fast::RandomState;

/// Per second, for a /24 or a /56. Resolvers cache, so they ask far less.
const FULL_ANSWERS: u32 = 100;
/// Networks that collide share their limit, so that forged addresses cannot fill the memory.
const COUNTERS: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Answer,
    /// An answer no larger than the query, which sends a real resolver to TCP.
    Truncate,
    Drop,
}

pub(super) struct RateLimit {
    hasher: RandomState,
    second: u64,
    counts: Vec<u32>,
}

impl RateLimit {
    pub(super) fn new() -> Self {
        Self { hasher: RandomState::default(), second: 0, counts: vec![0; COUNTERS] }
    }

    pub(super) fn count(&mut self, client: IpAddr, second: u64) -> Verdict {
        if std::mem::replace(&mut self.second, second) != second {
            self.counts.fill(0);
        }
        let network = match client.to_canonical() {
            IpAddr::V4(ip) => u128::from(ip.to_bits() >> 8),
            IpAddr::V6(ip) => ip.to_bits() >> 72,
        };
        let count = &mut self.counts[self.hasher.hash_one(network) as usize % COUNTERS];
        *count = count.saturating_add(1);
        match *count {
            ..=FULL_ANSWERS => Verdict::Answer,
            above if above % 2 == 1 => Verdict::Truncate,
            _ => Verdict::Drop,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_gets_its_share_each_second_and_is_then_sent_to_tcp() {
        let mut limit = RateLimit::new();
        let mut ask = |last: u32, second| limit.count([192, 0, 2, last as u8].into(), second);
        assert!((0..FULL_ANSWERS).all(|last| ask(last, 1) == Verdict::Answer));
        assert_eq!([ask(7, 1), ask(7, 1), ask(7, 2)], [Verdict::Truncate, Verdict::Drop, Verdict::Answer]);
    }
}
