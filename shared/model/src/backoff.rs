//! Exponential backoff without jitter, for waits that follow from a count of failures.

use std::time::Duration;

/// `first` after one failure, and twice as long after each further one, up to `longest`.
pub fn backoff(failures: u32, first: Duration, longest: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(longest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_doubles_up_to_the_limit() {
        let seconds = |failures| backoff(failures, Duration::from_secs(2), Duration::from_secs(9)).as_secs();
        assert_eq!([0, 1, 2, 3, 4, u32::MAX].map(seconds), [2, 2, 4, 8, 9, 9]);
    }
}
