//! The Raft timing that the leader chose for all controllers.

use serde::{Deserialize, Serialize};

use crate::wire;

/// Chosen from measured round trips and flush times.
#[wire(kind = 40, level = 3)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenTiming {
    /// Interval of the leader's heartbeats, in milliseconds. The election timeout is 3 to 5 times as long.
    pub heartbeat_ms: u32,
}

impl ChosenTiming {
    /// The default, for round trips up to 30 ms. A lost leader is replaced in about a second.
    pub const LEAST_MS: u32 = 100;
    /// For round trips up to 300 ms. A lost leader is replaced in about ten seconds, which should not take any longer.
    pub const MOST_MS: u32 = 1_000;
}

impl Default for ChosenTiming {
    fn default() -> Self {
        Self { heartbeat_ms: Self::LEAST_MS }
    }
}
