//! How the number of an app's servos follows its load.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, ProcessName, Timestamp, wire};

/// The rules of one process type. Each target is what one servo may have; the one that needs most servos decides.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AutoscaleRules {
    #[serde(default = "one")]
    pub min: u32,
    pub max: u32,
    /// Requests in flight.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests: Option<u32>,
    /// CPU in percent of the servo's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<u32>,
    /// Memory in percent of the servo's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<u32>,
    /// 95 % of the answers begin within this many milliseconds. More servos start only while the load grows, too: if a database is
    /// slow, they would not help.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response_ms: Option<u32>,
    /// Numbers that the app reports, such as the length of a queue, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, u64>,
    /// Commands that print a metric, by its name. One servo runs them each minute.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub commands: BTreeMap<String, String>,
    /// At least so many servos at some times: `mon-fri 07:00-19:00`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub at_least: BTreeMap<String, u32>,
    /// Of `at_least`; UTC by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timezone: Option<String>,
    #[serde(default)]
    pub forecast: ForecastMode,
    /// After so many seconds without a request, `web` has no servos until the next one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sleep_after_s: Option<u32>,
}

fn one() -> u32 {
    1
}

/// What becomes of the forecast.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ForecastMode {
    /// It is only shown beside what came.
    #[default]
    Watch,
    /// It is a floor under the rules, as long as it is good.
    On,
}

impl AutoscaleRules {
    pub const MOST: u32 = 1_000;
    pub const MOST_METRICS: usize = 20;
    pub const LEAST_SLEEP_AFTER: u32 = 60;
    pub const LONGEST_COMMAND: usize = 8 * 1024;

    /// The error is the end of a sentence.
    pub fn check(&self) -> Result<(), String> {
        if self.min > self.max {
            return Err(format!("has a minimum of {} above its maximum of {}", self.min, self.max));
        }
        if self.max == 0 || self.max > Self::MOST {
            return Err(format!("has a maximum of {}; it can be 1 to {}", self.max, Self::MOST));
        }
        if self.metrics.len() > Self::MOST_METRICS {
            return Err(format!("has more than {} metrics", Self::MOST_METRICS));
        }
        let targets = [self.requests, self.cpu, self.memory, self.response_ms];
        if targets.contains(&Some(0)) || self.metrics.values().any(|target| *target == 0) {
            return Err("has a target of 0, which no number of servos can reach".to_owned());
        }
        if let Some(name) = self.commands.keys().find(|name| !self.metrics.contains_key(*name)) {
            return Err(format!("has a command for {name}, but no target for it in its metrics"));
        }
        let is_unfit = |command: &String| {
            command.trim().is_empty() || command.len() > Self::LONGEST_COMMAND || command.contains('\0')
        };
        if let Some((name, _)) = self.commands.iter().find(|(_, command)| is_unfit(command)) {
            return Err(format!(
                "has a command for {name} that is not 1 to {} bytes without NUL",
                Self::LONGEST_COMMAND
            ));
        }
        if self.sleep_after_s.is_some_and(|seconds| seconds < Self::LEAST_SLEEP_AFTER) {
            return Err(format!("has a sleep_after_s below {}", Self::LEAST_SLEEP_AFTER));
        }
        let has_targets = targets.iter().any(Option::is_some) || !self.metrics.is_empty();
        if !has_targets && self.at_least.is_empty() && self.sleep_after_s.is_none() {
            return Err(
                "has no target: set requests, cpu, memory, response_ms, a metric, a time in at_least, or sleep_after_s"
                    .to_owned(),
            );
        }
        Ok(())
    }
}

/// A number that an app has reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reported {
    pub value: u64,
    pub at: Timestamp,
}

impl Reported {
    /// Older numbers say nothing about the load any more.
    pub const VALID: Duration = Duration::from_secs(300);
}

/// A change of the number of servos, or the reason why there was none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScaleDecision {
    pub at: Timestamp,
    pub process: ProcessName,
    pub from: u32,
    pub to: u32,
    /// Why, as a sentence.
    pub text: String,
}

/// What an app has for scaling by itself. JSON, so that it can have more fields later.
#[wire(kind = 71, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoscaleRow {
    pub app: AppName,
    #[legacy_json]
    pub rules: BTreeMap<ProcessName, AutoscaleRules>,
    #[legacy_json]
    pub metrics: BTreeMap<String, Reported>,
    /// Oldest first.
    #[legacy_json]
    pub decisions: VecDeque<ScaleDecision>,
}

impl AutoscaleRow {
    pub fn new(app: AppName) -> Self {
        Self { app, rules: BTreeMap::new(), metrics: BTreeMap::new(), decisions: VecDeque::new() }
    }

    pub const MOST_DECISIONS: usize = 100;
}
