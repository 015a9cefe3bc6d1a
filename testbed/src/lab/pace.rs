//! How hard the clients of a lab work.

use std::time::Duration;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Pace {
    /// To find races, and to measure pauses. With three sites this takes most of a core.
    #[default]
    Busy,
    /// About a third of that, which leaves the processor to the cluster's recovery.
    Relaxed,
}

impl Pace {
    /// A client's pause between two steps. The checks wait for the slowest client, so none gains more than a second.
    pub(crate) fn pause(self, when_busy: Duration) -> Duration {
        match self {
            Self::Busy => when_busy,
            Self::Relaxed => when_busy + (2 * when_busy).min(Duration::from_secs(1)),
        }
    }
}
