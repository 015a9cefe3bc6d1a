//! What a new app gets with its first deploy.

use std::collections::BTreeMap;

use pontoon_model::{AppName, MemoryBytes, Setting, SettingKey};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The plan for a new app. Its client creates the databases and secrets, and stores the commands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Proposal {
    pub settings: BTreeMap<SettingKey, Setting>,
    /// Of each servo of its main process, in bytes.
    pub memory: MemoryBytes,
    /// Paths that become volumes without a setting.
    pub data_folders: Vec<String>,
    pub databases: Vec<ProposedDatabase>,
    /// The release command that creates the tables in its SQL database, if it has none of its own.
    pub migration: Option<String>,
    /// The start command that first creates the tables in its SQLite file. It replaces the detected one.
    pub migrating_start: Option<String>,
    /// The variables that its framework or its example file needs a random value for.
    pub secrets: BTreeMap<String, SecretFormat>,
    /// The variables that the deploy itself generates.
    pub generated: Vec<String>,
    /// Whether the cluster can store settings, and lets a first build wait for its databases (feature level 7).
    pub has_stored_settings: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProposedDatabase {
    pub kind: String,
    pub variable: String,
    /// The dependency or file that asks for it.
    pub because: String,
    /// What follows the app's name in its own.
    pub suffix: String,
}

/// How 32 random bytes are written: `hex`, or for `laravel` as `base64:…`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SecretFormat {
    Hex,
    Laravel,
}

impl ProposedDatabase {
    pub fn name(&self, app: &AppName) -> Result<AppName, pontoon_model::InvalidName> {
        let (app, room) = (app.as_str(), AppName::MAX_LEN.saturating_sub(self.suffix.len() + 1));
        format!("{}-{}", app.get(..room).unwrap_or(app).trim_end_matches('-'), self.suffix).parse()
    }

    pub fn is_sql(&self) -> bool {
        matches!(self.kind.as_str(), "postgres" | "mariadb")
    }
}
