//! Webhooks.

use std::collections::BTreeSet;

use pontoon_model::AppName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Adds a webhook, or replaces the one of this name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutWebhook {
    pub url: String,
    /// For example `deployment.failed`; empty: all.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub events: BTreeSet<String>,
    /// Only events of this app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Webhook {
    pub name: String,
    /// The URL without its path, which often is a secret.
    pub url: String,
    /// Empty: all.
    pub events: BTreeSet<String>,
    pub app: Option<AppName>,
    /// How many events wait for it.
    pub waiting: u32,
    /// Why the last delivery failed.
    pub error: Option<String>,
}

/// A webhook with the key that its requests are signed with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookAdded {
    pub name: String,
    /// As in Standard Webhooks: `whsec_` and base64.
    pub key: String,
}
