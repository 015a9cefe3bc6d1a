//! Shows in the backup target that this cluster runs, until a rescue fences it off (docs/decisions/0053).

use std::time::Duration;

use pontoon_core::State;
use pontoon_core::command::NoteFence;
use pontoon_model::{BackupsRow, Place, Timestamp};
use tokio::time::{sleep, timeout};

use super::task::BackupMaker;
use super::writers::{MARK_EVERY, READ_FENCE_EVERY};
use super::{Target, TargetError};
use crate::leader::{LeaderTask, Term};

/// After a longer time between two markers, a rescue may have taken this cluster for dead.
const LONGEST_GAP: Duration = MARK_EVERY.saturating_mul(3).checked_div(2).unwrap();

pub(crate) struct Presence(pub(crate) BackupMaker);

/// Rounds that have succeeded one after the other, at one target.
struct Streak {
    url: String,
    rounds: u64,
    /// By the wall clock, which also counts the time in which a machine was suspended.
    last_begun: Timestamp,
}

impl Streak {
    /// With one more round, which is the first of a new streak after a gap.
    fn extend(before: Option<Self>, url: &str, now: Timestamp) -> Self {
        let before = before.filter(|before| before.url == url && now.since(before.last_begun) <= LONGEST_GAP);
        Self { url: url.to_owned(), rounds: before.map_or(0, |before| before.rounds) + 1, last_begun: now }
    }

    fn is_new(&self) -> bool {
        self.rounds == 1
    }

    /// During a streak, only `rescue --fence` leaves a fence, and it waits until that was read.
    fn reads_fence(&self) -> bool {
        (self.rounds - 1).is_multiple_of(READ_FENCE_EVERY.as_secs() / MARK_EVERY.as_secs())
    }
}

impl LeaderTask for Presence {
    const NAME: &'static str = "the marker in the backup target";

    /// It looks at once, so that a cluster that returns after its rescue learns of that before its first backup.
    async fn lead(&mut self, _: &Term) {
        let mut streak = None;
        loop {
            (streak, ()) = tokio::join!(self.round(streak), sleep(MARK_EVERY));
        }
    }
}

impl Presence {
    async fn round(&self, before: Option<Streak>) -> Option<Streak> {
        let state = self.0.feed.snapshot();
        let row = state.backups()?;
        let streak = Streak::extend(before, &row.target.url, self.0.feed.now());
        let renewed = timeout(MARK_EVERY, self.renew(&state, row, &streak)).await.ok()?;
        // The check of the target reports what lasts.
        renewed.inspect_err(|error| tracing::debug!(%error, "the marker in the backup target was not renewed")).ok()?;
        Some(streak)
    }

    async fn renew(&self, state: &State, row: &BackupsRow, streak: &Streak) -> Result<(), TargetError> {
        let Some(founding) = state.trust().founding() else { return Ok(()) };
        let (target, _) = Target::with_passphrase(&row.target, &self.0.sealing)?;
        let (cluster, own) = (&founding.cluster, state.backup_writer());
        if streak.reads_fence() && target.is_fenced(cluster, &own.folder).await? != row.is_fenced {
            let note = NoteFence { url: row.target.url.clone(), is_fenced: !row.is_fenced };
            return self.0.proposer.propose(note.into()).await.map(drop).map_err(|error| TargetError::local(&error));
        }
        if !state.is_target_open() {
            return Ok(());
        }
        let place = Place::Storage(row.target.url.clone());
        state.check_not_older_than(&place).map_err(|error| TargetError::local(&error))?;
        // A state goes back in time only while its controllers are stopped.
        if streak.is_new() {
            self.0.copier.check_place(&place).await.map_err(|error| TargetError::local(&error))?;
        }
        target.mark(cluster, own, self.0.feed.now()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds of those rounds that read the fence.
    fn reads(rounds: impl IntoIterator<Item = (u64, &'static str)>) -> Vec<u64> {
        let mut streak = None;
        let reads_fence = |&(second, url): &(u64, &str)| {
            let extended = Streak::extend(streak.take(), url, Timestamp(second * 1000));
            streak.insert(extended).reads_fence()
        };
        rounds.into_iter().filter(reads_fence).map(|(second, _)| second).collect()
    }

    #[test]
    fn the_fence_is_read_rarely_but_at_once_after_a_gap_or_at_another_target() {
        assert_eq!(reads((0..24 * 3600).step_by(30).map(|second| (second, "a"))).len(), 576);
        assert_eq!(reads([0, 30, 61, 121, 151].map(|second| (second, "a"))), [0, 121]);
        assert_eq!(reads([(0, "a"), (30, "a"), (60, "b"), (90, "b")]), [0, 60]);
    }
}
