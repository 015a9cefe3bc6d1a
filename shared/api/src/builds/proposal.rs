//! What a new app gets with its first deploy.

use std::collections::BTreeMap;

use pontoon_model::{AppName, Link, MemoryBytes, OperationId, ProjectName, Setting, SettingKey, StoredSettings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The plan for an app that has never been built. `POST /v1/setups` carries it out.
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
    /// Always true.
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

/// What an app gets before its build. It has no `Debug`, since variables are secrets.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetUpApp {
    pub app: AppName,
    /// Creates the app, which must not exist then.
    #[serde(default)]
    pub create: bool,
    /// For `create`, as in `POST /v1/apps`.
    #[serde(default)]
    pub project: Option<ProjectName>,
    #[serde(default)]
    pub variables: BTreeMap<String, String>,
    /// The variables that get a random value, unless they have one.
    #[serde(default)]
    pub secrets: BTreeMap<String, SecretFormat>,
    /// To services that exist, by internal name.
    #[serde(default)]
    pub links: BTreeMap<String, Link>,
    #[serde(default)]
    pub settings: StoredSettings,
    /// At most 20. One is left out if the app has its variable, or is about to get it.
    #[serde(default)]
    pub databases: Vec<ProposedDatabase>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppSetUp {
    /// The operations that create and attach its databases, by their names. A first build waits for them.
    pub databases: BTreeMap<AppName, OperationId>,
}

impl SetUpApp {
    pub const MOST_DATABASES: usize = 20;

    /// It changes nothing yet.
    pub fn of(app: &AppName) -> Self {
        Self {
            app: app.clone(),
            create: false,
            project: None,
            variables: BTreeMap::new(),
            secrets: BTreeMap::new(),
            links: BTreeMap::new(),
            settings: StoredSettings::new(),
            databases: Vec::new(),
        }
    }

    /// Adds what a plan has. Settings that it has already stay.
    pub fn following(mut self, plan: &Proposal) -> Self {
        let release = plan.migration.clone();
        let commands = [(SettingKey::Start, plan.migrating_start.clone()), (SettingKey::Release, release)];
        for (key, command) in commands.into_iter().filter_map(|(key, command)| Some((key, command?))) {
            self.settings.entry(key).or_insert(command);
        }
        Self { secrets: plan.secrets.clone(), databases: plan.databases.clone(), ..self }
    }
}

impl Proposal {
    /// Also without the migrations, which may be meant for a database that the app gets later.
    pub fn without_databases(self) -> Self {
        Self { databases: Vec::new(), migration: None, migrating_start: None, ..self }
    }

    /// Whether carrying it out would change anything.
    pub fn has_steps(&self) -> bool {
        !self.databases.is_empty() || !self.secrets.is_empty() || self.migrating_start.is_some()
    }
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
