//! Commands for webhooks and log drains.

use std::collections::BTreeMap;

use pontoon_model::{LogDrain, Timestamp, Trouble, Webhook, wire};
use serde::{Deserialize, Serialize};

/// Adds a webhook, or replaces the one of this name.
#[wire(kind = 203, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutWebhook {
    pub name: String,
    #[legacy_json]
    pub hook: Webhook,
}

#[wire(kind = 204, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveWebhook {
    pub name: String,
}

/// Records what became of the notices for a webhook.
#[wire(kind = 205, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteDelivery {
    pub name: String,
    /// The last notice that it got, or that was given up.
    pub upto: u64,
    pub trouble: Option<Trouble>,
}

/// Tells webhooks something that the state does not notice by itself.
#[wire(kind = 206, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announce {
    /// A notice with the same key comes only once.
    pub key: String,
    pub event: String,
    pub text: String,
    pub details: BTreeMap<String, String>,
    /// Webhooks for this app get it too.
    #[since(8)]
    pub app: Option<pontoon_model::AppName>,
}

/// Adds a log drain, or replaces the one of this name.
#[wire(kind = 213, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutLogDrain {
    pub name: String,
    #[legacy_json]
    pub drain: LogDrain,
}

#[wire(kind = 214, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveLogDrain {
    pub name: String,
}

/// Records how far a log drain is.
#[wire(kind = 215, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteLogDrain {
    pub name: String,
    pub upto: Timestamp,
    /// Lines that were dropped since the last note.
    pub dropped: u64,
    pub trouble: Option<Trouble>,
}
