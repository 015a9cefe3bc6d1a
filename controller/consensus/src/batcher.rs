//! Batches commands into log entries: a command is proposed at once if no entry is in flight, otherwise with others
//! behind it.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use pontoon_core::{Outcome, State};
use pontoon_model::{ControllerId, IdempotencyKey, Timestamp};
use rand::Rng;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::encoded::Encoded;
use super::health::Health;
use super::levels::LevelBlockers;
use super::runtime;
use super::state_machine::StateFeed;
use super::types::{EntryBytes, Raft, TypeConfig};

/// Maximum number of commands in one entry.
pub const MAX_COMMANDS: usize = 1_024;
/// Maximum size of the commands in one entry: a follower receives and syncs this much in well under a heartbeat.
pub const MAX_BYTES: usize = 512 * 1024;

/// Maximum size of a single command: an environment of 128 KiB in thousands of variables, each of which grows by 90
/// bytes when it is sealed.
const MAX_SINGLE: usize = 2 * MAX_BYTES;

/// Entries in flight at once: one being synced, one being sent, one being filled.
const IN_FLIGHT: usize = 3;

/// Longest time a batch waits for more commands while another entry is in flight. Entries committed locally are done
/// sooner; with a round trip of 80 ms, waiting for the entry in flight would double the latency of each command.
const LINGER: Duration = Duration::from_millis(2);

/// Maximum number of queued requests; further ones are refused as busy.
const MAX_QUEUED: usize = 4 * MAX_COMMANDS;

/// Maximum size of all commands that are queued or in flight; further ones are refused as busy. That is two seconds of
/// work for a disk that writes 16 MB/s, and little of a controller's memory. Tests reach a smaller limit in a second.
const MAX_QUEUED_BYTES: usize = if cfg!(test) { 4 } else { 32 } * 1024 * 1024;

/// Why a proposal to this controller returned no outcomes.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LocalProposeError {
    /// Nothing was proposed: another controller leads.
    #[error("this controller is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<ControllerId>,
    },
    /// Nothing was proposed: the queue is full.
    #[error("this controller has too many commands waiting")]
    Busy,
    /// Nothing was proposed: the commands do not fit into one entry.
    #[error("{commands} commands of {bytes} bytes do not fit into one entry of {MAX_COMMANDS} and {MAX_BYTES}")]
    TooLarge { commands: usize, bytes: usize },
    /// Nothing was proposed: the command needs a feature level that not all members support yet.
    #[error("{reason}")]
    NeedsLevel {
        /// Which members hold it back, as a sentence.
        reason: String,
    },
    /// Nothing was proposed: this controller's disk is full.
    #[error("{reason}")]
    DiskFull {
        /// Which disk, and what to do, as a sentence.
        reason: String,
    },
    /// Nothing was proposed: a command cannot be encoded.
    #[error("a command cannot be encoded: {why}")]
    Encoding { why: String },
    /// The leader changed while the entry was in flight, so it may or may not be applied. Retry with the same keys.
    #[error("the leader changed while the commands were in flight; they may still be applied")]
    Unsure {
        /// The current leader, if known.
        leader: Option<ControllerId>,
    },
    /// The consensus has stopped.
    #[error("this controller's consensus has stopped: {why}")]
    Ended { why: String },
}

type Answer = Result<(Vec<Outcome>, u64), LocalProposeError>;

struct QueuedRequest {
    commands: Vec<Encoded>,
    bytes: usize,
    answer: oneshot::Sender<Answer>,
}

/// Handle to the batcher. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Batcher {
    queue: mpsc::Sender<QueuedRequest>,
    /// Size of all commands that are queued or in flight.
    bytes: Arc<AtomicUsize>,
    feed: StateFeed,
    health: Health,
    held_back: LevelBlockers,
}

impl Batcher {
    /// Starts the batcher; it stops when all handles are dropped.
    pub(super) fn start(raft: Raft, feed: StateFeed, health: Health, held_back: LevelBlockers) -> Self {
        let (queue, waiting) = mpsc::channel(MAX_QUEUED);
        let gatherer = Gatherer { raft, feed: feed.clone(), time: Timestamp(0), batch: Batch::default() };
        runtime::spawn(gatherer.run(waiting));
        Self { queue, bytes: Arc::default(), feed, health, held_back }
    }

    /// An idempotency key for a command that this controller accepts now.
    pub(super) fn fresh_key(&self) -> IdempotencyKey {
        IdempotencyKey::born(self.feed.look(State::index), runtime::rng().next_u64())
    }

    /// Why `commands` cannot be proposed yet, if not all members can read them. The level only rises, so what may be
    /// proposed now may also be applied.
    pub(super) fn needs_level(&self, commands: &[Encoded]) -> Option<String> {
        let needed = commands.iter().map(Encoded::level).max()?;
        let now = self.feed.look(State::feature_level);
        (needed > now).then(|| self.held_back.explain(needed, now))
    }

    /// Which disk of this controller is full and what to do, if one is.
    pub(super) fn disk_full(&self) -> Option<String> {
        self.health.disk_full().map(|reason| String::clone(&reason))
    }

    /// Proposes `commands` in one entry and waits for their outcomes.
    pub(super) async fn propose(&self, commands: Vec<Encoded>) -> Answer {
        let bytes = size_of(&commands)?;
        if let Some(reason) = self.needs_level(&commands) {
            return Err(LocalProposeError::NeedsLevel { reason });
        }
        if let Some(reason) = self.disk_full() {
            return Err(LocalProposeError::DiskFull { reason });
        }
        let _permit = QueuePermit::acquire(&self.bytes, bytes).ok_or(LocalProposeError::Busy)?;
        let (answer, outcome) = oneshot::channel();
        self.queue.try_send(QueuedRequest { commands, bytes, answer }).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => LocalProposeError::Busy,
            mpsc::error::TrySendError::Closed(_) => ended(),
        })?;
        outcome.await.map_err(|_| ended())?
    }
}

/// A share of [`MAX_QUEUED_BYTES`], released when dropped.
struct QueuePermit<'a>(&'a AtomicUsize, usize);

impl<'a> QueuePermit<'a> {
    fn acquire(all: &'a AtomicUsize, bytes: usize) -> Option<Self> {
        // Added before the check: two callers that meet at the limit may both be refused, but never both admitted.
        let before = all.fetch_add(bytes, Ordering::Relaxed);
        let permit = Self(all, bytes);
        (before + bytes <= MAX_QUEUED_BYTES).then_some(permit)
    }
}

impl Drop for QueuePermit<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

fn ended() -> LocalProposeError {
    LocalProposeError::Ended { why: "it was shut down".to_owned() }
}

/// The size of `commands`, if they fit into one entry.
pub(super) fn size_of(commands: &[Encoded]) -> Result<usize, LocalProposeError> {
    let bytes = commands.iter().map(Encoded::len).sum();
    let most = if commands.len() == 1 { MAX_SINGLE } else { MAX_BYTES };
    if commands.len() > MAX_COMMANDS || bytes > most {
        return Err(LocalProposeError::TooLarge { commands: commands.len(), bytes });
    }
    Ok(bytes)
}

/// Requests that will share an entry.
#[derive(Default)]
struct Batch {
    requests: Vec<QueuedRequest>,
    commands: usize,
    bytes: usize,
    since: Option<Instant>,
}

impl Batch {
    fn has_room_for(&self, request: &QueuedRequest) -> bool {
        self.requests.is_empty()
            || (self.commands + request.commands.len() <= MAX_COMMANDS && self.bytes + request.bytes <= MAX_BYTES)
    }

    fn add(&mut self, request: QueuedRequest) {
        self.commands += request.commands.len();
        self.bytes += request.bytes;
        self.since.get_or_insert_with(Instant::now);
        self.requests.push(request);
    }

    /// Whether to propose it now, with `in_flight` entries in flight.
    fn is_due(&self, in_flight: usize, full: bool) -> bool {
        let waited = self.since.is_some_and(|since| since.elapsed() >= LINGER);
        !self.requests.is_empty() && (in_flight == 0 || (in_flight < IN_FLIGHT && (full || waited)))
    }
}

struct Gatherer {
    raft: Raft,
    feed: StateFeed,
    time: Timestamp,
    batch: Batch,
}

type InFlight = Pin<Box<dyn Future<Output = ()> + Send>>;

impl Gatherer {
    async fn run(mut self, mut waiting: mpsc::Receiver<QueuedRequest>) {
        let mut in_flight: FuturesUnordered<InFlight> = FuturesUnordered::new();
        // Did not fit into the last batch; nothing more is taken from the queue until it has been batched.
        let mut next: Option<QueuedRequest> = None;
        let mut open = true;
        // One timer for all batches: a timer per request would cost more than the request.
        let mut linger = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        loop {
            while next.is_none() && self.batch.commands < MAX_COMMANDS {
                let Ok(request) = waiting.try_recv() else { break };
                self.add_or_defer(request, &mut next);
            }
            let full = next.is_some() || self.batch.commands >= MAX_COMMANDS;
            if self.batch.is_due(in_flight.len(), full) {
                if let Some(entry) = self.send().await {
                    in_flight.push(entry);
                }
                if let Some(request) = next.take() {
                    self.batch.add(request);
                }
                continue;
            }
            let lingers = self.batch.since.filter(|_| in_flight.len() < IN_FLIGHT).map(|since| since + LINGER);
            if let Some(until) = lingers.filter(|until| linger.deadline() != *until) {
                linger.as_mut().reset(until);
            }
            tokio::select! {
                biased;
                Some(()) = in_flight.next() => {}
                // Only the first request of a batch wakes this task: the others are in the queue when the batch is due.
                request = waiting.recv(), if open && self.batch.requests.is_empty() => match request {
                    Some(request) => self.add_or_defer(request, &mut next),
                    None => open = false,
                },
                () = linger.as_mut(), if lingers.is_some() => {}
                else => return,
            }
        }
    }

    /// Adds a request to the batch, or puts it into `next` if it does not fit.
    fn add_or_defer(&mut self, request: QueuedRequest, next: &mut Option<QueuedRequest>) {
        if self.batch.has_room_for(&request) {
            self.batch.add(request);
        } else {
            *next = Some(request);
        }
    }

    /// Proposes the batch; the future ends when every request has its answer.
    async fn send(&mut self) -> Option<InFlight> {
        let batch = std::mem::take(&mut self.batch);
        let mut commands = Vec::with_capacity(batch.commands);
        let mut responders = Vec::with_capacity(batch.requests.len());
        for request in batch.requests {
            responders.push((request.commands.len(), request.answer));
            commands.extend(request.commands);
        }
        // Never earlier than a previous entry, whatever the clock says.
        self.time = self.time.max(self.feed.now());
        let entry = match pontoon_core::Entry::join(self.time, &commands) {
            Ok(bytes) => EntryBytes(bytes.into()),
            Err(error) => {
                answer_all(responders, &Err(LocalProposeError::Encoding { why: error.to_string() }));
                return None;
            }
        };
        // Sent here and not in the future, so that entries keep their order.
        let (responder, answer) = ProgressResponder::complete_only();
        if let Err(error) = self.raft.client_write_ff(entry, Some(responder)).await {
            answer_all(responders, &Err(LocalProposeError::Ended { why: error.to_string() }));
            return None;
        }
        let raft = self.raft.clone();
        Some(Box::pin(async move {
            let result = match answer.await {
                Ok(result) => to_answer(result),
                // openraft dropped the request: the entry may have been appended.
                Err(_) => Err(LocalProposeError::Unsure { leader: raft.current_leader().await.map(ControllerId) }),
            };
            answer_all(responders, &result);
        }))
    }
}

fn to_answer(result: ClientWriteResult<TypeConfig>) -> Answer {
    match result {
        Ok(response) => Ok((response.data.outcomes, response.log_id.index())),
        Err(ClientWriteError::ForwardToLeader(to)) => {
            Err(LocalProposeError::NotLeader { leader: to.leader_id.map(ControllerId) })
        }
        Err(ClientWriteError::LogEntryDiscarded(to)) => {
            Err(LocalProposeError::Unsure { leader: to.leader_id.map(ControllerId) })
        }
        Err(error) => Err(LocalProposeError::Ended { why: error.to_string() }),
    }
}

fn answer_all(responders: Vec<(usize, oneshot::Sender<Answer>)>, result: &Answer) {
    let mut at = 0;
    for (commands, answer) in responders {
        let own = result.as_ref().map_err(Clone::clone).and_then(|(outcomes, index)| {
            let outcomes = outcomes.get(at..at + commands).map(<[Outcome]>::to_vec);
            let why = "an entry returned too few outcomes".to_owned();
            outcomes.map(|outcomes| (outcomes, *index)).ok_or(LocalProposeError::Ended { why })
        });
        at += commands;
        // The caller may have stopped waiting.
        let _ = answer.send(own);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_bytes_are_bounded_and_released() {
        let all = AtomicUsize::new(0);
        let first = QueuePermit::acquire(&all, MAX_QUEUED_BYTES).expect("all of it");
        assert!(QueuePermit::acquire(&all, 1).is_none());
        drop(first);
        assert!(QueuePermit::acquire(&all, 1).is_some());
        assert_eq!(all.load(Ordering::Relaxed), 0);
    }
}
