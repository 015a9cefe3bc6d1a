//! Log entries (batches of commands) and the outcome of each command.

use pontoon_model::wire;
use pontoon_model::wire::{Envelope, Wire, WireError};
use pontoon_model::{BuildId, DeploymentId, IdempotencyKey, ReleaseNumber, ServoId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::Command;
use crate::state::{CLIENT_KEPT, CLIENT_KEPT_FOR};

/// A command with its idempotency key, so that a retry is not applied twice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedCommand {
    /// Chosen by the proposer; the same for every retry.
    pub key: IdempotencyKey,
    pub command: Command,
}

impl KeyedCommand {
    /// The key, then the command's envelope.
    pub fn encode(&self) -> Result<Vec<u8>, WireError> {
        self.command.encode_after(self.key.0.to_le_bytes().to_vec())
    }

    fn read(bytes: &[u8]) -> Result<(Self, &[u8]), WireError> {
        let (key, rest) = bytes.split_first_chunk::<16>().ok_or(WireError::Malformed("no idempotency key"))?;
        let (command, rest) = Command::read(rest)?;
        Ok((Self { key: IdempotencyKey(u128::from_le_bytes(*key)), command }, rest))
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        match Self::read(bytes)? {
            (stamped, []) => Ok(stamped),
            _ => Err(WireError::Malformed("bytes after its end")),
        }
    }
}

/// One entry of the Raft log: a batch of commands with one timestamp.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The leader's clock; never earlier than the time of the previous entry.
    pub time: Timestamp,
    pub commands: Vec<KeyedCommand>,
}

#[wire(kind = 199, level = 1, legacy_duplicate)]
#[derive(Serialize, Deserialize)]
struct EntryHeader {
    time: Timestamp,
    commands: u32,
}

impl Entry {
    /// A header in an envelope, then each command.
    pub fn encode(&self) -> Result<Vec<u8>, WireError> {
        let commands = self.commands.iter().map(KeyedCommand::encode).collect::<Result<Vec<_>, _>>()?;
        Self::join(self.time, &commands)
    }

    /// Encodes an entry from commands that [`KeyedCommand::encode`] has encoded.
    pub fn join(time: Timestamp, commands: &[impl AsRef<[u8]>]) -> Result<Vec<u8>, WireError> {
        let header = wire::encode(&EntryHeader { time, commands: commands.len() as u32 })?;
        let size = commands.iter().map(|command| command.as_ref().len()).sum::<usize>();
        let mut bytes = Vec::with_capacity(header.len() + size);
        bytes.extend_from_slice(&header);
        commands.iter().for_each(|command| bytes.extend_from_slice(command.as_ref()));
        Ok(bytes)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let (envelope, mut rest) = Envelope::read(bytes)?;
        if envelope.kind != EntryHeader::KIND {
            return Err(WireError::TooNew { kind: envelope.kind, version: envelope.version });
        }
        let header: EntryHeader = wire::decode_envelope(&envelope)?;
        // Not with_capacity: a damaged header could claim any count.
        let mut commands = Vec::new();
        for _ in 0..header.commands {
            let (command, after) = KeyedCommand::read(rest)?;
            commands.push(command);
            rest = after;
        }
        if rest.is_empty() {
            Ok(Self { time: header.time, commands })
        } else {
            Err(WireError::Malformed("bytes after its end"))
        }
    }
}

/// The result of one command.
pub type Outcome = Result<Reply, Rejected>;

/// What an applied command created or changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// Nothing that the client needs to know the id of.
    Done,
    /// A build was queued.
    Build(BuildId),
    /// A release was created and its deployment started.
    Release { number: ReleaseNumber, deployment: DeploymentId },
    /// A deployment of an existing release was started.
    Deployment(DeploymentId),
    /// A one-off servo was placed.
    Servo(ServoId),
    /// A plan was applied.
    Planned {
        /// Ops that took effect.
        applied: u32,
        /// Ops that no longer fit the state.
        dropped: u32,
    },
}

/// Why a command changed nothing. The user reads the message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Rejected {
    pub kind: RejectedKind,
    pub message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RejectedKind {
    /// The command names something that does not exist.
    NotFound,
    /// The command conflicts with the current state.
    Conflict,
    /// The command is not valid in any state.
    Invalid,
    /// A retry of a command that may or may not have been applied.
    Expired,
    /// Too many idempotency keys are remembered; the client can retry later.
    Busy,
    /// The cluster's feature level does not allow it yet.
    NeedsLevel,
}

impl Rejected {
    pub fn not_found(message: impl Into<String>) -> Self {
        Self { kind: RejectedKind::NotFound, message: message.into() }
    }

    pub fn conflict(message: impl Into<String>) -> Self {
        Self { kind: RejectedKind::Conflict, message: message.into() }
    }

    /// For a retry that comes too late to tell whether an earlier attempt was applied.
    pub fn expired() -> Self {
        let message = "it is too late to tell whether this change was applied; check before you repeat it";
        Self { kind: RejectedKind::Expired, message: message.to_owned() }
    }

    /// There is no room to remember another client's idempotency key.
    pub(crate) fn no_room() -> Self {
        let message = format!(
            "the controllers remember at most {CLIENT_KEPT} changes with an Idempotency-Key, and that limit was \
             reached in the last {} minutes; send it later, or without the key",
            CLIENT_KEPT_FOR.as_secs() / 60
        );
        Self { kind: RejectedKind::Busy, message }
    }

    pub(crate) fn needs_level(needed: u32, now: u32) -> Self {
        let message = format!(
            "this needs feature level {needed}, but the cluster is at {now}; \
             the level rises once all members run a newer Pontoon"
        );
        Self { kind: RejectedKind::NeedsLevel, message }
    }

    pub fn invalid(message: impl Into<String>) -> Self {
        Self { kind: RejectedKind::Invalid, message: message.into() }
    }
}

#[wire(kind = 198, level = 1, legacy_duplicate)]
#[derive(Serialize, Deserialize)]
struct OutcomeRecord(Outcome);

/// Encodes an outcome in an envelope.
pub fn encode_outcome(outcome: &Outcome) -> Result<Vec<u8>, WireError> {
    wire::encode(&OutcomeRecord(outcome.clone()))
}

pub fn decode_outcome(bytes: &[u8]) -> Result<Outcome, WireError> {
    wire::decode(bytes).map(|OutcomeRecord(outcome)| outcome)
}
