//! A source that was packed from a folder or a commit, and what its user should know about it.

use std::path::PathBuf;

use tar::{EntryType, Header};
use tempfile::NamedTempFile;

use crate::ignore_rules::{DOCKER_IGNORE_FILE, DockerRules, IGNORE_FILE};
use crate::inspect::read_files::is_platform_file;
use crate::note::listed;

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
             unless they look private: {}. To leave out more, name it in {IGNORE_FILE}",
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
                "warning: {DOCKER_IGNORE_FILE} leaves out {}, although no Dockerfile is built; \
                 a line !NAME in {IGNORE_FILE} brings one back",
                listed(&names)
            )
        })
    }
}

/// Hidden files and documentation, which would crowd out what matters in a warning.
fn is_for_people(name: &str) -> bool {
    name.starts_with('.') && !name.starts_with(".env") || name.ends_with(".md")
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
