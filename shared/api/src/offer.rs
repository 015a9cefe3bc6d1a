//! An action as responses have it: with all that a person or a program needs to take it.

use pontoon_model::Action;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A next step that the caller may take. The wording may change at any time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Offer {
    pub action: Action,
    /// For a button, such as "Take a snapshot".
    pub title: String,
    /// What it changes, and what that costs or discards.
    pub effect: String,
    /// Whether it may discard data, or cannot be taken back. Ask a person first.
    pub is_destructive: bool,
    /// For a shell.
    pub command: String,
    /// The same as requests, to be sent in this order. Repeat one that is answered with 202.
    pub requests: Vec<OfferedRequest>,
    /// The value that a person supplies, or may change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<Input>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OfferedRequest {
    pub method: String,
    /// With its query.
    pub path: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<serde_json::Value>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Input {
    pub label: String,
    /// What `command` and `requests` have, unless they have the placeholder.
    pub suggestion: Option<String>,
    /// Set if there is no suggestion: replace this word in `command` or `requests`.
    pub placeholder: Option<String>,
}
