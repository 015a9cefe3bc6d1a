//! The files that say what is left out of a source.

mod docker;

use std::path::Path;

use ignore::gitignore::{Gitignore, GitignoreBuilder};

pub use docker::{DockerRules, Scope};

/// Ignore rules in addition to `.gitignore`. They take precedence, so that `!NAME` includes a file that git ignores.
pub const IGNORE_FILE: &str = ".pontoonignore";
pub const DOCKER_IGNORE_FILE: &str = ".dockerignore";
/// Longest file of ignore rules, in bytes: people write a few kilobytes. With a `**` in each rule, this length takes
/// 200 MB of memory.
pub const MAX_RULES: u64 = pontoon_api::builds::source::MAX_TEXT.0;
/// Files that a build needs, though people leave them out of their images.
const READ_BY_BUILDS: [&str; 3] = ["Dockerfile", "Procfile", "pontoon.toml"];

/// The rules of a `.pontoonignore` or, if `is_dockers`, of a `.dockerignore` at the top of a source.
pub fn rules_of(text: &str, is_dockers: bool) -> Result<Gitignore, ignore::Error> {
    let mut rules = GitignoreBuilder::new("");
    for line in text.trim_start_matches('\u{feff}').split(['\n', '\r']) {
        let rule = if is_dockers { docker_rule(line) } else { Some(line.to_owned()) };
        if let Some(rule) = rule {
            rules.add_line(None, &rule)?;
        }
    }
    rules.build()
}

/// A line of `.dockerignore` in the syntax of `.gitignore`; `None` for comments and empty lines.
fn docker_rule(line: &str) -> Option<String> {
    let line = line.trim();
    let (not, pattern) = line.strip_prefix('!').map_or(("", line), |pattern| ("!", pattern.trim()));
    let pattern = pattern.trim_start_matches("./").trim_matches('/');
    (!pattern.is_empty() && !line.starts_with('#')).then(|| format!("{not}/{pattern}"))
}

pub(crate) fn is_read_by_builds(path: &Path) -> bool {
    path.file_name().is_some_and(|name| READ_BY_BUILDS.iter().any(|read| name.eq_ignore_ascii_case(read)))
}

/// Whether `rules` leave out what is at `path` in a source.
pub fn leave_out(rules: &Gitignore, path: &Path, is_folder: bool) -> bool {
    // Docker reads its Dockerfile even if the rules name it.
    if !is_folder && is_read_by_builds(path) {
        return false;
    }
    // In Docker's rules an exception can include a part of an ignored folder, so walk into it.
    if is_folder && rules.num_whitelists() > 0 {
        return false;
    }
    rules.matched_path_or_any_parents(path, is_folder).is_ignore()
}
