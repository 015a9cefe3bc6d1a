//! `[container]`: options of `docker run` that give a servo no access to its host.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::MemoryBytes;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerSettings {
    pub hostname: Option<String>,
    /// Whether `pontoon-init` is PID 1. Without it, that is so unless the image has an init system.
    pub init: Option<bool>,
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
}

/// Mounts a copy of a file or folder of the image. Unlike the original, it hides what is at its path, also within a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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
