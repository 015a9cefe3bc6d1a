//! Releases, and the deployments that put them live.

use pontoon_model::accounts::Email;
use pontoon_model::{AppName, DeploymentId, Digest, Language, ReleaseNumber, ServoId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::{DeploymentState, ReleaseState};

/// Deploys an older release again, as a new release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Rollback {
    /// Absent: the one that was live before. That is refused if only the variables would differ, and they stay.
    pub to: Option<ReleaseNumber>,
    /// True by default. False brings back the variables of the old release, and needs the right to change variables.
    pub keep_env: bool,
}

impl Default for Rollback {
    fn default() -> Self {
        Self { to: None, keep_env: true }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Deployment {
    pub id: DeploymentId,
    pub app: AppName,
    pub release: ReleaseNumber,
    pub state: DeploymentState,
    /// Number of new servos that are ready.
    pub ready: u32,
    pub wanted: u32,
    /// What it waits for, or why it failed.
    pub reason: Option<String>,
    /// The last output of a servo that failed.
    pub last_lines: Vec<String>,
    /// The one-off servo that runs the release command, as long as that runs.
    #[serde(default)]
    pub release_servo: Option<ServoId>,
    /// Whether the release is being watched: if its servos end now, or its errors rise, the previous release
    /// goes live again.
    #[serde(default)]
    pub watched: bool,
    /// Problems that did not prevent the release from going live, such as status 500 for `/`; one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Whether it is `failed` only because a newer deployment took its place.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub superseded: bool,
    /// Whether it is `failed` because somebody has cancelled it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancelled: bool,
    /// Whether a rollback has started it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rollback: bool,
    /// Whether the cluster has started it, to move the app to a renewed base image or back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub for_base_image: bool,
    /// The build that follows, since a variable has changed whose value is in the built files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild: Option<pontoon_model::BuildId>,
    /// In milliseconds since 1970; 0 if the controller does not say.
    #[serde(default)]
    pub started_at: u64,
    /// When it went live or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<u64>,
    /// The person who started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Email>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Release {
    pub number: ReleaseNumber,
    /// The name of its version, such as `1.1.0`, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Unix milliseconds.
    pub created_at: u64,
    pub live: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<ReleaseState>,
    /// The deployment that is in progress or has failed; it has the last lines of output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deployment: Option<DeploymentId>,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// Why it was made.
    pub reason: String,
    /// `python`, `node`, `static` or `procfile`, which all others count as.
    pub language: Language,
    /// Its language and version, and extra packages, for example `python-3.13`.
    #[serde(default)]
    pub runtime: String,
    /// sha256 of its bundle.
    pub bundle: Digest,
    /// In bytes.
    pub bundle_size: u64,
    /// The git commit that it was built from, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<pontoon_model::Commit>,
    /// Whether files such as `fly.toml` and `bin/post_compile` count. They do not for apps that an earlier version has deployed.
    #[serde(default)]
    pub reads_platform_files: bool,
    /// The variables that a rollback with its variables would add, change and remove; one line for each of the three.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rollback_changes: Vec<String>,
    /// Whether the app gets the defaults of its framework. One that version 1.0 or earlier has deployed does not.
    #[serde(default)]
    pub has_framework_defaults: bool,
    /// Whether the app's builds follow `engines.npm` and the variables of Nixpacks and Railpack, and its database's URL
    /// names its driver. Not so for one that version 1.1 or earlier has deployed.
    #[serde(default)]
    pub follows_declarations: bool,
    /// What it was built with, as in `Node.js 24.16.0 from node:24-slim`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub toolchains: Vec<String>,
    /// For people: how it differs from the release before, if that is still kept. It never has the value of a variable.
    #[serde(default)]
    pub changes: Vec<String>,
    /// The person who made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Email>,
}

/// Goes back to a release, and with its databases to just before the release command that followed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RollBackWithData {
    /// By default the release that was live at the restore point, or the live one if its code is not newer.
    pub to: Option<ReleaseNumber>,
    /// True by default. False brings back the variables of the old release.
    pub keep_env: bool,
    /// The deployment whose release command is undone. If several can be meant, the refusal lists them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<DeploymentId>,
    /// The `restore_point` of an earlier response. Without it, nothing is changed.
    pub restore_point: Option<u64>,
    /// The `live` of that response. The rollback is refused if another release has gone live since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub live: Option<ReleaseNumber>,
}

impl Default for RollBackWithData {
    fn default() -> Self {
        Self { to: None, keep_env: true, before: None, restore_point: None, live: None }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataRollback {
    pub to: ReleaseNumber,
    /// In Unix milliseconds. All later writes to `databases` are discarded.
    pub restore_point: u64,
    pub databases: Vec<AppName>,
    /// Services that the release command could write to, but that have no archive, or are no longer attached.
    pub unchanged: Vec<AppName>,
    /// Attached services that it could not write to. They stay as they are, too.
    #[serde(default)]
    pub out_of_reach: Vec<AppName>,
    /// Those of `databases` that go back to an older version of PostgreSQL.
    #[serde(default)]
    pub downgrades: Vec<pontoon_model::Downgrade>,
    /// How many other apps use one of `databases`.
    pub shared_with: usize,
    /// None if nothing was changed.
    pub operation: Option<pontoon_model::OperationId>,
    #[serde(default)]
    pub undoes: Option<Migration>,
    /// The release that is live now.
    #[serde(default)]
    pub live: Option<ReleaseNumber>,
}

impl DataRollback {
    /// The request that starts exactly this rollback.
    pub fn confirmation(&self, keep_env: bool) -> RollBackWithData {
        RollBackWithData {
            to: Some(self.to),
            keep_env,
            before: self.undoes.as_ref().map(|migration| migration.deployment),
            restore_point: Some(self.restore_point),
            live: self.live,
        }
    }

    pub fn undone(&self) -> &str {
        self.undoes.as_ref().map_or("a release command", |migration| &migration.title)
    }
}

/// The run of a release command that a restore point precedes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Migration {
    pub deployment: DeploymentId,
    pub release: ReleaseNumber,
    pub build: Option<pontoon_model::BuildId>,
    /// For people.
    pub title: String,
    /// How much time a rollback discards now.
    pub age_secs: u64,
}
