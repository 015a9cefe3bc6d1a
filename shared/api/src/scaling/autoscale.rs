//! Apps whose number of servos follows their load.

use std::collections::BTreeMap;
use std::fmt;

use pontoon_model::{AutoscaleRules, ProcessName, Reported, ScaleDecision};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Autoscale {
    /// By process type.
    pub rules: BTreeMap<ProcessName, AutoscaleRules>,
    /// The numbers that the app has reported.
    pub metrics: BTreeMap<String, Reported>,
    /// By process type: its load, and why it is or is not being scaled.
    #[serde(default)]
    pub status: BTreeMap<ProcessName, ScalingStatus>,
    /// What was changed and why, oldest first.
    pub decisions: Vec<ScaleDecision>,
    /// Of `web`; absent without a week of history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forecast: Option<Forecast>,
}

/// The leader's latest evaluation of a process type's rules. It makes one every ten seconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScalingStatus {
    /// The number of servos that it was scaled to.
    pub servos: u32,
    pub load: Load,
    /// Why that number stays; null if it is being changed.
    pub hold: Option<HoldReason>,
    /// The same for people.
    pub why: String,
}

/// Why the number of servos is not changed. Later versions may add reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum HoldReason {
    /// The leader has not evaluated the rules yet, or does not report its evaluation.
    NotEvaluated,
    /// No live release has this process type.
    NotDeployed,
    DeploymentInProgress,
    /// Scaled to zero until the next request.
    Asleep,
    /// Nothing that the rules have a target for is measured.
    NoLoad,
    /// A metric that the rules have a target for is unknown, which blocks scale-down.
    MetricMissing,
    OnTarget,
    AtMaximum,
    /// Also a scheduled minimum, or the forecast.
    AtMinimum,
    /// More servos are needed, but not all of the current ones are ready.
    ServosNotReady,
    /// More servos are needed, but the current ones have not served for a minute yet.
    ScaleUpDelay,
    /// Fewer servos would do, but not yet for five minutes.
    ScaleDownDelay,
    /// The last change was refused, for example by the app's quota.
    Refused,
    /// How a client reads a reason of a later version. Never sent.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// The load of a process type. What is not measured is null.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Load {
    /// Requests in flight, of all servos together, on average over a minute.
    pub in_flight: Option<f64>,
    /// Percent of the servos' limits.
    pub cpu: Option<f64>,
    pub memory: Option<f64>,
    /// The 95th percentile of the response times in the last minute.
    pub p95_ms: Option<f64>,
    /// The app's own metrics, unless they are stale.
    pub metrics: BTreeMap<String, u64>,
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let measured = [
            self.in_flight.map(|requests| format!("{requests:.1} requests in flight")),
            self.cpu.map(|percent| format!("CPU {percent:.0} %")),
            self.memory.map(|percent| format!("memory {percent:.0} %")),
            self.p95_ms.map(|ms| format!("p95 {ms:.0} ms")),
        ];
        let own = self.metrics.iter().map(|(name, value)| format!("{name} {value}"));
        let parts: Vec<String> = measured.into_iter().flatten().chain(own).collect();
        f.write_str(&if parts.is_empty() { "not measured".to_owned() } else { parts.join(", ") })
    }
}

impl ScalingStatus {
    /// What happens to the number of servos, and why.
    pub fn summary(&self) -> String {
        match self.hold {
            Some(_) => format!("stays at {}: {}", self.servos, self.why),
            None => format!("scaling to {}: {}", self.servos, self.why),
        }
    }
}

/// What `web` will probably need, from the same hours of the last four weeks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Forecast {
    /// Whether it is a floor under the rules now.
    pub acts: bool,
    /// How far off it was in the last three days, as a part of what was needed.
    pub error: Option<f64>,
    /// How far off it would have been to expect the same as a week before.
    pub error_of_last_week: Option<f64>,
    /// The last day and the next two, by hour.
    pub hours: Vec<ForecastHour>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ForecastHour {
    /// When it begins, in Unix milliseconds.
    pub at: u64,
    /// Servos that were needed; null for the future.
    pub needed: Option<f64>,
    pub expected: Option<f64>,
}
