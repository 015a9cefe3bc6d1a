//! Apps: their settings, releases and servos.

pub mod findings;
pub mod jobs;
pub mod releases;
pub mod schedule;
pub mod servos;
pub mod side_release;
pub mod staged;

use std::collections::BTreeMap;

use pontoon_model::labels::Labels;
use pontoon_model::{AppName, CpuMillis, DeploymentId, MemoryBytes, ProcessName, ReleaseNumber, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateApp {
    pub name: AppName,
    /// Without it: `default`, or for the admin of only one project that one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<pontoon_model::ProjectName>,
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

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Lock {
    pub locked: bool,
}

/// The former spelling of `Lock`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Protection {
    pub protected: bool,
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
    /// When that was made, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub released_at: Option<u64>,
    /// What it was built from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<pontoon_model::Commit>,
    /// The newest release, whether it went live or not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newest: Option<ReleaseNumber>,
    /// The deployment in progress.
    pub deployment: Option<DeploymentId>,
    /// The build of its latest deploy, if that has failed. The live release is then of an earlier deploy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_build: Option<pontoon_model::BuildId>,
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
    /// Whether it cannot be deleted, because of its own lock or that of its project.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub locked: bool,
    /// Whether it has a lock of its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protected: bool,
}

impl App {
    /// For a change that is made while the app has a `failed_build`.
    pub fn old_code_warning(app: &AppName, failed: pontoon_model::BuildId) -> String {
        format!(
            "the old code still serves, because the latest deploy (build {failed}) has failed; to retry that with the \
             present variables, run `pontoon deploy --retry --app {app}`"
        )
    }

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
