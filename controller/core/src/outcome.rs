//! The outcome of a command: what it has created, or why it was rejected.

use pontoon_model::wire::WireError;
use pontoon_model::{Action, Advice, BuildId, DeploymentId, OperationId, ReleaseNumber, ServoId, wire};
use serde::{Deserialize, Serialize};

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
    /// An operation was started.
    Operation(OperationId),
}

/// Why a command changed nothing. The user reads the message.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Rejected {
    pub kind: RejectedKind,
    pub message: String,
    /// The changes that the message names.
    #[since(8)]
    pub actions: Vec<Action>,
}

impl Rejected {
    pub fn new(kind: RejectedKind, message: impl Into<Advice>) -> Self {
        let Advice { text, actions } = message.into();
        Self { kind, message: text, actions }
    }

    pub fn not_found(message: impl Into<Advice>) -> Self {
        Self::new(RejectedKind::NotFound, message)
    }

    pub fn conflict(message: impl Into<Advice>) -> Self {
        Self::new(RejectedKind::Conflict, message)
    }

    /// For a retry that comes too late to tell whether an earlier attempt was applied.
    pub fn expired() -> Self {
        let message = "it is too late to tell whether this change was applied; check before you repeat it";
        Self::new(RejectedKind::Expired, message)
    }

    pub(crate) fn needs_level(needed: u32) -> Self {
        Self::new(RejectedKind::NeedsLevel, crate::level::refusal("this", needed))
    }

    pub fn invalid(message: impl Into<Advice>) -> Self {
        Self::new(RejectedKind::Invalid, message)
    }
}

impl From<Rejected> for Advice {
    fn from(Rejected { message, actions, .. }: Rejected) -> Self {
        Self { text: message, actions }
    }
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
