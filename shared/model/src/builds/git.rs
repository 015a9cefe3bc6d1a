//! How an app is deployed from git, and what has become of the commits that the leader has seen (decision 0044).

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, BuildId, Commit, Digest, Login, ProcessName, ReleaseNumber, Secret, Timestamp, wire};

#[wire(kind = 83, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GitRow {
    pub app: AppName,
    /// A new number for each change of the settings. What the leader found with earlier ones is refused.
    pub generation: u64,
    pub source: GitSource,
    /// When the source or the remote was last set.
    pub since: Timestamp,
    pub remote: Option<GitRemote>,
    pub previews: Option<PreviewRules>,
    /// Raft index of the last request to check the repository now.
    pub asked: u64,
    /// Failed attempts that began before this request are repeated.
    pub retry: u64,
    /// The last webhook deliveries, oldest first.
    pub deliveries: Vec<(Timestamp, Digest)>,
    /// The commit that may run, by pull request.
    pub approved: BTreeMap<u32, String>,
    pub checks: BTreeMap<Part, Check>,
    /// The branch's newest commit.
    pub head: Option<Attempt>,
    pub pulls: BTreeMap<u32, PullRequest>,
    /// `app` is the name of a project, whose compose file is deployed.
    #[since(6)]
    pub is_compose: bool,
    /// Who has connected that project. An app has [`crate::Authors`] for it.
    #[since(6)]
    pub author: Option<crate::accounts::Email>,
}

/// What is deployed of a repository.
#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct GitSource {
    /// Without it, `git push` deploys `main` or `master`, and a connection takes the repository's default branch.
    pub branch: Option<String>,
    /// The app's folder, from the top of the repository.
    pub dir: Option<String>,
    /// The file that is used as its pontoon.toml, or the compose file of a project, from the top of the repository.
    #[since(6)]
    pub manifest: Option<String>,
    /// Only with a connection: files and folders, from the top of the repository. Commits that change neither them nor the manifest are
    /// not deployed.
    #[since(6)]
    pub watch: Option<Vec<String>>,
    /// Only with a connection: of the tags that match this pattern, the highest version is deployed instead of the branch.
    #[since(6)]
    pub tags: Option<String>,
    /// Only with a connection: a commit is deployed once the forge says that its checks have passed.
    #[since(6)]
    pub wait_for_ci: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GitRemote {
    /// Without a password.
    pub url: String,
    pub token: Option<Secret>,
    pub deploy_key: Option<Secret>,
    /// The SSH server's key, as a line of `known_hosts`.
    pub host_key: Option<String>,
    pub forge: Option<Forge>,
    pub webhook_secret: Secret,
    /// Where the forge sends its webhooks, if it can.
    pub webhook_url: Option<String>,
    pub poll_secs: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forge {
    pub kind: ForgeKind,
    /// The repository's URL in its API.
    pub api: String,
}

/// Which API a git server has. Forgejo has that of Gitea.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ForgeKind {
    GitHub,
    GitLab,
    Gitea,
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewRules {
    pub limit: u32,
    pub sleep_after_secs: u32,
    /// Not for outsiders.
    pub env: BTreeMap<String, Secret>,
    /// Number of servos by process type, besides one of `web`.
    pub processes: BTreeMap<ProcessName, u32>,
    pub login: Option<Login>,
    /// The attached service of which each preview gets a copy. Not for outsiders.
    pub fork: Option<AppName>,
    /// As [`crate::Access::members`].
    #[serde(default)]
    pub members: bool,
    /// The copy of `fork` has none of its data, so outsiders get one, too.
    #[since(6)]
    pub is_fork_empty: bool,
}

impl PreviewRules {
    /// The service of which a preview gets a copy.
    pub fn database(&self, trusted: bool) -> Option<&AppName> {
        self.fork.as_ref().filter(|_| trusted || self.is_fork_empty)
    }
}

/// The leader follows these separately, so that previews never delay the app.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Part {
    Branch,
    PullRequests,
}

/// The leader's last look at the repository.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// [`GitRow::asked`] when it began.
    pub asked: u64,
    pub error: Option<String>,
}

/// A commit, and what became of it.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    pub commit: Commit,
    pub at: Timestamp,
    /// [`GitRow::asked`] when it began.
    pub asked: u64,
    /// It changes with the files that count: git's id of the app's folder, or a digest of the watched paths.
    pub tree: Option<String>,
    pub build: Option<BuildId>,
    pub outcome: Outcome,
    /// What `pontoon deploy` would have printed about its source.
    pub notes: Vec<String>,
    /// Whether the forge knows the outcome.
    pub reported: bool,
    /// The deploy of a compose file, which has no single build.
    #[since(6)]
    pub operation: Option<crate::OperationId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    NeedsApproval,
    /// There are as many previews as allowed.
    Waiting,
    Deploying,
    Live(ReleaseNumber),
    /// It does not change the app's folder.
    Unchanged,
    Failed(String),
    Closed,
    /// Its message asks for that.
    Skipped,
    /// Its checks have not all passed. One that has failed may be run again.
    AwaitsCi,
    /// All services of its compose file are live.
    ProjectLive,
}

impl Outcome {
    pub fn is_live(&self) -> bool {
        matches!(self, Self::Live(_) | Self::ProjectLive)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullRequest {
    pub attempt: Option<Attempt>,
    /// The forge's id of our comment.
    pub comment: Option<u64>,
}

/// Marks the app that is the preview of a pull request and its database, or the project and its services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreviewOf {
    pub app: AppName,
    pub number: u32,
    /// Whether its code comes from a branch of the repository itself, and not from an outsider.
    pub trusted: bool,
}

/// The names of a pull request's preview and of its database; `None` if they would be too long.
pub fn preview_names(app: &AppName, number: u32) -> Option<[AppName; 2]> {
    let preview = format!("{app}-pr-{number}");
    Some([preview.parse().ok()?, preview_database(&preview).parse().ok()?])
}

/// The name that the database of this preview has, if there is one.
pub fn preview_database(preview: &str) -> String {
    format!("{preview}-db")
}

impl GitRow {
    pub fn new(app: AppName) -> Self {
        let (source, since, remote, previews, deliveries, approved, checks, head, pulls) = Default::default();
        Self {
            app,
            generation: 0,
            source,
            since,
            remote,
            previews,
            asked: 0,
            retry: 0,
            deliveries,
            approved,
            checks,
            head,
            pulls,
            is_compose: false,
            author: None,
        }
    }

    /// A connection always has one.
    pub fn branch(&self) -> &str {
        self.source.branch.as_deref().unwrap_or_default()
    }

    /// Whether there is nothing more to do for the commit `id` after `attempt`.
    pub fn has_tried(&self, attempt: &Attempt, id: &str) -> bool {
        attempt.commit.id == id
            && match attempt.outcome {
                Outcome::NeedsApproval | Outcome::Waiting | Outcome::Closed | Outcome::AwaitsCi => false,
                Outcome::Failed(_) | Outcome::Skipped => attempt.asked >= self.retry,
                Outcome::Deploying | Outcome::Live(_) | Outcome::ProjectLive | Outcome::Unchanged => true,
            }
    }

    pub fn secrets(&self) -> impl Iterator<Item = &Secret> {
        let of_remote = self.remote.iter().flat_map(GitRemote::secrets);
        of_remote.chain(self.previews.iter().flat_map(|rules| rules.env.values()))
    }

    pub fn secrets_mut(&mut self) -> impl Iterator<Item = &mut Secret> {
        let of_remote = self.remote.iter_mut().flat_map(|remote| {
            remote.token.iter_mut().chain(&mut remote.deploy_key).chain([&mut remote.webhook_secret])
        });
        of_remote.chain(self.previews.iter_mut().flat_map(|rules| rules.env.values_mut()))
    }
}

impl GitRemote {
    pub fn secrets(&self) -> impl Iterator<Item = &Secret> {
        self.token.iter().chain(&self.deploy_key).chain([&self.webhook_secret])
    }
}

impl GitSource {
    /// In bytes, of a branch and of a folder.
    const LONGEST: usize = 255;

    const MOST_WATCHED: usize = 50;

    /// Checks it, and writes paths as git does. An empty value becomes none.
    pub fn checked(self) -> Result<Self, String> {
        if let Some(branch) = self.branch.as_ref().filter(|branch| !Self::is_branch(branch)) {
            return Err(format!("{branch:?} is not the name of a branch; write one such as main"));
        }
        let tags = self.tags.filter(|pattern| !pattern.is_empty());
        if let Some(pattern) = tags.as_ref().filter(|pattern| !Self::is_branch(&pattern.replace('*', "x"))) {
            return Err(format!("{pattern:?} is not a pattern for tags; write one such as 'v*'"));
        }
        let mut watch = Vec::new();
        for given in self.watch.unwrap_or_default() {
            if given.contains(['*', '?', '[']) || given.starts_with([':', '!']) || watch.len() == Self::MOST_WATCHED {
                return Err(format!(
                    "at most {} files and folders can be watched, and no patterns; leave out {given:?}",
                    Self::MOST_WATCHED
                ));
            }
            // The top folder has everything.
            watch.push(Self::path(Some(given))?);
        }
        let watch = Option::<Vec<_>>::from_iter(watch).filter(|paths| !paths.is_empty());
        let (dir, manifest) = (Self::path(self.dir)?, Self::path(self.manifest)?);
        Ok(Self {
            branch: self.branch,
            dir,
            manifest,
            watch,
            tags,
            wait_for_ci: self.wait_for_ci.filter(|waits| *waits),
        })
    }

    fn path(given: Option<String>) -> Result<Option<String>, String> {
        let given = given.unwrap_or_default();
        let parts: Vec<_> = given.split(['/', '\\']).filter(|part| !["", "."].contains(part)).collect();
        if parts.contains(&"..") || given.len() > Self::LONGEST || given.contains(char::is_control) {
            return Err(format!("{given:?} is not a path within the repository; write one such as apps/web"));
        }
        Ok((!parts.is_empty()).then(|| parts.join("/")))
    }

    /// Takes what it leaves out from `other`.
    pub fn or(self, other: Self) -> Self {
        Self {
            branch: self.branch.or(other.branch),
            dir: self.dir.or(other.dir),
            manifest: self.manifest.or(other.manifest),
            watch: self.watch.or(other.watch),
            tags: self.tags.or(other.tags),
            wait_for_ci: self.wait_for_ci.or(other.wait_for_ci),
        }
    }

    /// The paths whose changes count; none if every commit does.
    pub fn watched(&self) -> Vec<String> {
        let mut paths = self.watch.clone().unwrap_or_else(|| self.dir.iter().cloned().collect());
        paths.extend(self.manifest.clone().filter(|_| !paths.is_empty()));
        paths
    }

    /// By the rules of `git check-ref-format`.
    pub fn is_branch(name: &str) -> bool {
        let is_part = |part: &str| !part.is_empty() && !part.starts_with('.') && !part.ends_with(".lock");
        name.len() <= Self::LONGEST
            && name.split('/').all(is_part)
            && !name.contains(|c: char| c.is_control() || " ~^:?*[\\".contains(c))
            && !(name.contains("..") || name.contains("@{") || name.starts_with('-') || name.ends_with('.'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_are_read_as_people_type_them_and_branches_are_never_options_or_patterns() {
        let dir = |text: &str| {
            GitSource { dir: Some(text.into()), ..GitSource::default() }.checked().map(|source| source.dir)
        };
        for typed in ["apps/web", "./apps/web/", "/apps//web", ".\\apps\\web"] {
            assert_eq!(dir(typed), Ok(Some("apps/web".into())), "{typed}");
        }
        assert_eq!(dir("."), Ok(None));
        assert!(dir("apps/../..").is_err() && dir("a\nb").is_err());
        assert!(["main", "release/1.2", "größe#7"].into_iter().all(GitSource::is_branch));
        for bad in ["", "-x", "a b", "a:b", "a*", "a..b", "a/", "a@{1}"] {
            assert!(!GitSource::is_branch(bad), "{bad}");
        }
    }
}
