//! What a rescue would bring back now, and what not (docs/decisions/0075).

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Action, AppName, Digest, Timestamp, wire};

/// What the latest state in the backup target lists. A rescue finds nothing else there.
#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredState {
    /// For each app with a live release: its bundle, or `None` if the target lacks some of its files.
    pub builds: BTreeMap<AppName, Option<Digest>>,
    pub data: BTreeMap<AppName, StoredData>,
}

/// The copy of an app's volumes that a stored state would restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredData {
    /// The [`crate::VolumeSnapshot::at`] of its snapshot.
    pub taken_at: Timestamp,
    /// Later than that if archived WAL continues it.
    pub until: Timestamp,
}

/// Something that a rescue needs, and whether the backup target has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RescuePart {
    pub kind: RescuePartKind,
    /// The app, database or compose group; null for a part of the cluster.
    pub name: Option<AppName>,
    pub state: Readiness,
    /// A rescue would bring back every write from before this time. Null if it would bring back no data.
    pub data_at: Option<Timestamp>,
    /// Why it is not stored.
    pub why: Option<String>,
    pub next_step: Option<String>,
    /// Its problem offers them.
    #[serde(skip)]
    pub actions: Vec<Action>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RescuePartKind {
    /// Accounts, apps, variables, domains and certificates.
    State,
    Kit,
    /// The bundle of a live release.
    Build,
    Database,
    /// All volumes of an app.
    Volumes,
    /// All volumes of a compose group.
    Group,
    /// The data that an app has written outside its volumes.
    Files,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Readiness {
    /// A rescue would bring it back.
    Stored,
    /// It is new, and its copy follows as usual. This is no problem.
    Pending,
    /// It should be in the target already. The cluster is copying it.
    Copying,
    /// It is not in the target, and somebody has to act.
    Missing,
    /// A setting leaves it out, or nothing uses it.
    Excluded,
}

impl Readiness {
    pub fn is_problem(self) -> bool {
        matches!(self, Self::Copying | Self::Missing)
    }

    pub fn is_under_way(self) -> bool {
        matches!(self, Self::Pending | Self::Copying)
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl RescuePart {
    pub fn title(&self) -> String {
        let name = self.name.as_ref().map_or("", AppName::as_str);
        match self.kind {
            RescuePartKind::State => "the cluster's state".to_owned(),
            RescuePartKind::Kit => "the recovery kit".to_owned(),
            RescuePartKind::Build => format!("the build of {name}"),
            RescuePartKind::Database => format!("the database {name}"),
            RescuePartKind::Volumes => format!("the volumes of {name}"),
            RescuePartKind::Group => format!("the volumes of the compose group {name}"),
            RescuePartKind::Files => format!("the files of {name} outside volumes"),
        }
    }

    /// The reason and the next step, if it has any.
    pub fn explanation(&self) -> String {
        Vec::from_iter(self.why.iter().chain(&self.next_step).map(String::as_str)).join("; ")
    }
}

/// What can only be restored while the backup target stays the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TargetHistory {
    pub app: AppName,
    pub in_trash: bool,
    /// Their numbers.
    pub snapshots: Vec<u32>,
    /// The earliest of the times that are affected.
    pub from: Timestamp,
    /// The latest of them.
    pub until: Timestamp,
    /// Whether the archived WAL between them is affected too.
    pub has_wal: bool,
}

impl TargetHistory {
    /// `time` words a time.
    pub fn describe(&self, time: impl Fn(Timestamp) -> String) -> String {
        let what = match (self.snapshots.len(), self.has_wal) {
            (0, _) => "the archived WAL".to_owned(),
            (1, false) => "1 snapshot".to_owned(),
            (1, true) => "1 backup and the archived WAL".to_owned(),
            (count, false) => format!("{count} snapshots"),
            (count, true) => format!("{count} backups and the archived WAL"),
        };
        let place = if self.in_trash { " (in the trash)" } else { "" };
        let span = if self.from == self.until { String::new() } else { format!(" to {}", time(self.until)) };
        format!("{what} of {}{place}, from {}{span}", self.app, time(self.from))
    }
}
