//! Settings of a release from the manifest, besides its commands and health check.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Architecture, AutoscaleRules, BlobRef, Digest, Job, Language, MemoryBytes, ProcessName, Runtime, Scale, Secret,
    ServiceSettings, SnapshotSchedule, VolumeSettings, wire,
};

/// Settings of a release.
#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReleaseSettings {
    /// `[health] type = "tcp"`: a servo is ready when it accepts a connection.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tcp_check: bool,
    /// `[deploy] watch`, in seconds; 0 switches it off.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watch_secs: Option<u32>,
    /// `[deploy] release_timeout`, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release_timeout_secs: Option<u32>,
    /// `[deploy] drain`, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_secs: Option<u32>,
    /// The name that people use for the release, such as `1.1.0-rc1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// How a canary of this release grows by itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub canary: Option<CanaryPlan>,
    /// What a preview has of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preview: Option<PreviewPlan>,
    /// `[deploy] postdeploy`: a command that must succeed before traffic moves to the release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub postdeploy: Option<String>,
    /// `[deploy] strategy`: whether each new servo takes the place of an old one. Without it, only if there is no room for both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_place: Option<bool>,
    /// `[stop_signals]`: what a process type gets to end, if that is not SIGTERM.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub stop_signals: BTreeMap<String, String>,
    /// `[placement]`: which hosts its servos use.
    #[serde(skip_serializing_if = "PlacementRules::is_default")]
    pub placement: PlacementRules,
    /// `[files]`: variables that servos get as files in memory and not in their environment; path and variable.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    /// `[volumes]`: folders that outlive its servos, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, VolumeSettings>,
    /// `[snapshots]`, unless it has the defaults.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshots: Option<SnapshotSchedule>,
    /// Set with `[volumes] replicas = 2`.
    #[since(5)]
    pub replica: Option<crate::Failover>,
    /// `[service]`: makes the app a service that others can attach.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceSettings>,
    /// `[health] command`: a servo is healthy when this succeeds in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_command: Option<String>,
    /// `[limits] tasks`: how many processes and threads a servo may have. Without it, that follows its memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_tasks: Option<u32>,
    /// `[limits] disk`: how much a servo may write into its container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_disk: Option<MemoryBytes>,
    /// `[container]`
    #[since(5)]
    pub container: crate::ContainerSettings,
    /// What its servos run in. Without it, the language says.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime: Option<Runtime>,
    /// What it is built with, if its servos run in another runtime.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub builder: Option<Runtime>,
    /// Variables for its build besides those of the app.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub build_env: BTreeMap<String, String>,
    /// `[build] variables = false`: its build does not get the app's variables.
    #[since(5)]
    pub build_without_variables: bool,
    /// `[build] secrets`: variables that only its build gets, by the id of the secret mount.
    #[since(5)]
    pub build_secrets: BTreeMap<String, String>,
    /// How often a new servo may crash before its deployment fails, since it may need a service that starts together with it.
    #[since(5)]
    pub start_retries: u32,
    /// `[cron]`: commands that run on a schedule, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub jobs: BTreeMap<String, Job>,
    /// How much memory its build needs at least.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build_memory: Option<MemoryBytes>,
    /// The architecture that the bundle of a release was built for. Without it, the bundle runs on every host. Of a build: that of an
    /// uploaded image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub architecture: Option<Architecture>,
    /// The bundles of a release for other architectures.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub other_bundles: BTreeMap<Architecture, BlobRef>,
    /// The layers of its bundles, by the bundle's digest.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub parts: BTreeMap<Digest, Vec<BlobRef>>,
    /// Only of builds that make an existing release for another architecture.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebuilds: Option<OtherArchitecture>,
    /// Only of builds that have ended: their output.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build_log: Option<BlobRef>,
    /// `[scale]`, only of builds: applied with their release, as long as the app has never been live.
    #[since(5)]
    pub initial_scale: BTreeMap<ProcessName, Scale>,
    /// `[autoscale]`: becomes the app's rules when a deploy of this release goes live.
    #[since(5)]
    pub autoscale: BTreeMap<ProcessName, AutoscaleRules>,
    /// The values under `[env]`. The app's own variables take precedence.
    #[since(5)]
    pub env: BTreeMap<String, String>,
    /// Only in the command that starts a build: values for the variables that `[env]` generates. The app gets those that it lacks.
    #[since(5)]
    pub generated_env: BTreeMap<String, Secret>,
    /// Whether the files and build hooks of other platforms count. They do not for apps that went live before they did.
    #[since(5)]
    pub reads_platform_files: bool,
    /// The git commit that it was built from.
    #[since(5)]
    pub commit: Option<crate::Commit>,
    /// The variables that `[env]` requires or generates, and those of `[secrets]`.
    #[since(5)]
    pub required_env: BTreeSet<String>,
    /// The release of another app whose build this is.
    #[since(5)]
    pub promoted_from: Option<(crate::AppName, crate::ReleaseNumber)>,
    /// The person who made the build or the release.
    #[since(5)]
    pub user: Option<crate::accounts::Email>,
    /// Where the app means to keep files, by its source and its image's `VOLUME`. `None` if these get neither a volume nor a warning.
    #[since(6)]
    pub data_folders: Option<BTreeSet<String>>,
    /// Of a compose service: its sealed [`crate::Overrides`].
    #[since(6)]
    pub overrides: Option<Secret>,
    /// What is derived from `DATABASE_URL` for its builds and servos.
    #[since(6)]
    pub database_variables: BTreeSet<crate::DatabaseVariables>,
    /// Only of releases that run an image from a registry.
    #[since(6)]
    pub image_tag: Option<crate::ImageTag>,
    /// Not set for apps that went live before there were any: they could change what these do.
    #[since(7)]
    pub has_framework_defaults: bool,
    /// As [`crate::ScriptReport::toolchains`].
    #[since(7)]
    pub toolchains: Vec<String>,
    /// The variables whose values are in the built files. A last `*` stands for any rest of the name.
    #[since(7)]
    pub built_in: BTreeSet<String>,
    /// What it is built from, so that it can be deployed with other stored settings.
    #[since(7)]
    pub source: Option<BlobRef>,
    /// Its values for all that can be a stored setting.
    #[since(7)]
    pub effective: BTreeMap<crate::SettingKey, crate::Setting>,
    /// Only of builds that can be retried.
    #[since(7)]
    pub purpose: Option<crate::BuildPurpose>,
    /// Only of a new app's builds: they wait for these URLs of databases that are being created.
    #[since(7)]
    pub awaited_env: BTreeSet<String>,
    /// Those of `volumes` that the cluster has made for what the app wrote, each with the paths that it was made for.
    #[since(8)]
    pub adopted: BTreeMap<String, BTreeSet<String>>,
    /// Only of builds: their release goes live, and stays, even if it is worse than the live one.
    #[since(8)]
    pub is_forced: bool,
    /// Only of builds that the cluster has started, since a variable of this release differs from its built files.
    #[since(8)]
    pub for_variables_of: Option<crate::ReleaseNumber>,
    /// The `HEALTHCHECK` of its image, which must pass besides the usual check.
    #[since(8)]
    pub image_check: Option<String>,
    /// Set with `[volumes] replicas = 1`.
    #[since(8)]
    pub declines_replica: bool,
    /// Not set for apps that version 1.1 has deployed. It has left some of what an app declares without effect, such as
    /// the variables of Nixpacks, and following that could change what these do.
    #[since(8)]
    pub follows_declarations: bool,
}

/// A canary that gets a larger share of the requests in steps, and goes live after the last one, as long as it does no worse than the
/// live release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CanaryPlan {
    /// Percentages of the requests, ascending.
    pub steps: Vec<u8>,
    /// How long each step takes.
    pub step_secs: u32,
}

impl Default for CanaryPlan {
    fn default() -> Self {
        Self { steps: vec![10, 25, 50], step_secs: 300 }
    }
}

/// Which hosts the servos of a release use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PlacementRules {
    /// Only hosts that have all these labels.
    pub labels: BTreeMap<String, String>,
    /// Fill one host after the other, instead of spreading servos.
    pub pack: bool,
    /// Move to other hosts by itself when that spreads servos more evenly.
    pub balance: bool,
    /// Who gets its servos back first where there is not enough room for all.
    pub priority: Priority,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Priority {
    Low,
    #[default]
    Normal,
    High,
}

impl PlacementRules {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// What a preview has of its own while it is one.
#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PreviewPlan {
    /// Variables besides those of the app, or instead of them. Only of builds: their release has them in its environment.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, Secret>,
    /// The names of those variables.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub own_variables: BTreeSet<String>,
    /// Number of servos by process type, besides `web`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub processes: BTreeMap<ProcessName, u32>,
    /// Its release command may change the live release's databases.
    #[since(8)]
    pub migrates: bool,
    /// Only of releases: their release command has to run before they get visitors.
    #[since(8)]
    pub is_unmigrated: bool,
}

/// Which releases a build is for, and for which hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherArchitecture {
    /// The bundle that these releases have already.
    pub bundle: Digest,
    pub architecture: Architecture,
}

impl ReleaseSettings {
    /// The name of the volume with the data files that lie among the app's code.
    pub fn loose_volume(&self) -> Option<&String> {
        self.volumes.iter().find(|(_, volume)| volume.path == crate::Written::LOOSE_FILES).map(|(name, _)| name)
    }

    /// The paths of those files.
    pub fn loose_paths(&self) -> impl Iterator<Item = &String> {
        self.loose_volume().and_then(|volume| self.adopted.get(volume)).into_iter().flatten()
    }

    /// Whether anything is mounted at exactly this path. A mount above it does not count: Docker puts a `VOLUME` on top of that.
    pub fn has_mount_at(&self, path: &str) -> bool {
        let container = &self.container;
        self.volumes.values().any(|volume| volume.path == path)
            || container.volume_mounts.contains_key(path)
            || container.mounts.contains_key(path)
            || container.tmpfs.contains_key(path)
            || container.host.mounts.contains_key(path)
    }

    /// What the servos of a release run in.
    pub fn runtime_of(&self, language: Language) -> Runtime {
        self.runtime.clone().unwrap_or_else(|| language.into())
    }

    /// What a release is built with.
    pub fn builder_of(&self, language: Language) -> Runtime {
        self.builder.clone().unwrap_or_else(|| self.runtime_of(language))
    }

    /// How long a new release is watched after the switch. If its servos end in that time, the previous release goes live again.
    pub fn watch(&self) -> Duration {
        Duration::from_secs(self.watch_secs.unwrap_or(30).into())
    }

    /// How long requests in flight may continue after their servo was replaced. The default allows for long uploads and
    /// downloads.
    pub fn drain(&self) -> Duration {
        Duration::from_secs(self.drain_secs.unwrap_or(15 * 60).into())
    }

    /// How long the release command may run. Migrations of large tables take minutes.
    pub fn release_timeout(&self) -> Duration {
        Duration::from_secs(self.release_timeout_secs.unwrap_or(15 * 60).into())
    }
}
