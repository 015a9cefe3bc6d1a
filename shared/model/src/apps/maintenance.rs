//! When apps may be restarted without anybody asking.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The cluster's maintenance window.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Maintenance {
    /// When it begins, as in crontab(5). With null, no app is restarted for maintenance, at any time.
    pub schedule: Option<String>,
    /// For example `Europe/Berlin`. Without one, the schedule is in UTC.
    #[serde(default)]
    pub timezone: Option<String>,
}

impl Maintenance {
    /// How long a window is open. Apps take turns in it, and each needs about a minute.
    pub const LENGTH: Duration = Duration::from_hours(2);
}

impl Default for Maintenance {
    fn default() -> Self {
        Self { schedule: Some("0 4 * * sun".into()), timezone: None }
    }
}
