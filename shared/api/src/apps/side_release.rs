//! Side releases: canaries and previews.

use crate::states::SideReleaseState;

use pontoon_model::{BuildId, DeploymentId, ReleaseNumber};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How a side release runs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSideRelease {
    /// Percentage of the app's requests that it gets, up to 99; with 0 it gets only those to its own host name.
    #[serde(default)]
    pub share: u8,
    /// Number of servos; absent: in proportion to its share, at least one.
    #[serde(default)]
    pub servos: Option<u32>,
}

/// Makes a side release the live one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Promote {
    /// A new name for the release, such as `1.1.0`. Absent: it keeps the one that it has.
    #[serde(default)]
    pub version: Option<String>,
}

/// A side release, or the build that will become one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SideRelease {
    /// Null while it is being built.
    pub release: Option<ReleaseNumber>,
    /// Null once it is built.
    pub build: Option<BuildId>,
    /// The deployment that started it, or promotes it.
    pub deployment: Option<DeploymentId>,
    pub state: SideReleaseState,
    /// In percent of the app's requests.
    pub share: u8,
    /// Wanted number of servos.
    pub servos: u32,
    /// Servos that are ready.
    pub ready: u32,
    /// URLs that lead only to this release. Empty while it is being built, and if there is no balancer.
    pub urls: Vec<String>,
    /// Unix milliseconds.
    pub since: u64,
}

/// Deploys the build of another app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PromoteFrom {
    pub from: pontoon_model::AppName,
    /// A release of that app; by default its live one.
    #[serde(default)]
    pub release: Option<ReleaseNumber>,
    /// The version name of the new release; by default that of the original.
    #[serde(default)]
    pub version: Option<String>,
    /// Promote it although its files have other values built in than this app's variables.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}
