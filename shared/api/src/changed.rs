//! What every change answers.

use pontoon_model::{DeploymentId, ReleaseNumber};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::ErrorDetail;

/// The result of a change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Changed {
    /// Raft index of the change.
    pub index: u64,
    /// The release that it created, if any.
    pub release: Option<ReleaseNumber>,
    /// The deployment that it started, if any.
    pub deployment: Option<DeploymentId>,
    /// The operation that it has started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<pontoon_model::OperationId>,
    /// For people: what else it has changed, or has left as it was.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The result of one item of a list of changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ItemChanged {
    /// Raft index of the entry with the whole list.
    pub index: u64,
    /// Why this item was refused; null if it was applied.
    pub error: Option<ErrorDetail>,
}
