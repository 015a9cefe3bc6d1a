//! Log drains: where the cluster sends the output of apps, and their requests.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{AppName, Secret, Timestamp, Trouble, wire};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDrain {
    /// Often contains a password.
    pub url: Secret,
    /// Only this app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
    /// Also send the requests that balancers answer.
    #[serde(default)]
    pub requests: bool,
    /// It has everything up to then.
    pub upto: Timestamp,
    /// Lines that it did not get because too many waited.
    #[serde(default)]
    pub dropped: u64,
    /// Why it gets nothing at the moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<Trouble>,
}

/// All log drains, by name. JSON, so that they can have more fields later.
#[wire(kind = 70, level = 4)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogDrainsRow {
    #[legacy_json]
    pub drains: BTreeMap<String, LogDrain>,
}

impl LogDrainsRow {
    pub const MOST: usize = 20;
}
