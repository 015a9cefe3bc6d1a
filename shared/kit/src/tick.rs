//! Coalesces the timers of loops that poll. Waking up costs an idle process more than what these loops then do.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sleeps for at most `period`: until its next multiple, counted from one instant for the whole process.
pub fn next_tick(period: Duration) -> Sleep {
    let passed = START.elapsed().as_nanos();
    sleep_until(*START + Duration::from_nanos_u128((passed + 1).next_multiple_of(period.as_nanos())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn loops_that_begin_at_different_times_wake_together() {
        let second = Duration::from_secs(1);
        let first = next_tick(second).deadline();
        tokio::time::advance(Duration::from_millis(700)).await;
        assert_eq!([next_tick(second).deadline(), next_tick(second / 2).deadline()], [first; 2]);
        next_tick(second).await;
        assert_eq!(next_tick(second).deadline(), first + second);
    }
}
