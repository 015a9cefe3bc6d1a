//! Commands for builds.

use std::collections::BTreeMap;

use pontoon_model::{
    AppName, BlobRef, BuildFacts, BuildId, BuildOutcome, HealthCheck, HostName, Language, Process, ProcessName,
    ReleaseNumber, ReleaseSettings, wire,
};
use serde::{Deserialize, Serialize};

/// Builds a stored source. The result goes live or becomes a side release.
#[wire(kind = 186, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildSource {
    pub app: AppName,
    /// Already stored on a majority of the controllers.
    pub source: BlobRef,
    pub language: Language,
    pub processes: BTreeMap<ProcessName, Process>,
    pub health: HealthCheck,
    /// The other settings of the manifest.
    #[legacy_json]
    pub settings: Box<ReleaseSettings>,
    /// `None`: it goes live.
    pub beside: Option<RunSideRelease>,
}

/// How a new release runs as a side release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSideRelease {
    /// As in [`SetSideRelease`](crate::apps::commands::SetSideRelease).
    pub share: u8,
    /// As in [`SetSideRelease`](crate::apps::commands::SetSideRelease).
    pub count: Option<u32>,
}

/// Records how a build ended.
#[wire(kind = 194, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndBuild {
    /// The host that ran the build.
    pub host: HostName,
    pub build: BuildId,
    /// A bundle named here is already stored on a majority of the controllers.
    pub outcome: BuildOutcome,
    #[legacy_json]
    pub facts: BuildFacts,
}

/// Ends a build that a user no longer wants.
#[wire(kind = 195, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelBuild {
    pub app: AppName,
    pub build: BuildId,
}

/// Deploys the build of another app's release, with the variables of `app`.
#[wire(kind = 251, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromoteRelease {
    pub app: AppName,
    pub from: AppName,
    pub release: ReleaseNumber,
    /// Instead of the release's own version name.
    pub version: Option<String>,
}

/// Records that a source was uploaded for an app.
#[wire(kind = 278, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteUpload {
    pub app: AppName,
    pub source: pontoon_model::Digest,
}

/// Deploys the release that an image update has built.
#[wire(kind = 293, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployImage {
    pub app: AppName,
    pub build: BuildId,
}

/// Turns an app's automatic image updates on or off.
#[wire(kind = 294, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetImageUpdates {
    pub app: AppName,
    pub is_automatic: bool,
}

/// Replaces an app's stored settings, and deploys a source that was planned with the new ones.
#[wire(kind = 257, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreSettings {
    pub app: AppName,
    /// The command is refused if the app has others by now.
    pub previous: pontoon_model::StoredSettings,
    pub settings: pontoon_model::StoredSettings,
    pub deploy: Option<Box<BuildSource>>,
}
