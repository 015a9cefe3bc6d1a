//! Starts the leader's tasks when this controller becomes the leader, and stops them when its term ends.

#[cfg(test)]
mod tests;

use std::future::pending;

use pontoon_consensus::{Leadership, StateFeed};
use pontoon_core::{State, level};
use pontoon_kit::CancellationToken;
use tokio::sync::{RwLock, watch};

use crate::tasks::{Tasks, until};

/// Work that only the leader does.
pub(crate) trait LeaderTask: Send + 'static {
    /// As in "NAME ended unexpectedly".
    const NAME: &'static str;

    /// Works for one term, and may return earlier. When the term ends, the future is dropped wherever it waits, except
    /// in [`Term::uninterrupted`]. So each term has new local variables, whereas `self` lasts.
    fn lead(&mut self, term: &Term) -> impl Future<Output = ()> + Send;

    /// Called after each term, to clear what a follower must not show.
    fn step_down(&mut self, _term: &Term) {}
}

/// A time in which this controller leads without a break.
pub(crate) struct Term {
    /// Raft's term.
    pub(crate) number: u64,
    /// Uninterrupted work holds it for reading. The lock is fair: once the runner waits for it, no such work begins.
    busy: RwLock<()>,
}

impl Term {
    /// Completes `work` even if the term ends meanwhile; the task's next term waits for that. For effects outside the
    /// cluster that must not be left half done. It does not delay a controller that stops.
    pub(crate) async fn uninterrupted<T>(&self, work: impl Future<Output = T>) -> T {
        let _busy = self.busy.read().await;
        work.await
    }
}

/// Runs each [`LeaderTask`] on its own, so that a slow one delays no other.
pub(crate) struct Runner<'a> {
    pub(crate) tasks: &'a mut Tasks,
    pub(crate) feed: StateFeed,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) stopping: CancellationToken,
}

impl Runner<'_> {
    pub(crate) fn add<T: LeaderTask>(&mut self, task: T) {
        let (feed, leadership) = (self.feed.clone(), self.leadership.clone());
        self.tasks.spawn(T::NAME, until(self.stopping.clone(), run(task, feed, leadership)));
    }
}

/// Returns when consensus has ended.
async fn run(mut task: impl LeaderTask, mut feed: StateFeed, mut leadership: watch::Receiver<Leadership>) {
    // No host can register before, so the planner would take all of them for lost.
    while feed.look(State::feature_level) < level::OLDEST {
        feed.changed().await;
    }
    while let Ok(number) = leadership.wait_for(|now| now.leading).await.map(|now| now.term) {
        let term = Term { number, busy: RwLock::new(()) };
        let ended = async {
            // The number, too: a lost and a won election may look like no change to a task that was not scheduled.
            let is_open = leadership.wait_for(|now| !now.leading || now.term != number).await.is_ok();
            drop(term.busy.write().await);
            is_open
        };
        let leading = async {
            task.lead(&term).await;
            pending().await
        };
        let is_open = tokio::select! {
            biased;
            is_open = ended => is_open,
            never = leading => never,
        };
        task.step_down(&term);
        if !is_open {
            return;
        }
    }
}
