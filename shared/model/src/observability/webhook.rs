//! Webhooks, and the notices that they get.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{AppName, Secret, Timestamp, Trouble, wire};

/// Something that people want to hear of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// Later ones have higher numbers.
    pub id: u64,
    pub at: Timestamp,
    /// One of [`Webhook::EVENTS`].
    pub event: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
    /// A sentence for people.
    pub text: String,
    /// The same for programs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
}

/// A URL that gets notices.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    /// Often contains a password.
    pub url: Secret,
    /// What requests are signed with.
    pub key: Secret,
    /// The events that it gets; empty: all.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub events: BTreeSet<String>,
    /// Only notices of this app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
    /// The last notice that it got, or that was given up.
    pub upto: u64,
    /// Why the next notice has not arrived yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<Trouble>,
}

impl Webhook {
    pub const DEPLOYED: &str = "deployment.live";
    pub const DEPLOY_FAILED: &str = "deployment.failed";
    pub const BUILD_FAILED: &str = "build.failed";
    pub const HOST_LOST: &str = "host.lost";
    pub const HOST_BACK: &str = "host.back";
    pub const CERTIFICATE_ENDS: &str = "certificate.expiring";
    pub const PROBLEM: &str = "problem";
    pub const SOLVED: &str = "problem.solved";

    /// All events.
    pub const EVENTS: [&str; 8] = [
        Self::DEPLOYED,
        Self::DEPLOY_FAILED,
        Self::BUILD_FAILED,
        Self::HOST_LOST,
        Self::HOST_BACK,
        Self::CERTIFICATE_ENDS,
        Self::PROBLEM,
        Self::SOLVED,
    ];

    /// Whether it gets notices of this event.
    pub fn wants(&self, event: &str, app: Option<&AppName>) -> bool {
        (self.events.is_empty() || self.events.contains(event)) && (self.app.is_none() || self.app.as_ref() == app)
    }
}

/// The webhooks of the cluster, and the notices that some of them lack. JSON, so that both can have more fields later.
#[wire(kind = 68, level = 4)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WebhooksRow {
    #[legacy_json]
    pub hooks: BTreeMap<String, Webhook>,
    /// Oldest first.
    #[legacy_json]
    pub notices: Vec<Notice>,
    /// Notices that may come only once, by their key, and when they came.
    #[legacy_json]
    pub told: BTreeMap<String, Timestamp>,
}

impl WebhooksRow {
    pub const MOST_HOOKS: usize = 50;
    /// Notices that wait for a webhook that cannot be reached. The oldest are dropped.
    pub const MOST_NOTICES: usize = 200;
    pub const MOST_TOLD: usize = 1_000;
}
