//! `[container]`: options of `docker run`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{HostAccess, MemoryBytes};

#[crate::wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerSettings {
    pub hostname: Option<String>,
    /// Whether `pontoon-init` is PID 1. Without it, that is so unless the image has an init system.
    pub init: Option<bool>,
    /// The port that an image listens on. Without it, the image says.
    pub port: Option<u16>,
    /// Pontoon does not set `PORT`.
    pub leaves_port: bool,
    /// The memory of its size is only reserved.
    pub has_no_memory_limit: bool,
    pub read_only: bool,
    pub shm_size: Option<MemoryBytes>,
    /// The mount options by path.
    pub tmpfs: BTreeMap<String, String>,
    /// The soft and the hard limit by name; -1 for none.
    pub ulimits: BTreeMap<String, (i64, i64)>,
    /// As in `name:address`.
    pub extra_hosts: Vec<String>,
    /// By the path inside the servo.
    pub mounts: BTreeMap<String, ImageMount>,
    /// By the path inside the servo: mounts of volumes that are read-only, or at a second path.
    pub volume_mounts: BTreeMap<String, VolumeUse>,
    /// The CPU of its size is no limit.
    pub has_no_cpu_limit: bool,
    /// Programs such as `sudo` work.
    pub allows_new_privileges: bool,
    pub keeps_stdin_open: bool,
    pub cap_drop: BTreeSet<String>,
    pub sysctls: BTreeMap<String, String>,
    pub dns: Vec<String>,
    pub group_add: Vec<String>,
    /// Between the stop signal and SIGKILL.
    pub stop_grace_secs: Option<u32>,
    pub completion: Completion,
    /// Each `VOLUME` of the image that has no mount becomes a volume.
    pub uses_image_volumes: bool,
    /// The image's `HEALTHCHECK` is the health command.
    pub uses_image_health_check: bool,
    /// Needs a grant.
    pub host: HostAccess,
    /// Further HTTP ports, for domains of their own. They are published in this order, at the ports of the host that
    /// follow the servo's.
    #[since(8)]
    pub other_ports: BTreeSet<u16>,
}

impl ContainerSettings {
    pub const MOST_OTHER_PORTS: u8 = 8;

    pub fn other_port_count(&self) -> u8 {
        self.other_ports.len().try_into().unwrap_or(u8::MAX)
    }
}

/// When an exit means that a servo has done its job, and is not started again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Completion {
    #[default]
    Never,
    /// With code 0, soon after its start. A server also exits with 0 when its machine shuts down.
    Early,
    /// Also after it has failed, as what it does may not be repeated; but not after a signal, or the restart of its machine.
    Always,
}

impl Completion {
    const EARLY: Duration = Duration::from_secs(10 * 60);

    /// `ran` is `None` if it has exited while the agent was not running.
    pub fn applies(self, code: i32, ran: Option<Duration>) -> bool {
        match self {
            Self::Never => false,
            Self::Early => code == 0 && ran.is_some_and(|ran| ran < Self::EARLY),
            Self::Always => code == 0 || (1..128).contains(&code) && ran.is_some(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VolumeUse {
    pub volume: String,
    #[serde(default)]
    pub read_only: bool,
}

/// Mounts a copy of a file or folder of the image. Unlike the original, it hides what is at its path, also within a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageMount {
    /// Its name in [`ImageMount::FOLDER`].
    pub source: u32,
    #[serde(default)]
    pub read_only: bool,
}

impl ImageMount {
    pub const FOLDER: &str = "/.pontoon-mounts";
}
