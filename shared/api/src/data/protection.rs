//! The second copies that data gets without asking.

use std::collections::BTreeMap;

use pontoon_model::{AppName, Failover, MemoryBytes, ProjectName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetSecondCopies {
    pub enabled: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SecondCopies {
    /// The cluster's setting.
    pub enabled: bool,
    /// Those with a setting of their own. An app's counts before its project's.
    pub projects: BTreeMap<ProjectName, bool>,
    pub apps: BTreeMap<AppName, bool>,
    /// How the copies take over. Null with hosts in one site, and until the upgrade from 1.1 is finalized.
    pub failover: Option<Failover>,
    /// The sites have just changed, and `failover` follows within seconds.
    #[serde(default)]
    pub is_failover_stale: bool,
    /// What a write waits for: the longest round trip from a site to its nearest neighbour, if that was measured.
    pub round_trip_ms: Option<u32>,
    /// The data that lacks a copy, with what it would get in a cluster with three sites.
    pub missing: Vec<MissingCopy>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingCopy {
    /// An app, a database or a compose project.
    pub app: AppName,
    /// That of a standby. A replica of volumes takes none until it takes over.
    pub memory: MemoryBytes,
    /// Null if its data has not been measured yet.
    pub disk: Option<MemoryBytes>,
    pub restarts: bool,
}

impl SecondCopies {
    /// The feature level from which there are any.
    pub const LEVEL: u32 = 8;

    pub fn is_on_in(&self, project: &ProjectName) -> bool {
        self.projects.get(project).copied().unwrap_or(self.enabled)
    }

    /// For the plan of a new app with this many PostgreSQL databases. `None` if it gets no copies.
    pub fn cost_of_new_app(&self, project: &ProjectName, standbys: u64) -> Option<String> {
        let failover = self.failover.filter(|_| self.is_on_in(project))?;
        let memory = MemoryBytes(standbys * Self::STANDBY_MEMORY.0);
        let has_standbys = failover == Failover::Auto && standbys > 0;
        let memory = if has_standbys { format!("{memory} of memory and ") } else { String::new() };
        Some(format!(
            "its data gets a second copy in another site, which takes {memory}as much disk space again; {}",
            cost_of_a_write(self.round_trip_ms)
        ))
    }

    /// As in the recipe.
    const STANDBY_MEMORY: MemoryBytes = MemoryBytes::mib(256);
}

pub fn cost_of_a_write(round_trip_ms: Option<u32>) -> String {
    match round_trip_ms {
        Some(millis) => format!("each write waits for one round trip, about {} ms", millis.max(1)),
        None => "each write waits for one round trip to that site".to_owned(),
    }
}

impl std::fmt::Display for MissingCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { app, memory, disk, restarts } = self;
        write!(f, "{app}: ")?;
        if memory.0 > 0 {
            write!(f, "{memory} of memory and ")?;
        }
        match disk {
            Some(disk) => write!(f, "{} of disk space", MemoryBytes(disk.0.max(1).next_multiple_of(1 << 20)))?,
            None => f.write_str("as much disk space as its data")?,
        }
        f.write_str(if *restarts { "; it restarts once" } else { "" })
    }
}
