//! Commands for deploys from git.

use std::collections::BTreeMap;

use pontoon_model::git::{Attempt, Check, GitRemote, GitSource, Part, PreviewRules, PullRequest};
use pontoon_model::{AppName, Digest, Secret, wire};
use serde::{Deserialize, Serialize};

/// What a user or a forge asks for.
#[wire(kind = 252, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeGit {
    pub app: AppName,
    pub change: GitChange,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GitChange {
    /// Only without a connection.
    Source(GitSource),
    Connect(GitSource, Box<GitRemote>),
    Disconnect,
    /// Existing previews are destroyed, and come back by the new rules.
    Previews(Option<Box<PreviewRules>>),
    /// Check now, and retry what has failed.
    Sync,
    /// A webhook with a body of this digest has arrived.
    Delivery(Digest),
    Approve {
        number: u32,
        commit: String,
    },
}

/// What the leader has found or decided.
#[wire(kind = 253, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteGit {
    pub app: AppName,
    /// Of the settings that it has used.
    pub generation: u64,
    pub note: Box<GitNote>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GitNote {
    Checked(Part, Check),
    Head(Attempt),
    /// A closed pull request loses its preview.
    Pull(u32, PullRequest),
    Forget(u32),
    /// Creates the apps that a preview lacks. `env` is sealed for the preview.
    OpenPreview {
        number: u32,
        trusted: bool,
        env: BTreeMap<String, Secret>,
    },
}
