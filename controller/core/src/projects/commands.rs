//! Commands for projects and templates.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{
    AddressChoices, Admission, AppName, ComposeSettings, CopySettings, Domain, Forwarding, Grant, ProjectName, Secret,
    ServiceChange, TemplateOrigin, wire,
};
use serde::{Deserialize, Serialize};

use crate::builds::commands::BuildSource;

/// Creates what is missing of a project, and queues the builds of the services that change. The deploy's id is the index of the entry.
#[wire(kind = 240, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployProject {
    pub project: ProjectName,
    /// Refused unless `groups::would_be_group` still says the same.
    pub is_group: bool,
    pub services: BTreeMap<String, ServicePlan>,
    /// Added to those of the project.
    pub variables: BTreeMap<String, Secret>,
    pub local_variables: BTreeSet<String>,
    pub copies: CopySettings,
    pub template: Option<TemplateOrigin>,
    /// As in `AddDomain`, for the domains of its services.
    #[since(7)]
    pub near: BTreeSet<pontoon_model::ProjectId>,
    /// Replaces that of the project.
    #[since(8)]
    pub compose: ComposeSettings,
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePlan {
    pub app: AppName,
    pub aliases: BTreeSet<String>,
    pub domains: Vec<Domain>,
    pub action: ServiceAction,
    /// The services under its `depends_on` that have `restart: true`.
    #[since(8)]
    pub restarts_with: BTreeSet<String>,
    /// For those of `domains` that do not have the default.
    #[since(8)]
    pub forwarding: Vec<(Domain, Forwarding)>,
    /// In force before the service gets its domains or starts.
    #[since(8)]
    pub admission: Admission,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceAction {
    Keep,
    Deploy(Box<(BuildSource, ServiceChange)>),
    /// The app is one of Pontoon's own services, and the deploy waits until it is live.
    Managed,
    /// Like `Deploy`, but with the image of the live release.
    Reconfigure(Box<(BuildSource, ServiceChange)>),
}

/// Starts no more services, and cancels the builds and deployments that run.
#[wire(kind = 241, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CancelProjectDeploy {
    pub project: ProjectName,
}

/// Creates a project if it is missing, and changes its variables and grants.
#[wire(kind = 242, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeProject {
    pub project: ProjectName,
    /// `None` removes one.
    pub variables: BTreeMap<String, Option<Secret>>,
    /// By service: added to its grant.
    pub grant: BTreeMap<String, Grant>,
    /// The services that lose their grants.
    pub revoke: BTreeSet<String>,
    /// The new values, sealed for each app that shares them.
    #[since(5)]
    pub copies: BTreeMap<AppName, BTreeMap<String, Secret>>,
    /// Locks or unlocks it. Then it must exist.
    #[since(7)]
    pub lock: Option<bool>,
    /// For its next deploy.
    #[since(8)]
    pub addresses: AddressChoices,
}

impl ChangeProject {
    pub fn lock(project: ProjectName, is_locked: bool) -> Self {
        let (variables, grant, revoke, copies, addresses) = Default::default();
        Self { project, variables, grant, revoke, copies, lock: Some(is_locked), addresses }
    }
}

/// Destroys the apps of a project, and revokes its grants.
#[wire(kind = 243, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestroyProject {
    pub project: ProjectName,
    /// Sets its volumes aside, so that the next project of this name starts empty.
    pub volumes: bool,
}

#[wire(kind = 244, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTemplateSource {
    pub name: String,
    /// `None` removes it.
    pub url: Option<String>,
}

#[wire(kind = 245, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateProject {
    pub project: ProjectName,
    pub copy: Option<ProjectCopy>,
}

/// The set-up of another project: its quota and members, and its apps without releases, links or domains.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectCopy {
    pub of: ProjectName,
    pub variables: BTreeMap<String, Secret>,
    /// By the original: the new name, and the variables sealed for that.
    pub apps: BTreeMap<AppName, (AppName, BTreeMap<String, Secret>)>,
}

#[wire(kind = 246, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetQuota {
    pub project: ProjectName,
    pub quota: pontoon_model::Quota,
}

/// Creates an app in a project, or moves one there.
#[wire(kind = 247, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddToProject {
    pub project: ProjectName,
    pub app: AppName,
    pub create: bool,
    /// The project's shared variables, sealed for the app. They take effect with its next release.
    pub env: BTreeMap<String, Secret>,
    /// It may take the shared variables of its former project along, and links between it and other projects may stay.
    #[since(6)]
    pub keep: bool,
}

/// Closes the network of a project, if it is open, and replaces what it may reach.
#[wire(kind = 276, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetProjectNetwork {
    pub project: ProjectName,
    pub allowed: BTreeSet<pontoon_model::Destination>,
}

#[wire(kind = 277, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteDiskUse {
    pub project: ProjectName,
    pub used: pontoon_model::MemoryBytes,
}
