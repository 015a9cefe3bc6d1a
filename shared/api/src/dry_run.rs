//! Changes of a project, and what a controller says of them after it has tried them on a copy of its state.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{AppName, ProcessName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::apps::SetScale;
use crate::apps::jobs::PutJob;
use crate::builds::settings::ChangeSettings;
use crate::data::replication::SetReplicas;
use crate::data::services::{ChangeLinks, CreateService};
use crate::error::ErrorDetail;
use crate::git_sync::ConnectGit;
use crate::traffic::edge::{AddDomain, AwaitDomain, ChangeAccess, ChangeTraffic, MoveDomain};

/// It has no `Debug`, since its changes have secrets.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DryRun {
    /// In the order in which they would be made.
    pub changes: Vec<Change>,
    /// The apps and databases of other projects that new links may lead to.
    pub shared: BTreeSet<AppName>,
    /// Whether to say what the loss of each site would cost afterwards.
    pub site_loss: bool,
}

impl DryRun {
    /// In bytes, without the archives. Enough for the largest file of a project.
    pub const LARGEST: u64 = 32 * 1024 * 1024;
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    CreateProject,
    ShareSecrets(BTreeMap<String, String>),
    Of {
        app: AppName,
        change: AppChange,
        /// Whether the next change follows at once, and takes over the deployment of this one.
        is_joined: bool,
    },
}

/// Each is one request to the endpoint that takes its body.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AppChange {
    CreateDatabase(Box<CreateService>),
    AddExtensions(Vec<String>),
    CreateApp,
    Scale(SetScale),
    Replicas(SetReplicas),
    Traffic(ChangeTraffic),
    Access(ChangeAccess),
    AddDomain(AddDomain),
    AwaitDomain(AwaitDomain),
    MoveDomain(MoveDomain),
    RemoveDomain(String),
    Links(ChangeLinks),
    Secrets(BTreeMap<String, String>),
    Settings(ChangeSettings),
    /// Of the next archive in the body.
    Deploy {
        bytes: u64,
        /// The variables that the client would set first, from the commands under `[secrets]`.
        variables: BTreeSet<String>,
    },
    Connect(Box<ConnectGit>),
    Sync,
    Disconnect,
    PutJob(ProcessName, PutJob),
    RemoveJob(ProcessName),
    RemoveApp,
}

/// What would happen, provided that all builds succeed and all servos start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Forecast {
    /// Changes that depend on a refused one are not tried.
    pub refusals: Vec<Refusal>,
    /// The positions of the changes that replace running servos, from 0.
    pub restarts: BTreeSet<usize>,
    /// Such as what could not be tried, in sentences.
    pub notes: Vec<String>,
    /// What the project would lose with each site, in sentences. Empty unless all changes would be made.
    pub site_loss: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Refusal {
    /// Its position, from 0.
    pub change: usize,
    pub error: ErrorDetail,
    /// Whether the caller's role or scope is the reason.
    pub lacks_right: bool,
}
