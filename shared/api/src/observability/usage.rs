//! What hosts and servos use, as of the last ten seconds.

use pontoon_model::{AppName, CpuMillis, HostName, MemoryBytes, Pressure, ProcessName, ServoId, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Usage {
    /// Empty for a token that is for single apps.
    pub hosts: Vec<HostUsage>,
    pub servos: Vec<ServoUsage>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unkept_files: Vec<UnkeptFiles>,
}

/// Databases and uploads that a servo has written outside its volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnkeptFiles {
    pub servo: ServoId,
    pub app: AppName,
    pub paths: Vec<String>,
    /// Whether its host keeps them after the servo is gone.
    #[serde(default)]
    pub set_aside: bool,
    /// Whether they move into a volume before the servo is replaced.
    #[serde(default)]
    pub is_adopted: bool,
}

impl UnkeptFiles {
    /// For somebody who replaces the servos of `app`.
    pub fn warning(all: &[Self], app: &AppName) -> Option<String> {
        let Self { servo, paths, set_aside, is_adopted, .. } = all.iter().find(|files| files.app == *app)?;
        let fate = match set_aside {
            true if *is_adopted => "the app pauses while that moves into one".to_owned(),
            true => format!(
                "its successor starts without that. It is set aside; `pontoon volume adopt --app {app}` puts it \
                 into a volume"
            ),
            false => {
                "that is deleted when it is replaced. To keep it, put its folder in a volume; `pontoon cp` copies \
                      files out of a servo that still runs"
                    .to_owned()
            }
        };
        Some(format!("servo {servo} of {app} has written {} outside any volume, and {fate}", paths.join(", ")))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostUsage {
    pub host: HostName,
    pub site: SiteName,
    /// In thousandths of a core.
    pub cpu: CpuMillis,
    pub cores: u32,
    /// Without files that the kernel keeps in memory, in bytes.
    pub memory: MemoryBytes,
    pub memory_total: MemoryBytes,
    /// The fullest disk that servos and builds write to.
    pub disk_free: MemoryBytes,
    pub disk_total: MemoryBytes,
    /// Null if the host's kernel does not tell.
    #[serde(default)]
    pub pressure: Option<Pressure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServoUsage {
    pub servo: ServoId,
    pub app: AppName,
    pub process: ProcessName,
    pub host: HostName,
    /// In thousandths of a core.
    pub cpu: CpuMillis,
    pub memory: MemoryBytes,
    /// What it may use at most.
    pub memory_limit: MemoryBytes,
    pub restarts: u32,
    /// Bytes per second over the network; null if its host does not measure them.
    pub received: Option<u64>,
    pub sent: Option<u64>,
}
