//! Sources and their builds.

pub mod images;
pub mod proposal;
pub mod runtimes;
pub mod settings;
pub mod source;

use std::collections::BTreeMap;
use std::fmt;

use pontoon_model::{
    AppName, Architecture, BuildId, CanaryPlan, DeploymentId, Digest, HostName, Language, ProcessName, ReleaseNumber,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::apps::side_release::SetSideRelease;
use crate::states::BuildState;

/// Has a controller download a source, instead of uploading it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DownloadSource {
    /// Of an archive, as in `https://example.org/shop.tar.gz`. It may contain a user and a password.
    pub url: String,
}

impl fmt::Debug for DownloadSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DownloadSource").finish_non_exhaustive()
    }
}

/// Builds an uploaded source and deploys the result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartBuild {
    /// The digest from the response to `POST …/source`.
    pub source: Digest,
    /// If given, the result becomes a side release. Absent: it goes live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub beside: Option<SetSideRelease>,
    /// A name for the release, such as `1.1.0-rc1`, which no other version of the app has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Lets a canary grow by itself and go live, or end if it does worse than the live release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<CanaryPlan>,
    /// What a preview has of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview: Option<PreviewSettings>,
    /// The git commit that the source was packed from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<pontoon_model::Commit>,
    /// The release goes live, and stays, even if it is worse than the live one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

impl StartBuild {
    /// A build whose release goes live.
    pub fn of(source: Digest) -> Self {
        Self { source, beside: None, version: None, canary: None, preview: None, commit: None, force: false }
    }
}

/// What a preview has of its own, until it is promoted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PreviewSettings {
    /// Variables besides those of the app, or instead of them.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Number of servos by process type, besides `web`.
    #[serde(default)]
    pub processes: BTreeMap<ProcessName, u32>,
    /// Runs its release command, although that may change the live release's databases.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub migrate: bool,
}

/// An uploaded source, inspected and stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Source {
    /// sha256 of the archive.
    pub digest: Digest,
    /// In bytes.
    pub size: u64,
    pub files: u64,
    /// `python`, `node`, `static` or `procfile`, which all others count as.
    pub language: Language,
    /// Its language and version, and extra packages, for example `python-3.13`.
    #[serde(default)]
    pub runtime: String,
    /// Commands by process type.
    pub processes: BTreeMap<ProcessName, String>,
    /// How the language was detected, for example `requirements.txt`.
    pub because: String,
    /// How it is built, and what it gets for its framework. One line each, as in `install: npm ci`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub plan: Vec<String>,
    /// The folder that all files were in. It was left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub top_folder: Option<String>,
    /// The app's name in its pontoon.toml.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<pontoon_model::AppName>,
    /// What the source asks for and does not get, the most important first. Each begins with `warning:` or `note:`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The variables that the app must get before this can be built.
    #[serde(default)]
    pub missing_variables: Vec<MissingVariable>,
    /// Only from an inspection, or an upload with `plan`, and only for an app that has never been built.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proposal: Option<proposal::Proposal>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingVariable {
    pub name: String,
    /// If it is the URL of a service: its kind.
    pub service: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Build {
    pub id: BuildId,
    pub app: AppName,
    pub state: BuildState,
    pub host: Option<HostName>,
    /// `python`, `node`, `static` or `procfile`, which all others count as.
    pub language: Language,
    /// Its language and version, and extra packages, for example `python-3.13`.
    #[serde(default)]
    pub runtime: String,
    /// What it waits for, or why it failed.
    pub reason: Option<String>,
    /// The last output of a failed build.
    pub last_lines: Vec<String>,
    /// The release that was made from it.
    pub release: Option<ReleaseNumber>,
    /// The deployment of that release.
    pub deployment: Option<DeploymentId>,
    /// In milliseconds since 1970; 0 if the controller does not say.
    #[serde(default)]
    pub created_at: u64,
    /// Whether it is the app's latest deploy, and has failed. Below feature level 7, only for a first deploy.
    #[serde(default)]
    pub can_retry: bool,
    /// Whether it is `failed` because somebody has cancelled it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancelled: bool,
    /// If it makes an existing release for hosts of another architecture: which.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub architecture: Option<Architecture>,
    /// Which of the app's files its release keeps, and which not. Each begins with `note:` or `warning:`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// Only in the response to the update of a service: the operation that it is a part of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<pontoon_model::OperationId>,
}
