//! The parameters that endpoints take in the URL.

use pontoon_model::AddressChoices;
use pontoon_model::AppName;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::list::ListQuery;
use crate::observability::logs::LogFilter;

/// A group of parameters that the OpenAPI document describes. Handlers read no others.
///
/// A request may have several groups, so a group of a `GET` must not deny unknown fields.
pub trait Parameters: Serialize + DeserializeOwned + JsonSchema {}

macro_rules! parameters {
    ($($name:ident)*) => { $(impl Parameters for $name {})* };
}

parameters! {
    DeployProjectQuery DestroyProjectQuery ImportQuery OperationsQuery RemoveUserQuery SnapshotQuery TemplateQuery UpgradeQuery
    AppQuery AuditQuery BackupQuery BalanceQuery ConsistencyQuery DomainQuery EventQuery GitServiceQuery HistoryQuery ListQuery
    LogFilter LogQuery OutputQuery ProgramQuery PullQuery RemoveControllerQuery RoutesQuery TailQuery UploadQuery
    InspectQuery RetryQuery
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveUserQuery {
    /// Also the last cluster admin. Only a token of the cluster may do that.
    #[serde(default)]
    pub force: bool,
}

/// Which output of an app to read.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
pub struct LogQuery {
    /// Continue with new lines until the client closes the connection.
    #[serde(default)]
    pub follow: bool,
    /// Begin with this many of the newest lines of each source, and not with all that are stored.
    pub tail: Option<u32>,
    /// Also the output of servos that are gone, as far as hosts keep it.
    #[serde(default)]
    pub past: bool,
}

/// Which output of one build or servo to read.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize, JsonSchema)]
pub struct OutputQuery {
    /// Continue with new lines.
    #[serde(default)]
    pub follow: bool,
    /// Begin with this many of the newest lines, and not with all that are stored.
    pub tail: Option<u32>,
}

impl OutputQuery {
    /// From the first line until the build or servo ends.
    pub const FOLLOW: Self = Self { follow: true, tail: None };
}

/// Selects one app of a list.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AppQuery {
    /// Only those of this app.
    pub app: Option<AppName>,
}

impl AppQuery {
    pub const ALL: Self = Self { app: None };

    pub fn of(app: &AppName) -> Self {
        Self { app: Some(app.clone()) }
    }
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct DomainQuery {
    /// As it was added.
    pub domain: String,
}

/// Which requests to send.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TailQuery {
    /// A status such as `404`, or a class such as `5xx`.
    pub status: Option<String>,
}

/// A part of the history.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct HistoryQuery {
    /// The start, in Unix milliseconds; by default a day before `until`.
    pub since: Option<u64>,
    /// The end, in Unix milliseconds; by default now.
    pub until: Option<u64>,
    /// At most this many points, from 1 to 1,500.
    pub points: Option<u64>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RoutesQuery {
    /// Add the requests in flight and per second.
    #[serde(default)]
    pub load: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BalanceQuery {
    /// Names of apps that must not move, separated by commas.
    #[serde(default)]
    pub except: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RemoveControllerQuery {
    /// Remove it although too few others have all bundles, or too few would be left.
    #[serde(default)]
    pub force: bool,
    /// Do not revoke its key.
    #[serde(default)]
    pub keep_trust: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct UploadQuery {
    /// Only inspect the source: the app need not exist, and nothing is stored.
    pub dry_run: bool,
    /// If the app has never been built, also propose what it needs.
    pub plan: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RetryQuery {
    /// The release goes live, and stays, even if it is worse than the live one.
    pub force: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct InspectQuery {
    /// The start command that the app will have as a stored setting.
    pub start: Option<String>,
    /// The same for its build command.
    pub build: Option<String>,
    /// An app that exists. The plan then leaves out what that has.
    pub app: Option<pontoon_model::AppName>,
}

impl InspectQuery {
    pub fn settings(&self) -> pontoon_model::StoredSettings {
        use pontoon_model::SettingKey::{Build, Start};
        let both = [(Start, &self.start), (Build, &self.build)];
        both.into_iter().filter_map(|(key, value)| Some((key, value.clone()?))).collect()
    }
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct UpgradeQuery {
    /// Install the machine's previous version instead of the body.
    #[serde(default)]
    pub previous: bool,
    /// How many seconds the machine waits for the new version to be kept: 1 to 86,400.
    pub seconds: u32,
}

/// Which audit records to send.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditQuery {
    /// Only records from this time on, in Unix milliseconds.
    #[serde(default)]
    pub since: u64,
    /// Only records up to this time.
    pub until: Option<u64>,
    /// At most this many: 100 by default, and up to 1,000.
    pub limit: Option<usize>,
    /// Which records to send if there are more than `limit`. They are always in chronological order.
    #[serde(default)]
    pub order: Order,
}

/// Which records an answer has if there are more than its limit. Records are always in chronological order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Order {
    #[default]
    Newest,
    Oldest,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ProgramQuery {
    /// As `uname -m` prints it, such as `x86_64`.
    pub machine: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupQuery {
    /// Include sources and built apps.
    #[serde(default)]
    pub bundles: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotQuery {
    /// Its number.
    pub snapshot: u32,
    /// Begins with the name of a volume; by default, all volumes.
    #[serde(default)]
    pub path: String,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ImportQuery {
    /// Allow symbolic links that lead out of the volume.
    #[serde(default)]
    pub outside_links: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct EventQuery {
    /// Begin after this index; by default at the present.
    pub from: Option<u64>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeployProjectQuery {
    /// The compose file in the archive; by default that of the last deploy, or one that `docker compose` would find.
    pub file: Option<String>,
    /// For a first deploy whose plan somebody reads: prefers a file for Coolify, Dokploy or production, and gives the
    /// service that visitors seem to come to an address if the file gives none.
    #[serde(default)]
    pub propose: bool,
    /// Answers 404 if the archive is meant to be deployed as one app.
    #[serde(default)]
    pub if_preferred: bool,
    /// Services that get an address from now on, with commas between: each `SERVICE[:PORT][=HOST]`.
    pub public: Option<String>,
    /// Services that get none from now on, with commas between.
    pub private: Option<String>,
    /// Identifies the folder of the compose file. The project keeps it.
    pub folder: Option<pontoon_model::Digest>,
    /// Nobody has chosen the project's name, so the deploy is refused if the project has come from another folder.
    #[serde(default)]
    pub named_after_folder: bool,
    /// Only says what would change.
    #[serde(default)]
    pub dry_run: bool,
    /// Deploys all services, with the newest images that their tags name.
    #[serde(default)]
    pub pull: bool,
}

impl DeployProjectQuery {
    pub fn with_choices(self, AddressChoices { public, private }: &AddressChoices) -> Self {
        let joined = |items: Vec<String>| Some(items.join(",")).filter(|text| !text.is_empty());
        let public = joined(public.iter().map(ToString::to_string).collect());
        Self { public, private: joined(private.iter().cloned().collect()), ..self }
    }

    pub fn choices(&self) -> Result<AddressChoices, String> {
        let public = self.public.iter().flat_map(|all| all.split(',')).map(str::parse).collect::<Result<_, _>>()?;
        let private = self.private.iter().flat_map(|all| all.split(',')).map(str::to_owned).collect();
        Ok(AddressChoices { public, private })
    }
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DestroyProjectQuery {
    /// Also sets its volumes aside, so that the next project of this name starts empty.
    #[serde(default)]
    pub volumes: bool,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TemplateQuery {
    /// Words that must all be in the name, description or tags.
    pub search: Option<String>,
}

/// What git wants to do with a repository.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct GitServiceQuery {
    /// Must be `git-receive-pack`: a repository only takes pushes.
    pub service: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PullQuery {
    /// The branch to deploy; by default `main` or `master`.
    pub branch: Option<String>,
}

/// How new the state must be that an answer is made from. All `GET` requests take this.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ConsistencyQuery {
    /// Wait until the controller has applied this index.
    pub at_index: Option<u64>,
    /// `stale`, the default: without waiting. `linearizable`: with every change that was acknowledged before.
    pub consistency: Option<Consistency>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Consistency {
    Stale,
    Linearizable,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OperationsQuery {
    /// For the endpoints of an app.
    pub app: Option<AppName>,
    /// For the endpoints of a project.
    pub project: Option<pontoon_model::ProjectName>,
}
