//! What a compose file overrides of an image. It may contain passwords, so a release holds it sealed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{AppName, SecretPlace};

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
    /// Releases made below feature level 6 hold it in this variable.
    pub const VARIABLE: &str = "COMPOSE_OVERRIDES";

    /// The place of that variable, so that a value stays valid when it moves from there into a release's settings.
    pub fn place(app: &AppName) -> SecretPlace {
        SecretPlace::Env { app: app.clone(), name: Self::VARIABLE.to_owned() }
    }

    pub fn to_value(&self) -> String {
        serde_json::to_string(self).expect("it has only text")
    }

    /// Only a deploy of the project stores the value, so it is always valid.
    pub fn from_value(value: &str) -> Self {
        serde_json::from_str(value).unwrap_or_default()
    }
}
