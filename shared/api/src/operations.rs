//! Operations: changes of several steps, which the cluster finishes or undoes by itself. Times are Unix milliseconds.

use pontoon_model::SiteName;
use pontoon_model::accounts::Email;
use pontoon_model::operations::drill::Probe;
use pontoon_model::{AppName, BuildId, DeploymentId, OperationId, ProjectName, ServoId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::observability::outages::Outage;
use crate::offer::Offer;
use crate::states::{OperationKind, OperationState};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Operation {
    pub id: OperationId,
    pub kind: OperationKind,
    /// For people, such as "forking db into copy".
    pub title: String,
    /// None if it concerns a whole project.
    pub app: Option<AppName>,
    pub project: ProjectName,
    /// The person who started it. Without this and `token_name`, the cluster did.
    pub user: Option<Email>,
    /// The token that started it, unless a person did.
    pub token_name: Option<String>,
    pub state: OperationState,
    pub started_at: u64,
    pub ended_at: Option<u64>,
    pub steps: Vec<OperationStep>,
    /// While it runs: what its step is at.
    pub progress: Option<String>,
    /// Why it has failed.
    pub error: Option<String>,
    /// The same for programs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<pontoon_model::operations::Cause>,
    /// Any of them stops an operation that the cluster has started by itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// For all data that it has replaced, a sentence with the command that brings it back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undo: Vec<String>,
    /// The changes in `undo` that the caller may make now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<Offer>,
    /// What the rehearsal of an upgrade has found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<pontoon_model::operations::Rehearsal>,
    /// The last output of the build or servo that has failed.
    pub last_lines: Vec<String>,
    /// If it has failed or was cancelled: what was undone or is left, and what to do next.
    pub left: Option<String>,
    /// Set while an import takes a dump or a URL from its client.
    pub input: Option<OperationInput>,
    /// Only a drill has this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<DrillReport>,
}

impl Operation {
    /// What a drill that has succeeded shows.
    pub fn verdict(&self) -> Option<String> {
        let DrillReport { site, unprobed, .. } = self.drill.as_ref().filter(|_| self.state == OperationState::Done)?;
        let reservation = if unprobed.is_empty() { "" } else { ", as far as it was probed" };
        Some(format!("The cluster has survived the loss of {site}{reservation}."))
    }
}

/// What a drill has measured so far, beside the prediction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillReport {
    pub site: SiteName,
    /// Empty if only requests in flight should be lost.
    pub predicted: Vec<String>,
    pub isolated_secs: u64,
    pub probes: Vec<Probe>,
    /// What has no probe, in sentences.
    pub unprobed: Vec<String>,
}

/// What a drill of a site would do now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillPreview {
    pub prediction: Outage,
    /// A drill is refused unless this is empty. Each says what to fix.
    pub obstacles: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperationStep {
    /// For people.
    pub title: String,
    pub state: OperationState,
    /// The app that it changes or waits for. The following ids are of this app, unless it is a service whose apps are deployed.
    pub app: Option<AppName>,
    pub build: Option<BuildId>,
    pub deployments: Vec<DeploymentId>,
    pub servo: Option<ServoId>,
    /// The log index at which it began. That is the id of its volume task, or of its project's deploy.
    pub index: Option<u64>,
}

/// Open one terminal session with this command in the servo, and send the input to it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OperationInput {
    pub servo: ServoId,
    pub command: String,
}

impl Operation {
    /// The step that runs, or at which it has stopped.
    pub fn current(&self) -> Option<&OperationStep> {
        self.steps.iter().find(|step| step.state != OperationState::Done)
    }

    pub fn author(&self) -> String {
        match (&self.user, &self.token_name) {
            (Some(user), _) => user.to_string(),
            (None, Some(name)) => format!("token {name}"),
            (None, None) => "the cluster".to_owned(),
        }
    }
}
