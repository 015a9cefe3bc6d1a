//! The steps that operations are made of. None holds a secret.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::drill::Drill;
use crate::Deleted;
use crate::ReleaseNumber;
use crate::SiteName;
use crate::{AppName, HostName, Layout, Link, ProjectName, RecoveryTarget, VolumeAction};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Builds and starts a new service. Unless the start of the operation has set it up, it becomes `like` another.
    Create {
        service: AppName,
        like: Option<AppName>,
    },
    /// Deploys the current built-in source.
    Update {
        service: AppName,
        how: ServiceUpdate,
    },
    /// Waits until the service has all its copies.
    Replicate {
        service: AppName,
    },
    /// Takes a snapshot of the app or its group, unless it is a service that archives its WAL.
    BackUp {
        service: AppName,
    },
    /// Without `backup`, the service gets the newest state of `from`.
    Restore {
        service: AppName,
        from: AppName,
        backup: Option<Backup>,
        host: Option<HostName>,
    },
    /// Waits until the service runs.
    Start {
        service: AppName,
    },
    /// As in the REST API's `ChangeLinks`.
    Link {
        app: AppName,
        links: BTreeMap<String, Link>,
        replace: bool,
        stage: bool,
    },
    /// Makes a server accept a new password beside the old one. A standby gets that of its primary.
    AddPassword {
        service: AppName,
    },
    /// Has the primary of a replicated service apply its passwords, since it serves even if that has failed at its start.
    UpdateRoles {
        service: AppName,
    },
    /// Deploys the attached apps with the new password.
    GivePassword {
        service: AppName,
    },
    /// Waits until no servo of an attached app has the old password.
    AwaitOldServos {
        service: AppName,
    },
    RevokePassword {
        service: AppName,
    },
    Import {
        service: AppName,
        source: ImportSource,
        replace: bool,
    },
    Volumes {
        app: AppName,
        action: VolumeAction,
    },
    /// Copies members, variables and apps. The start of the operation does all of it.
    CopyProject {
        of: ProjectName,
    },
    DeployProject {
        project: ProjectName,
    },
    /// The leader runs the probes of a drill, so it must not be in the isolated site.
    LeadOutside {
        site: SiteName,
    },
    /// Isolates a site under probes, and waits until it is back.
    Drill(Drill),
    /// Waits while the cluster restores all volumes and services that a rescue has found without their data.
    RescueData,
    /// Waits until all apps run.
    RescueApps,
    /// Waits until the apps run that the start of the operation has taken out of the trash.
    Undelete {
        what: Deleted,
        apps: Vec<AppName>,
    },
    /// As in the REST API's `Rollback`.
    RollBack {
        app: AppName,
        to: ReleaseNumber,
        keep_env: bool,
    },
    /// Builds the live release again from the newest image of its tag, without deploying that.
    PullImage {
        app: AppName,
    },
    /// Deploys what [`Self::PullImage`] has built. If that never becomes healthy, the snapshot may be restored.
    DeployImage {
        app: AppName,
    },
    /// From feature level 7 on.
    Run {
        service: AppName,
        script: Script,
    },
    /// Orders the members of a Valkey service, once an update has prepared it. From feature level 7 on.
    AddMembers {
        service: AppName,
        layout: Layout,
    },
    /// Restarts a compose service if an earlier step has restarted one that it restarts with. From feature level 8 on.
    RestartDependent {
        app: AppName,
    },
}

/// What the leader runs in the primary of a PostgreSQL service. Each can be repeated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Script {
    Analyze,
    /// Has the server load this extension at its next start.
    Preload(String),
    CreateExtension(String),
}

/// As in the REST API's `UpdateService`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceUpdate {
    pub refresh: bool,
    pub extensions: Vec<String>,
    pub replace: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub snapshot: u32,
    pub until: Option<RecoveryTarget>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImportSource {
    /// The client sends a dump.
    Dump,
    /// The client sends one line: the URL of a running database. So the cluster never stores its password.
    Url,
    /// The cluster copies another service.
    Service(AppName),
}

impl Step {
    /// The app that it changes or waits for.
    pub fn app(&self) -> Option<&AppName> {
        match self {
            Self::Create { service, .. }
            | Self::Update { service, .. }
            | Self::Replicate { service }
            | Self::BackUp { service }
            | Self::Restore { service, .. }
            | Self::Start { service }
            | Self::AddPassword { service }
            | Self::UpdateRoles { service }
            | Self::GivePassword { service }
            | Self::AwaitOldServos { service }
            | Self::RevokePassword { service }
            | Self::Run { service, .. }
            | Self::AddMembers { service, .. }
            | Self::Import { service, .. } => Some(service),
            Self::Link { app, .. }
            | Self::Volumes { app, .. }
            | Self::RollBack { app, .. }
            | Self::PullImage { app }
            | Self::RestartDependent { app }
            | Self::DeployImage { app } => Some(app),
            Self::CopyProject { .. }
            | Self::DeployProject { .. }
            | Self::LeadOutside { .. }
            | Self::Drill(_)
            | Self::Undelete { .. }
            | Self::RescueData
            | Self::RescueApps => None,
        }
    }

    /// [`Self::app`], and those that it reads from.
    pub fn apps(&self) -> Vec<&AppName> {
        let others = match self {
            Self::Create { like: Some(other), .. }
            | Self::Restore { from: other, .. }
            | Self::Import { source: ImportSource::Service(other), .. } => vec![other],
            Self::Undelete { apps, .. } => apps.iter().collect(),
            Self::Link { links, .. } => links.values().map(|link| &link.app).collect(),
            _ => Vec::new(),
        };
        self.app().into_iter().chain(others).collect()
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create { service, .. } => write!(f, "building and starting {service}"),
            Self::Update { service, .. } => write!(f, "building and restarting {service}"),
            Self::Replicate { service } | Self::AddMembers { service, .. } => {
                write!(f, "adding the replicas of {service}")
            }
            Self::BackUp { service } => write!(f, "making sure that {service} is backed up"),
            Self::Restore { service, from, .. } => write!(f, "copying the data of {from} into {service}"),
            Self::Start { service } => write!(f, "starting {service}"),
            Self::Link { app, links, .. } => {
                let targets = Vec::from_iter(links.values().map(|link| link.app.as_str()));
                write!(f, "attaching {} to {app}", targets.join(", "))
            }
            Self::AddPassword { service } => write!(f, "adding the new password to {service}"),
            Self::UpdateRoles { service } => write!(f, "updating the roles of {service}"),
            Self::GivePassword { service } => write!(f, "giving the new password to the apps of {service}"),
            Self::AwaitOldServos { .. } => f.write_str("waiting for servos that have the old password"),
            Self::RevokePassword { service } => write!(f, "removing the old password from {service}"),
            Self::Import { service, source: ImportSource::Service(from), .. } => {
                write!(f, "loading a dump of {from} into {service}")
            }
            Self::Import { service, .. } => write!(f, "loading the dump into {service}"),
            Self::Volumes { app, action } => write!(f, "{app}: {action}"),
            Self::CopyProject { of } => write!(f, "copying the members, variables and apps of {of}"),
            Self::DeployProject { project } => write!(f, "building and starting the services of {project}"),
            Self::Undelete { what, .. } => write!(f, "bringing back {what}"),
            Self::RollBack { app, to, .. } => write!(f, "rolling {app} back to {to}"),
            Self::PullImage { app } => write!(f, "pulling the newest image of {app}"),
            Self::DeployImage { app } => write!(f, "deploying {app} with the new image"),
            Self::RestartDependent { app } => write!(f, "restarting {app}, as its depends_on asks"),
            Self::Run { service, script: Script::Analyze } => write!(f, "collecting the statistics of {service}"),
            Self::Run { service, script: Script::Preload(name) } => write!(f, "setting {service} to preload {name}"),
            Self::Run { service, script: Script::CreateExtension(name) } => write!(f, "creating {name} in {service}"),
            Self::RescueData => f.write_str("restoring volumes and databases"),
            Self::RescueApps => f.write_str("starting the apps"),
            Self::LeadOutside { site } => write!(f, "moving the leadership out of {site}"),
            Self::Drill(drill) => write!(f, "isolating {} for {} s", drill.site, Drill::DURATION.as_secs()),
        }
    }
}
