//! Sends the output of apps, and their requests, to a log drain.
//!
//! A drain's queue is bounded. A line that does not fit, or that the server refuses, is dropped and counted, and a notice takes its
//! place. A drain may get lines twice: after a break of its connection, or under a new leader.

mod delivery;
mod destination;
mod follow;
pub(crate) mod handlers;
pub(crate) mod problems;
mod queue;
mod send;
pub(crate) mod task;

use std::time::Duration;

use pontoon_consensus::{Proposer, StateFeed};
use pontoon_core::command::NoteLogDrain;
use pontoon_kit::Backoff;
use pontoon_model::{AppName, LogDrain, Timestamp, Trouble};
use tokio::time::{Instant, timeout_at};

use crate::sealing::WithToken;
use delivery::Delivery;
pub(crate) use destination::{check, origin};
pub(crate) use follow::Follower;
use queue::Queue;
use send::{SendError, Sender};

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

impl Line {
    /// A line of Pontoon's own in the place of this one.
    fn replaced_by_notice(self, notice: &str) -> Self {
        Self { text: format!("[pontoon] {notice}"), source: "pontoon".to_owned(), stderr: true, ..self }
    }
}

/// What the cluster knows about a drain. A change is recorded at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Health {
    Fine,
    /// It takes lines, but some were dropped lately.
    Lossy,
    Failing,
}

/// Sends to one drain. It does not end by itself.
pub(crate) struct Sending {
    pub(crate) name: String,
    pub(crate) drain: LogDrain,
    /// The opened URL, with its bearer token or structured data.
    pub(crate) destination: WithToken,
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
        let mut sender = match Sender::new(&self.destination) {
            Ok(sender) => sender,
            Err(error) => {
                self.note(self.drain.upto, queue, Some(self.trouble(1, error))).await;
                return std::future::pending().await;
            }
        };
        let mut health = if self.drain.trouble.is_some() { Health::Failing } else { Health::Fine };
        let (mut noted, mut upto) = (Instant::now(), self.drain.upto);
        let mut has_news = false;
        loop {
            // Wakes up in a quiet time too, to record the last lines before it.
            if let Ok(batch) = timeout_at(noted + NOTE_EVERY, queue.next()).await {
                let newest = batch.iter().map(|line| line.at).fold(upto, Ord::max);
                let mut delivery = Delivery::new(batch);
                let (mut failures, mut backoff) = (0, Backoff::new(PAUSES.0, PAUSES.1));
                while let Err(error) = delivery.resume(&mut sender, queue, self.feed.now()).await {
                    failures += 1;
                    // The buffers of the next connection take lines too, which would pass for a recovery.
                    if error == SendError::Stalled {
                        queue.suspect_loss("the server stopped reading");
                    }
                    if failures == 1 {
                        tracing::info!(drain = self.name, %error, "a log drain accepts no data; trying again");
                    }
                    if failures == 1 || noted.elapsed() >= NOTE_EVERY {
                        self.note(upto, queue, Some(self.trouble(failures, error.to_string()))).await;
                        (noted, health) = (Instant::now(), Health::Failing);
                    }
                    tokio::time::sleep(backoff.wait()).await;
                }
                (upto, has_news) = (newest, true);
            }
            let loss = queue.recent_loss();
            let current = match loss {
                Some(_) => Health::Lossy,
                // The failure that a former leader recorded stands until a line arrives.
                None if health == Health::Failing && !has_news => Health::Failing,
                None => Health::Fine,
            };
            let is_due = noted.elapsed() >= NOTE_EVERY;
            if current != health || is_due && has_news {
                let trouble = loss.map(|why| self.trouble(1, why));
                if self.note(upto, queue, trouble).await {
                    (health, has_news) = (current, false);
                }
                noted = Instant::now();
            } else if is_due {
                noted = Instant::now();
            }
        }
    }

    fn trouble(&self, failures: u32, error: String) -> Trouble {
        Trouble { failures, error, at: self.feed.now() }
    }

    /// Whether it was recorded.
    async fn note(&self, upto: Timestamp, queue: &Queue, trouble: Option<Trouble>) -> bool {
        let dropped = queue.take_dropped();
        let note = NoteLogDrain { name: self.name.clone(), upto, dropped, trouble };
        let result = self.proposer.propose(note.into()).await;
        if let Err(error) = &result {
            tracing::debug!(%error, "could not record the position of a log drain");
            queue.count_dropped(dropped);
        }
        result.is_ok()
    }
}
