//! The summary of a cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::problems::{Problem, ProblemKind};

/// An overview of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Status {
    /// Version of the answering controller.
    pub version: String,
    /// Name of the answering controller.
    pub controller: String,
    /// Name of the leading controller, if any.
    pub leader: Option<String>,
    /// Whether the leader does not respond to the answering controller. Always false for tokens of one app.
    #[serde(default)]
    pub leader_silent: bool,
    /// Raft index of the state that this shows.
    pub index: u64,
    pub controllers: u32,
    /// Stale without a leader that responds, as is `servos_ready`.
    pub hosts_up: u32,
    pub hosts: u32,
    pub balancers: u32,
    pub apps: u32,
    pub servos_ready: u32,
    /// Those that should run; draining and stopping ones do not count.
    pub servos: u32,
    /// The feature level of the cluster. It rises automatically when all controllers run a version that supports the next one.
    #[serde(default)]
    pub feature_level: u32,
    /// Default host names are `APP.BASE_DOMAIN`.
    pub base_domain: String,
    /// Problems of the cluster, one sentence each; the critical ones first.
    pub problems: Vec<String>,
    /// Since when this controller has seen each of them, in Unix milliseconds.
    #[serde(default)]
    pub problems_since: Vec<u64>,
    /// The same problems in the same order, for programs.
    #[serde(default)]
    pub problem_details: Vec<Problem>,
    /// The apps whose tag has a newer image.
    #[serde(default)]
    pub image_updates: Vec<pontoon_model::AppName>,
    /// For people: what happens to data when a site is lost. Null in a cluster with one site.
    #[serde(default)]
    pub second_copies: Option<String>,
}

impl Status {
    /// Whether the figures of hosts and servos may be outdated, because only a leader notices what fails.
    pub fn is_stale(&self) -> bool {
        self.leader.is_none() || self.leader_silent
    }

    /// The number of controllers, as in `3 (1 down)`.
    pub fn controllers_text(&self) -> String {
        self.with_down(self.controllers, ProblemKind::ControllerDown)
    }

    pub fn balancers_text(&self) -> String {
        self.with_down(self.balancers, ProblemKind::BalancerDisconnected)
    }

    fn with_down(&self, all: u32, kind: ProblemKind) -> String {
        match self.problem_details.iter().filter(|problem| problem.kind == kind).count() {
            0 => all.to_string(),
            down => format!("{all} ({down} down)"),
        }
    }
}
