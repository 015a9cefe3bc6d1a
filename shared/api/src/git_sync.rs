//! Deploys from a connected repository, and previews of its pull requests.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use pontoon_model::git::{ForgeKind, GitSource};
use pontoon_model::{AppName, BuildId, Commit, ProcessName, ReleaseNumber};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::states::CommitState;

/// Connects a repository. With the URL of the present one, what is left out stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConnectGit {
    /// `https://HOST/PATH`, `ssh://USER@HOST/PATH` or `USER@HOST:PATH`.
    pub url: String,
    #[serde(default)]
    pub source: GitSource,
    /// An access token, or `USER:PASSWORD` for a server without an API that Pontoon knows. It is never shown again.
    pub token: Option<String>,
    /// The private key for an SSH URL, without a passphrase. It is never shown again.
    pub deploy_key: Option<String>,
    /// The forge's start page, if that is not the top of the repository's host.
    pub forge_url: Option<String>,
    /// A controller's URL as the forge would reach it, for the webhook.
    pub controller_url: Option<String>,
    /// Between two checks without a webhook, 10 to 86,400; by default 60.
    pub poll_seconds: Option<u32>,
}

impl ConnectGit {
    /// The values that `poll_seconds` may have.
    pub const POLL_RANGE: RangeInclusive<u32> = 10..=86_400;
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FindRepositories {
    /// The forge's start page, as in `https://github.com`.
    pub forge_url: String,
    /// It is not stored.
    pub token: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Repositories {
    /// Their HTTPS URLs, of at most 200. GitHub and GitLab name the most recently changed ones.
    pub urls: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GitChanged {
    /// The change has been acted on when `checked` of the status has reached this.
    pub index: u64,
    /// For people: what was done at the forge, and what is left to do. They may contain the webhook's secret.
    pub notes: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SetPreviews {
    /// How many may exist at a time, 1 to 50.
    pub limit: u32,
    /// Without a request for this long, a preview scales to zero.
    pub sleep_after_seconds: u32,
    /// Not for pull requests of outsiders.
    pub env: BTreeMap<String, String>,
    /// Number of servos by process type, besides one of `web`.
    pub processes: BTreeMap<ProcessName, u32>,
    /// `USER:PASSWORD` for basic auth; by default that of the app.
    pub login: Option<String>,
    /// An attached service of which each preview gets a copy. Needs `login`. Not for pull requests of outsiders.
    pub fork: Option<AppName>,
    /// The copy of `fork` has none of its data. Then previews may be public, and outsiders get one, too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
    /// Anybody may visit them. Without this and `login`, only the project's members can.
    #[serde(default)]
    pub public: bool,
}

impl Default for SetPreviews {
    fn default() -> Self {
        Self {
            public: false,
            limit: 3,
            sleep_after_seconds: 1_800,
            env: BTreeMap::new(),
            processes: BTreeMap::new(),
            login: None,
            fork: None,
            empty: false,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ApprovePull {
    pub number: u32,
    /// The whole id of the commit that you have reviewed.
    pub commit: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GitStatus {
    pub source: GitSource,
    pub connection: Option<GitConnection>,
    pub previews: Option<Previews>,
    /// Whether the name is that of a project, whose compose file is deployed.
    #[serde(default)]
    pub compose: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GitConnection {
    pub url: String,
    /// Without one there are no commit statuses and previews.
    pub forge: Option<ForgeKind>,
    pub poll_seconds: u32,
    /// Where the webhook goes, if the forge may reach a controller.
    pub controller_url: Option<String>,
    /// When a webhook last arrived, in Unix milliseconds.
    pub last_webhook_at: Option<u64>,
    /// The index of the last change after which the branch was checked.
    pub checked: u64,
    /// What went wrong in the last check.
    pub error: Option<String>,
    /// The branch's newest commit.
    pub head: Option<CommitDeploy>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Previews {
    pub limit: u32,
    pub sleep_after_seconds: u32,
    /// The names of their variables.
    pub variables: Vec<String>,
    pub processes: BTreeMap<ProcessName, u32>,
    /// For basic auth.
    pub user: Option<String>,
    pub fork: Option<AppName>,
    /// The copy of `fork` has none of its data.
    #[serde(default)]
    pub empty: bool,
    /// The index of the last change after which the pull requests were checked.
    pub checked: u64,
    /// What went wrong in the last check.
    pub error: Option<String>,
    pub pull_requests: Vec<PullRequest>,
    /// Only members of the project get in.
    pub members: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullRequest {
    pub number: u32,
    /// The app that is its preview.
    pub app: Option<AppName>,
    pub url: Option<String>,
    /// Missing while its first preview is prepared.
    pub head: Option<CommitDeploy>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CommitDeploy {
    /// Until it is approved, an outsider's commit has the author and title of the pull request.
    pub commit: Commit,
    pub state: CommitState,
    pub build: Option<BuildId>,
    /// The deploy of a compose file, which has no single build or release.
    #[serde(default)]
    pub operation: Option<pontoon_model::OperationId>,
    pub release: Option<ReleaseNumber>,
    /// Why it failed.
    pub reason: Option<String>,
    /// Warnings about its source.
    pub notes: Vec<String>,
}
