//! Dockerfiles that cannot serve the app. They were usually written for development, or for a pipeline that builds first.

use pontoon_api::manifest::Manifest;
use pontoon_kit::dockerfile::Dockerfile;
use pontoon_model::ProcessName;

use crate::inspect::Inspection;
use crate::languages::own_image;
use crate::note::{Note, listed};
use crate::path::normalized;
use crate::procfile::Commands;

/// Official images whose own command is a shell or an interpreter's prompt.
const WITHOUT_SERVER: [&str; 11] =
    ["alpine", "debian", "eclipse-temurin", "elixir", "golang", "node", "openjdk", "python", "ruby", "rust", "ubuntu"];
const INSTEAD: &str =
    "or build the app without the Dockerfile: write its language as runtime under [build] in pontoon.toml";

pub(super) fn notes(files: &Inspection, manifest: &Manifest, commands: &Commands) -> Vec<Note> {
    let (path, mut notes) = (own_image::path_of(files, manifest), Vec::new());
    let Some(Ok(dockerfile)) = files.text(path).map(Dockerfile::parse) else { return notes };
    // A compose file gives its services their commands in another way.
    if path == pontoon_model::Runtime::COMPOSE_DOCKERFILE {
        return notes;
    }
    let web = commands.get(&ProcessName::web());
    match dockerfile.base_without_command() {
        Some(base) if web.is_some_and(String::is_empty) && has_no_server(base) => notes.push(Note::startup(format!(
            "{path} has no CMD, and its base image starts no server. Add a CMD that starts yours, {INSTEAD}"
        ))),
        None if files.procfile().is_some()
            && manifest.processes.is_empty()
            && web.is_some_and(|web| !web.is_empty()) =>
        {
            let others = commands.keys().filter(|name| ![ProcessName::web(), ProcessName::release()].contains(name));
            let idle =
                Vec::from_iter(others.map(ProcessName::as_str).filter(|name| !manifest.scale.contains_key(*name)));
            let script =
                dockerfile.all("CMD").pop().filter(|line| line.contains(".sh") || line.contains("supervisord"));
            notes.extend(script.filter(|_| idle.is_empty()).map(|line| {
                Note::startup(format!(
                    "the Procfile replaces the command of {path}, so {line} does not run. If the image needs it, write it as web under \
                     [processes] in pontoon.toml, {INSTEAD}"
                ))
            }));
            notes.extend((!idle.is_empty()).then(|| {
                Note::startup(format!(
                    "the Procfile replaces the command of {path}, and only its web runs, not {}. If the image starts them all itself, \
                     write its CMD as web under [processes] in pontoon.toml",
                    listed(&idle)
                ))
            }));
        }
        _ => {}
    }
    let is_missing = |(_, copied): &(usize, &str)| {
        let copied = normalized(copied.trim_start_matches('/'));
        let is_plain = copied.split('/').all(|part| !["", ".", ".."].contains(&part));
        // What is below a link is not listed.
        let is_linked = copied.match_indices('/').any(|(end, _)| files.has_file(&copied[..end]));
        is_plain && !is_linked && !files.has_file(copied) && !files.has_folder(copied)
    };
    notes.extend(dockerfile.copied_paths().into_iter().rfind(is_missing).map(|(line, copied)| {
        Note::startup(format!(
            "{path}, line {line}, copies {copied}, which is not in the source, so the build will fail. Make it with RUN in the \
             Dockerfile, check the ignore files, {INSTEAD}"
        ))
    }));
    notes
}

fn has_no_server(image: &str) -> bool {
    let name = image.trim_start_matches("docker.io/").trim_start_matches("library/");
    WITHOUT_SERVER.contains(&name.split([':', '@']).next().unwrap_or(name))
}
