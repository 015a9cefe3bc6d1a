//! Access settings of an app: redirects between its host names, a login, and what it may take of the cluster.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, MemoryBytes, wire};

#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Access {
    /// Which of `example.org` and `www.example.org` redirects to the other, where the app has both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub www: Option<Www>,
    /// A user name and password that visitors must enter (HTTP basic authentication).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login: Option<Login>,
    /// What the app may take of the cluster. Only admins change it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limits: Option<AppLimits>,
    /// Visitors must sign in, and be members of the app's project.
    #[since(5)]
    pub members: bool,
    /// If there are any, only clients at these addresses get in, also at TCP ports.
    #[since(6)]
    pub allow_from: Vec<crate::AddressRange>,
    /// If there are any, only these paths and those below them are served. Its compose file sets them.
    #[since(8)]
    pub paths: Vec<String>,
}

/// What the labels of a compose file say about who gets in. The fields are those of [`Access`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Admission {
    pub login: Option<Login>,
    pub allow_from: Vec<crate::AddressRange>,
    pub paths: Vec<String>,
}

/// Limits of all servos of an app together, without those that a deployment replaces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AppLimits {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub servos: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory: Option<MemoryBytes>,
}

/// Which of the two names of a site redirects to the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Www {
    /// `example.org` redirects to `www.example.org`.
    Add,
    /// `www.example.org` redirects to `example.org`.
    Remove,
}

/// A user name with the hash of the password.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// Must not contain a colon.
    pub user: String,
    /// In the format of `pontoon_kit::password`, or in one of `pontoon_kit::password::Htpasswd`.
    pub hash: String,
    /// The hashes of further users, by name.
    #[since(8)]
    pub others: BTreeMap<String, String>,
}

impl Login {
    pub fn new(user: impl Into<String>, hash: impl Into<String>) -> Self {
        Self { user: user.into(), hash: hash.into(), others: BTreeMap::new() }
    }

    /// Each name with its hash.
    pub fn users(&self) -> impl Iterator<Item = (&String, &String)> {
        std::iter::once((&self.user, &self.hash)).chain(&self.others)
    }
}

/// The access settings of an app that has any.
#[wire(kind = 66, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessRow {
    pub app: AppName,
    #[legacy_json]
    pub access: Access,
    /// Raft index of the last change.
    pub version: u64,
}
