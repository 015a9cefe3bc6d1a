//! What people may do.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ProjectName;

/// A role in a project. Each includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Sees its apps, logs and metrics, but no variables or data.
    Viewer,
    /// Deploys and changes its apps.
    Developer,
    /// Creates and destroys its apps and databases, and chooses its members.
    Admin,
}

impl Role {
    pub const ALL: [Self; 3] = [Self::Viewer, Self::Developer, Self::Admin];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Developer => "developer",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl FromStr for Role {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|role| role.as_str() == text);
        found.ok_or_else(|| format!("{text:?} is not a role: use viewer, developer or admin"))
    }
}

/// The roles of a person, or of a group at the identity provider.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Roles {
    /// Of the whole cluster.
    pub admin: bool,
    pub projects: BTreeMap<ProjectName, Role>,
}

impl Roles {
    pub fn is_empty(&self) -> bool {
        !self.admin && self.projects.is_empty()
    }

    pub fn of(&self, project: &ProjectName) -> Option<Role> {
        if self.admin { Some(Role::Admin) } else { self.projects.get(project).copied() }
    }

    /// The higher role of the two, everywhere.
    pub fn union(mut self, other: &Self) -> Self {
        self.admin |= other.admin;
        for (project, role) in &other.projects {
            let own = self.projects.entry(project.clone()).or_insert(*role);
            *own = Role::max(*own, *role);
        }
        self
    }

    pub fn includes(&self, other: &Self) -> bool {
        self.admin || !other.admin && other.projects.iter().all(|(project, role)| self.of(project) >= Some(*role))
    }
}

impl fmt::Display for Roles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let projects = self.projects.iter().map(|(project, role)| format!("{role} of {project}"));
        let all: Vec<_> = self.admin.then(|| "cluster admin".to_owned()).into_iter().chain(projects).collect();
        if all.is_empty() { f.write_str("no role") } else { f.write_str(&all.join(", ")) }
    }
}
