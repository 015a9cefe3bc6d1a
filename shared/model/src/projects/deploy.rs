//! A deploy of a project: it builds all services that have changed, and then starts them in the order of their dependencies.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    AppName, BuildId, Deployed, DeploymentId, Failover, Link, ProcessName, ReleaseNumber, Scale, Secret,
    SnapshotSchedule, Timestamp,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectDeploy {
    /// Raft index of its start.
    pub id: u64,
    pub started_at: Timestamp,
    /// By service.
    pub steps: BTreeMap<String, Step>,
    /// Each service gets these.
    pub links: BTreeMap<String, Link>,
    pub copies: CopySettings,
}

impl ProjectDeploy {
    pub fn is_over(&self) -> bool {
        self.steps.values().all(|step| step.state.is_over())
    }
}

/// How the volumes of a project are copied.
#[crate::wire]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopySettings {
    pub replica: Option<Failover>,
    pub snapshots: Option<SnapshotSchedule>,
    #[since(8)]
    pub declines_replica: bool,
}

/// What a deploy does for one service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub app: AppName,
    pub state: StepState,
    /// `None` if there is nothing to change, and once the step is over.
    pub change: Option<ServiceChange>,
    pub build: Option<BuildId>,
    pub deployment: Option<DeploymentId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceChange {
    /// The services that it waits for.
    pub needs: BTreeMap<String, Condition>,
    pub env: BTreeMap<String, Secret>,
    pub process: ProcessName,
    pub scale: Scale,
    pub deployed: Deployed,
}

/// `condition` under `depends_on`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    Started,
    /// Healthy, or completed if it is a job.
    Ready,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepState {
    Building,
    /// It waits for the other builds, and for the services that it needs.
    Built(ReleaseNumber),
    /// Its deployment runs, or it is a managed service that is being created.
    Starting,
    Done,
    Unchanged,
    Failed(String),
    /// It stays as it was, because another step has failed or the deploy was cancelled.
    Skipped,
}

impl StepState {
    pub fn is_over(&self) -> bool {
        !matches!(self, Self::Building | Self::Built(_) | Self::Starting)
    }

    pub fn has_succeeded(&self) -> bool {
        matches!(self, Self::Done | Self::Unchanged)
    }
}
