//! Bodies of responses.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::accounts::Email;
use pontoon_model::labels::Labels;
use pontoon_model::{
    AppName, Architecture, BalancerName, BuildId, CpuMillis, DeploymentId, Digest, HostName, Language, MemoryBytes,
    ProcessName, ReleaseNumber, Scope, ServoId, SiteName, TokenId,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problems::{Problem, ProblemKind};
use crate::states::{
    BuildState, ControllerRole, DeploymentState, HostRuntime, HostState, ReleaseState, Role, ServoState,
};
use crate::{ErrorCode, ErrorDetail};

/// An overview of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// Version of the answering controller.
    pub version: String,
    /// Name of the answering controller.
    pub controller: String,
    /// Name of the leading controller, if any.
    pub leader: Option<String>,
    /// Whether the leader does not respond to the answering controller. Always false for tokens of one app.
    #[serde(default)]
    pub leader_silent: bool,
    /// Raft index of the state that this shows.
    pub index: u64,
    pub controllers: u32,
    /// Stale without a leader that responds, as is `servos_ready`.
    pub hosts_up: u32,
    pub hosts: u32,
    pub balancers: u32,
    pub apps: u32,
    pub servos_ready: u32,
    /// Those that should run; draining and stopping ones do not count.
    pub servos: u32,
    /// The feature level of the cluster. It rises automatically when all controllers run a version that supports the next one.
    #[serde(default)]
    pub feature_level: u32,
    /// Default host names are `APP.BASE_DOMAIN`.
    pub base_domain: String,
    /// Problems of the cluster, one sentence each; the critical ones first.
    pub problems: Vec<String>,
    /// Since when this controller has seen each of them, in Unix milliseconds.
    #[serde(default)]
    pub problems_since: Vec<u64>,
    /// The same problems in the same order, for programs.
    #[serde(default)]
    pub problem_details: Vec<Problem>,
}

impl Status {
    /// Whether the figures of hosts and servos may be outdated, because only a leader notices what fails.
    pub fn is_stale(&self) -> bool {
        self.leader.is_none() || self.leader_silent
    }

    /// The number of controllers, as in `3 (1 down)`.
    pub fn controllers_text(&self) -> String {
        self.with_down(self.controllers, ProblemKind::ControllerDown)
    }

    pub fn balancers_text(&self) -> String {
        self.with_down(self.balancers, ProblemKind::BalancerDisconnected)
    }

    fn with_down(&self, all: u32, kind: ProblemKind) -> String {
        match self.problem_details.iter().filter(|problem| problem.kind == kind).count() {
            0 => all.to_string(),
            down => format!("{all} ({down} down)"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct App {
    pub name: AppName,
    /// Unix milliseconds.
    pub created_at: u64,
    /// Its host names, the default one first.
    pub domains: Vec<String>,
    /// Its URLs through each balancer.
    pub urls: Vec<String>,
    /// The live release.
    pub live: Option<ReleaseNumber>,
    /// The deployment in progress.
    pub deployment: Option<DeploymentId>,
    /// Wanted number and size, by process type.
    pub scale: BTreeMap<ProcessName, AppScale>,
    #[serde(default)]
    pub labels: Labels,
    /// Servos of the live release that take requests.
    pub ready: u32,
    /// What the app is waiting for, such as memory for a servo; one sentence each.
    pub waiting: Vec<String>,
    /// Absent in the project `default`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<pontoon_model::ProjectName>,
    /// Set for a replicated service, which has this many servos for the one in its `scale`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<u32>,
}

impl App {
    /// How many servos it should have.
    pub fn wanted(&self) -> u32 {
        let scaled: u32 = self.scale.values().map(|scale| scale.count + scale.sites.values().sum::<u32>()).sum();
        scaled * self.members.unwrap_or(1)
    }
}

/// Wanted number and size of one process type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppScale {
    pub count: u32,
    /// Additional servos in certain sites.
    pub sites: BTreeMap<SiteName, u32>,
    /// Per servo, in bytes.
    pub memory: MemoryBytes,
    /// Per servo, in thousandths of a core.
    pub cpu: CpuMillis,
}

/// The result of a change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Changed {
    /// Raft index of the change.
    pub index: u64,
    /// The release that it created, if any.
    pub release: Option<ReleaseNumber>,
    /// The deployment that it started, if any.
    pub deployment: Option<DeploymentId>,
}

/// The result of one item of a list of changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ItemChanged {
    /// Raft index of the entry with the whole list.
    pub index: u64,
    /// Why this item was refused; null if it was applied.
    pub error: Option<ErrorDetail>,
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
    /// The folder that all files were in. It was left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub top_folder: Option<String>,
    /// What the source asks for and does not get, the most important first. Each begins with `warning:` or `note:`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The variables that the app must get before this can be built.
    #[serde(default)]
    pub missing_variables: Vec<MissingVariable>,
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
    /// Whether it is the latest try of an app's first deploy, which has failed.
    #[serde(default)]
    pub can_retry: bool,
    /// If it makes an existing release for hosts of another architecture: which.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub architecture: Option<Architecture>,
    /// Which of the app's files its release keeps, and which not. Each begins with `note:` or `warning:`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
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
    /// Whether the release is being watched: if its servos end now, the previous release goes live again.
    #[serde(default)]
    pub watched: bool,
    /// Problems that did not prevent the release from going live, such as status 500 for `/`; one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Whether it is `failed` only because a newer deployment took its place.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub superseded: bool,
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
    /// Older controllers do not send it.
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
    /// For people: how it differs from the release before, if that is still kept. It never has the value of a variable.
    #[serde(default)]
    pub changes: Vec<String>,
    /// The person who made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Email>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Servo {
    pub id: ServoId,
    pub app: AppName,
    pub process: ProcessName,
    pub release: ReleaseNumber,
    pub host: HostName,
    pub site: SiteName,
    pub state: ServoState,
    /// Whether it is in the routes.
    pub routed: bool,
    pub address: Option<String>,
    /// Memory limit in bytes.
    pub memory: MemoryBytes,
    /// Whether the limit is enforced.
    pub limits_enforced: bool,
    /// How often it was restarted.
    pub restarts: u32,
    /// Unix milliseconds.
    pub created_at: u64,
    /// How its process last ended, even if it runs again.
    pub exit: Option<Exit>,
    /// The command of a one-off servo.
    pub one_off: Option<String>,
}

/// How a process ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Exit {
    /// The exit code, or 128 + signal if a signal ended it.
    pub code: i32,
    pub reason: String,
    pub last_lines: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrainCheck {
    /// What has nowhere to go, one sentence each.
    pub obstacles: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NextToBalance {
    /// Null if the hosts are balanced.
    pub app: Option<AppName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Host {
    pub name: HostName,
    pub site: SiteName,
    pub state: HostState,
    pub runtime: HostRuntime,
    /// Memory for servos, in bytes.
    pub memory: MemoryBytes,
    /// Reserved by servos, in bytes.
    pub memory_used: MemoryBytes,
    /// In thousandths of a core.
    pub cpu: CpuMillis,
    pub servos: u32,
    /// Whether the memory limits of all its servos are enforced.
    #[serde(default = "yes")]
    pub limits_enforced: bool,
    /// Why its servo ports are open to everybody; absent if only balancers can connect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_ports: Option<String>,
    /// For example `amd64` or `arm64`; absent if its agent does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub architecture: Option<Architecture>,
    #[serde(default)]
    pub labels: Labels,
}

/// Default for responses of older controllers.
fn yes() -> bool {
    true
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Controller {
    pub id: String,
    pub name: String,
    pub site: SiteName,
    pub role: ControllerRole,
    pub grpc: String,
    pub rest: String,
    /// The newest log index that it is known to have.
    pub matched: Option<u64>,
    /// Whether it responded to the answering controller.
    #[serde(default)]
    pub reachable: bool,
    /// Its version of Pontoon. This field and all below are only set if it responded.
    #[serde(default)]
    pub version: Option<String>,
    #[serde(default)]
    pub term: Option<u64>,
    /// Index of the last entry that it has applied.
    #[serde(default)]
    pub applied: Option<u64>,
    /// How many entries it is behind the leader.
    #[serde(default)]
    pub lag: Option<u64>,
    /// Free bytes on the disk of its data folder.
    #[serde(default)]
    pub free_disk: Option<MemoryBytes>,
    /// The newest feature level it can read and write.
    #[serde(default)]
    pub feature_level: Option<u32>,
    /// Difference of its clock to that of the answering controller, in milliseconds; accurate to half a round trip.
    #[serde(default)]
    pub clock_offset_ms: Option<i64>,
    /// Number of sources and bundles that it does not have yet.
    #[serde(default)]
    pub missing_blobs: Option<u64>,
    /// Whether it is a learner that votes as soon as that makes at least three voters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub wants_vote: bool,
    /// Whether it cannot store changes for lack of space, and so does not count for the quorum.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disk_full: bool,
    /// Its Raft timing.
    #[serde(default)]
    pub timing: Option<ControllerTiming>,
    /// Problems with its site or timing, one sentence each.
    #[serde(default)]
    pub warnings: Vec<String>,
}

/// The Raft timing of a controller, and the measurements behind it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ControllerTiming {
    /// Whether the leader chose the timing for all; otherwise it is from this controller's configuration.
    pub auto: bool,
    /// Interval of the leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u64,
    /// Shortest election timeout, in milliseconds.
    pub election_min_ms: u64,
    pub election_max_ms: u64,
    /// Duration of a slow flush of its log, in microseconds.
    pub flush_us: u64,
    /// Round trip from the leader, in microseconds; null for the leader itself, and before it was measured.
    pub round_trip_us: Option<u64>,
}

/// Whether Pontoon can be upgraded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Upgrade {
    /// The feature level of the cluster.
    pub feature_level: u32,
    /// The versions of all controllers, agents and balancers.
    pub running: Vec<RunningVersion>,
    /// What prevents an upgrade, one sentence each.
    pub obstacles: Vec<String>,
    /// Problems that do not prevent an upgrade, one sentence each.
    pub warnings: Vec<String>,
}

/// A machine of the cluster and its version of Pontoon.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningVersion {
    pub role: Role,
    pub name: String,
    /// Null if it cannot be reached, or is too old to report its version.
    pub version: Option<String>,
    /// Whether it responds, or is connected to a controller that responds.
    pub connected: bool,
    /// The newest feature level that it supports; only for controllers.
    pub feature_level: Option<u32>,
}

/// The progress of a membership change. Repeat the request until it is done.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembershipChanged {
    /// True with status 200, false with status 202.
    pub done: bool,
    /// What it is waiting for, if it is not done.
    pub how_far: Option<String>,
    /// Whether the key of the removed controller was revoked.
    #[serde(default)]
    pub revoked: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Balancer {
    pub name: BalancerName,
    pub site: SiteName,
    /// Where it accepts requests of users.
    pub listen: String,
    /// The route version that it has acknowledged, if the answering controller knows it.
    pub applied: Option<u64>,
    /// How balancers of other sites reach it: an address, or `dials-out` if it connects to them. Null: they cannot.
    #[serde(default)]
    pub peer: Option<String>,
    /// Whether it is connected to a controller. Null: the answering controller is too old to say.
    #[serde(default)]
    pub connected: Option<bool>,
}

impl Balancer {
    /// Whether the other balancers cannot dial it, as behind NAT.
    pub fn dials_out(&self) -> bool {
        self.peer.as_deref().is_some_and(|peer| peer.parse() == Ok(pontoon_model::Reach::DialsOut))
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Route {
    /// The host name.
    pub host: String,
    pub app: AppName,
    pub release: Option<ReleaseNumber>,
    pub servos: Vec<RouteTarget>,
    /// Requests per second of the app in the last ten seconds, for all its host names including previews. Only with
    /// `?load=true`, and only in routes of the live release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// Requests in flight of the app, under the same conditions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u64>,
}

/// A servo of a route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RouteTarget {
    pub id: ServoId,
    pub site: SiteName,
    pub address: String,
    /// Whether its host is silent, so that balancers try it after the others.
    #[serde(default)]
    pub suspect: bool,
    /// Requests in flight from all balancers. Only with `?load=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_flight: Option<u64>,
    /// Number of balancers that try it after the others because it failed. Only with `?load=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ejected_by: Option<u32>,
}

/// A line of output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// Unix milliseconds, if known.
    pub at: Option<u64>,
    /// The servo or build that wrote it, for example `web.s12` or `build.b3`.
    pub source: String,
    pub stderr: bool,
    /// Without the line end.
    pub text: String,
}

/// An API token, without the token itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    pub id: TokenId,
    /// What it is for.
    pub name: String,
    /// `admin`, `read` or `deploy:APP`.
    pub scopes: BTreeSet<Scope>,
    /// Unix milliseconds.
    pub created_at: u64,
    /// Unix milliseconds; null: it never expires.
    pub expires_at: Option<u64>,
    /// Unix milliseconds, accurate to an hour.
    pub last_used_at: Option<u64>,
    pub expired: bool,
    /// The person whose token it is. It allows no more than that person may do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Email>,
}

/// A new API token.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreatedToken {
    /// Raft index of the change.
    pub index: u64,
    /// For `Authorization: Bearer`. It is not stored and cannot be shown again.
    pub token: String,
    #[serde(flatten)]
    pub row: Token,
}

impl std::fmt::Debug for CreatedToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "CreatedToken {{ token: [hidden], row: {:?} }}", self.row)
    }
}

/// Audit records of all controllers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Audit {
    /// Newest last.
    pub records: Vec<AuditRecord>,
    /// Controllers whose records are missing, and why; one sentence each.
    pub missing: Vec<String>,
}

impl Audit {
    /// Limit per response. A record has at most 1 KB, and controllers send them to each other in one message.
    pub const MOST: u32 = 1_000;
}

/// A change requested over REST, or a request that failed authentication.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditRecord {
    /// Unix milliseconds, by the controller's clock.
    pub at: u64,
    pub controller: String,
    pub token: Option<TokenId>,
    pub token_name: Option<String>,
    pub from: Option<String>,
    /// The name of an endpoint, or `NoToken`, `WrongToken`, `ExpiredToken`, `JoinCluster`, `LeftOut` or `CloseTerminal`.
    pub action: String,
    pub method: Option<String>,
    /// Without the query string.
    pub path: Option<String>,
    /// The app in the path.
    pub app: Option<String>,
    /// HTTP status.
    pub status: u16,
    /// Set if it was refused.
    pub error: Option<ErrorCode>,
    /// Raft index of the change.
    pub index: Option<u64>,
    /// Role and name of a machine that tried to join.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Id of the join token that it used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join_token: Option<String>,
    /// Number of records that are missing here because they could not be written to disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<u64>,
    /// The command of a terminal session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<String>,
    /// How long a terminal session was connected; set when it ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<u64>,
    /// The person who has asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Email>,
}
