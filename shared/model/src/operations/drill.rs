//! What a drill is to test, and what it has measured (docs/decisions/0052).

use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, SiteName, wire};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drill {
    pub site: SiteName,
    /// What `status --sites` said at the start. Empty if only requests in flight should be lost.
    pub predicted: Vec<String>,
    /// Nothing is measured in these.
    pub probes: Vec<Probe>,
    /// What could not be given a probe, in sentences.
    pub unprobed: Vec<String>,
}

impl Drill {
    /// For how long the site is isolated.
    pub const DURATION: Duration = Duration::from_secs(120);
    /// After this time the rules on a machine have no effect, whatever has died.
    pub const LONGEST: Duration = Self::DURATION.saturating_add(Duration::from_secs(10));
}

/// What is tried again and again from outside the site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Probed {
    /// Requests to an app, at each balancer.
    Requests(AppName),
    /// Commits in a replicated PostgreSQL service.
    Commits(AppName),
    /// Changes of the cluster's own state.
    Changes,
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Probe {
    pub of: Probed,
    /// A longer pause is worse than predicted, and ends the drill.
    pub allowed_pause_ms: u64,
    pub sent: u32,
    pub failed: u32,
    /// The longest time without a success.
    pub longest_pause_ms: u64,
    /// Of commits: those that were acknowledged, and missing afterwards. None until that was checked.
    pub lost: Option<u32>,
    /// Set if the requests go to wherever the DNS leads this name, instead of to each balancer.
    #[since(7)]
    pub by_name: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measured {
    pub isolated_secs: u64,
    /// Whether the isolation has ended.
    pub is_returning: bool,
    pub probes: Vec<Probe>,
    /// What did not answer even before the isolation, in sentences.
    pub unprobed: Vec<String>,
}

impl Probe {
    pub fn new(of: Probed, allowed_pause: Duration) -> Self {
        Self {
            of,
            allowed_pause_ms: allowed_pause.as_secs() * 1000,
            sent: 0,
            failed: 0,
            longest_pause_ms: 0,
            lost: None,
            by_name: None,
        }
    }

    /// How it was worse than predicted, if it was.
    pub fn breach(&self) -> Option<String> {
        match self.lost {
            Some(lost @ 1..) => Some(format!("{lost} acknowledged {} were lost", self.of)),
            _ => (self.longest_pause_ms > self.allowed_pause_ms)
                .then(|| format!("{self} paused for more than the expected {} s", self.allowed_pause_ms / 1000)),
        }
    }
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.by_name {
            Some(name) => write!(f, "visits to {name}"),
            None => self.of.fmt(f),
        }
    }
}

impl fmt::Display for Probed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Requests(app) => write!(f, "requests to {app}"),
            Self::Commits(service) => write!(f, "commits in {service}"),
            Self::Changes => f.write_str("changes of the cluster"),
        }
    }
}
