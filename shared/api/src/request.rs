//! Bodies of requests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use pontoon_model::labels::Labels;
use pontoon_model::{
    AppName, CanaryPlan, ControllerName, CpuMillis, Digest, MemoryBytes, ProcessName, ReleaseNumber, Scope, SiteName,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::side_release::SetSideRelease;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateApp {
    pub name: AppName,
    /// Without it: `default`, or for the admin of only one project that one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<pontoon_model::ProjectName>,
}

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
}

impl StartBuild {
    /// A build whose release goes live.
    pub fn of(source: Digest) -> Self {
        Self { source, beside: None, version: None, canary: None, preview: None, commit: None }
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
}

/// Deploys an older release again, as a new release.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rollback {
    /// Absent: the one that was live before.
    #[serde(default)]
    pub to: Option<ReleaseNumber>,
    /// Whether the environment stays as it is, instead of becoming that of the old release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keep_env: bool,
}

/// Changes the wanted number or size of the servos of one process type. Absent fields stay as they are.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetScale {
    /// Absent: `web`.
    #[serde(default)]
    pub process: Option<ProcessName>,
    /// How many servos in any sites.
    #[serde(default)]
    pub count: Option<u32>,
    /// How many servos in each of these sites, in addition to `count`.
    #[serde(default)]
    pub sites: Option<BTreeMap<SiteName, u32>>,
    /// Memory of each servo, in bytes.
    #[serde(default)]
    pub memory: Option<MemoryBytes>,
    /// CPU of each servo, in thousandths of a core.
    #[serde(default)]
    pub cpu: Option<CpuMillis>,
}

/// Changes the environment of an app. If a release is live, this makes a new one and deploys it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeEnv {
    /// Names and new values.
    #[serde(default)]
    pub set: BTreeMap<String, String>,
    #[serde(default)]
    pub unset: Vec<String>,
    /// Deploy nothing now: the change takes effect with the next release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stage: bool,
}

/// Changes an app's labels.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeLabels {
    /// Names and new values.
    #[serde(default)]
    pub set: Labels,
    #[serde(default)]
    pub unset: Vec<String>,
}

/// Changes the labels of one app, as an item of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LabelItem {
    pub app: AppName,
    /// Names and new values.
    #[serde(default)]
    pub set: Labels,
    #[serde(default)]
    pub unset: Vec<String>,
}

/// Runs a command once, in a new servo.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunOneOff {
    /// A line for `/bin/sh -c`; the shell execs a simple command.
    pub command: String,
    /// Whether the command runs in a terminal session: the servo waits up to a minute for one that has `ends_servo` set, and
    /// ends with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub terminal: bool,
    /// A preview or canary; absent: the live release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<ReleaseNumber>,
}

/// Part of each error that says that a host or controller cannot run terminal sessions: of an older version, or because servos are
/// plain processes there. Clients may then run the command without one. It is no [`ErrorCode`](crate::ErrorCode), because
/// released clients cannot read a new one, and released agents and controllers send only these words.
pub const WITHOUT_TERMINALS: &str = "without terminals";

/// The first message of a terminal session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpenTerminal {
    /// 32 hexadecimal digits, chosen at random. Who knows them can take up the session after its connection was lost.
    pub session: String,
    /// Whether this takes up the session. It can be done for a minute.
    #[serde(default)]
    pub resumes: bool,
    /// As in [`RunOneOff`].
    pub command: String,
    /// Absent: the command gets pipes instead of a terminal.
    #[serde(default)]
    pub terminal: Option<TerminalSettings>,
    /// Whether the servo is a one-off that waits for this session.
    #[serde(default)]
    pub ends_servo: bool,
}

/// The terminal of a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TerminalSettings {
    pub columns: u16,
    pub rows: u16,
    /// The value of the environment variable TERM.
    pub kind: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLeader {
    /// Absent: the controller whose log is most up to date.
    #[serde(default)]
    pub to: Option<ControllerName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// What it is for; absent: the list of its scopes.
    #[serde(default)]
    pub name: Option<String>,
    /// `admin`, `read` or `deploy:APP`.
    pub scopes: BTreeSet<Scope>,
    /// Absent: it never expires.
    #[serde(default)]
    pub ttl_seconds: Option<u64>,
}
