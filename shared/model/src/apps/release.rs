//! Releases: a bundle with its configuration, immutable.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    AppName, Architecture, BlobRef, BuildId, ProcessName, ReleaseNumber, ReleaseSettings, Runtime, Secret, Timestamp,
    wire,
};

/// A numbered version of an app: a bundle with the configuration it runs with.
#[wire(kind = 2, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub app: AppName,
    /// v1, v2 …
    pub number: ReleaseNumber,
    pub created_at: Timestamp,
    /// The built files or the saved image, a tar.zst.
    pub bundle: BlobRef,
    pub language: Language,
    /// The commands to start, by process type.
    pub processes: BTreeMap<ProcessName, Process>,
    /// The environment of its servos, without the variables that Pontoon adds.
    pub env: BTreeMap<String, Secret>,
    pub health: HealthCheck,
    pub reason: ReleaseReason,
    /// The other settings of the manifest.
    #[since(4)]
    #[legacy_json]
    pub settings: ReleaseSettings,
}

impl Release {
    /// The process type that links lead to by default: `web`, or else the first one.
    pub fn main_process(&self) -> Option<&ProcessName> {
        Self::main_of(&self.processes)
    }

    /// As [`Self::main_process`], before there is a release.
    pub fn main_of(processes: &BTreeMap<ProcessName, Process>) -> Option<&ProcessName> {
        let running = processes.keys().filter(|process| **process != ProcessName::release());
        running.min_by_key(|process| **process != ProcessName::web())
    }

    pub fn is_compose_service(&self) -> bool {
        self.settings.build_env.get(Runtime::DOCKERFILE).is_some_and(|path| path == Runtime::COMPOSE_DOCKERFILE)
    }

    /// The sealed [`crate::Overrides`] of a compose service.
    pub fn overrides(&self) -> Option<&Secret> {
        if !self.is_compose_service() {
            // The variable stays in the app if another source is deployed there.
            return None;
        }
        self.settings.overrides.as_ref().or_else(|| self.env.get(crate::Overrides::VARIABLE))
    }

    /// Whether a port or a health command shows when a servo of this process type is ready.
    pub fn has_health_check(&self, process: &ProcessName) -> bool {
        let has_command = self.settings.health_command.is_some() && self.main_process() == Some(process);
        has_command || process.is_tcp() || *process == ProcessName::web()
    }

    /// The bundle for hosts of this architecture; `None` if the release was built for others only. If either architecture is unknown,
    /// the bundle is assumed to fit.
    pub fn bundle_for(&self, architecture: Option<&Architecture>) -> Option<BlobRef> {
        match (&self.settings.architecture, architecture) {
            (Some(own), Some(other)) if own != other => self.settings.other_bundles.get(other).copied(),
            _ => Some(self.bundle),
        }
    }

    /// Its bundles for all architectures, with their parts.
    pub fn blobs(&self) -> impl Iterator<Item = BlobRef> {
        let others = self.settings.other_bundles.values().copied();
        std::iter::once(self.bundle).chain(others).chain(self.settings.parts.values().flatten().copied())
    }

    /// The blobs that a host of this architecture needs.
    pub fn blobs_for(&self, architecture: Option<&Architecture>) -> impl Iterator<Item = BlobRef> {
        let bundle = self.bundle_for(architecture);
        let parts = bundle.and_then(|bundle| self.settings.parts.get(&bundle.digest));
        bundle.into_iter().chain(parts.into_iter().flatten().copied())
    }
}

/// Checks the name of a release. The error is the end of a sentence that begins with the name.
pub fn check_version_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-+".contains(c);
    if name.is_empty() || name.len() > 64 || !name.chars().all(is_allowed) || name.starts_with(['.', '-', '+']) {
        return Err("is not a version; use up to 64 letters, digits and . _ - +, as in 1.1.0-rc1");
    }
    if name.parse::<ReleaseNumber>().is_ok() {
        return Err("looks like a release number of Pontoon; choose a name such as 1.1.0");
    }
    Ok(())
}

/// Why a release exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseReason {
    /// New source was built.
    Deploy {
        /// The build that made the bundle.
        build: BuildId,
    },
    /// The environment changed.
    Env {
        /// Names of the variables that were set or unset.
        keys: Vec<String>,
    },
    /// An older release was deployed again.
    Rollback {
        /// The release that was copied.
        to: ReleaseNumber,
    },
    /// Its volumes got or lost their replica.
    Replica,
}

impl fmt::Display for ReleaseReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deploy { build } => write!(f, "deploy (build {build})"),
            Self::Env { keys } => write!(f, "env: {}", keys.join(", ")),
            Self::Rollback { to } => write!(f, "rollback to {to}"),
            Self::Replica => f.write_str("replica of its volumes"),
        }
    }
}

/// One process type of a release.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// A line for `/bin/sh -c`, so `$PORT` is expanded; the shell execs a simple command. If the app is an image, an empty line is
    /// the image's own command.
    pub command: String,
}

/// When a servo counts as ready.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// The servo is ready when `GET path` answers with a status from 200 to 399. Without a path it is ready when `GET /`
    /// answers with a status below 500, or with something that is not HTTP.
    pub path: Option<String>,
    /// How long a new servo may take to become ready.
    pub timeout: Duration,
}

impl Default for HealthCheck {
    /// A timeout of 60 s: long enough for a JVM on a Raspberry Pi.
    fn default() -> Self {
        Self { path: None, timeout: Duration::from_secs(60) }
    }
}

/// The languages of the first release of Pontoon. Others count as `Procfile`; the [`Runtime`] says more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Language {
    /// Dependencies from `requirements.txt`, installed by pip.
    Python,
    /// Dependencies from `package.json`, installed by npm.
    Node,
    /// Files served as they are.
    Static,
    /// Anything else that has a `Procfile`.
    Procfile,
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Python => "python",
            Self::Node => "node",
            Self::Static => "static",
            Self::Procfile => "procfile",
        })
    }
}
