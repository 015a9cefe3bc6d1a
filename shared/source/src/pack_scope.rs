//! Decides how much of a `.dockerignore` counts, by detecting the app in what it leaves.

use std::path::Path;

use pontoon_model::{Language, ProcessName};

use crate::detect::Detected;
use crate::history::History;
use crate::ignore_rules::{Scope, is_read_by_builds};
use crate::inspect::Inspection;
use crate::languages;
use crate::packed::Packed;
use crate::prepare::examine;

/// Packs with all rules. Only if that leaves no app, and there is one whose files are not served, `*` is overruled.
pub(crate) fn pack_in_scope<T, E>(pack: impl Fn(Scope) -> Result<T, E>, packed: fn(&T) -> &Packed) -> Result<T, E> {
    let strict = pack(Scope::Everything)?;
    let mut left_out = packed(&strict).docker_ignored.iter().filter_map(|path| path.to_str());
    if !left_out.any(|path| languages::is_manifest(path) || is_compiled(path)) {
        return Ok(strict);
    }
    let left = app_in(packed(&strict));
    if left.is_some_and(|app| app != App::PublicFolder) {
        return Ok(strict);
    }
    let wider = pack(Scope::PrivateFiles)?;
    // An app that is live as that site stays one, and must not publish more than before.
    let public = |one: &T| packed(one).files.iter().filter(|file| file.starts_with(PUBLIC)).count();
    let publishes_more = left.is_some() && public(&wider) != public(&strict);
    Ok(if app_in(packed(&wider)) == Some(App::Program) && !publishes_more { wider } else { strict })
}

const PUBLIC: &str = "public";

#[derive(Clone, Copy, PartialEq, Eq)]
enum App {
    Program,
    ServedFiles,
    /// A site only by `public/index.html`, which may as well be a page of a program.
    PublicFolder,
    Image,
}

/// The rules may let a manifest pass, and not its code.
fn is_compiled(path: &str) -> bool {
    ["cmd", "src"].contains(&path) || path.ends_with(".go") || path.ends_with(".rs")
}

fn app_in(packed: &Packed) -> Option<App> {
    let (files, detected) = examine(packed.file.path(), &History::default()).ok()?;
    if detected.builder.is_image() {
        return Some(App::Image);
    }
    if detected.because == "public/index.html" {
        return Some(App::PublicFolder);
    }
    if detected.language == Language::Static || detected.builder.name().starts_with("php") {
        return Some(App::ServedFiles);
    }
    // The language may come from pontoon.toml, which no rule leaves out.
    let has_code = packed.files.iter().any(|file| !is_read_by_builds(file));
    let has_command = files.procfile().is_some() || !detected.manifest.processes.is_empty();
    let is_in_language = languages::has_files_of(&files, &detected.builder);
    (is_in_language || (has_code && has_command && !lacks_program(&files, &detected))).then_some(App::Program)
}

/// Whether `web` runs a file of the app that is not there, and that nothing builds.
fn lacks_program(files: &Inspection, detected: &Detected) -> bool {
    let command = detected.processes.get(&ProcessName::web()).map_or("", |web| &web.command);
    let program = command.split_whitespace().find(|word| !word.contains('=')).unwrap_or_default();
    let is_own = program.contains('/') && Path::new(program).is_relative();
    let is_built = files.has_file("bin/build") || detected.manifest.build.command.is_some();
    is_own && !is_built && !files.has_file(program.trim_start_matches("./"))
}
