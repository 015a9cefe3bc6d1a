//! Remembers that a peer has vanished and come back. Each time costs the requests in flight, so others are preferred for a while.

use std::time::Duration;

/// How long a peer must stay up after its first outage to count as steady; twice as long after each further one.
const FIRST_HOLD: Duration = Duration::from_secs(30);
/// Also the time after which earlier outages are forgotten.
const LONGEST_HOLD: Duration = Duration::from_secs(10 * 60);

/// Times are those of [`crate::millis::now`].
#[derive(Debug, Default)]
pub(super) struct Flaps {
    has_vanished: bool,
    hold: Duration,
    steady_from: u64,
}

impl Flaps {
    /// The peer fell silent. A restart closes its connections in good order, and does not count.
    pub(super) fn vanished(&mut self) {
        self.has_vanished = true;
    }

    pub(super) fn answered(&mut self, now: u64) {
        if std::mem::take(&mut self.has_vanished) {
            let is_forgotten = now > self.steady_from + LONGEST_HOLD.as_millis() as u64;
            self.hold = if is_forgotten { FIRST_HOLD } else { (self.hold * 2).clamp(FIRST_HOLD, LONGEST_HOLD) };
            self.steady_from = now + self.hold.as_millis() as u64;
        }
    }

    pub(super) fn is_steady(&self, now: u64) -> bool {
        !self.has_vanished && now >= self.steady_from
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outage_doubles_the_hold_until_the_peer_has_been_steady_for_long() {
        let (mut flaps, mut now) = (Flaps::default(), 1_000);
        flaps.answered(now);
        assert!(flaps.is_steady(now));
        for (up_for, hold) in [(0, 30), (5, 60), (100, 120), (5, 240), (5, 480), (5, 600), (5, 600), (1_201, 30)] {
            now += up_for * 1_000;
            flaps.vanished();
            flaps.answered(now);
            assert!(!flaps.is_steady(now + hold * 1_000 - 1) && flaps.is_steady(now + hold * 1_000), "{hold}");
        }
    }
}
