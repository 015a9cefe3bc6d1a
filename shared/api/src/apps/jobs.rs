//! Jobs: commands that run on a schedule.

use pontoon_model::ServoId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::servos::Exit;
use crate::states::RunState;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Job {
    pub name: String,
    /// As in crontab(5).
    pub schedule: String,
    /// The time zone of the schedule; UTC if absent.
    pub timezone: Option<String>,
    pub command: String,
    /// When it runs next, in Unix milliseconds.
    pub next: Option<u64>,
    /// The newest first.
    pub runs: Vec<Run>,
    /// Whether it was set with `PutJob`, and not by the source.
    #[serde(default)]
    pub editable: bool,
    #[serde(default)]
    pub timeout_seconds: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutJob {
    /// As in crontab(5).
    pub schedule: String,
    pub command: String,
    /// The time zone of the schedule; UTC if absent.
    pub timezone: Option<String>,
    /// An hour by default, and at most a day.
    pub timeout_seconds: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Run {
    pub state: RunState,
    /// When the schedule wanted it, in Unix milliseconds.
    pub planned: u64,
    pub started: u64,
    pub ended: Option<u64>,
    /// The one-off servo that ran it.
    pub servo: Option<ServoId>,
    pub exit: Option<Exit>,
}
