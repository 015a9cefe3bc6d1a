//! Volumes: folders of apps that outlive their servos.

use std::collections::BTreeMap;

use pontoon_model::{
    AppName, Architecture, Downgrade, EndedTask, Failover, HostName, Leftover, Location, MemoryBytes, PostgresVersion,
    RestorableRange, Timestamp, VolumeAction, VolumeSnapshot,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Volume {
    pub app: AppName,
    pub name: String,
    pub host: HostName,
    pub created_at: Timestamp,
    /// Where its files are on the host, below the agent's data folder.
    pub folder: String,
    /// Whether the live release uses it.
    pub in_use: bool,
    /// The paths that the cluster has made it for, if no source names it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adopted: Vec<String>,
    /// Its disk space, if its host has reported that lately.
    pub used: Option<MemoryBytes>,
    /// What it is expected to stay below.
    pub size: Option<MemoryBytes>,
    pub last_snapshot: Option<Timestamp>,
}

impl Volume {
    /// As in `3G of 10G`.
    pub fn usage(&self) -> String {
        match (self.used, self.size) {
            (Some(used), Some(size)) => format!("{used} of {size}"),
            (Some(used), None) => used.to_string(),
            (None, Some(size)) => format!("not measured (limit {size})"),
            (None, None) => "unknown".to_owned(),
        }
    }
}

/// The volumes of an app and their copies. Lists have the oldest item first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AppData {
    pub app: AppName,
    /// The apps that a restore restarts: all services of a compose file share their volumes.
    #[serde(default)]
    pub apps: Vec<AppName>,
    pub volumes: Vec<Volume>,
    pub snapshots: Vec<VolumeSnapshot>,
    /// Files that are no longer used.
    pub leftovers: Vec<Leftover>,
    pub task: Option<RunningTask>,
    /// The last ten tasks.
    pub ended: Vec<EndedTask>,
    /// The times that a PostgreSQL service can be restored to, for each of its base backups.
    #[serde(default)]
    pub restorable: Vec<RestorableRange>,
    /// Why a snapshot cannot be restored now, by its number: it is in a former backup target, or on a lost host. Its
    /// `loss` is set, too.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub out_of_reach: BTreeMap<u32, String>,
    /// Whether the volumes are older than one of their copies, as after a return to a disk image.
    #[serde(default)]
    pub went_back: bool,
    /// The app was stopped to get or lose an adopted volume, and its next servo is not up yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restarting: bool,
    /// Why its WAL cannot be archived.
    #[serde(default)]
    pub archive_error: Option<String>,
    /// Set with `replicas = 2`.
    #[serde(default)]
    pub replica: Option<Replica>,
    /// Set if the volumes have PostgreSQL's files, some of whose indexes only work on the architecture that wrote them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub architecture: Option<Architecture>,
    /// The major version of PostgreSQL that the service runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub postgres: Option<PostgresVersion>,
    /// The one that a restore would run, by the number of the snapshot or of the replaced files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub postgres_of_backups: BTreeMap<u32, PostgresVersion>,
    /// By the id of a task that has ended.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub downgrades: BTreeMap<u64, Downgrade>,
}

/// The copy of an app's volumes in another site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Replica {
    pub failover: Failover,
    /// None while there is no host for it.
    pub host: Option<HostName>,
    /// It has every write from before this time. None until its first copy is whole.
    pub synced_at: Option<Timestamp>,
    /// From the start of one update to that of the next.
    pub interval_secs: u64,
    /// Why it is not being updated.
    pub error: Option<String>,
    /// Whether the host of the volumes is up, so that a failover loses nothing.
    pub source_up: bool,
    #[serde(default)]
    pub stream: StreamState,
    /// Why the stream is `off`, or why the app goes on `alone`.
    #[serde(default)]
    pub stream_error: Option<String>,
    /// Whether it has every answered write, also if the host of the volumes cannot be asked.
    #[serde(default)]
    pub loses_nothing: bool,
    /// The cluster has chosen it. It takes over by itself only with every answered write.
    #[serde(default)]
    pub is_default: bool,
}

/// Whether a replica gets each change at once.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StreamState {
    /// It only gets an update from time to time.
    #[default]
    Off,
    /// It is catching up after an update.
    Starting,
    /// The app's answers wait until the replica has the changes before them.
    InSync,
    /// They do not, until the replica has caught up again.
    Alone,
}

/// A restic repository with snapshots of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Repository {
    pub location: Location,
    pub password: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningTask {
    pub id: u64,
    pub action: VolumeAction,
    pub started_at: Timestamp,
    /// Whether the app is stopped for it.
    pub halted: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Prune {
    /// Also deletes all snapshots.
    pub snapshots: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Adopt {
    /// The last part of the path of a leftover. Its versions take the place of those in the volumes, which are set aside.
    pub prefer: Option<String>,
}

impl AppData {
    /// What a snapshot is, or why it cannot be restored.
    pub fn describe(&self, snapshot: &VolumeSnapshot) -> String {
        match self.out_of_reach.get(&snapshot.number) {
            Some(why) => format!("cannot be restored: {why}"),
            None => snapshot.describe(),
        }
    }

    /// What it would mean to restore the backup `number` of `source` here.
    pub fn downgrade(&self, source: &Self, number: u32) -> Option<Downgrade> {
        Downgrade::between(&self.app, self.postgres?, *source.postgres_of_backups.get(&number)?)
    }

    /// The newest of `ranges`, preferably of a base backup that has passed its test.
    pub fn best<'a>(&self, ranges: impl Iterator<Item = &'a RestorableRange>) -> Option<&'a RestorableRange> {
        let is_verified =
            |number| self.snapshots.iter().any(|snapshot| snapshot.number == number && snapshot.is_intact());
        ranges.max_by_key(|range| (is_verified(range.snapshot), range.snapshot))
    }
}
