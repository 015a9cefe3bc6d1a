//! The package manager of a package.json, and its version.

use super::App;
use crate::error::SourceError;
use crate::inspect::Inspection;
use crate::languages::node::package::Package;
use crate::languages::versions;
use crate::note::Note;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Npm,
    Yarn,
    Pnpm,
    Bun,
}

impl Kind {
    const ALL: [Self; 4] = [Self::Npm, Self::Yarn, Self::Pnpm, Self::Bun];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Npm => "npm",
            Self::Yarn => "yarn",
            Self::Pnpm => "pnpm",
            Self::Bun => "bun",
        }
    }

    fn locks(self) -> &'static [&'static str] {
        match self {
            Self::Npm => &["npm-shrinkwrap.json", "package-lock.json"],
            Self::Yarn => &["yarn.lock"],
            Self::Pnpm => &["pnpm-lock.yaml"],
            Self::Bun => &["bun.lock", "bun.lockb"],
        }
    }

    /// The major version that reads a lock file as it is.
    fn version_for(self, lock: &str) -> &'static str {
        // Yarn has written it since version 2.
        let line =
            lock.lines().find_map(|line| line.strip_prefix("lockfileVersion:").or(line.strip_prefix("  version:")));
        match (self, line.and_then(major)) {
            (Self::Pnpm, Some(5)) => "7",
            (Self::Pnpm, Some(6)) => "8",
            // Later versions begin the file with a document for their own packages.
            (Self::Pnpm, _) if lock.starts_with("---") => ">=11",
            (Self::Pnpm, _) => "10",
            (Self::Yarn, Some(4..=7)) => "3",
            (Self::Yarn, Some(_)) => "4",
            _ => "1",
        }
    }
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Manager {
    pub(super) kind: Kind,
    /// A version or a range. `None` for the npm that comes with Node.js, which the build also takes if it fits.
    pub(super) version: Option<String>,
    pub(super) lock: Option<&'static str>,
    /// What has decided the version.
    pub(super) because: &'static str,
}

impl Manager {
    /// As package.json says, or else by the lock file.
    pub(super) fn of(
        App { files, history, .. }: &App<'_>,
        folder: &str,
        package: &Package,
    ) -> Result<Self, SourceError> {
        let lock_of = |kind: Kind| kind.locks().iter().copied().find(|lock| files.has_file(&format!("{folder}{lock}")));
        let (name, named_version) = package.manager().unzip();
        let starts_bun =
            package.script("start").is_some_and(|line| line.starts_with("bun ") || line.starts_with("bunx "));
        // People write a sentence there to rule a manager out.
        let range_of = |kind: Kind| package.engine(kind.name()).filter(|range| major(range).is_some());
        let mut in_engines = Kind::ALL.into_iter().filter(|_| !history.ignores_declarations);
        let unlocked = match starts_bun {
            true => Kind::Bun,
            false => in_engines.find(|kind| range_of(*kind).is_some()).unwrap_or(Kind::Npm),
        };
        let kind = match name {
            Some(name) => Kind::ALL.into_iter().find(|kind| kind.name() == name).ok_or_else(|| unknown(name))?,
            None => Kind::ALL.into_iter().find(|kind| lock_of(*kind).is_some()).unwrap_or(unlocked),
        };
        let lock = lock_of(kind);
        let usual = kind.version_for(lock.and_then(|lock| files.text(&format!("{folder}{lock}"))).unwrap_or_default());
        let follows_npm = |range: &str| !history.ignores_declarations && reads_lock_files(range);
        let (version, because) = match (named_version.flatten(), range_of(kind)) {
            (Some(version), _) => (Some(version), "package.json"),
            (None, Some(range)) if kind == Kind::Npm && follows_npm(range) => (Some(range), "engines of package.json"),
            _ if kind == Kind::Npm => (None, "Node.js"),
            (None, Some(range)) if !allows_newest(range, usual) => (Some(range), "engines of package.json"),
            _ => (Some(usual), lock.unwrap_or("default")),
        };
        Ok(Self { kind, version: version.map(str::to_owned), lock, because })
    }

    /// The lock file of another manager may be the one that is up to date.
    pub(super) fn unused_lock(&self, files: &Inspection, folder: &str) -> Option<Note> {
        let mut others = Kind::ALL.into_iter().filter(|kind| *kind != self.kind).flat_map(Kind::locks);
        let other = others.find(|lock| files.has_file(&format!("{folder}{lock}")))?;
        Some(Note::warning(format!(
            "{folder}{other} is not used, since {} installs the packages; keep only one lock file, or choose with \
             packageManager in package.json",
            self.kind.name()
        )))
    }

    /// Yarn 2 and later are another program than Yarn 1.
    pub(super) fn is_modern_yarn(&self) -> bool {
        self.kind == Kind::Yarn && self.version.as_deref().and_then(major) != Some(1)
    }

    /// What npm installs it from.
    pub(super) fn package(&self) -> Option<String> {
        let name = if self.is_modern_yarn() { "@yarnpkg/cli-dist" } else { self.kind.name() };
        Some(format!("{name}@{}", self.version.as_ref()?))
    }

    /// With the development packages, which build scripts need.
    pub(super) fn install(&self, names_built_packages: bool) -> String {
        let (command, if_locked) = match self.kind {
            Kind::Npm if self.lock.is_some() => ("npm ci --include=dev", ""),
            Kind::Npm => ("npm install --no-save --include=dev", ""),
            Kind::Yarn if self.is_modern_yarn() => ("yarn install", " --immutable"),
            Kind::Yarn => ("yarn install --non-interactive --production=false", " --frozen-lockfile"),
            Kind::Pnpm => ("pnpm install --no-prod", " --frozen-lockfile"),
            Kind::Bun => ("bun install", " --frozen-lockfile"),
        };
        // Version 10 builds no package that the project does not name. One that names none was made with an older one.
        let builds_all = self.kind == Kind::Pnpm && self.version.as_deref() == Some("10") && !names_built_packages;
        let builds = if builds_all { " --dangerously-allow-all-builds" } else { "" };
        format!("{command}{}{builds}", if self.lock.is_some() { if_locked } else { "" })
    }

    pub(super) fn run(&self, script: &str) -> String {
        format!("{} run {script}", self.kind.name())
    }
}

/// Whether a range of npm's versions goes beyond 6, which reads neither today's lock files nor `--include`.
fn reads_lock_files(range: &str) -> bool {
    let named = range.split(|c: char| !c.is_ascii_digit() && c != '.').filter_map(major);
    named.chain([7]).any(|version| version >= 7 && versions::satisfies(&version.to_string(), range))
}

fn allows_newest(range: &str, major: &str) -> bool {
    versions::satisfies(&format!("{}.999.999", major.trim_start_matches(">=")), range)
}

/// The first number.
fn major(text: &str) -> Option<u32> {
    text.split(|c: char| !c.is_ascii_digit()).find_map(|part| part.parse().ok())
}

fn unknown(name: &str) -> SourceError {
    SourceError::Bad(format!(
        "package.json names the package manager {name}, which Pontoon does not have: there are npm, yarn, pnpm and bun"
    ))
}
