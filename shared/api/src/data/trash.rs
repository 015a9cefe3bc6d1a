//! What was deleted, and can still be brought back. Times are Unix milliseconds.

use pontoon_model::accounts::Email;
use pontoon_model::{Deleted, DeletionId, OperationId, ProjectName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deletion {
    pub id: DeletionId,
    pub what: Deleted,
    /// None for data that belonged to no project.
    pub project: Option<ProjectName>,
    /// The person who deleted it, unless a token did.
    pub user: Option<Email>,
    pub deleted_at: u64,
    pub kept_until: u64,
    /// Set if restoring it takes a service back to an older version of PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downgrade: Option<pontoon_model::Downgrade>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Undeleted {
    /// It succeeds when the apps run.
    pub operation: OperationId,
    /// What has not come back, in sentences.
    pub notes: Vec<String>,
}
