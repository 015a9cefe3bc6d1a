//! Files of a source that look like secrets.

use std::path::Path;

/// How many bytes of a file are searched for a private key: PEM has its label at the beginning.
pub const SEARCHED_BYTES: u64 = 4096;

/// Whether a file may contain passwords or a private key. `start` returns its first [`SEARCHED_BYTES`].
pub fn is_secret(path: &Path, start: impl FnOnce() -> Vec<u8>) -> bool {
    let Some(name) = path.file_name().map(|name| name.to_string_lossy().to_ascii_lowercase()) else { return false };
    if name == ".env" || name.starts_with(".env.") {
        return !["example", "sample", "template", "dist", "defaults"].iter().any(|end| name.ends_with(end));
    }
    let may_be_key = name.ends_with(".pem") || name.ends_with(".key") || name.starts_with("id_");
    may_be_key && String::from_utf8_lossy(&start()).contains("PRIVATE KEY-----")
}

/// Only a warning, as the app may need the file.
pub fn secret_warning(path: &Path) -> String {
    let is_env = path.file_name().is_some_and(|name| name.to_string_lossy().to_ascii_lowercase().starts_with(".env"));
    let path = path.display();
    let instead = if is_env { format!(", and set its values with `pontoon env import {path}`") } else { String::new() };
    format!(
        "warning: {path} looks like a secret and is uploaded with the source, so an app that serves its folder would expose it; \
         unless the app needs it, add it to .pontoonignore, or take it out of the archive if you \
         deploy one{instead}"
    )
}
