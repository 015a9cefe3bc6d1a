//! Reads an uploaded tar.gz once, in little memory, and refuses what must not be unpacked.

pub(crate) mod go;
mod limited;
pub(crate) mod mentions;
pub(crate) mod read_files;
pub(crate) mod saved_image;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use pontoon_api::builds::source::{MAX_ENTRIES, MAX_IMAGE_UNPACKED, MAX_TEXT, MAX_UNPACKED};
use pontoon_kit::text;
use pontoon_model::MemoryBytes;
use tar::{Archive, Entry, EntryType};

use super::error::SourceError;
use super::path::{inside, link_stays_inside};
use super::secrets::{SEARCHED_BYTES, is_secret, secret_warning};
use mentions::Mentions;
use read_files::{ENV_EXAMPLES, WHOLE, is_platform_file, is_read, may_be_build_script};

pub(crate) use limited::excess;

/// Longest first line of a script that Linux reads, in bytes.
const LONGEST_SHEBANG: u64 = 256;
/// The most that is kept of all files together. Large workspaces have less than a tenth of it in their manifests.
const MAX_KEPT: MemoryBytes = MemoryBytes::mib(16);
/// How much of a `composer.lock` is read. That of a new Laravel app has 300 kB.
const MAX_LOCK: MemoryBytes = MemoryBytes::mib(4);
const MOST_EMBEDDED: usize = 100;
const MOST_SECRETS: usize = 20;
/// Largest global PAX header, in bytes: `git archive` writes one comment.
const MAX_GLOBAL_HEADER: u64 = 64 * 1024;

/// What an archive contains.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Inspection {
    /// Number of regular files.
    pub files: u64,
    /// Unpacked size in bytes.
    pub expanded: u64,
    /// Scripts whose first line ends as on Windows: Linux looks for an interpreter with that character in its name.
    windows_scripts: BTreeSet<String>,
    /// The file names of the shell scripts that use their arguments.
    wrappers: BTreeSet<String>,
    /// The paths that Go's `//go:embed` names, up to their first wildcard.
    embedded: BTreeSet<String>,
    /// Files that look as if they contained passwords or private keys.
    secrets: BTreeSet<String>,
    pub(crate) mentions: Mentions,
    kinds: BTreeMap<String, Kind>,
    texts: BTreeMap<String, String>,
    /// Size of all `texts`, in bytes.
    kept: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    File,
    Folder,
    Link,
}

/// Paths and contents of a source's files.
#[cfg(test)]
pub(super) type Files<'a> = &'a [(&'a str, &'a str)];

impl Inspection {
    /// Whether there is a file (or a link, which may lead to one) at `path`.
    pub fn has_file(&self, path: &str) -> bool {
        matches!(self.kinds.get(path), Some(Kind::File | Kind::Link))
    }

    /// The file at `path`, which may also be a pattern such as `*.jar` for one in the root.
    pub fn find<'a>(&'a self, path: &'a str) -> Option<&'a str> {
        match path.strip_prefix('*') {
            Some(ending) => self.names_in("").find(|name| name.ends_with(ending) && self.has_file(name)),
            None => self.has_file(path).then_some(path),
        }
    }

    /// The names of all that is directly in a folder; the empty path is the root.
    pub fn names_in(&self, folder: &str) -> impl Iterator<Item = &str> {
        self.kinds.keys().filter_map(move |path| {
            let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
            (parent == folder).then_some(name)
        })
    }

    /// Whether there is a folder (or a link, which may lead to one) at `path`; the empty path is the root.
    pub fn has_folder(&self, path: &str) -> bool {
        path.is_empty() || matches!(self.kinds.get(path), Some(Kind::Folder | Kind::Link))
    }

    /// The folder at the top, if everything is in it.
    pub fn only_folder(&self) -> Option<&str> {
        let mut top = self.kinds.iter().filter(|(path, _)| !path.contains('/'));
        match (top.next(), top.next()) {
            (Some((name, Kind::Folder)), None) => Some(name),
            _ => None,
        }
    }

    /// The beginning of a file, if it is there and one of those that are read (see [`is_read`]).
    pub fn text(&self, path: &str) -> Option<&str> {
        self.texts.get(path).map(String::as_str)
    }

    /// The name and text of the file that lists the app's variables.
    pub(crate) fn env_example(&self) -> Option<(&str, &str)> {
        ENV_EXAMPLES.into_iter().find_map(|file| Some((file, self.text(file)?)))
    }

    /// The Procfile, whose name people write in any case.
    pub fn procfile(&self) -> Option<&str> {
        let any_case =
            || self.texts.iter().find(|(path, _)| path.eq_ignore_ascii_case("Procfile")).map(|(_, text)| &**text);
        self.text("Procfile").or_else(any_case)
    }

    /// A script with Windows line ends that one of these commands runs.
    pub fn windows_script<'a>(&'a self, mut commands: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        let runs = |command: &str| {
            let mut words = command.split(|c: char| c.is_whitespace() || ";&|()'\"".contains(c));
            words.find_map(|word| self.windows_scripts.get(word.trim_start_matches("./")))
        };
        commands.find_map(runs).map(String::as_str)
    }

    /// Whether the source has a shell script of this file name that uses its arguments, as in `exec "$@"`.
    pub fn has_wrapper(&self, name: &str) -> bool {
        self.wrappers.contains(name)
    }

    /// The path of the Dockerfile in the top folder, whose name people write in any case.
    pub fn dockerfile(&self) -> Option<&str> {
        let any_case = |name: &str| self.texts.keys().find(|path| path.eq_ignore_ascii_case(name));
        any_case("Dockerfile").or_else(|| any_case("Containerfile")).map(String::as_str)
    }

    /// A file or folder that Go code embeds, and that is not in the source.
    pub fn missing_embedded(&self) -> Option<&str> {
        self.embedded.iter().map(String::as_str).find(|path| !self.has_file(path) && !self.has_folder(path))
    }

    /// All files, folders and links, sorted.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.kinds.keys().map(String::as_str)
    }

    /// The same as for a folder, which an archive from elsewhere has not had.
    pub fn secret_warnings(&self) -> impl Iterator<Item = String> {
        self.secrets.iter().take(MOST_SECRETS).map(|path| secret_warning(path.as_ref()))
    }

    /// All files that were read, by path.
    pub fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.texts.iter().map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Makes this the source as it would be with this `pontoon.toml`, and without the files of other platforms.
    pub fn replace_settings(&mut self, manifest: &str) {
        self.texts.retain(|path, _| !is_platform_file(path));
        self.texts.insert("pontoon.toml".into(), manifest.into());
    }

    /// A source with these text files.
    #[cfg(test)]
    pub(crate) fn from_files(files: &[(&str, &str)]) -> Self {
        let mut made = Self::default();
        for (path, text) in files {
            let parts: Vec<&str> = path.split('/').collect();
            made.add(&parts, Kind::File).unwrap();
            made.files += 1;
            made.note_script(path, text.as_bytes());
            if mentions::is_searched(path, text.as_bytes()) {
                made.mentions.search(path, text.as_bytes());
            }
            made.keep(path, text);
        }
        made
    }

    /// The folder at the top with the most entries, and their number.
    fn fullest_folder(&self) -> (&str, usize) {
        let mut counts = BTreeMap::new();
        self.paths().for_each(|path| *counts.entry(path.split_once('/').map_or(".", |(top, _)| top)).or_default() += 1);
        counts.into_iter().max_by_key(|(_, count)| *count).unwrap_or((".", 0))
    }

    fn note_script(&mut self, path: &str, bytes: &[u8]) {
        let first_line = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
        if !first_line.starts_with(b"#!") {
            return;
        }
        if first_line.ends_with(b"\r") {
            self.windows_scripts.insert(path.into());
        }
        let text = String::from_utf8_lossy(bytes);
        if ["$@", "$*", "${@", "${*", "$1", "${1"].iter().any(|arguments| text.contains(arguments)) {
            self.wrappers.insert(path.rsplit('/').next().unwrap_or(path).into());
        }
    }

    /// Keeps what the languages' rules read of a file. Of Go's, it is only that they belong to a program, which they say inside; of an
    /// image's configuration, the architecture.
    fn keep(&mut self, path: &str, text: &str) {
        if path.ends_with(".go") && self.embedded.len() < MOST_EMBEDDED {
            self.embedded.extend(go::embedded(path, text).take(MOST_EMBEDDED));
        }
        let text = match path.ends_with(".go") {
            true if go::is_program(path, text) => "",
            true => return,
            false if saved_image::may_be_config(path) => match saved_image::architecture_in(text) {
                Some(architecture) => architecture,
                None => return,
            },
            // Only the version of its format counts.
            false if path.ends_with("yarn.lock") || path.ends_with("pnpm-lock.yaml") => {
                &text[..text.floor_char_boundary(1024)]
            }
            // It may be a large program.
            false if may_be_build_script(path) && !text.starts_with("#!") && !path.ends_with(".sh") => return,
            false => text,
        };
        if is_read(path) && self.kept + text.len() as u64 <= MAX_KEPT.0 {
            self.kept += text.len() as u64;
            self.texts.insert(path.into(), text.into());
        }
    }

    /// Adds an entry. Refuses one below a link or file, and one that exists already.
    fn add(&mut self, parts: &[&str], kind: Kind) -> Result<(), String> {
        let mut path = String::new();
        for (depth, part) in parts.iter().enumerate() {
            if depth > 0 {
                path.push('/');
            }
            path.push_str(part);
            let last = depth + 1 == parts.len();
            let wanted = if last { kind } else { Kind::Folder };
            match self.kinds.get(&path) {
                None => {
                    self.kinds.insert(path.clone(), wanted);
                }
                Some(Kind::Folder) if wanted == Kind::Folder => {}
                Some(Kind::Link) if !last => return Err(format!("is inside {path:?}, which is a link")),
                Some(Kind::File) if !last => return Err(format!("is inside {path:?}, which is a file")),
                Some(_) => return Err("is in the archive twice".into()),
            }
        }
        Ok(())
    }
}

/// Reads the archive to its end.
pub fn inspect(archive: impl BufRead) -> Result<Inspection, SourceError> {
    let inspection = inspect_within(archive, MAX_IMAGE_UNPACKED)?;
    if inspection.expanded > MAX_UNPACKED.0 && !saved_image::is_saved(&inspection) {
        return Err(SourceError::TooLarge(too_large(MAX_UNPACKED)));
    }
    Ok(inspection)
}

/// Inspects the archive at `path`.
pub fn inspect_file(path: &Path) -> Result<Inspection, SourceError> {
    let unreadable = |error| SourceError::Bad(format!("the uploaded archive cannot be read: {error}"));
    inspect(BufReader::new(File::open(path).map_err(unreadable)?))
}

fn too_large(limit: MemoryBytes) -> String {
    format!("the archive unpacks to more than {limit}; exclude files with .pontoonignore")
}

fn inspect_within(mut archive: impl BufRead, max_expanded: MemoryBytes) -> Result<Inspection, SourceError> {
    let start = archive.fill_buf().map_err(|error| unreadable(None, &error))?;
    if start.len() < 2 || start[..2] != [0x1f, 0x8b] {
        return Err(SourceError::Bad(
            "the upload is no zip, tar, tar.gz or tar.zst archive, or its beginning is damaged; pack the folder again, \
             or deploy the folder itself"
                .into(),
        ));
    }
    let (decompressed, expanded, limit_error) = limited::decompress(archive, max_expanded);
    let mut tar = Archive::new(decompressed);
    let read = read_entries(&mut tar).and_then(|inspection| {
        check_end(tar.into_inner())?;
        Ok(inspection)
    });
    // An exceeded limit appears as a read error somewhere in the archive; report the limit instead.
    if let Some(message) = limit_error.take() {
        return Err(SourceError::TooLarge(message));
    }
    let mut inspection = read?;
    if inspection.files == 0 {
        return Err(SourceError::Bad("the archive has no files in it".into()));
    }
    inspection.expanded = expanded.get();
    Ok(inspection)
}

fn read_entries<R: Read>(tar: &mut Archive<R>) -> Result<Inspection, SourceError> {
    let mut inspection = Inspection::default();
    let (mut count, mut last) = (0, None);
    for entry in tar.entries().map_err(|error| unreadable(None, &error))? {
        let mut entry = entry.map_err(|error| unreadable(last.as_deref(), &error))?;
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        count += 1;
        if count > MAX_ENTRIES {
            let (folder, count) = inspection.fullest_folder();
            return Err(SourceError::TooLarge(format!(
                "the archive has more than {MAX_ENTRIES} entries, of which {count} are in {folder:?}; exclude files with .pontoonignore"
            )));
        }
        read_entry(&mut inspection, &mut entry).map_err(|fault| match fault {
            Fault::Refused(why) => SourceError::Bad(format!("the entry {name:?} {why}; the archive is rejected")),
            Fault::Unreadable(error) => unreadable(Some(&name), &error),
        })?;
        last = Some(name);
    }
    Ok(inspection)
}

enum Fault {
    Refused(String),
    Unreadable(io::Error),
}

impl From<String> for Fault {
    fn from(why: String) -> Self {
        Self::Refused(why)
    }
}

fn read_entry<R: Read>(inspection: &mut Inspection, entry: &mut Entry<'_, R>) -> Result<(), Fault> {
    let kind = entry.header().entry_type();
    if kind == EntryType::XGlobalHeader {
        return only_comments(entry);
    }
    if let Some(extensions) = entry.pax_extensions().map_err(Fault::Unreadable)? {
        for extension in extensions {
            let extension = extension.map_err(Fault::Unreadable)?;
            if extension.key_bytes().starts_with(b"GNU.sparse.") {
                return Err(Fault::Refused("is a sparse file".into()));
            }
        }
    }
    let bytes = entry.path_bytes().into_owned();
    let parts = inside(&bytes)?;
    if parts.is_empty() {
        return if kind == EntryType::Directory { Ok(()) } else { Err(Fault::Refused("has no name".into())) };
    }
    match kind {
        EntryType::Directory => Ok(inspection.add(&parts, Kind::Folder)?),
        EntryType::Regular | EntryType::Continuous => {
            inspection.add(&parts, Kind::File)?;
            inspection.files += 1;
            read_text(inspection, &parts.join("/"), entry)
        }
        EntryType::Symlink => {
            let target = entry.link_name_bytes().unwrap_or_default();
            link_stays_inside(&parts, &target)?;
            Ok(inspection.add(&parts, Kind::Link)?)
        }
        EntryType::Link => {
            let target = entry.link_name_bytes().unwrap_or_default().into_owned();
            let target = inside(&target).map_err(|why| format!("is a hard link whose target {why}"))?.join("/");
            if inspection.kinds.get(&target) != Some(&Kind::File) {
                return Err(Fault::Refused(format!(
                    "is a hard link to {target:?}, which is not an earlier file in the archive"
                )));
            }
            Ok(inspection.add(&parts, Kind::File)?)
        }
        EntryType::Char | EntryType::Block => Err(Fault::Refused("is a device file".into())),
        EntryType::Fifo => Err(Fault::Refused("is a named pipe".into())),
        EntryType::GNUSparse => Err(Fault::Refused("is a sparse file".into())),
        other => Err(Fault::Refused(format!("is of an unknown kind ({:?})", other.as_byte() as char))),
    }
}

/// Refuses a global header with anything but comments: for some unpackers, it could change the names of all entries
/// after it.
fn only_comments<R: Read>(entry: &mut Entry<'_, R>) -> Result<(), Fault> {
    if entry.size() > MAX_GLOBAL_HEADER {
        return Err(Fault::Refused("is an oversized header".into()));
    }
    let Some(extensions) = entry.pax_extensions().map_err(Fault::Unreadable)? else { return Ok(()) };
    for extension in extensions {
        if extension.map_err(Fault::Unreadable)?.key_bytes() != b"comment" {
            return Err(Fault::Refused("is a header that changes the entries after it".into()));
        }
    }
    Ok(())
}

fn read_text<R: Read>(inspection: &mut Inspection, path: &str, entry: &mut Entry<'_, R>) -> Result<(), Fault> {
    let mut bytes = Vec::new();
    entry.by_ref().take(LONGEST_SHEBANG).read_to_end(&mut bytes).map_err(Fault::Unreadable)?;
    let start = || {
        // An error comes again with the next read of the archive.
        let _ = entry.by_ref().take(SEARCHED_BYTES - LONGEST_SHEBANG).read_to_end(&mut bytes);
        bytes.clone()
    };
    if is_secret(path.as_ref(), start) {
        inspection.secrets.insert(path.into());
    }
    let is_searched = mentions::is_searched(path, &bytes);
    if !is_read(path) && !is_searched && !bytes.starts_with(b"#!") {
        return Ok(());
    }
    let most = if path == "composer.lock" { MAX_LOCK } else { MAX_TEXT };
    if entry.size() > most.0 && (WHOLE.contains(&path) || path.eq_ignore_ascii_case("Procfile")) {
        return Err(Fault::Refused(format!("is larger than {most}")));
    }
    // Half of it could look whole. The deploy names it instead.
    if entry.size() > most.0 && is_platform_file(path) {
        return Ok(());
    }
    entry.take(most.0 - LONGEST_SHEBANG).read_to_end(&mut bytes).map_err(Fault::Unreadable)?;
    inspection.note_script(path, &bytes);
    if is_searched {
        inspection.mentions.search(path, &bytes);
    }
    if is_read(path) {
        inspection.keep(path, &text::decode_lossy(&bytes));
    }
    Ok(())
}

/// Only padding may follow the end of the archive: other unpackers might read on.
fn check_end(mut rest: impl Read) -> Result<(), SourceError> {
    let mut buffer = [0; 8192];
    loop {
        match rest.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(n) if buffer[..n].iter().all(|byte| *byte == 0) => {}
            Ok(_) => return Err(SourceError::Bad("the archive has trailing data and is rejected".into())),
            Err(error) => return Err(unreadable(None, &error)),
        }
    }
}

fn unreadable(near: Option<&str>, error: &io::Error) -> SourceError {
    let place = near.map(|name| format!(" at or after the entry {name:?}")).unwrap_or_default();
    let why = match error.kind() {
        io::ErrorKind::UnexpectedEof => "it is truncated".to_owned(),
        _ => error.to_string(),
    };
    SourceError::Bad(format!("the upload cannot be read as a tar.gz archive{place}: {why}"))
}

#[cfg(test)]
mod tests;
