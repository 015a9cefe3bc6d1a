//! Reads a project's file, and gives its apps the names that they have in the chosen project.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow};
use pontoon_api::manifest::odd_space;
use pontoon_model::{AppName, Domain, ProjectName};
use toml::de::{DeTable, DeValue};

use super::FileArgs;
use super::file::ProjectFile;
use crate::verb::apps::env;
use crate::{manifest, small_file};

/// Enough for thousands of apps.
const MOST_BYTES: u64 = 4 * 1024 * 1024;

/// What a project is to be.
pub(super) struct Wanted {
    /// With the names of the chosen project.
    pub(super) file: ProjectFile,
    /// The project that the file names.
    original: ProjectName,
    pub(super) path: PathBuf,
    pub(super) has_domains: bool,
    pub(super) prunes: bool,
    /// What new links may reach in other projects.
    pub(super) shared: BTreeSet<AppName>,
    /// The first app that lists each domain.
    pub(super) domains: BTreeMap<Domain, AppName>,
    /// As the file has them, by their present ones.
    former_names: BTreeMap<AppName, AppName>,
    /// Of each key, and of each text in a list.
    lines: BTreeMap<Vec<String>, usize>,
    secrets: BTreeMap<String, String>,
}

impl Wanted {
    pub(super) fn load(args: &FileArgs) -> anyhow::Result<Self> {
        let text = small_file::read(&args.file, MOST_BYTES).with_context(|| {
            format!("cannot read {}; `pontoon project export PROJECT` writes one", args.file.display())
        })?;
        let secrets = args.secrets.as_deref().map(env::parse_file).transpose()?;
        Self::parse(&text, secrets.unwrap_or_default(), args)
    }

    pub(super) fn parse(text: &str, secrets: BTreeMap<String, String>, args: &FileArgs) -> anyhow::Result<Self> {
        let file: ProjectFile = toml::from_str(text).map_err(|error| unreadable(text, &args.file, &error))?;
        let mut lines = BTreeMap::new();
        let line_ends = Vec::from_iter(text.match_indices('\n').map(|(at, _)| at));
        note_lines(&DeValue::Table(DeTable::parse(text)?.into_inner()), &[], &line_ends, &mut lines);
        let mut wanted = Self {
            original: file.project.clone(),
            file,
            path: args.file.clone(),
            has_domains: !args.no_domains,
            prunes: args.prune,
            shared: args.share.iter().cloned().collect(),
            domains: BTreeMap::new(),
            former_names: BTreeMap::new(),
            lines,
            secrets,
        };
        if let Some(project) = args.project.as_ref().filter(|project| **project != wanted.original) {
            wanted.rename(project)?;
        }
        for (name, app) in wanted.file.apps.iter().rev() {
            wanted.domains.extend(app.domains.iter().map(|domain| (domain.clone(), name.clone())));
        }
        Ok(wanted)
    }

    /// As `pontoon project clone` does: shop-api becomes shop-staging-api.
    fn rename(&mut self, project: &ProjectName) -> anyhow::Result<()> {
        let mut names = BTreeMap::new();
        for old in self.file.apps.keys().chain(self.file.databases.keys()) {
            let new = pontoon_api::projects::name_in_copy(old, &self.original, project).map_err(|why| anyhow!(why))?;
            if let Some(other) = self.former_names.insert(new.clone(), old.clone()).filter(|other| other != old) {
                anyhow::bail!("{old} and {other} would both be named {new}; rename one of them in the file");
            }
            names.insert(old.clone(), new);
        }
        let ProjectFile { apps, databases, .. } = &mut self.file;
        *databases = std::mem::take(databases).into_iter().map(|(old, one)| (names[&old].clone(), one)).collect();
        *apps = std::mem::take(apps).into_iter().map(|(old, one)| (names[&old].clone(), one)).collect();
        for app in apps.values_mut() {
            let attached = app.attach.values_mut().map(|attachment| attachment.target_mut());
            for target in attached.chain(app.links.values_mut().map(|link| link.target_mut())) {
                *target = names.get(target).unwrap_or(target).clone();
            }
        }
        self.file.project = project.clone();
        Ok(())
    }

    /// The line of an app's or a database's key, or of the nearest one above it that the file has.
    pub(super) fn line(&self, subject: Option<&AppName>, keys: &[&str]) -> Option<usize> {
        let mut path = Vec::new();
        if let Some(name) = subject {
            let section = if self.file.apps.contains_key(name) { "apps" } else { "databases" };
            path.extend([section.to_owned(), self.former_names.get(name).unwrap_or(name).to_string()]);
        }
        let shortest = path.len().max(1);
        path.extend(keys.iter().map(ToString::to_string));
        (shortest..=path.len()).rev().find_map(|length| self.lines.get(&path[..length]).copied())
    }

    /// `SHOP_API__TOKEN` is the `TOKEN` of the app shop-api alone.
    pub(super) fn secret(&self, app: Option<&AppName>, name: &str) -> Option<&String> {
        let prefix = |app: &AppName| self.former_names.get(app).unwrap_or(app).as_str().replace('-', "_");
        let own = app.and_then(|app| self.secrets.get(&format!("{}__{name}", prefix(app).to_ascii_uppercase())));
        own.or_else(|| self.secrets.get(name))
    }

    pub(super) fn beside_file(&self, relative: &str) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).join(relative)
    }
}

fn unreadable(text: &str, path: &Path, error: &toml::de::Error) -> anyhow::Error {
    if let Some(unknown) = manifest::unknown_key(text, path, error) {
        return unknown.into();
    }
    if let Some(why) = odd_space(text) {
        return anyhow!("{}: {why}", path.display());
    }
    // Without the line or its value, since somebody may have put a secret there.
    let before = text.get(..error.span().map_or(0, |span| span.start)).unwrap_or_default();
    let why = match error.message().rsplit_once(", expected ") {
        Some((_, expected)) if error.message().starts_with("invalid type") => format!("this must be {expected}"),
        _ => error.message().to_owned(),
    };
    anyhow!("{}, line {}: {why}", path.display(), 1 + before.matches('\n').count())
}

fn note_lines(value: &DeValue<'_>, path: &[String], line_ends: &[usize], lines: &mut BTreeMap<Vec<String>, usize>) {
    let line = |at: usize| 1 + line_ends.partition_point(|end| *end < at);
    let below = |key: &str| [path, &[key.to_owned()]].concat();
    for (key, inner) in value.as_table().into_iter().flatten() {
        lines.insert(below(key.get_ref()), line(key.span().start));
        note_lines(inner.get_ref(), &below(key.get_ref()), line_ends, lines);
    }
    for item in value.as_array().into_iter().flatten() {
        lines.extend(item.get_ref().as_str().map(|text| (below(text), line(item.span().start))));
    }
}
