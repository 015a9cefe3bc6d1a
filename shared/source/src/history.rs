//! What an app's earlier releases mean for its next one.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{AppName, MemoryBytes, Runtime, StoredSettings};

/// What detection needs to know about the app's earlier releases.
#[derive(Debug, Clone, Default)]
pub struct History {
    /// What the last release was built with.
    pub runtime: Option<Runtime>,
    /// `None` if no release is live.
    pub live_has_web: Option<bool>,
    /// Whether it keeps the behaviour of versions that knew neither the files nor the build hooks of other platforms.
    pub ignores_platform_files: bool,
    /// For the commands in notes.
    pub app: Option<AppName>,
    pub stored: StoredSettings,
    /// The names of those that it has.
    pub variables: BTreeSet<String>,
    /// The commands of the cron jobs that were set for it outside of its source.
    pub jobs: Vec<String>,
    /// Whether it keeps the behaviour of version 1.0, which had no defaults for frameworks and pruned less.
    pub keeps_former_defaults: bool,
    /// Whether it keeps the behaviour of version 1.1: see [`pontoon_model::ReleaseSettings::follows_declarations`].
    pub ignores_declarations: bool,
    /// Those of its variables that [`History::is_for_builder`], with their values.
    pub builder_variables: BTreeMap<String, String>,
    /// The data folders for which its live release has a volume.
    pub kept_folders: BTreeSet<String>,
    /// That of its `web`, if somebody has scaled that.
    pub memory: Option<MemoryBytes>,
    /// What the largest host and its project's quota allow.
    pub most_memory: Option<MemoryBytes>,
    /// In Unix milliseconds. Without it, no end of life is named.
    pub now: Option<u64>,
}

impl History {
    /// Whether a variable is meant for Nixpacks or Railpack.
    pub fn is_for_builder(name: &str) -> bool {
        name.starts_with("NIXPACKS_") || name.starts_with("RAILPACK_")
    }
}
