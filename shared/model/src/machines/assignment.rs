//! Assignments: what each host should run.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{
    AppName, BlobRef, BuildId, DeploymentId, Desired, HealthCheck, HostName, Language, MemoryBytes, ProcessName,
    ReleaseNumber, ServoId, Size,
};

/// Everything that one host should run. The agent removes what is not listed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub host: HostName,
    /// Raft index of the last change. Agents ignore an older assignment than they have.
    pub generation: u64,
    /// Ordered by id.
    pub servos: Vec<ServoSpec>,
    /// Ordered by id.
    pub builds: Vec<BuildSpec>,
}

/// Everything an agent needs to run a servo.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServoSpec {
    pub id: ServoId,
    pub app: AppName,
    pub process: ProcessName,
    pub release: ReleaseNumber,
    pub deployment: DeploymentId,
    pub language: Language,
    /// The files of the release, or its image: a tar.zst.
    pub bundle: BlobRef,
    /// As in [`Process`](crate::Process).
    pub command: String,
    /// The whole environment except PORT, which the agent adds.
    pub env: BTreeMap<String, String>,
    pub size: Size,
    /// Only used if `listens`.
    pub health: HealthCheck,
    /// Whether it listens on PORT. If so, it gets a published port and a health check; other servos are ready once they have
    /// run for [`Self::min_uptime`].
    pub listens: bool,
    /// Runs once and is not restarted.
    pub one_off: bool,
    pub desired: Desired,
    /// Time between SIGTERM and SIGKILL.
    pub grace: Duration,
}

impl ServoSpec {
    /// The environment variable with a host name of the app, which HTTP health checks send. If it is not set, a TCP connect is
    /// enough: controllers of the first Pontoon release never set it, later ones not if `[health] type` is `tcp`.
    pub const DOMAIN: &str = "PONTOON_DOMAIN";

    /// The environment variable with `[limits] tasks` of pontoon.toml.
    pub const MAX_TASKS: &str = "PONTOON_MAX_TASKS";

    /// The environment variable with `[limits] disk` of pontoon.toml, in bytes.
    pub const MAX_DISK: &str = "PONTOON_MAX_DISK";

    /// The variable with the signal that asks it to end, if that is not SIGTERM. It is for the agent and not passed on.
    pub const STOP_SIGNAL: &str = "PONTOON_STOP_SIGNAL";

    /// The variable with the files that it gets in memory, as JSON: paths and contents. It is for the agent and not passed on.
    pub const FILES: &str = "PONTOON_FILES";

    /// The variable with the id of the servo in whose place this one starts. It is for the agent and not passed on.
    pub const REPLACES: &str = "PONTOON_REPLACES";

    /// The variable with its volumes, as JSON: paths, and their folders on the host. It is for the agent and not passed on.
    pub const VOLUMES: &str = "PONTOON_VOLUMES";

    /// The variable with the folders of volumes that must exist, separated by commas. It is for the agent and not passed on.
    pub const EXISTING_VOLUMES: &str = "PONTOON_EXISTING_VOLUMES";

    /// The variable with its internal names, separated by commas. It is for the agent and not passed on.
    pub const NAMES: &str = "PONTOON_NAMES";

    /// The variable with `[health] command`. It is for the agent and not passed on.
    pub const HEALTH_COMMAND: &str = "PONTOON_HEALTH_COMMAND";

    /// The variable with [`Self::min_uptime`], in milliseconds. It is for the agent and not passed on.
    pub const MIN_UPTIME: &str = "PONTOON_MIN_UPTIME";

    /// How long a servo without a health check must run before it is ready.
    pub fn min_uptime(&self) -> Option<Duration> {
        self.env.get(Self::MIN_UPTIME)?.parse().ok().map(Duration::from_millis)
    }

    pub fn add_volumes(env: &mut BTreeMap<String, String>, folders: &BTreeMap<String, String>) {
        if !folders.is_empty() {
            env.insert(Self::VOLUMES.to_owned(), serde_json::to_string(folders).unwrap_or_default());
        }
    }

    /// The folders of its volumes, by the path inside.
    pub fn volumes(&self) -> BTreeMap<String, String> {
        self.env.get(Self::VOLUMES).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// The servo that must have ended before this one starts, as there is no memory for both.
    pub fn replaces(&self) -> Option<ServoId> {
        self.env.get(Self::REPLACES)?.parse().ok()
    }

    /// The files that it gets in memory, by path.
    pub fn files(&self) -> BTreeMap<String, String> {
        self.env.get(Self::FILES).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    /// Moves variables out of an environment into files; `files` has the variable for each path.
    pub fn move_to_files(env: &mut BTreeMap<String, String>, files: &BTreeMap<String, String>) {
        let contents: BTreeMap<&String, String> =
            files.iter().filter_map(|(path, name)| Some((path, env.get(name)?.clone()))).collect();
        if !contents.is_empty() {
            let text = serde_json::to_string(&contents).unwrap_or_default();
            env.retain(|name, _| !files.values().any(|moved| moved == name));
            env.insert(Self::FILES.to_owned(), text);
        }
    }

    /// How many processes and threads it may have, if the app says that.
    pub fn max_tasks(&self) -> Option<u32> {
        self.env.get(Self::MAX_TASKS)?.parse().ok()
    }

    /// How much it may write into its container, if the app says that.
    pub fn max_disk(&self) -> Option<MemoryBytes> {
        self.env.get(Self::MAX_DISK)?.parse().ok().map(MemoryBytes)
    }

    /// The host name for the HTTP health check; `None` if the check is a TCP connect.
    pub fn check_host(&self) -> Option<&str> {
        let speaks_http = self.process == ProcessName::web();
        self.env.get(Self::DOMAIN).map(String::as_str).filter(|_| speaks_http)
    }
}

/// Everything an agent needs to run a build.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildSpec {
    pub id: BuildId,
    pub app: AppName,
    /// The source: a tar.gz.
    pub source: BlobRef,
    pub language: Language,
    /// The environment of the app.
    pub env: BTreeMap<String, String>,
    pub size: Size,
    /// The build fails if it takes longer.
    pub timeout: Duration,
}

impl BuildSpec {
    /// The environment variable with logins for registries, in the form of Docker's `config.json`. GitLab knows it by this name, too.
    pub const REGISTRY_LOGINS: &str = "DOCKER_AUTH_CONFIG";

    /// The build variable that stands for `[build] variables = false`: the build does not get the app's variables.
    pub const NO_VARIABLES: &str = "PONTOON_NO_VARIABLES";
}
