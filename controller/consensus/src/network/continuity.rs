//! What a controller has found out, since its start, about the logs of the others (docs/decisions/0060).
//!
//! Raft trusts a disk to keep what it has acknowledged, which a disk that was put back to an image does not. So a
//! controller sends nothing to another one until its own log has the last entry that the other has committed, and
//! elects nobody who lacks that entry. `compare.rs` does the asking.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// How the log of another controller relates to this one's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    NotAnswered,
    /// It has committed entries up to this index, which this log lacks.
    Ahead {
        committed: u64,
        is_voter: bool,
    },
    /// It is a learner that is ahead, and is sending its state to this controller, the only voter.
    SendingState,
    /// Each has committed entries that the other lacks.
    Diverged,
}

/// Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Continuity(Arc<Mutex<Findings>>);

#[derive(Debug, Default)]
struct Findings {
    /// Without the controllers whose log this one continues.
    open: BTreeMap<u64, Standing>,
    /// Whether elections still wait for those that have not answered.
    is_waiting: bool,
}

impl Continuity {
    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self, others: impl Iterator<Item = u64>) {
        *self.findings() = Findings { open: others.map(|id| (id, Standing::NotAnswered)).collect(), is_waiting: true };
    }

    pub(super) fn stop_waiting(&self) {
        self.findings().is_waiting = false;
    }

    pub(super) fn note(&self, other: u64, standing: Standing) {
        self.findings().open.insert(other, standing);
    }

    pub(super) fn settle(&self, other: u64) {
        self.findings().open.remove(&other);
    }

    /// Holds elections until `other` has sent its state. Returns false if it is too late, since one may have begun.
    pub(super) fn expect_state(&self, other: u64) -> bool {
        let mut findings = self.findings();
        let is_in_time = findings.is_waiting && findings.open.get(&other) == Some(&Standing::NotAnswered);
        if is_in_time {
            findings.open.insert(other, Standing::SendingState);
        }
        is_in_time
    }

    pub(super) fn may_send_to(&self, other: u64) -> bool {
        !self.findings().open.contains_key(&other)
    }

    /// Whether this controller may vote for a candidate, itself included, whose log ends at the index `last`.
    pub(super) fn may_elect(&self, last: u64) -> bool {
        let findings = self.findings();
        findings.open.values().all(|standing| match *standing {
            Standing::NotAnswered => !findings.is_waiting,
            // A learner cannot lead, so nobody might ever have its entries.
            Standing::Ahead { committed, is_voter } => !is_voter || last >= committed,
            Standing::SendingState => false,
            Standing::Diverged => true,
        })
    }

    /// Whether this controller is known to be behind, and expects another to bring it up to date.
    pub(super) fn is_catching_up(&self) -> bool {
        let is_source = |one: &Standing| matches!(one, Standing::SendingState | Standing::Ahead { is_voter: true, .. });
        self.findings().open.values().any(is_source)
    }

    pub fn has_diverged_from(&self, other: u64) -> bool {
        self.findings().open.get(&other) == Some(&Standing::Diverged)
    }
}
