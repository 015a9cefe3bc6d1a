//! The stored settings of an app.

use std::collections::BTreeMap;

use pontoon_model::{BuildId, Setting, SettingKey, StoredSettings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Build;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppSettings {
    /// By key: `start`, `build`, `release`, `port`, `health` or `volume.NAME`.
    pub stored: StoredSettings,
    /// What the live release uses. Empty if it was built below feature level 7.
    pub live: BTreeMap<SettingKey, Setting>,
    /// What the latest deploy used, if that has failed.
    pub failed: Option<BTreeMap<SettingKey, Setting>>,
    /// Why the app cannot have stored settings.
    pub unavailable: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeSettings {
    /// By key: `start`, `build`, `release`, `port`, `health` or `volume.NAME`.
    pub set: StoredSettings,
    pub unset: Vec<SettingKey>,
    pub deploy: DeployedCode,
}

/// What is deployed with changed settings. `latest` is the source of the latest deploy if that has failed or is in
/// progress, and otherwise that of the `live` release. With `nothing`, they take effect with the next deploy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeployedCode {
    #[default]
    Latest,
    Live,
    Nothing,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsChanged {
    /// The build that deploys them. It has succeeded at once if the files of a release could be used again.
    pub build: Option<Build>,
    /// The build whose source it has, unless that is the live one.
    pub repeats: Option<BuildId>,
    /// Whether nothing is deployed because the live release has these settings already.
    pub is_live: bool,
}
