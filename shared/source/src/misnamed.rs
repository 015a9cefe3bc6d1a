//! Finds files that were meant to be read, but whose names are slightly off.

use crate::inspect::Inspection;

const NAMES: [&str; 12] = [
    "pontoon.toml",
    ".pontoonignore",
    "Procfile",
    "Dockerfile",
    "Aptfile",
    "Gemfile",
    "requirements.txt",
    "package.json",
    "composer.json",
    ".nvmrc",
    ".python-version",
    ".ruby-version",
];
/// What editors add, and the formats that people expect.
const ENDINGS: [&str; 6] = [".txt", ".rtf", ".toml", ".tml", ".yaml", ".yml"];

/// A sentence for each.
pub(crate) fn find(files: &Inspection) -> Vec<String> {
    let is_missing = |name: &&str| match *name {
        "Procfile" => files.procfile().is_none(),
        "Dockerfile" => files.dockerfile().is_none(),
        _ => !files.has_file(name),
    };
    let missing = Vec::from_iter(NAMES.into_iter().filter(is_missing));
    let describe = |found: &str| {
        let meant = missing.iter().find(|name| resembles(found, name))?;
        Some(format!("{found} is not read; to use it, rename it to {meant}"))
    };
    files.names_in("").filter(|name| files.has_file(name)).filter_map(describe).collect()
}

fn resembles(found: &str, meant: &str) -> bool {
    let plain = |name: &str| name.trim().trim_matches('.').to_ascii_lowercase();
    let (found, meant) = (plain(found), plain(meant));
    let stem = meant.trim_end_matches(".toml");
    found == meant || ENDINGS.iter().filter_map(|end| found.strip_suffix(end)).any(|rest| rest == meant || rest == stem)
}
