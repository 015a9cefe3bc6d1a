//! A source that was packed from a folder or a commit, and what its user should know about it.

use std::path::{Path, PathBuf};

use tar::{EntryType, Header};
use tempfile::NamedTempFile;

use crate::ignore_rules::{DOCKER_IGNORE_FILE, DockerRules, IGNORE_FILE};
use crate::inspect::read_files::is_platform_file;
use crate::note::listed;

/// How many bytes of a file are searched for a private key: PEM has its label at the beginning.
pub const SEARCHED_BYTES: u64 = 4096;

/// A packed directory; the archive is a temporary file that is deleted with this value.
#[derive(Debug)]
pub struct Packed {
    pub file: NamedTempFile,
    /// Its length in bytes.
    pub size: u64,
    /// The files and links in it, in alphabetical order.
    pub files: Vec<PathBuf>,
    /// Sockets, pipes and devices that were left out.
    pub left_out: Vec<PathBuf>,
    /// Folders of installed packages that were left out although no ignore file names them.
    pub installed: Vec<PathBuf>,
    /// Files and folders that were ignored.
    pub ignored: Vec<PathBuf>,
    /// Packed files that look as if they contained passwords or private keys.
    pub secrets: Vec<PathBuf>,
    /// Those of `ignored` that only `.dockerignore` names.
    pub docker_ignored: Vec<PathBuf>,
    /// About ignore rules that cannot be read.
    pub warnings: Vec<String>,
}

impl Packed {
    pub fn new(file: NamedTempFile, size: u64, files: Vec<PathBuf>) -> Self {
        let [left_out, installed, ignored, secrets, docker_ignored] = Default::default();
        Self { file, size, files, left_out, installed, ignored, secrets, docker_ignored, warnings: Vec::new() }
    }

    /// Adds the warnings about what a `.dockerignore` has left out, and what it has not.
    pub fn warn_about(&mut self, rules: &DockerRules) {
        self.warnings.extend(self.settings_note());
        let overruled = self.files.iter().filter(|file| rules.is_overruled(file));
        let mut names = Vec::from_iter(overruled.map(|file| file.to_string_lossy()));
        if names.is_empty() {
            return;
        }
        names.sort_by_key(|name| (is_for_people(name), name.matches('/').count()));
        self.warnings.push(format!(
            "warning: {DOCKER_IGNORE_FILE} leaves no app to build, so the files that only its `*` names are uploaded \
             unless they look private: {}. To choose what stays out, write a {IGNORE_FILE}, which replaces its rules",
            listed(&names)
        ));
    }

    pub fn ignored_note(&self) -> Option<String> {
        let mut names = Vec::from_iter(self.ignored.iter().map(|path| path.to_string_lossy()));
        names.sort_by_key(|name| name.ends_with("__pycache__"));
        (!names.is_empty()).then(|| format!("left out: {}", listed(&names)))
    }

    /// Names the settings that their own platform would read, since it does not apply `.dockerignore` to them.
    fn settings_note(&self) -> Option<String> {
        let names: Vec<_> =
            self.docker_ignored.iter().filter_map(|path| path.to_str()).filter(|name| is_platform_file(name)).collect();
        (!names.is_empty() && !self.files.contains(&"pontoon.toml".into())).then(|| {
            format!(
                "warning: the settings in {} are not read, because {DOCKER_IGNORE_FILE} leaves them out; to use them, add the line !{} to it",
                listed(&names),
                names[0]
            )
        })
    }

    /// A `.dockerignore` may have been written for another build than that with `runtime`.
    pub fn docker_note(&self, runtime: &str) -> Option<String> {
        let mut names: Vec<_> = self.docker_ignored.iter().map(|path| path.to_string_lossy()).collect();
        names.retain(|name| !is_for_people(name));
        names.sort_by_key(|name| name.ends_with(".png") || name.ends_with(".svg"));
        (!names.is_empty() && !runtime.starts_with("dockerfile")).then(|| {
            format!(
                "warning: {DOCKER_IGNORE_FILE} leaves out {}, although no Dockerfile is built; a {IGNORE_FILE} replaces its rules",
                listed(&names)
            )
        })
    }
}

/// Hidden files and documentation, which would crowd out what matters in a warning.
fn is_for_people(name: &str) -> bool {
    name.starts_with('.') && !name.starts_with(".env") || name.ends_with(".md")
}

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
         unless the app needs it, add it to .pontoonignore{instead}"
    )
}

/// The same files give the same bytes.
pub(crate) fn header(kind: EntryType, is_executable: bool, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(if is_executable { 0o755 } else { 0o644 });
    header.set_mtime(0);
    header.set_size(size);
    header
}
