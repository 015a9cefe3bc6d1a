//! API tokens.

use std::collections::BTreeSet;

use pontoon_model::accounts::Email;
use pontoon_model::{Scope, TokenId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// What it is for; absent: the list of its scopes.
    #[serde(default)]
    pub name: Option<String>,
    /// `admin`, `read` or `deploy:APP`.
    pub scopes: BTreeSet<Scope>,
    /// Absent: it never expires.
    #[serde(default)]
    pub ttl_seconds: Option<u64>,
}

/// An API token, without the token itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    pub id: TokenId,
    /// What it is for.
    pub name: String,
    /// `admin`, `read` or `deploy:APP`.
    pub scopes: BTreeSet<Scope>,
    /// Unix milliseconds.
    pub created_at: u64,
    /// Unix milliseconds; null: it never expires.
    pub expires_at: Option<u64>,
    /// Unix milliseconds, accurate to an hour.
    pub last_used_at: Option<u64>,
    pub expired: bool,
    /// The person whose token it is. It allows no more than that person may do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Email>,
}

/// A new API token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreatedToken {
    /// Raft index of the change.
    pub index: u64,
    /// For `Authorization: Bearer`. It is not stored and cannot be shown again.
    pub token: String,
    #[serde(flatten)]
    pub row: Token,
}

impl std::fmt::Debug for CreatedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CreatedToken {{ token: [hidden], row: {:?} }}", self.row)
    }
}
