//! The changes that make a project as its file describes it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::{Path, PathBuf};

use pontoon_api::dry_run::AppChange;
use pontoon_model::{AppName, ProjectName};
use serde::Serialize;

#[derive(Serialize)]
pub(crate) struct Plan {
    pub(super) project: ProjectName,
    /// In the order in which they are made.
    pub(super) changes: Vec<Change>,
    /// Any of them keeps the plan from being applied.
    pub(super) problems: Vec<Problem>,
    /// The changes that only somebody with more rights can apply.
    pub(super) forbidden: Vec<Problem>,
    /// What the project has beyond its file, and keeps.
    pub(super) surplus: Vec<String>,
    pub(super) notes: Vec<String>,
    /// What the loss of a site would cost afterwards.
    pub(super) site_loss: Vec<String>,
    #[serde(skip)]
    pub(super) path: PathBuf,
}

#[derive(Serialize)]
pub(super) struct Change {
    /// `None` for the project itself.
    pub(super) app: Option<AppName>,
    /// It never has the value of a secret.
    pub(super) what: String,
    pub(super) restarts: bool,
    pub(super) line: Option<usize>,
    #[serde(skip)]
    pub(super) phase: Phase,
    #[serde(skip)]
    pub(super) action: Action,
}

#[derive(Serialize)]
pub(super) struct Problem {
    pub(super) line: Option<usize>,
    pub(super) message: String,
}

/// Each phase is finished for all apps before the next begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Project,
    Databases,
    /// All apps exist before any links to another.
    Apps,
    /// An app's changes that restart it come last, and without a wait between them: each takes over the deployment of
    /// the one before. Nothing is staged, so the cluster takes all of them back if the last deployment fails.
    Settings,
    Deploys,
    /// What needs a live release.
    Releases,
    /// Those that take requests from another app.
    Domains,
    Removals,
}

pub(super) enum Action {
    CreateProject,
    ShareSecrets(BTreeMap<String, String>),
    /// `variables` come from the commands under `[secrets]`.
    Deploy {
        source: PathBuf,
        manifest: Option<PathBuf>,
        variables: BTreeSet<String>,
    },
    Request(AppChange),
}

impl From<AppChange> for Action {
    fn from(change: AppChange) -> Self {
        Self::Request(change)
    }
}

impl Action {
    /// What it uploads.
    pub(super) fn paths(&self) -> Vec<&Path> {
        match self {
            Self::Deploy { source, manifest, .. } => {
                [source.as_path()].into_iter().chain(manifest.as_deref()).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl Change {
    /// Whether `next` follows without a wait, and takes over its deployment.
    pub(super) fn is_joined_with(&self, next: &Self) -> bool {
        (self.phase, next.phase) == (Phase::Settings, Phase::Settings) && self.app == next.app
    }
}

impl Plan {
    /// Fails with all its problems.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let problems = String::from_iter(self.problems.iter().map(|problem| format!("\n  {problem}")));
        anyhow::ensure!(
            problems.is_empty(),
            "{} cannot be applied; nothing was changed{problems}",
            self.path.display()
        );
        Ok(())
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.line.iter().try_for_each(|line| write!(f, "line {line}: "))?;
        f.write_str(&self.message.replace('\n', "\n  "))
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.app.iter().try_for_each(|app| write!(f, "{app}: "))?;
        write!(f, "{}{}", crate::output::one_line(&self.what), if self.restarts { " (restarts it)" } else { "" })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.changes.len() {
            0 if self.problems.is_empty() => writeln!(f, "{} is as its file describes it.", self.project)?,
            0 => {}
            _ => writeln!(f, "Changes to {}:", self.project)?,
        }
        self.changes.iter().try_for_each(|change| writeln!(f, "  {change}"))?;
        let forbidden = Vec::from_iter(self.forbidden.iter().map(Problem::to_string));
        let sections = [
            ("You cannot apply this file; ask an admin for the rights, or to apply it", &forbidden),
            ("Not in the file, and kept", &self.surplus),
            ("Notes", &self.notes),
            ("If a site is lost afterwards", &self.site_loss),
        ];
        for (title, lines) in sections.into_iter().filter(|(_, lines)| !lines.is_empty()) {
            writeln!(f, "\n{title}:")?;
            lines.iter().try_for_each(|line| writeln!(f, "  {line}"))?;
        }
        Ok(())
    }
}
