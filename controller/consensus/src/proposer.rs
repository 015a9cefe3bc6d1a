//! The only way to change the state: sends commands to the leader, wherever it is, and retries until it answers or the
//! timeout is over.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pontoon_core::{Command, KeyedCommand, Outcome, Rejected, RejectedKind, Reply, decode_outcome, encode_outcome};
use pontoon_kit::Backoff;
use pontoon_model::wire::WireError;
use pontoon_model::{ControllerId, IdempotencyKey};
use pontoon_proto::{ProposeReply, ProposeRequest};
use rand::Rng;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

pub use super::batcher::LocalProposeError;
use super::batcher::{Batcher, size_of};
use super::encoded::Encoded;
use super::leadership::{Leadership, wait_for_some};
use super::peers::Peers;
use super::runtime;

/// Timeout of a proposal including all retries: a failover takes one second; two in a row and a slow disk take a few.
pub const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout of one attempt: a leader that takes longer may be cut off, and another one may lead by now.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a busy leader is retried. Longer waits would occupy connections and memory that others need, and clients
/// can retry themselves.
const BUSY_TIMEOUT: Duration = Duration::from_millis(200);

/// How long a command waits for the cluster's feature level to rise: the leader checks every second whether all members
/// support the next one.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a controller whose disk is full looks for a leader: as long as an election usually takes.
const DISK_FULL_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause between attempts.
const FIRST_WAIT: Duration = Duration::from_millis(20);
const LONGEST_WAIT: Duration = Duration::from_millis(500);

/// Why commands were not applied, as far as this controller knows.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The state refused it; the message is for the user.
    #[error(transparent)]
    Rejected(#[from] Rejected),
    /// No controller leads. The commands may have been applied in an earlier attempt.
    #[error("the cluster has no leader: a majority of the controllers must run and reach each other ({last})")]
    NoLeader {
        /// Result of the last attempt.
        last: String,
    },
    /// The leader is overloaded; nothing was applied.
    #[error("the controllers are busy; try again in a moment")]
    Busy,
    /// The commands do not fit into one entry; nothing was applied.
    #[error("{commands} commands of {bytes} bytes are more than one entry of the log may hold")]
    TooLarge { commands: usize, bytes: usize },
    /// Not all members support the command yet; nothing was applied.
    #[error("{reason}")]
    NeedsLevel {
        /// Which members hold it back, as a sentence.
        reason: String,
    },
    /// The leader's disk is full; nothing was applied.
    #[error("{reason}")]
    DiskFull {
        /// Which disk, and what to do, as a sentence.
        reason: String,
    },
    /// The command cannot be encoded, or the answer cannot be decoded.
    #[error("a command or its outcome cannot be encoded or decoded: {why}")]
    Encoding { why: String },
    /// This controller is stopping.
    #[error("this controller is stopping: {why}")]
    Ended { why: String },
}

impl From<LocalProposeError> for ProposeError {
    fn from(error: LocalProposeError) -> Self {
        match error {
            LocalProposeError::Busy => Self::Busy,
            LocalProposeError::TooLarge { commands, bytes } => Self::TooLarge { commands, bytes },
            LocalProposeError::NeedsLevel { reason } => Self::NeedsLevel { reason },
            LocalProposeError::DiskFull { reason } => Self::DiskFull { reason },
            LocalProposeError::Encoding { why } => Self::Encoding { why },
            LocalProposeError::Ended { why } => Self::Ended { why },
            LocalProposeError::NotLeader { .. } | LocalProposeError::Unsure { .. } => {
                Self::NoLeader { last: error.to_string() }
            }
        }
    }
}

impl From<WireError> for ProposeError {
    fn from(error: WireError) -> Self {
        Self::Encoding { why: error.to_string() }
    }
}

/// Proposes commands. Clones share everything.
#[derive(Debug, Clone)]
pub struct Proposer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    id: ControllerId,
    batcher: Batcher,
    leadership: watch::Receiver<Leadership>,
    peers: Peers,
}

/// Result of one attempt.
enum Attempt {
    Done(Vec<Outcome>, u64),
    /// Retry, perhaps with another leader.
    Retry {
        why: String,
        leader_hint: Option<ControllerId>,
        /// Whether the commands may have been applied.
        maybe_applied: bool,
    },
    Busy,
    NeedsLevel(String),
    Failed(ProposeError),
}

/// State of a proposal between attempts.
struct RetryState {
    deadline: Instant,
    /// Since when the leader has been busy, or the feature level too low.
    refused_since: Option<Instant>,
    backoff: Backoff,
    hint: Option<ControllerId>,
    /// The error to return after the timeout.
    last: ProposeError,
    /// Whether an earlier attempt may have been applied.
    maybe_applied: bool,
}

impl RetryState {
    fn start() -> Self {
        Self {
            deadline: Instant::now() + PROPOSE_TIMEOUT,
            refused_since: None,
            backoff: Backoff::new(FIRST_WAIT, LONGEST_WAIT),
            hint: None,
            last: ProposeError::NoLeader { last: "none was found".to_owned() },
            maybe_applied: false,
        }
    }

    /// Records a refusal that is retried for `patience`; returns it as an error when that time is over.
    fn refused(&mut self, error: ProposeError, patience: Duration) -> Result<(), ProposeError> {
        self.last = error;
        let since = *self.refused_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= patience { Err(self.last.clone()) } else { Ok(()) }
    }
}

impl Proposer {
    pub(super) fn new(
        id: ControllerId,
        batcher: Batcher,
        leadership: watch::Receiver<Leadership>,
        peers: Peers,
    ) -> Self {
        Self { shared: Arc::new(Shared { id, batcher, leadership, peers }) }
    }

    /// An idempotency key for a command that this controller accepts now; every attempt uses the same one.
    pub fn fresh_key(&self) -> IdempotencyKey {
        self.shared.batcher.fresh_key()
    }

    /// Proposes one command with a new key; returns its reply and the index of its entry.
    pub async fn propose(&self, command: Command) -> Result<(Reply, u64), ProposeError> {
        let key = self.fresh_key();
        let (outcomes, index) = self.propose_stamped(vec![KeyedCommand { key, command }]).await?;
        match outcomes.into_iter().next() {
            Some(outcome) => Ok((outcome?, index)),
            None => Err(ProposeError::Ended { why: "the leader answered without an outcome".to_owned() }),
        }
    }

    /// Proposes `commands` with their keys in one entry, and retries here or at the leader for at most
    /// [`PROPOSE_TIMEOUT`]. A retry of a command that was already applied returns its first outcome.
    pub async fn propose_stamped(&self, commands: Vec<KeyedCommand>) -> Result<(Vec<Outcome>, u64), ProposeError> {
        let mut commands = commands.iter().map(Encoded::new).collect::<Result<Vec<_>, _>>()?;
        size_of(&commands)?;
        let mut state = RetryState::start();
        loop {
            // Nearly always there is a leader, and mostly it is this controller. The rare futures are boxed, as they
            // would otherwise triple the size of every request.
            let known = state.hint.take().or_else(|| self.shared.leadership.borrow().leader);
            let leader = match known {
                Some(leader) => leader,
                None => match Box::pin(self.wait_for_leader(state.deadline)).await {
                    Some(leader) => leader,
                    None => return Err(self.timeout_error(state)),
                },
            };
            let attempt = if leader == self.shared.id {
                self.try_locally(&commands).await
            } else {
                Box::pin(self.try_remotely(leader, &commands)).await
            };
            match attempt {
                Attempt::Done(outcomes, index) => {
                    // The rare condition is checked first, so that the clock is read only when needed.
                    let late = !state.maybe_applied && outcomes.iter().any(is_expired);
                    if late
                        && Instant::now() < state.deadline
                        && self.renew_expired_keys(&mut commands, &outcomes, index)
                    {
                        continue;
                    }
                    return Ok((outcomes, index));
                }
                Attempt::Failed(error) => return Err(error),
                Attempt::Busy => state.refused(ProposeError::Busy, BUSY_TIMEOUT)?,
                Attempt::NeedsLevel(reason) => state.refused(ProposeError::NeedsLevel { reason }, LEVEL_TIMEOUT)?,
                Attempt::Retry { why, leader_hint, maybe_applied } => {
                    tracing::debug!(%leader, %why, "retrying a proposal");
                    state.maybe_applied |= maybe_applied;
                    state.refused_since = None;
                    state.hint = leader_hint.filter(|leader_hint| *leader_hint != leader);
                    state.last = ProposeError::NoLeader { last: why };
                }
            }
            let wait = state.backoff.wait_by(&mut runtime::rng());
            if timeout_at(state.deadline, tokio::time::sleep(wait)).await.is_err() {
                return Err(self.timeout_error(state));
            }
        }
    }

    /// Gives expired commands new keys. If no earlier attempt can have been applied, an expired key only means that the
    /// command was slow on its way. The other commands keep their keys, so that they get the same outcomes again.
    fn renew_expired_keys(&self, commands: &mut [Encoded], outcomes: &[Outcome], index: u64) -> bool {
        let mut any = false;
        for (command, outcome) in commands.iter_mut().zip(outcomes) {
            if is_expired(outcome) && command.key().birth().is_some() {
                *command = command.restamped(IdempotencyKey::born(index, runtime::rng().next_u64()));
                any = true;
            }
        }
        any
    }

    /// Proposes `commands` in one entry if this controller leads; does not retry.
    pub async fn propose_locally(&self, commands: Vec<KeyedCommand>) -> Result<(Vec<Outcome>, u64), LocalProposeError> {
        let commands = commands.iter().map(Encoded::new).collect::<Result<Vec<_>, _>>();
        let commands = commands.map_err(|error| LocalProposeError::Encoding { why: error.to_string() })?;
        self.shared.batcher.propose(commands).await
    }

    /// The `Peers.Propose` handler: answers another controller's request.
    pub async fn answer(&self, request: ProposeRequest) -> Result<ProposeReply, WireError> {
        let commands = request.commands.into_iter().map(Encoded::check).collect::<Result<_, _>>()?;
        let error = match self.shared.batcher.propose(commands).await {
            Ok((outcomes, index)) => {
                let encode = |outcome| encode_outcome(outcome).map(Bytes::from);
                let outcomes = outcomes.iter().map(encode).collect::<Result<_, _>>()?;
                return Ok(ProposeReply::Applied { outcomes, index });
            }
            Err(error) => error,
        };
        let reason = error.to_string();
        Ok(match error {
            LocalProposeError::NotLeader { leader } => ProposeReply::NotLeader { leader },
            LocalProposeError::Unsure { leader } => ProposeReply::Unsure { leader },
            // Commands that were in flight when the consensus stopped may still be applied.
            LocalProposeError::Ended { .. } => ProposeReply::Unsure { leader: None },
            LocalProposeError::Busy => ProposeReply::Busy { reason },
            LocalProposeError::NeedsLevel { reason } => ProposeReply::NeedsLevel { reason },
            LocalProposeError::DiskFull { reason } => ProposeReply::DiskFull { reason },
            LocalProposeError::TooLarge { .. } | LocalProposeError::Encoding { .. } => ProposeReply::Refused { reason },
        })
    }

    /// The error after the timeout. When all disks are full, nobody leads, since followers that cannot append do not
    /// answer: then the full disk is the useful message.
    fn timeout_error(&self, state: RetryState) -> ProposeError {
        match self.shared.batcher.disk_full() {
            Some(reason) if !state.maybe_applied => ProposeError::DiskFull { reason },
            _ => state.last,
        }
    }

    /// Waits until a controller leads.
    async fn wait_for_leader(&self, deadline: Instant) -> Option<ControllerId> {
        let mut leadership = self.shared.leadership.clone();
        // If this disk is full, the others probably are too, and nobody will lead before there is room.
        let deadline = match self.shared.batcher.disk_full() {
            Some(_) => deadline.min(Instant::now() + DISK_FULL_TIMEOUT),
            None => deadline,
        };
        timeout_at(deadline, wait_for_some(&mut leadership, |now| now.leader)).await.ok()?
    }

    async fn try_locally(&self, commands: &[Encoded]) -> Attempt {
        match timeout(ATTEMPT_TIMEOUT, self.shared.batcher.propose(commands.to_vec())).await {
            Ok(Ok((outcomes, index))) => Attempt::Done(outcomes, index),
            Ok(Err(error)) => match error {
                LocalProposeError::NotLeader { leader } => {
                    Attempt::Retry { why: error.to_string(), leader_hint: leader, maybe_applied: false }
                }
                LocalProposeError::Unsure { leader } => {
                    Attempt::Retry { why: error.to_string(), leader_hint: leader, maybe_applied: true }
                }
                LocalProposeError::Busy => Attempt::Busy,
                LocalProposeError::NeedsLevel { reason } => Attempt::NeedsLevel(reason),
                error => Attempt::Failed(error.into()),
            },
            Err(_) => {
                let why = "this controller is the leader but cannot reach a majority".to_owned();
                Attempt::Retry { why, leader_hint: None, maybe_applied: true }
            }
        }
    }

    async fn try_remotely(&self, leader: ControllerId, commands: &[Encoded]) -> Attempt {
        // A leader of an older version could not even decode them.
        if let Some(reason) = self.shared.batcher.needs_level(commands) {
            return Attempt::NeedsLevel(reason);
        }
        let request = ProposeRequest { commands: commands.iter().map(|command| command.bytes().clone()).collect() };
        let retry = |why, maybe_applied| Attempt::Retry { why, leader_hint: None, maybe_applied };
        let mut client = match self.shared.peers.reach(leader) {
            Ok(peer) => peer.client(),
            Err(why) => return retry(why, false),
        };
        match timeout(ATTEMPT_TIMEOUT, client.propose(request)).await {
            Ok(Ok(reply)) => {
                let attempt = attempt_from(reply.into_inner());
                // The leader may have stopped, and the connection may still go to its old process.
                if matches!(attempt, Attempt::Retry { maybe_applied: true, .. }) {
                    self.shared.peers.forget(leader);
                }
                attempt
            }
            Ok(Err(status)) => retry(format!("{leader}: {}", status.message()), true),
            Err(_) => {
                self.shared.peers.forget(leader);
                retry(format!("{leader} does not answer"), true)
            }
        }
    }
}

fn is_expired(outcome: &Outcome) -> bool {
    outcome.as_ref().is_err_and(|rejected| rejected.kind == RejectedKind::Expired)
}

fn attempt_from(reply: ProposeReply) -> Attempt {
    match reply {
        ProposeReply::Applied { outcomes, index } => {
            match outcomes.iter().map(|bytes| decode_outcome(bytes)).collect::<Result<_, _>>() {
                Ok(outcomes) => Attempt::Done(outcomes, index),
                Err(error) => Attempt::Failed(error.into()),
            }
        }
        ProposeReply::NotLeader { leader } => Attempt::Retry {
            why: "the controller that was asked is not the leader".to_owned(),
            leader_hint: leader,
            maybe_applied: false,
        },
        ProposeReply::Unsure { leader } => {
            let why = "the leader changed while the commands were in flight".to_owned();
            Attempt::Retry { why, leader_hint: leader, maybe_applied: true }
        }
        ProposeReply::Busy { .. } => Attempt::Busy,
        ProposeReply::NeedsLevel { reason } => Attempt::NeedsLevel(reason),
        ProposeReply::DiskFull { reason } => Attempt::Failed(ProposeError::DiskFull { reason }),
        ProposeReply::Refused { reason } => Attempt::Failed(ProposeError::Encoding { why: reason }),
    }
}
