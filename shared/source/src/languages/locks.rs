//! The versions of a language that a lock file allows.

use serde_json::Value;

use crate::inspect::Inspection;
use crate::languages::versions::Wanted;

/// Each must be satisfied.
pub(crate) fn of(language: &str, files: &Inspection) -> Vec<Wanted> {
    match language {
        "python" => python(files).into_iter().collect(),
        "php" => php(files),
        _ => Vec::new(),
    }
}

/// Of the lock file that the build uses: none if there is a requirements.txt.
fn python(files: &Inspection) -> Option<Wanted> {
    let is_named = |line: &str| !line.trim().is_empty() && !line.trim().starts_with('#');
    if files.text("requirements.txt").is_some_and(|text| text.lines().any(is_named)) {
        return None;
    }
    // Only the beginning of a long file is read, so it is searched and not parsed.
    let value = |file: &'static str, key: &str| {
        let rest = files.text(file)?.lines().find_map(|line| line.trim().strip_prefix(key))?;
        Some(Wanted::new(rest.split('"').nth(1)?, file))
    };
    value("uv.lock", "requires-python").or_else(|| value("Pipfile.lock", "\"python_version\""))
}

/// Composer refuses to install a package for another version, unless the project pretends to have one.
fn php(files: &Inspection) -> Vec<Wanted> {
    let lock: Value = files.text("composer.lock").and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    if !lock["platform-overrides"]["php"].is_null() {
        return Vec::new();
    }
    let packages = lock["packages"].as_array().into_iter().flatten().map(|package| &package["require"]["php"]);
    let ranges = packages.chain([&lock["platform"]["php"]]).filter_map(Value::as_str);
    ranges.map(|range| Wanted::new(range, "composer.lock")).collect()
}
