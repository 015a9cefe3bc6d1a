//! The audit log.

use pontoon_model::TokenId;
use pontoon_model::accounts::Email;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error::ErrorCode;

/// Audit records of all controllers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Audit {
    /// Newest last.
    pub records: Vec<AuditRecord>,
    /// Controllers whose records are missing, and why; one sentence each.
    pub missing: Vec<String>,
}

impl Audit {
    /// Limit per response. A record has about 1 KB at most, and controllers send them to each other in one message.
    pub const MOST: u32 = 1_000;
}

/// A change requested over REST, or a request that failed authentication.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditRecord {
    /// Unix milliseconds, by the controller's clock.
    pub at: u64,
    pub controller: String,
    pub token: Option<TokenId>,
    pub token_name: Option<String>,
    pub from: Option<String>,
    /// The name of an endpoint, or `NoToken`, `WrongToken`, `ExpiredToken`, `JoinCluster`, `LeftOut` or `CloseTerminal`.
    pub action: String,
    pub method: Option<String>,
    /// Without the query string.
    pub path: Option<String>,
    /// The app in the path.
    pub app: Option<String>,
    /// HTTP status.
    pub status: u16,
    /// Set if it was refused.
    pub error: Option<ErrorCode>,
    /// Raft index of the change.
    pub index: Option<u64>,
    /// Role and name of a machine that tried to join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Id of the join token that it used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join_token: Option<String>,
    /// Number of records that are missing here because they could not be written to disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<u64>,
    /// The command of a terminal session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// How long a terminal session was connected; set when it ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    /// The person who has asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Email>,
    /// Whether `token` is one that this person has created, and not their session.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_personal_token: bool,
    /// What a sign-in still lacks. Until then its session can do nothing else.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<pontoon_model::accounts::Pending>,
    /// Who did what to which thing, for people. It never has the value of a variable or another secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sentence: Option<String>,
}
