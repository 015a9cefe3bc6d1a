//! The replica of an app's volumes (docs/decisions/0040), and the stream of changes to it (docs/decisions/0079).

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, HostName, Timestamp, VolumesRow, wire};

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
#[wire]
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
    /// Whether its source goes on alone only if the controllers say so. With an automatic failover that the app has
    /// asked for, every servo that may use the volumes also stops without a lease.
    pub fenced: bool,
    #[since(8)]
    pub streaming: Streaming,
}

/// Whether a replica gets each change at once. A stream has the `id` of the update that it continues.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Streaming {
    /// No update has asked for a stream yet.
    #[default]
    Off,
    /// The host of the volumes cannot capture their changes, so the replica only gets updates.
    Unavailable { why: String },
    /// The replica gets what has changed since the update. Answers do not wait for it yet.
    Starting { id: u64 },
    /// The host is told to hold answers, and has not confirmed that yet.
    Joining { id: u64 },
    /// The replica has every answered write.
    InSync { id: u64 },
    /// Answers do not wait, so the replica lacks some writes.
    Alone {
        why: String,
        /// Then the next update is due at once.
        was_in_sync: bool,
    },
}

impl Streaming {
    pub fn id(&self) -> Option<u64> {
        match self {
            Self::Starting { id } | Self::Joining { id } | Self::InSync { id } => Some(*id),
            Self::Off | Self::Unavailable { .. } | Self::Alone { .. } => None,
        }
    }

    pub fn is_in_sync(&self) -> bool {
        matches!(self, Self::InSync { .. })
    }
}

/// What a host does about the volumes of one app or group. Without orders, it releases no answer that it holds: the
/// app may have failed over.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorOrders {
    /// Those whose changes are captured, by volume. Empty if the app is to have no replica.
    pub folders: BTreeMap<String, String>,
    pub stream: Option<StreamOrders>,
}

impl MirrorOrders {
    pub fn hold(&self) -> Option<Hold> {
        self.stream.as_ref()?.hold
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamOrders {
    pub id: u64,
    /// The host of the replica, with the address of its agent and its folders.
    pub host: HostName,
    pub agent: Option<SocketAddr>,
    pub folders: BTreeMap<String, String>,
    pub hold: Option<Hold>,
}

/// Answers wait until the replica has the changes before them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hold {
    pub stream: u64,
    /// Whether only other orders end the wait, since the replica may take over by itself.
    pub is_strict: bool,
}

impl Replica {
    /// The host of the volumes may run their app for this long after it has asked the leader or the replica.
    pub const LEASE: Duration = Duration::from_secs(20);
    /// From the start of one update to that of the next, if they are quick.
    pub const INTERVAL: Duration = Duration::from_secs(60);

    /// Whether it has every answered write, whatever has happened on a host that cannot be asked.
    pub fn is_lossless(&self) -> bool {
        self.streaming.is_in_sync() && self.fenced && self.synced_at.is_some()
    }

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
