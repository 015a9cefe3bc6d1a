//! What a step has produced, and why an operation has failed.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepResult {
    /// It has taken the snapshot with this number.
    Snapshot(u32),
    /// It has replaced volumes. The previous ones have this [number](crate::SavedAs::number).
    Replaced(u32),
    /// It has replaced a PostgreSQL database, which committed nothing after this time.
    ReplacedAt(Timestamp),
    /// It has replaced a MariaDB database, whose dump is in [`Self::DUMP`].
    ReplacedIntoDump,
    /// The tag still points to the image that runs.
    SameImage,
}

impl StepResult {
    /// Inside the servo of the service.
    pub const DUMP: &str = "/data/replaced-by-import.sql";
}

/// Why an operation has failed. Later versions may add causes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    Build,
    /// A deployment has failed, or an app does not start.
    Start,
    /// A snapshot, restore, move or import has failed.
    Data,
    Timeout,
    /// Something that it needs was removed.
    Gone,
    /// The cluster has refused a step.
    Refused,
    /// Somebody has made a newer change, which it would undo.
    Overtaken,
    /// Nobody was there to read a warning.
    Warning,
    /// Also every failure from before feature level 7.
    #[default]
    #[serde(other)]
    Other,
}
