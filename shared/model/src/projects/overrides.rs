//! What a compose file overrides of an image and may contain passwords. It is kept in one variable of the app, so it is sealed, and
//! each release has its own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Overrides {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub entrypoint: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_command: Option<String>,
    /// Variables with names that those of apps cannot have, such as `PORT` and `discovery.type`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
}

impl Overrides {
    pub const VARIABLE: &str = "COMPOSE_OVERRIDES";

    pub fn to_value(&self) -> String {
        serde_json::to_string(self).expect("it has only text")
    }

    /// Only a deploy of the project can set the variable, so it is always valid.
    pub fn take_from(env: &mut BTreeMap<String, String>) -> Self {
        env.remove(Self::VARIABLE).and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default()
    }
}
