//! What the clients saw, and the checks of it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use super::Client;

/// An insert that the database acknowledged.
#[derive(Debug, Clone, Copy)]
pub struct Commit {
    pub number: u64,
    pub at: Instant,
}

/// An insert that failed or got no answer is not in here: it may or may not have been stored.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// In the order of their acknowledgement.
    pub commits: Vec<Commit>,
    /// The numbers that any client has read.
    pub read: BTreeSet<u64>,
    /// When each client sent its last statement that succeeded.
    pub(super) last_success: BTreeMap<Client, Instant>,
    pub(super) last_error: BTreeMap<Client, String>,
}

/// Numbers that must be in the database, and are not.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Loss {
    pub acknowledged: BTreeSet<u64>,
    pub read: BTreeSet<u64>,
}

impl Loss {
    pub fn is_empty(&self) -> bool {
        self.acknowledged.is_empty() && self.read.is_empty()
    }
}

impl History {
    /// `stored` must have been read after this history was taken.
    pub fn loss(&self, stored: &BTreeSet<u64>) -> Loss {
        let acknowledged = self.commits.iter().map(|commit| commit.number);
        Loss {
            acknowledged: acknowledged.filter(|number| !stored.contains(number)).collect(),
            read: &self.read - stored,
        }
    }

    /// The longest time within `period` in which no client's insert was acknowledged.
    pub fn longest_pause(&self, period: Range<Instant>) -> Duration {
        let commits = self.commits.iter().map(|commit| commit.at).filter(|at| period.contains(at));
        let times: Vec<Instant> = [period.start].into_iter().chain(commits).chain([period.end]).collect();
        times.windows(2).map(|two| two[1] - two[0]).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(begun: Instant, seconds: &[u64]) -> History {
        let commit = |&second: &u64| Commit { number: second, at: begun + Duration::from_secs(second) };
        History { commits: seconds.iter().map(commit).collect(), ..History::default() }
    }

    #[test]
    fn acknowledged_and_read_numbers_must_be_stored_and_others_may_be() {
        let history = History { read: [2, 7].into(), ..history(Instant::now(), &[1, 2, 3]) };
        assert!(history.loss(&[1, 2, 3, 7, 9].into()).is_empty());
        assert_eq!(history.loss(&[1, 2, 3].into()), Loss { acknowledged: [].into(), read: [7].into() });
        assert_eq!(history.loss(&[2, 7].into()), Loss { acknowledged: [1, 3].into(), read: [].into() });
    }

    #[test]
    fn a_pause_may_begin_or_end_with_the_period() {
        let begun = Instant::now();
        let history = history(begun, &[1, 2, 6, 7]);
        let at = |second| begun + Duration::from_secs(second);
        let pause = |from, to| history.longest_pause(at(from)..at(to)).as_secs();
        assert_eq!([pause(0, 8), pause(3, 8), pause(0, 20), pause(3, 5)], [4, 3, 13, 2]);
    }
}
