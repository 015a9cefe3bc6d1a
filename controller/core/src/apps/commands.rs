//! Commands for apps, their releases and their servos.

use std::collections::BTreeMap;

use pontoon_model::labels::Labels;
use pontoon_model::{
    AppName, CpuMillis, DeploymentId, MemoryBytes, ProcessName, ReleaseNumber, Secret, ServoId, SiteName, Timestamp,
    wire,
};
use serde::{Deserialize, Serialize};

#[wire(kind = 100, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateApp {
    /// Refused when taken.
    pub name: AppName,
}

/// Removes an app and everything that belongs to it.
#[wire(kind = 101, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyApp {
    pub name: AppName,
}

/// Changes the environment. If a release is live, this makes a new one and deploys it.
#[wire(kind = 103, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeEnv {
    pub app: AppName,
    /// Names and new values; the values are sealed once the cluster has a sealing key.
    pub set: BTreeMap<String, Secret>,
    pub unset: Vec<String>,
}

/// Changes the environment for the next release, and deploys nothing.
#[wire(kind = 202, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageEnv {
    pub app: AppName,
    /// As in [`ChangeEnv`].
    pub set: BTreeMap<String, Secret>,
    pub unset: Vec<String>,
}

#[wire(kind = 116, level = 2)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLabels {
    pub app: AppName,
    pub set: Labels,
    /// Names to remove; unknown ones are ignored.
    pub unset: Vec<String>,
}

/// Deploys an older release again, under a new release number.
#[wire(kind = 105, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    pub app: AppName,
    /// Absent: the newest release before the live one that was live or could have been.
    pub to: Option<ReleaseNumber>,
}

/// Like [`Rollback`], but leaves the environment as it is.
#[wire(kind = 199, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackFiles {
    pub app: AppName,
    /// `None`: the release that was live before.
    pub to: Option<ReleaseNumber>,
}

/// Replaces all servos with new ones of the same release.
#[wire(kind = 106, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restart {
    pub app: AppName,
}

/// Replaces one servo by a new one of the same release.
#[wire(kind = 200, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartServo {
    pub app: AppName,
    pub servo: ServoId,
}

/// Runs a command once in a servo of the live release.
#[wire(kind = 107, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunOneOff {
    pub app: AppName,
    /// A line for `/bin/sh -c`; the shell execs a simple command.
    pub command: String,
}

/// Runs a command once in a servo of a release that runs.
#[wire(kind = 207, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunInRelease {
    pub app: AppName,
    /// The live one or a side release.
    pub release: ReleaseNumber,
    /// As in [`RunOneOff`].
    pub command: String,
}

/// Stops a running one-off servo.
#[wire(kind = 108, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndOneOff {
    pub app: AppName,
    pub servo: ServoId,
}

/// Runs a job of the live release once.
#[wire(kind = 196, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunJob {
    pub app: AppName,
    pub job: String,
    /// When the schedule wants it. Nothing happens if there is a run for this time or a later one.
    pub planned: Timestamp,
}

/// Ends a deployment that has not switched yet. The old release stays live.
#[wire(kind = 197, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelDeployment {
    pub app: AppName,
    pub deployment: DeploymentId,
}

/// Gives a release the name that people use for it, such as `1.1.0`.
#[wire(kind = 198, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRelease {
    pub app: AppName,
    pub release: ReleaseNumber,
    /// Unique within the app; see [`pontoon_model::check_version_name`].
    pub version: String,
}

/// Starts a side release, or changes its share of the requests.
#[wire(kind = 182, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSideRelease {
    pub app: AppName,
    pub release: ReleaseNumber,
    /// Percentage of the requests that it gets, up to 99; with 0 it gets only those to its own host name.
    pub share: u8,
    /// Number of servos; absent: in proportion to its share.
    pub count: Option<u32>,
}

/// Ends a side release.
#[wire(kind = 183, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndSideRelease {
    pub app: AppName,
    pub release: ReleaseNumber,
    /// Make it the live release; it keeps its servos.
    pub promote: bool,
}

/// Ends a side release because it does worse than the live one. The reason becomes that of its deployment.
#[wire(kind = 201, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectSideRelease {
    pub app: AppName,
    pub release: ReleaseNumber,
    pub reason: String,
}

/// Sets or removes a cron job of the app itself.
#[wire(kind = 271, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetJob {
    pub app: AppName,
    pub name: String,
    pub job: Option<pontoon_model::Job>,
}

/// Changes the wanted number or size of one process type; absent fields stay as they are.
#[wire(kind = 102, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetScale {
    pub app: AppName,
    pub process: ProcessName,
    /// How many servos on any hosts.
    pub anywhere: Option<u32>,
    /// How many more in each of these sites.
    pub in_site: Option<BTreeMap<SiteName, u32>>,
    pub memory: Option<MemoryBytes>,
    pub cpu: Option<CpuMillis>,
}

/// Locks an app and its data against deletion, or unlocks them.
#[wire(kind = 282, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtectApp {
    pub app: AppName,
    pub is_protected: bool,
}

/// Hides a finding of an app, or shows it again.
#[wire(kind = 259, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DismissFinding {
    pub app: AppName,
    pub id: String,
    pub is_dismissed: bool,
}

/// Restarts an app on the base images that its hosts have renewed. It goes back to the previous ones if its new servos fail.
#[wire(kind = 286, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewBaseImage {
    pub app: AppName,
}

#[wire(kind = 287, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetMaintenance {
    pub maintenance: pontoon_model::Maintenance,
}
