//! Commands for the cluster as a whole.

use std::collections::BTreeMap;

use pontoon_model::{AppName, BackupTarget, Loss, StoredBackup, TargetFindings, Timestamp, Trouble, wire};
use serde::{Deserialize, Serialize};

use crate::plan::Op;

/// A batch of the planner's decisions. Ops that no longer fit the state are dropped and planned again.
#[wire(kind = 120, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyPlan {
    pub ops: Vec<Op>,
}

#[wire(kind = 115, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeSettings {
    /// Default host names are `APP.BASE_DOMAIN`.
    pub base_domain: String,
}

/// Sets the Raft timing of all controllers whose configuration does not fix it.
#[wire(kind = 160, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTiming {
    /// Interval of the leader's heartbeats, in milliseconds.
    pub heartbeat_ms: u32,
}

/// Raises the feature level to one that every member can read: see [`crate::level`].
#[wire(kind = 117, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseFeatureLevel {
    /// One above the current level.
    pub to: u32,
}

/// Sets where the cluster stores its own backups.
#[wire(kind = 210, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetBackups {
    /// `None`: it makes none.
    #[legacy_json]
    pub target: Option<BackupTarget>,
}

/// Asks for a backup at once.
#[wire(kind = 211, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskBackup {}

/// Records how a backup went.
#[wire(kind = 212, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteBackup {
    pub stored: Option<StoredBackup>,
    pub trouble: Option<Trouble>,
}

/// Records that the latest state cannot be stored in the backup target, or that it can be again.
#[wire(kind = 238, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteLatestBackup {
    pub error: Option<String>,
}

/// Records that all other clusters that wrote to the backup target are gone, so that what this one has inherited may be deleted.
#[wire(kind = 254, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOverBackups {}

/// Asks for a check of the backup target at once.
#[wire(kind = 255, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskTargetCheck {}

/// Records a check of the backup target. Refused unless that still has this URL.
#[wire(kind = 256, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteTargetCheck {
    pub url: String,
    /// When it began, if it was to include the stored files.
    pub files_at: Option<Timestamp>,
    pub findings: TargetFindings,
    /// What has changed for snapshots, by their numbers. `None` for one that is whole again.
    pub losses: BTreeMap<AppName, BTreeMap<u32, Option<Loss>>>,
}

/// Stands in for a command of a later Pontoon version; exists only in test builds.
#[cfg(feature = "next-level")]
#[wire(kind = 290, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextLevelProbe {
    pub app: pontoon_model::AppName,
    pub note: String,
}

/// The next command of the entry, not counting [`super::ActAs`], is refused unless what it edits still has this revision.
#[wire(kind = 272, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IfUnchanged {
    pub revision: pontoon_model::Digest,
}
