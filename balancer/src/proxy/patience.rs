//! How long a request or connection may wait for a servo.

use std::time::Duration;

use pontoon_model::NoServo;
use tokio::time::Instant;

use crate::table::Picked;

/// Measures the wait for a servo. The time in which one is being replaced has a limit of its own, and does not count otherwise.
#[derive(Debug, Default)]
pub(crate) struct Patience {
    waits_since: Option<Instant>,
    /// When it first had to wait for the successor of a servo.
    held_since: Option<Instant>,
}

impl Patience {
    /// Until when to wait after `found`, if the app allows `hold`. In the past if waiting is of no use.
    pub(crate) fn until(&mut self, found: &Picked, hold: Duration) -> Instant {
        let (since, longest) = match found {
            Picked::Empty(cause @ (NoServo::Replaced | NoServo::Sleeping), _) => {
                self.waits_since = None;
                (&mut self.held_since, cause.hold_for(hold))
            }
            Picked::Empty(cause, _) => (&mut self.waits_since, cause.hold_for(hold)),
            _ => (&mut self.waits_since, hold),
        };
        *since.get_or_insert_with(Instant::now) + longest
    }
}
