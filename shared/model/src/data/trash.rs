//! What was deleted, and can still be brought back (docs/decisions/0054).

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::accounts::{Email, Role};
use crate::{AppName, DeletionId, ProjectName, Timestamp, wire};

#[wire(kind = 92, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    pub id: DeletionId,
    pub at: Timestamp,
    pub what: Deleted,
    /// Whose it was. `None` for data that belonged to no project.
    pub project: Option<ProjectName>,
    pub user: Option<Email>,
    /// The roles in a project that was removed.
    pub members: BTreeMap<Email, Role>,
    /// The same for the groups of the identity provider.
    pub groups: BTreeMap<String, Role>,
    /// Whose it was, also if that project had been removed before. `None` if that is not known.
    #[since(7)]
    pub owner: Option<crate::ProjectId>,
    /// The apps at both ends of its links.
    #[since(7)]
    pub linked: BTreeMap<AppName, crate::AppId>,
    /// How many API tokens have lost a scope with it. They do not get it back.
    #[since(7)]
    pub tokens: usize,
    /// The folders of the volumes that its apps had, by owner and volume.
    #[since(7)]
    pub folders: BTreeMap<AppName, BTreeMap<String, String>>,
}

impl Deletion {
    pub const KEPT: Duration = Duration::from_secs(48 * 3600);

    pub fn kept_until(&self) -> Timestamp {
        self.at.plus(Self::KEPT)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Deleted {
    /// Also a service.
    App(AppName),
    Project(ProjectName),
    Volume(DeletedVolume),
    /// Files of an app that were set aside, and perhaps its snapshots.
    Files(AppName),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedVolume {
    pub app: AppName,
    pub volume: String,
}

impl Deleted {
    /// Of the app or project.
    pub fn name(&self) -> &str {
        match self {
            Self::App(app) | Self::Volume(DeletedVolume { app, .. }) | Self::Files(app) => app.as_str(),
            Self::Project(project) => project.as_str(),
        }
    }
}

impl fmt::Display for Deleted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::App(app) => app.fmt(f),
            Self::Project(project) => write!(f, "the project {project}"),
            Self::Volume(DeletedVolume { app, volume }) => write!(f, "the volume {volume} of {app}"),
            Self::Files(app) => write!(f, "the pruned files of {app}"),
        }
    }
}
