//! The languages that are detected, and which of them a source is written in.

pub(crate) mod dotnet;
pub(crate) mod go;
pub(crate) mod installer;
pub(crate) mod java;
pub(crate) mod locks;
pub mod migrations;
pub(crate) mod node;
pub(crate) mod own_image;
pub(crate) mod php;
pub(crate) mod program;
pub(crate) mod python;
pub(crate) mod python_packages;
pub(crate) mod python_wheels;
pub(crate) mod ruby;
pub(crate) mod rules;
pub(crate) mod rust;
pub(crate) mod site;
pub(crate) mod versions;

use pontoon_api::builds::runtimes::Known;
use pontoon_api::manifest::Manifest;
use pontoon_model::{ProcessName, Runtime};

use self::rules::{Rules, Web};
use crate::error::SourceError;
use crate::evidence::Evidence;
use crate::inspect::{Inspection, saved_image};
use crate::path::normalized;
use crate::procfile::Commands;

/// In the order in which their files count.
const ALL: [&Rules; 9] = [
    &python::RULES,
    &php::RULES,
    &ruby::RULES,
    &go::RULES,
    &java::RULES,
    &rust::RULES,
    &dotnet::RULES,
    &node::RULES,
    &site::RULES,
];

/// For apps that bring their own program: they need a Procfile or `[processes]`.
const PROCFILE: Rules = Rules {
    language: "procfile",
    manifests: &[],
    files: &[],
    version: |_| None,
    web: |_, _| {
        Err(SourceError::Bad(
            "no process to start: looked for [processes] in pontoon.toml and for a Procfile; set a start command, or \
             write a Procfile with a line like `web: ./server`"
                .into(),
        ))
    },
};

/// Heroku's classic buildpacks, which the source lists.
const BUILDPACKS: Rules = Rules {
    language: "buildpack",
    manifests: &[],
    files: &[],
    version: |_| None,
    web: |_, _| {
        let command = "/pontoon/start web".to_owned();
        Ok(Web { command, because: "the buildpack's own command".into(), is_site: false, build: Vec::new() })
    },
};

/// The rules for a source, and what showed its language. `last` is the runtime of the app's last release.
pub(super) fn detect(
    files: &Inspection,
    manifest: &Manifest,
    procfile: &Commands,
    last: Option<&Runtime>,
) -> Result<(&'static Rules, Evidence), SourceError> {
    let has_procfile = !procfile.is_empty();
    if let Some(chosen) = manifest.build.runtime {
        let mut all = ALL.into_iter().chain([&own_image::DOCKERFILE, &own_image::SAVED, &BUILDPACKS]);
        let rules = all.find(|rules| rules.language == chosen.language()).unwrap_or(&PROCFILE);
        return Ok((rules, Evidence::Setting("[build] runtime")));
    }
    if manifest.build.dockerfile.is_some() {
        return Ok((&own_image::DOCKERFILE, Evidence::Setting("[build] dockerfile")));
    }
    if let Some(root) = &manifest.site.root {
        let has_command = manifest.build.command.is_some() && files.has_file("package.json");
        let is_built = has_command || !files.has_folder(normalized(root)) && node::has_build(files);
        return Ok((if is_built { &node::RULES } else { &site::RULES }, Evidence::Setting("[static] root")));
    }
    if saved_image::is_saved(files) {
        return Ok((&own_image::SAVED, "manifest.json".into()));
    }
    let present = |names: &[&'static str]| names.iter().find_map(|name| files.find(name));
    // With a Procfile, an index.html is just a file: the Procfile says how to serve it.
    let candidates = || ALL.into_iter().filter(|rules| !(has_procfile && rules.language == "static"));
    let found_by = |list: fn(&Rules) -> &'static [&'static str]| -> Vec<_> {
        candidates().filter_map(|rules| present(list(rules)).map(|file| (rules, file))).collect()
    };
    let with_manifest = found_by(|rules| rules.manifests);
    let found = [with_manifest.clone(), found_by(|rules| rules.files)].concat();
    let processes_from = match (has_procfile, manifest.processes.is_empty()) {
        (true, _) => Some("Procfile".into()),
        (false, false) => Some(Evidence::Setting("[processes]")),
        (false, true) => None,
    };
    if let Some(kept) = as_before(files, &found, processes_from.clone(), last) {
        return Ok(kept);
    }
    if files.has_file(".buildpacks") {
        return Ok((&BUILDPACKS, ".buildpacks".into()));
    }
    if let Some(dockerfile) = files.dockerfile() {
        let or_else = found.first().map(|(rules, _)| {
            let language = rules.language;
            format!(" (to build it as a {language} app instead, write runtime = \"{language}\" under [build] in pontoon.toml)")
        });
        return Ok((&own_image::DOCKERFILE, format!("{dockerfile}{}", or_else.unwrap_or_default()).into()));
    }
    let web = manifest.processes.get(&ProcessName::web()).or(procfile.get(&ProcessName::web()));
    let program = web.and_then(|command| command.split_whitespace().find(|word| !word.contains('=')));
    if files.has_file("package.json") && program.is_some_and(|program| node::PROGRAMS.contains(&program)) {
        return Ok((&node::RULES, "package.json".into()));
    }
    // Many apps have a package.json for the files that browsers load.
    let apps: Vec<_> = with_manifest.iter().filter(|(rules, _)| rules.language != "node").collect();
    let builds_itself = files.has_file("bin/build") || manifest.build.command.is_some();
    let is_unbuilt = apps.is_empty() && !(builds_itself && processes_from.is_some());
    if let Some(refusal) = without_runtime(files).filter(|_| is_unbuilt) {
        return Err(refusal);
    }
    match (&apps[..], with_manifest.first()) {
        ([(one, file), (other, second), ..], _) => Err(SourceError::Bad(format!(
            "{file} says that this is a {} app, and {second} that it is a {} app; choose with a line in pontoon.toml, under \
             [build]: runtime = \"{}\"",
            one.language, other.language, one.language
        ))),
        ([], _) if files.has_file("manage.py") && files.has_file("package.json") => {
            Ok((&python::RULES, "manage.py".into()))
        }
        ([(rules, file)], _) | ([], Some((rules, file))) => Ok((rules, (*file).into())),
        ([], None) => match (found.first(), processes_from) {
            (Some((rules, file)), _) => Ok((rules, (*file).into())),
            (None, Some(from)) if web.is_some_and(|line| line.contains(php::SERVER)) => Ok((&php::RULES, from)),
            (None, Some(from)) => Ok((&PROCFILE, from)),
            (None, None) => match php::only_script(files) {
                Some(script) => Ok((&php::RULES, script.into())),
                None => Err(unknown(files)),
            },
        },
    }
}

/// An app stays in the language of its last release as long as its files allow it: `found` are the rules that match, with the file that
/// shows it.
fn as_before(
    files: &Inspection,
    found: &[(&'static Rules, &str)],
    processes_from: Option<Evidence>,
    last: Option<&Runtime>,
) -> Option<(&'static Rules, Evidence)> {
    let last = last?.name().split('-').next()?;
    let because = |file: Evidence| match files.dockerfile() {
        Some(dockerfile) => format!(
            "{file} as before (to build {dockerfile} instead, write runtime = \"dockerfile\" under [build] in \
             pontoon.toml)"
        )
        .into(),
        None => file,
    };
    if let Some((rules, file)) = found.iter().find(|(rules, _)| rules.language == last) {
        return Some((rules, because((*file).into())));
    }
    // Its program may be in the source already.
    let may_be_ready_made = found.iter().all(|(rules, _)| ["go", "rust"].contains(&rules.language));
    let from = processes_from.filter(|_| last == "procfile" && may_be_ready_made)?;
    Some((&PROCFILE, because(from)))
}

/// Whether a file at this path lists an app's packages.
pub(super) fn is_manifest(path: &str) -> bool {
    let matches = |name: &&str| name.strip_prefix('*').map_or(path == *name, |ending| path.ends_with(ending));
    !path.contains('/') && ALL.iter().flat_map(|rules| rules.manifests).any(matches)
}

/// Whether a file shows the language of `runtime`.
pub(super) fn has_files_of(files: &Inspection, runtime: &Runtime) -> bool {
    let own = ALL.iter().filter(|rules| runtime.name().split('-').next() == Some(rules.language));
    own.flat_map(|rules| rules.manifests.iter().chain(rules.files)).any(|name| files.find(name).is_some())
}

/// The Debian packages that the app's own packages need, besides those of the runtime.
pub(super) fn packages(files: &Inspection, runtime: &Known) -> Vec<String> {
    match runtime.language {
        "php" => php::packages(files, &runtime.version.to_string()),
        "ruby" => ruby::packages(files),
        "rust" => rust::packages(files),
        _ => Vec::new(),
    }
}

/// Files that show a language for which there is no runtime.
const OTHERS: [(&str, &str); 15] = [
    ("mix.exs", "Elixir"),
    ("deno.json", "Deno"),
    ("deno.jsonc", "Deno"),
    ("gleam.toml", "Gleam"),
    ("build.sbt", "Scala"),
    ("project.clj", "Clojure"),
    ("Package.swift", "Swift"),
    ("pubspec.yaml", "Dart"),
    ("stack.yaml", "Haskell"),
    ("shard.yml", "Crystal"),
    ("deps.edn", "Clojure"),
    ("*.cabal", "Haskell"),
    ("build.zig", "Zig"),
    ("CMakeLists.txt", "C++"),
    ("meson.build", "C++"),
];

/// Neither a Procfile nor a package.json for its assets makes such an app run.
fn without_runtime(files: &Inspection) -> Option<SourceError> {
    // Node and Python apps have these for their add-ons and tools.
    let has_runtime = files.has_file("package.json") || python::RULES.files.iter().any(|file| files.has_file(file));
    let mut others = OTHERS.iter().filter(|(_, language)| !(has_runtime && ["C++", "Deno", "Zig"].contains(language)));
    let (file, language) = others.find_map(|(name, language)| Some((files.find(name)?, language)))?;
    Some(SourceError::Bad(format!(
        "{file} says that this app is written in {language}, for which there is no runtime. Add a Dockerfile, or name a buildpack in a \
         file .buildpacks. If the app does not need {language}, set [build] runtime in pontoon.toml"
    )))
}

fn unknown(files: &Inspection) -> SourceError {
    if let Some(misnamed) = crate::misnamed::find(files).first() {
        return SourceError::Bad(format!("cannot detect this app's language: {misnamed}"));
    }
    if files.has_file("project.toml") {
        return SourceError::Bad(
            "project.toml asks for Cloud Native Buildpacks, which are not supported. Add a Dockerfile, or name a classic buildpack in a \
             file .buildpacks"
                .into(),
        );
    }
    let is_manifest = |name: &str| name == "Dockerfile" || ALL.iter().any(|rules| rules.manifests.contains(&name));
    let below = files.paths().filter_map(|path| path.split_once('/')).find(|(_, name)| is_manifest(name));
    let below = below.map_or(String::new(), |(folder, name)| {
        format!(". The folder {folder} has a {name}; if the app is there, deploy that folder")
    });
    let names = |rules: &Rules| [rules.manifests, rules.files].concat().join(", ");
    let looked_for: Vec<String> = ALL.iter().map(|rules| format!("{} ({})", names(rules), rules.language)).collect();
    SourceError::Bad(format!(
        "cannot detect this app's language. Looked in the source's top folder for {}, a Dockerfile, and a Procfile. \
         Add one of these, or set [build] runtime in pontoon.toml{below}",
        looked_for.join("; ")
    ))
}
