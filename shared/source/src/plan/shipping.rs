//! What a release has of the built tree. It is a selection: nothing is installed again.

use std::collections::BTreeSet;

use pontoon_model::ProcessName;

use super::App;
use super::manager::Kind;
use super::packages::{Packages, members};
use crate::inspect::Inspection;
use crate::inspect::read_files::is_platform_file;
use crate::languages::node::package::Package;
use crate::languages::{java, node};

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Shipping {
    Everything,
    /// Of a front end.
    WithoutPackages,
    /// Unless the app's commands run a development package.
    ProductionPackages {
        /// All that may name a program.
        runs: BTreeSet<String>,
        /// Development packages that are loaded at the start.
        needs: BTreeSet<String>,
        is_site: bool,
    },
    /// The folder `.output` of Nuxt and others.
    NitroOutput,
    StandaloneNext,
    UnpackedJar,
}

impl Shipping {
    pub(super) fn of(app: &App<'_>, packages: Option<&Packages>) -> Self {
        let App { files, manifest, history, runtime, is_site, .. } = *app;
        let prunes_all = manifest.build.prune.unwrap_or(!history.keeps_former_defaults);
        let commands = commands(app);
        // Any other command may need any other file.
        let only_web = app.commands.get(&ProcessName::web()).filter(|web| prunes_all && commands == [web.as_str()]);
        let only_web = only_web.map(|command| command.replace(" ./", " "));
        let has_own_paths = !manifest.settings().volumes.is_empty() || !manifest.files.is_empty();
        match (runtime.language, only_web.as_deref(), packages) {
            _ if manifest.build.prune == Some(false) => Self::Everything,
            ("java", Some("bin/web"), _) if java::uses(files, "org.springframework.boot") => Self::UnpackedJar,
            (_, _, None) => Self::Everything,
            ("node", Some("node .output/server/index.mjs"), _) => Self::NitroOutput,
            // Its server changes the working directory.
            ("node", Some("next start" | "node .next/standalone/server.js"), _)
                if node::is_standalone_next(files) && !has_own_paths =>
            {
                Self::StandaloneNext
            }
            ("node" | "python", _, Some(packages)) if packages.folder.is_empty() => {
                if packages.install.is_none() || (!prunes_all && was_never_pruned(files, packages)) {
                    return Self::Everything;
                }
                Self::ProductionPackages { runs: words(files, commands, !prunes_all), needs: needs(files), is_site }
            }
            _ => Self::WithoutPackages,
        }
    }

    pub(super) fn web(&self) -> Option<&'static str> {
        // Docker sets HOSTNAME to the container's name, which has only one of its addresses.
        (*self == Self::StandaloneNext).then_some("HOSTNAME=0.0.0.0 node .next/standalone/server.js")
    }

    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        let join = |words: &BTreeSet<String>| Vec::from_iter(words.iter().cloned()).join(" ");
        let shipped = |packages: &str| ("PONTOON_SHIPPED", packages.to_owned());
        match self {
            Self::Everything => Vec::new(),
            Self::WithoutPackages => vec![shipped("none")],
            Self::ProductionPackages { runs, needs, .. } => {
                vec![shipped("production"), ("PONTOON_RUNS", join(runs)), ("PONTOON_NEEDS", join(needs))]
            }
            Self::NitroOutput => vec![("PONTOON_OUTPUT", ".output".into())],
            Self::StandaloneNext => {
                vec![
                    ("PONTOON_OUTPUT", ".next/standalone".into()),
                    ("PONTOON_OUTPUT_ALSO", "public .next/static".into()),
                ]
            }
            Self::UnpackedJar => vec![shipped("none"), ("PONTOON_UNPACK", "1".into())],
        }
    }

    pub(super) fn describe(&self) -> Option<String> {
        let what = match self {
            Self::Everything | Self::WithoutPackages | Self::ProductionPackages { is_site: true, .. } => return None,
            Self::ProductionPackages { .. } => "without development packages, unless a command runs one",
            Self::NitroOutput => "only .output",
            Self::StandaloneNext => "only .next/standalone, with public and .next/static",
            Self::UnpackedJar => "the JAR is unpacked",
        };
        Some(format!("{what} ([build] prune)"))
    }
}

/// All that may run in a servo of the app, apart from one-offs.
fn commands<'a>(App { manifest, commands, history, .. }: &App<'a>) -> Vec<&'a str> {
    let others = [&manifest.deploy.postdeploy, &manifest.health.command].into_iter().flatten().chain(&history.jobs);
    commands.values().chain(others).chain(manifest.cron.values().map(|job| &job.command)).map(String::as_str).collect()
}

/// Version 1.0 could not prune these, so their apps may rely on any package.
fn was_never_pruned(files: &Inspection, Packages { manager, is_workspace, .. }: &Packages) -> bool {
    manager.kind == Kind::Bun
        || manager.is_modern_yarn()
        || (manager.kind == Kind::Pnpm && *is_workspace)
        || files.has_file("next.config.ts")
}

fn packages(files: &Inspection) -> Vec<Package> {
    members(files, "").into_iter().filter_map(|(_, package)| package).collect()
}

/// The words of the commands, and of the scripts that these call. Version 1.0 was `generous`: it took every word of the
/// app's settings for a call.
fn words<'a>(files: &'a Inspection, commands: Vec<&'a str>, generous: bool) -> BTreeSet<String> {
    let (mut found, mut called, all) = (BTreeSet::new(), BTreeSet::new(), packages(files));
    let mut open: Vec<&str> = commands;
    if generous {
        let is_settings = |path: &str| path == "pontoon.toml" || is_platform_file(path);
        open.extend(files.texts().filter(|(path, _)| is_settings(path)).map(|(_, text)| text).chain(["start"]));
    }
    while let Some(text) = open.pop() {
        for command in text.split(['&', '|', ';', '\n']) {
            let mut is_after_runner = generous;
            for word in command.split(|c: char| !c.is_alphanumeric() && !"_.:@/-".contains(c)) {
                let script = files.text(word.trim_start_matches("./"));
                let script = script.filter(|text| word.ends_with(".sh") || text.starts_with("#!"));
                if (is_after_runner || script.is_some()) && called.insert(word) {
                    let names = ["pre", "", "post"].map(|when| format!("{when}{}", word.trim_start_matches("npm:")));
                    open.extend(
                        all.iter().flat_map(|one| names.iter().filter_map(|name| one.script(name))).chain(script),
                    );
                }
                is_after_runner |= node::SCRIPT_RUNNERS.contains(&word) || ["turbo", "nx", "--run"].contains(&word);
                // `node_modules/.bin/tsx`, `ts-node/register`, `@swc-node/register/esm`
                let parent = word.rsplit_once('/').map(|(parent, _)| parent);
                found.extend(word.split('/').chain([word]).chain(parent).map(str::to_owned));
            }
        }
    }
    found.retain(|word| word.starts_with(|c: char| c.is_alphabetic() || c == '@'));
    found
}

/// `next start` loads its configuration, with TypeScript if it is written in that, and all that it imports.
fn needs(files: &Inspection) -> BTreeSet<String> {
    let (mut found, all) = (BTreeSet::new(), packages(files));
    for (path, code) in files.texts().filter(|(path, _)| path.contains("next.config.")) {
        let texts = BTreeSet::from_iter(code.split(['"', '\'']));
        let is_imported = |name: &&str| texts.iter().any(|text| std::path::Path::new(text).starts_with(name));
        let named = all.iter().flat_map(Package::dependencies).map(|(name, _)| name).filter(is_imported);
        found.extend(named.chain(path.ends_with("ts").then_some("typescript")).map(str::to_owned));
    }
    found
}
