//! The warm replica of an app's volumes (docs/decisions/0040).

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, HostName, Timestamp, VolumesRow};

/// Who decides that an app continues on its replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Failover {
    #[default]
    Manual,
    Auto,
}

impl fmt::Display for Failover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Auto { "auto" } else { "manual" })
    }
}

impl FromStr for Failover {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = [Self::Manual, Self::Auto].into_iter().find(|known| known.to_string() == text);
        known.ok_or_else(|| format!("failover is \"manual\" or \"auto\", not {text:?}"))
    }
}

/// An unpacked copy of all volumes of an app, in another site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub host: HostName,
    /// Of its folders.
    pub generation: u64,
    /// The folders that it is a copy of, by volume.
    pub of: BTreeMap<String, String>,
    /// It has every write from before this time. `None` until its first copy is whole.
    pub synced_at: Option<Timestamp>,
    /// How long the last update took, unless that was the first copy.
    pub took_secs: u32,
    /// Why the last update failed.
    pub error: Option<String>,
    /// Whether every servo that may use the volumes stops without a lease.
    pub fenced: bool,
}

impl Replica {
    /// The host of the volumes may run their app for this long after it has asked the leader or the replica.
    pub const LEASE: Duration = Duration::from_secs(20);
    /// From the start of one update to that of the next, if they are quick.
    pub const INTERVAL: Duration = Duration::from_secs(60);

    /// Updates take at most half of the time.
    pub fn interval(&self) -> Duration {
        Self::INTERVAL.max(2 * Duration::from_secs(self.took_secs.into()))
    }

    /// Its own folders, by volume.
    pub fn folders(&self, app: &AppName) -> BTreeMap<String, String> {
        self.of.keys().map(|name| (name.clone(), VolumesRow::folder_of(app, name, self.generation))).collect()
    }
}

/// How an app gets to its replica.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Takeover {
    /// The host of the volumes is up, and sends the last changes. Nothing is lost.
    #[default]
    Planned,
    /// A person has made sure that nothing writes there any more. What the replica lacks is lost.
    Forced,
    /// The same, by the cluster, once the lease of that host has run out.
    Automatic,
}
