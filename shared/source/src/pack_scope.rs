//! Decides how much of a `.dockerignore` counts, by detecting the app in what it leaves.

use pontoon_model::Language;

use crate::history::History;
use crate::ignore_rules::{Scope, is_read_by_builds};
use crate::languages;
use crate::packed::Packed;
use crate::prepare::examine;

/// Packs with all rules. Only if that leaves no app, and there is one whose files are not served, `*` is overruled.
pub(crate) fn pack_in_scope<T, E>(pack: impl Fn(Scope) -> Result<T, E>, packed: fn(&T) -> &Packed) -> Result<T, E> {
    let strict = pack(Scope::Everything)?;
    let mut left_out = packed(&strict).docker_ignored.iter().filter_map(|path| path.to_str());
    if !left_out.any(languages::is_manifest) || app_in(packed(&strict)).is_some() {
        return Ok(strict);
    }
    let wider = pack(Scope::PrivateFiles)?;
    Ok(if app_in(packed(&wider)) == Some(App::Program) { wider } else { strict })
}

#[derive(PartialEq, Eq)]
enum App {
    Program,
    ServedFiles,
    Image,
}

fn app_in(packed: &Packed) -> Option<App> {
    let (files, detected) = examine(packed.file.path(), &History::default()).ok()?;
    if detected.builder.is_image() {
        return Some(App::Image);
    }
    if detected.language == Language::Static || detected.builder.name().starts_with("php") {
        return Some(App::ServedFiles);
    }
    // The language may come from pontoon.toml, which no rule leaves out.
    let has_code = packed.files.iter().any(|file| !is_read_by_builds(file));
    let has_command = files.procfile().is_some() || !detected.manifest.processes.is_empty();
    let is_in_language = languages::has_files_of(&files, &detected.builder);
    (is_in_language || (has_code && has_command)).then_some(App::Program)
}
