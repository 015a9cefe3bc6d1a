//! Commands for the cluster as a whole.

use pontoon_model::wire;
use serde::{Deserialize, Serialize};

use crate::planner::op::Op;

/// A batch of the planner's decisions. Ops that no longer fit the state are dropped and planned again.
#[wire(kind = 120, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyPlan {
    pub ops: Vec<Op>,
}

/// Raises the feature level to one that every member can read: see [`crate::level`].
#[wire(kind = 117, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseFeatureLevel {
    /// One above the current level.
    pub to: u32,
}

/// Stands in for a command of a later Pontoon version; exists only in test builds.
#[cfg(feature = "next-level")]
#[wire(kind = 290, level = 9)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextLevelProbe {
    pub app: pontoon_model::AppName,
    pub note: String,
}

/// The next command of the entry, not counting [`crate::accounts::commands::ActAs`], is refused unless what it edits still has this revision.
#[wire(kind = 272, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IfUnchanged {
    pub revision: pontoon_model::Digest,
}
