//! Epochs: they count how often a cluster was restored from a backup or recovered from its last copy.
//!
//! The epoch is the upper part of every Raft index, and so of every generation of an assignment and version of a route table.
//! It needs no message or record of its own, and higher always means newer. The bits below it contain the time of the restore,
//! so that of two clusters made from the same copy the later one counts higher (docs/decisions/0015).

use crate::Timestamp;

/// Bits of an index below the epoch. Half of their range is for the time of the restore, and 5,000 entries a second fill the
/// other half in fifty years. 511 epochs still fit into the 53 bits that every JSON parser preserves.
const EPOCH_BITS: u32 = 44;

/// How far the first index of an epoch advances per second of the clock. A cluster writes fewer entries in a second, so a later
/// restore starts above everything that an earlier one from the same copy has reached.
const A_SECOND: u64 = 1 << 13;

/// Range of the time in an index, in seconds from [`SINCE`]: until 2060. Later restores count as if they were made then.
const SECONDS: u64 = 1 << 30;

/// 2026-01-01 as Unix time in seconds: no cluster is older.
const SINCE: u64 = 1_767_225_600;

/// A follower never lags this far behind: half an hour at 5,000 entries a second, a hundred times what a log keeps. It is also
/// the distance of two restores that are seventeen minutes apart.
const FAR: u64 = 1 << 23;

/// The epoch of a Raft index.
pub fn epoch_of(index: u64) -> u64 {
    index >> EPOCH_BITS
}

/// The first index of an epoch that begins at `now`.
pub fn beginning_of(epoch: u64, now: Timestamp) -> u64 {
    let seconds = (now.0 / 1_000).saturating_sub(SINCE).min(SECONDS - 1);
    (epoch << EPOCH_BITS) + seconds * A_SECOND
}

/// Whether the index `given` comes from a former cluster, compared with the index `known` of the current one: from an earlier
/// epoch, or from an earlier restore of the same copy.
pub fn is_former(given: u64, known: u64) -> bool {
    epoch_of(given) < epoch_of(known) || given.saturating_add(FAR) < known
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This many seconds after the beginning of 2026.
    fn at(seconds: u64) -> Timestamp {
        Timestamp((SINCE + seconds) * 1_000)
    }

    #[test]
    fn every_index_of_an_epoch_is_above_all_of_the_one_before() {
        for now in [Timestamp(0), at(0), at(29_000_000), at(SECONDS), Timestamp(u64::MAX)] {
            let first = beginning_of(1, now);
            assert_eq!(epoch_of(first), 1, "{now:?}");
            assert_eq!(epoch_of(first + (1 << (EPOCH_BITS - 1)) - 1), 1, "half of it is left for counting: {now:?}");
            assert!(beginning_of(2, Timestamp(0)) > first);
        }
        assert_eq!(epoch_of(0), 0);
        assert_eq!(epoch_of(beginning_of(511, at(SECONDS))), 511);
        assert!(beginning_of(512, Timestamp(0)) <= 1 << 53);
    }

    #[test]
    fn of_two_clusters_made_of_the_same_copy_the_later_is_above_the_earlier() {
        let (earlier, later) = (beginning_of(1, at(1_000)), beginning_of(1, at(1_600)));
        assert!(later > earlier + 600 * 5_000, "also after ten minutes of as many writes as it can take");
        assert_eq!(epoch_of(earlier), epoch_of(later));
    }

    #[test]
    fn a_former_cluster_is_told_from_a_controller_that_lags() {
        let (earlier, later) = (beginning_of(1, at(0)), beginning_of(1, at(3_600)));
        let cases = [
            (later, later + 100_000, false),
            (later + 100_000, later, false),
            (0, 1_000_000, false),
            (FAR, later, true),
            (earlier + 1_000_000, later, true),
            (later, earlier, false),
            (later, beginning_of(2, at(0)), true),
        ];
        for (given, known, former) in cases {
            assert_eq!(is_former(given, known), former, "{given} after {known}");
        }
    }
}
