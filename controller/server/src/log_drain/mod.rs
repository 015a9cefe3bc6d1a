//! Sends the output of apps, and their requests, to a log drain.
//!
//! A drain's queue is bounded. What does not fit is dropped and counted, and a line says so when there is room again. A drain may get
//! lines twice: after a break of its connection, or under a new leader.

mod follow;
mod queue;
mod send;

use std::time::Duration;

use pontoon_consensus::{Proposer, StateFeed};
use pontoon_core::command::NoteLogDrain;
use pontoon_kit::Backoff;
use pontoon_model::{AppName, LogDrain, Timestamp, Trouble};
use tokio::time::{Instant, timeout_at};

pub(crate) use follow::Follower;
use queue::Queue;
use send::Sender;
pub(crate) use send::{check_url, origin};

/// How often the cluster is told how far a drain has come.
const NOTE_EVERY: Duration = Duration::from_secs(60);
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// A line for a drain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) at: Timestamp,
    /// The host or balancer that it comes from.
    pub(crate) host: String,
    pub(crate) app: AppName,
    /// As in `web.s12`.
    pub(crate) source: String,
    pub(crate) stderr: bool,
    pub(crate) text: String,
}

/// Sends to one drain. It does not end by itself.
pub(crate) struct Sending {
    pub(crate) name: String,
    pub(crate) drain: LogDrain,
    /// The opened URL.
    pub(crate) url: String,
    pub(crate) follower: Follower,
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
}

impl Sending {
    pub(crate) async fn run(self) {
        let queue = Queue::default();
        tokio::join!(self.follower.follow(&self.drain, &queue), self.send(&queue));
    }

    async fn send(&self, queue: &Queue) {
        let mut sender = match Sender::new(&self.url) {
            Ok(sender) => sender,
            Err(error) => {
                self.note(self.drain.upto, 0, Some(self.trouble(1, error))).await;
                return std::future::pending().await;
            }
        };
        let (mut noted, mut is_troubled) = (Instant::now(), self.drain.trouble.is_some());
        let mut unnoted: Option<Timestamp> = None;
        loop {
            // The last lines before a quiet time are recorded, too.
            let Ok(batch) = timeout_at(noted + NOTE_EVERY, queue.next()).await else {
                if let Some(upto) = unnoted.take() {
                    self.note(upto, queue.take_dropped(), None).await;
                }
                noted = Instant::now();
                continue;
            };
            let (mut failures, mut backoff) = (0, Backoff::new(PAUSES.0, PAUSES.1));
            while let Err(error) = sender.send(&batch).await {
                failures += 1;
                if failures == 1 {
                    tracing::info!(drain = self.name, error, "a log drain takes nothing; trying again");
                }
                if failures == 1 || noted.elapsed() >= NOTE_EVERY {
                    self.note(self.drain.upto, queue.take_dropped(), Some(self.trouble(failures, error))).await;
                    (noted, is_troubled) = (Instant::now(), true);
                }
                tokio::time::sleep(backoff.wait()).await;
            }
            unnoted = unnoted.max(batch.iter().map(|line| line.at).max());
            if let Some(upto) = unnoted.take_if(|_| is_troubled || noted.elapsed() >= NOTE_EVERY) {
                self.note(upto, queue.take_dropped(), None).await;
                (noted, is_troubled) = (Instant::now(), false);
            }
        }
    }

    fn trouble(&self, failures: u32, error: String) -> Trouble {
        Trouble { failures, error, at: self.feed.now() }
    }

    async fn note(&self, upto: Timestamp, dropped: u64, trouble: Option<Trouble>) {
        let note = NoteLogDrain { name: self.name.clone(), upto, dropped, trouble };
        if let Err(error) = self.proposer.propose(note.into()).await {
            tracing::debug!(%error, "could not record how far a log drain is");
        }
    }
}
