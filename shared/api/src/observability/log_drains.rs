//! Log drains: where the cluster sends the output of apps.

use pontoon_model::AppName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Adds a log drain, or replaces the one of this name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutLogDrain {
    /// `syslog+tls://HOST:PORT`, `syslog://HOST:PORT` or an HTTPS URL.
    pub url: String,
    /// For an HTTPS URL: sent as `Authorization: Bearer TOKEN`. It is never shown again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer_token: Option<String>,
    /// For syslog: the structured data of each message, such as `[TOKEN@41058]`. It is never shown again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub structured_data: Option<String>,
    /// Only the output of this app.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
    /// Also send the requests that balancers answer.
    #[serde(default)]
    pub requests: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogDrain {
    pub name: String,
    /// The URL without its path, which often is a secret.
    pub url: String,
    pub app: Option<AppName>,
    pub requests: bool,
    /// It has everything up to then, in Unix milliseconds. Recorded once a minute.
    pub upto: u64,
    /// Lines that it did not get because too many waited, or because it refused them.
    pub dropped: u64,
    /// Why it gets nothing at the moment, or why lines were dropped in the last ten minutes.
    pub error: Option<String>,
}
