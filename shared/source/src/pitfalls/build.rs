//! Builds without a Dockerfile that fail, or make something else than was meant.

use pontoon_api::manifest::Manifest;
use pontoon_model::ProcessName;

use crate::inspect::Inspection;
use crate::languages::go;
use crate::note::{Note, listed};
use crate::procfile::Commands;

pub(super) fn notes(
    files: &Inspection,
    manifest: &Manifest,
    language: &str,
    commands: &Commands,
    plan: &crate::plan::Plan,
) -> Vec<Note> {
    let mut notes = Vec::from_iter(other_dockerfile(files, manifest));
    if language == "go" {
        let is_generated =
            |path: &&str| path.strip_suffix(".templ").is_some_and(|name| !files.has_file(&format!("{name}_templ.go")));
        let embedded = if plan.builds_front_end() { None } else { files.missing_embedded() };
        let missing = embedded.map(|path| format!("the code embeds {path}, which is not in the source"));
        let missing = missing
            .or_else(|| Some(format!("the Go code of {} is not in the source", files.paths().find(is_generated)?)));
        notes.extend(missing.filter(|_| manifest.build.command.is_none()).map(|what| {
            Note::startup(format!("{what}, so the build will fail. Commit it, or make it in a Dockerfile"))
        }));
        let is_detected = files.procfile().is_none() && manifest.processes.is_empty();
        notes
            .extend(commands.get(&ProcessName::web()).filter(|_| is_detected).and_then(|web| other_server(files, web)));
    }
    notes
}

/// `web` was chosen by its name, which is often that of a command-line client.
fn other_server(files: &Inspection, web: &str) -> Option<Note> {
    let chosen = web.strip_prefix("bin/")?;
    let is_server = |name: &String| {
        name != chosen
            && (*name == format!("{chosen}d") || ["server", "web", "api"].iter().any(|end| name.ends_with(end)))
    };
    let other = go::programs(files).into_iter().find(is_server)?;
    Some(Note::warning(format!(
        "web runs {web}. If the server is the program {other}, write web = \"bin/{other}\" under [processes] in pontoon.toml"
    )))
}

/// A project with its own Dockerfile in a folder often needs all that it does.
fn other_dockerfile(files: &Inspection, manifest: &Manifest) -> Option<Note> {
    let is_for_production = |path: &&str| {
        let name = path.to_ascii_lowercase();
        ["docker/", "deploy/", "deployment/"].iter().any(|folder| name.starts_with(folder))
            && name.matches('/').count() == 1
            && name.contains("dockerfile")
            && !["dev", "test", "ignore"].iter().any(|word| name.contains(word))
    };
    let found = Vec::from_iter(files.paths().filter(is_for_production));
    (manifest.build.runtime.is_none() && !found.is_empty()).then(|| {
        Note::info(format!(
            "it is built without {}. If the app needs what that does, write dockerfile = \"{}\" under [build] in pontoon.toml",
            listed(&found),
            found[0]
        ))
    })
}
