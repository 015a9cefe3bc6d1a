//! The variables with which Nixpacks and Railpack are told what to build and to serve. Each is followed, or named.

use std::collections::BTreeMap;

use pontoon_api::builds::runtimes::Chosen;
use pontoon_api::manifest::{Manifest, StaticSection, check_packages};
use pontoon_model::{ProcessName, Runtime, SettingKey};

use crate::error::SourceError;
use crate::history::History;
use crate::inspect::Inspection;
use crate::languages::php;
use crate::languages::versions::{self, Wanted};
use crate::note::{Note, listed};
use crate::path::from_top;

#[derive(Clone, Copy)]
enum Meaning {
    Start,
    Build,
    /// Of Debian.
    Packages,
    /// Of this language.
    Version(&'static str),
    /// Which of this language's programs is started.
    Program(&'static str),
    PhpRoot,
    PhpFallback,
    StaticRoot,
    /// The folder that the build of a single-page app writes.
    AppRoot,
}

/// Of two that set the same, the first counts.
const KNOWN: [(&str, Meaning); 32] = [
    ("RAILPACK_START_CMD", Meaning::Start),
    ("NIXPACKS_START_CMD", Meaning::Start),
    ("RAILPACK_BUILD_CMD", Meaning::Build),
    ("NIXPACKS_BUILD_CMD", Meaning::Build),
    ("RAILPACK_BUILD_APT_PACKAGES", Meaning::Packages),
    ("RAILPACK_DEPLOY_APT_PACKAGES", Meaning::Packages),
    ("NIXPACKS_APT_PKGS", Meaning::Packages),
    ("RAILPACK_NODE_VERSION", Meaning::Version("node")),
    ("NIXPACKS_NODE_VERSION", Meaning::Version("node")),
    ("RAILPACK_PYTHON_VERSION", Meaning::Version("python")),
    ("NIXPACKS_PYTHON_VERSION", Meaning::Version("python")),
    ("RAILPACK_RUBY_VERSION", Meaning::Version("ruby")),
    ("NIXPACKS_RUBY_VERSION", Meaning::Version("ruby")),
    ("RAILPACK_RUST_VERSION", Meaning::Version("rust")),
    ("NIXPACKS_RUST_VERSION", Meaning::Version("rust")),
    ("RAILPACK_JDK_VERSION", Meaning::Version("java")),
    ("NIXPACKS_JDK_VERSION", Meaning::Version("java")),
    ("RAILPACK_DOTNET_VERSION", Meaning::Version("dotnet")),
    ("NIXPACKS_CSHARP_SDK_VERSION", Meaning::Version("dotnet")),
    ("RAILPACK_GO_VERSION", Meaning::Version("go")),
    ("RAILPACK_GO_BIN", Meaning::Program("go")),
    ("NIXPACKS_GO_BIN", Meaning::Program("go")),
    ("RAILPACK_RUST_BIN", Meaning::Program("rust")),
    ("NIXPACKS_RUST_BIN", Meaning::Program("rust")),
    ("RAILPACK_PHP_ROOT_DIR", Meaning::PhpRoot),
    ("NIXPACKS_PHP_ROOT_DIR", Meaning::PhpRoot),
    ("NIXPACKS_PHP_FALLBACK_PATH", Meaning::PhpFallback),
    ("RAILPACK_STATIC_FILE_ROOT", Meaning::StaticRoot),
    ("NIXPACKS_STATICFILE_ROOT", Meaning::StaticRoot),
    ("RAILPACK_SPA_OUTPUT_DIR", Meaning::AppRoot),
    ("NIXPACKS_SPA_OUT_DIR", Meaning::AppRoot),
    ("NIXPACKS_SPA_OUTPUT_DIR", Meaning::AppRoot),
];
/// Only the images of these builders have them, so a command that uses one cannot run here.
const THEIR_FOLDERS: [&str; 4] = ["/assets/", "/mise/", "/nix/", "/opt/venv/"];

pub(super) fn is_known(name: &str) -> bool {
    KNOWN.iter().any(|(known, _)| *known == name)
}

/// What the variables have decided.
#[derive(Debug, Default)]
pub(crate) struct Followed {
    pub(crate) names: Vec<&'static str>,
    /// By language.
    pub(crate) versions: BTreeMap<&'static str, Wanted>,
}

pub(crate) struct App<'a> {
    pub(crate) files: &'a Inspection,
    pub(crate) history: &'a History,
    /// The settings that take precedence over the variables.
    pub(crate) stronger: Manifest,
    /// As it is detected without them, if it is.
    pub(crate) language: Option<&'static str>,
    pub(crate) procfile_has_web: bool,
}

/// Writes what the variables say into the manifest. Those of the app replace those of its files.
pub(crate) fn follow(app: App<'_>, manifest: &mut Manifest, notes: &mut Vec<Note>) -> Result<Followed, SourceError> {
    let of_files = manifest.env.iter().filter(|(name, _)| History::is_for_builder(name));
    let of_files = of_files.filter_map(|(name, variable)| Some((name.clone(), variable.value()?.to_owned())));
    let mut open = BTreeMap::from_iter(of_files.chain(app.history.builder_variables.clone()));
    open.retain(|_, value| !value.trim().is_empty());
    if open.is_empty() || app.files.has_file(Runtime::COMPOSE_DOCKERFILE) {
        return Ok(Followed::default());
    }
    let why_none = match app.language {
        Some("dockerfile" | "image" | "buildpack") => {
            Some(", as a Dockerfile, an image or a buildpack decides the build")
        }
        _ if app.history.ignores_declarations => Some(", because the app was deployed before Pontoon supported that"),
        _ => None,
    };
    let mut reader = Reader { app, manifest, followed: Followed::default() };
    for (name, meaning) in KNOWN.into_iter().filter(|_| why_none.is_none()) {
        let Some(value) = open.get(name).map(|value| value.trim()) else { continue };
        let refused = |why| SourceError::Bad(format!("{name} {why}; correct or remove that variable"));
        if reader.follow(name, meaning, value).map_err(refused)? {
            open.remove(name);
            reader.followed.names.push(name);
        }
    }
    if !open.is_empty() {
        notes.push(Note::warning(format!(
            "these variables for Nixpacks or Railpack are not followed{}: {}. If one matters, say the same in \
             pontoon.toml",
            why_none.unwrap_or_default(),
            listed(&Vec::from_iter(open.keys()))
        )));
    }
    Ok(reader.followed)
}

struct Reader<'a> {
    app: App<'a>,
    manifest: &'a mut Manifest,
    followed: Followed,
}

impl Reader<'_> {
    /// Returns whether it has an effect. An error continues the variable's name.
    fn follow(&mut self, name: &'static str, meaning: Meaning, value: &str) -> Result<bool, String> {
        let (language, web) = (self.app.language, ProcessName::web());
        let is_stored = |key| self.app.history.stored.contains_key(&key);
        let (stores_start, stores_build) = (is_stored(SettingKey::Start), is_stored(SettingKey::Build));
        let has_start = stores_start || self.app.procfile_has_web || self.manifest.processes.contains_key(&web);
        let serves_by_default = !has_start && self.manifest.site.root.is_none();
        let stronger = &mut self.app.stronger;
        match meaning {
            Meaning::Start | Meaning::Build if needs_their_image(value) => return Ok(false),
            Meaning::Start
                if !stores_start && !stronger.processes.contains_key(&web) && stronger.site.root.is_none() =>
            {
                stronger.processes.insert(web.clone(), value.to_owned());
                self.manifest.processes.insert(web, value.to_owned());
            }
            Meaning::Build if !stores_build && stronger.build.command.is_none() => {
                stronger.build.command = Some(value.to_owned());
                self.manifest.build.command = Some(value.to_owned());
            }
            Meaning::Packages => {
                let names = value.split([' ', ',']).filter(|name| !["", "..."].contains(name));
                self.manifest.build.packages.extend(names.map(str::to_owned));
                check_packages(&self.manifest.build.packages)?;
            }
            Meaning::Version(of) => return Ok(self.follow_version(of, Wanted::new(value, name))),
            Meaning::Program(of) if language == Some(of) && !has_start => {
                self.manifest.processes.insert(web, format!("bin/{}", folder(value)?));
            }
            Meaning::PhpRoot if language.is_none_or(|one| one == "php") && !has_start => {
                self.manifest.processes.insert(web, format!("{} {}", php::SERVER, folder(value)?));
            }
            // The server does that for every app.
            Meaning::PhpFallback => return Ok(language == Some("php") && from_top(value) == "index.php"),
            Meaning::StaticRoot if language.is_none_or(|one| one == "static") && serves_by_default => {
                self.manifest.site.root = Some(folder(value)?);
            }
            Meaning::AppRoot if language == Some("node") && serves_by_default => {
                self.manifest.site.root = Some(folder(value)?);
                self.manifest.site.fallback.get_or_insert_with(|| "index.html".to_owned());
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn follow_version(&mut self, language: &'static str, wanted: Wanted) -> bool {
        let is_own = self.app.language == Some(language);
        let is_for_front_end = language == "node" && self.app.files.paths().any(|path| path.ends_with("package.json"));
        let is_chosen = is_own && matches!(self.manifest.build.runtime, Some(Chosen::Version(_)));
        let is_open = !is_chosen && !self.followed.versions.contains_key(language);
        if !(is_own || is_for_front_end) || !is_open || versions::choose(language, Some(&wanted), None).is_err() {
            return false;
        }
        self.followed.versions.insert(language, wanted);
        true
    }
}

fn needs_their_image(command: &str) -> bool {
    let mut words = command.split(|c: char| c.is_whitespace() || "\"'=(;&|".contains(c));
    words.any(|word| THEIR_FOLDERS.iter().any(|folder| word.starts_with(folder)))
}

/// From the top of the source, which both builders have in `/app`. Serving another folder instead could publish files.
fn folder(path: &str) -> Result<String, String> {
    let below = path.strip_prefix("/app").filter(|rest| rest.is_empty() || rest.starts_with('/')).unwrap_or(path);
    let root = Some(from_top(below)).filter(|root| !root.is_empty()).unwrap_or(".").to_owned();
    let site = StaticSection { root: Some(root.clone()), fallback: None };
    site.check()
        .map(|()| root)
        .map_err(|_| "must be a path in the source, with only letters, digits and . _ - /".into())
}

#[cfg(test)]
mod tests;
