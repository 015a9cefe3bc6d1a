//! Jobs: commands of an app that run on a schedule.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{AppName, Exit, Servo, ServoId, Timestamp, wire};

/// `[cron.NAME]` of the manifest, or a job of `pontoon cron set`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// As in crontab(5), for example `0 3 * * *`.
    pub schedule: String,
    /// A line for a shell, like that of a process type.
    pub command: String,
    /// For example `Europe/Berlin`. Without one, the schedule is in UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_secs: Option<u32>,
}

impl Job {
    /// A running job keeps its memory reserved.
    pub const LONGEST_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

    /// How long a run may take.
    pub fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout_secs.unwrap_or(60 * 60).into())
    }
}

/// The runs of an app's jobs.
#[wire(kind = 67, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobsRow {
    pub app: AppName,
    /// The newest runs of each job, oldest first. JSON, so that a run can have more fields later.
    #[legacy_json]
    pub runs: BTreeMap<String, Vec<JobRun>>,
}

impl JobsRow {
    /// Runs that are kept of each job.
    pub const KEPT: usize = 5;
    /// Instead of the name of a job: commands that people ran.
    pub const ONE_OFFS: &str = "";
    /// How many of those are kept.
    pub const KEPT_ONE_OFFS: usize = 20;
}

/// One run of a job. Each planned time has one run at most, whoever leads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRun {
    /// When the schedule wanted it.
    pub planned: Timestamp,
    pub started: Timestamp,
    /// The one-off servo that runs it; `None` if it was skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub servo: Option<ServoId>,
    /// When and how it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<(Timestamp, Exit)>,
    /// Only of commands that people ran: the last state of their servo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row: Option<Box<Servo>>,
}
