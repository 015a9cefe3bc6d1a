//! Packs a directory as a reproducible tar.gz, without ignored files: for the CLI and for the dashboard.

mod image;
pub mod list;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use flate2::Compression;
use flate2::write::GzEncoder;
use pontoon_api::builds::source::{MAX_ENTRIES, MAX_PACKED, MAX_TEXT, MAX_UNPACKED};

use crate::ignore_rules::Scope;
use crate::inspect::read_files::MOUNTS_FILE;
use crate::mounts::Mounts;
use crate::pack_scope::pack_in_scope;
pub use crate::packed::Packed;

pub use crate::ignore_rules::{DOCKER_IGNORE_FILE, IGNORE_FILE};
pub use image::pack_image;

const MANIFEST: &str = "pontoon.toml";

/// Where a folder comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The user's own disk.
    Local,
    /// A browser, which sends no file modes. Git is not asked about it, and the folders above it do not count.
    Uploaded,
}

/// Why a directory cannot be packed.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    #[error("{} is not a directory: name the one that holds the app's source", path.display())]
    NotADirectory { path: PathBuf },
    #[error("cannot list the files of {}", path.display())]
    Walk { path: PathBuf, source: ignore::Error },
    #[error("cannot read {}: correct that, or add it to {IGNORE_FILE}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{} is not an image that can be deployed", path.display())]
    BadImage { path: PathBuf, source: io::Error },
    #[error("{image} is neither a file nor the name of an image, as in registry.example.org/shop:1.2")]
    NoImage { image: String },
    #[error(
        "the image in {} exceeds the size limit of {}: make it smaller, or push it to a registry that the hosts can \
         reach and give its name", path.display(), pontoon_api::builds::source::MAX_IMAGE_PACKED
    )]
    ImageTooLarge { path: PathBuf },
    /// The length of a file has changed meanwhile.
    #[error("{} changed while it was packed: try again", path.display())]
    Changed { path: PathBuf },
    #[error("cannot write the archive to {}: is there space left?", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("{} has no files to deploy: name the directory that holds the app's source", path.display())]
    Empty { path: PathBuf },
    #[error("{} has no files to deploy: {file} leaves them out; correct its rules", path.display())]
    AllIgnored { path: PathBuf, file: &'static str },
    #[error(
        "the source in {} is too large: {problem}. Add what the app does not need to {IGNORE_FILE}; \
         largest: {largest}", path.display()
    )]
    TooLarge {
        path: PathBuf,
        /// The actual and the allowed size.
        problem: String,
        largest: String,
    },
}

/// Limits of a source; by default those of the controllers.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Size of the archive in bytes.
    pub packed: u64,
    /// Size of all files together in bytes.
    pub unpacked: u64,
    pub entries: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { packed: MAX_PACKED.0, unpacked: MAX_UNPACKED.0, entries: MAX_ENTRIES }
    }
}

pub fn pack(folder: &Path, limits: Limits) -> Result<Packed, PackError> {
    pack_with(folder, None, limits)
}

/// `manifest` takes the place of the folder's pontoon.toml.
pub fn pack_with(folder: &Path, manifest: Option<&Path>, limits: Limits) -> Result<Packed, PackError> {
    if !folder.is_dir() {
        return Err(PackError::NotADirectory { path: folder.to_owned() });
    }
    pack_app(folder, Origin::Local, manifest, limits)
}

/// The folder of an app that a browser has sent.
pub fn pack_uploaded(folder: &Path) -> Result<Packed, PackError> {
    pack_app(folder, Origin::Uploaded, None, Limits::default())
}

/// The same for the folder of a compose file. Each `.dockerignore` is applied later, to its build context.
pub fn pack_uploaded_project(folder: &Path) -> Result<Packed, PackError> {
    let packed = pack_once(folder, Origin::Uploaded, Scope::Nothing, None, Limits::default())?;
    with_files(packed, folder)
}

fn pack_app(folder: &Path, origin: Origin, manifest: Option<&Path>, limits: Limits) -> Result<Packed, PackError> {
    let packed = pack_in_scope(|scope| pack_once(folder, origin, scope, manifest, limits), |packed| packed)?;
    with_files(packed, folder)
}

fn with_files(packed: Packed, folder: &Path) -> Result<Packed, PackError> {
    if !packed.files.is_empty() {
        return Ok(packed);
    }
    Err(match list::emptied_by(folder) {
        Some(file) => PackError::AllIgnored { path: folder.to_owned(), file },
        None => PackError::Empty { path: folder.to_owned() },
    })
}

fn pack_once(
    folder: &Path,
    origin: Origin,
    scope: Scope,
    manifest: Option<&Path>,
    limits: Limits,
) -> Result<Packed, PackError> {
    let listed = list::list(folder, origin, scope, &[crate::platforms::FLY_FILE]);
    let list::Listed { paths: entries, installed, docker_ignored, docker_rules, warnings } =
        listed.map_err(|source| PackError::Walk { path: folder.to_owned(), source })?;
    check(folder, &entries, limits)?;
    let [installed, docker_ignored] = [installed, docker_ignored]
        .map(|paths| Vec::from_iter(paths.iter().map(|path| below(folder, path).to_owned())));

    let write = |source| PackError::Write { path: std::env::temp_dir(), source };
    let file = tempfile::Builder::new().prefix("pontoon-source-").suffix(".tar.gz").tempfile().map_err(write)?;
    let written = Rc::new(Cell::new(0));
    let limited = Limited { inner: BufWriter::new(file.as_file()), written: written.clone(), most: limits.packed };
    let gzip = GzEncoder::new(limited, Compression::default());
    let packed = append_all(gzip, folder, origin, (&entries, &docker_ignored), manifest);
    let size = written.get();
    if size > limits.packed {
        let problem = format!("the archive exceeds the limit of {} bytes", limits.packed);
        return Err(too_large(folder, &entries, problem));
    }
    let (files, left_out) = packed?;
    let ignored = list::left_out(folder, &entries);
    let secrets = list::secrets(folder, &entries).into_iter().map(Path::to_owned).collect();
    let mut packed = Packed { file, size, files, left_out, installed, ignored, secrets, docker_ignored, warnings };
    if let Some(rules) = &docker_rules {
        packed.warn_about(rules);
    }
    Ok(packed)
}

/// Writes the archive. Returns the files in it, and the sockets, pipes and devices that were left out.
fn append_all<W: Write>(
    gzip: GzEncoder<W>,
    folder: &Path,
    origin: Origin,
    (entries, docker_ignored): (&[PathBuf], &[PathBuf]),
    manifest: Option<&Path>,
) -> Result<(Vec<PathBuf>, Vec<PathBuf>), PackError> {
    let mut archive = tar::Builder::new(gzip);
    let (mut files, mut left_out) = (Vec::new(), Vec::new());
    let top = Path::new(MANIFEST);
    let followed = manifest
        .map(|path| path.canonicalize().map_err(|source| PackError::Read { path: path.into(), source }))
        .transpose()?;
    let own = entries
        .iter()
        .map(|entry| (entry, below(folder, entry)))
        .filter(|(_, name)| manifest.is_none() || *name != top);
    for (path, name) in own.chain(followed.iter().map(|path| (path, top))) {
        match append(&mut archive, origin, path, name)? {
            Appended::Folder => {}
            Appended::File => files.push(name.to_owned()),
            Appended::LeftOut => left_out.push(name.to_owned()),
        }
    }
    let write = |source| PackError::Write { path: std::env::temp_dir(), source };
    let is_small = |path: &PathBuf| (1..=MAX_TEXT.0).contains(&length(path));
    let read = |file: &str| fs::read_to_string(Some(folder.join(file)).filter(is_small)?).ok();
    if let Some(text) = Mounts::stand_in(&files, docker_ignored, read) {
        let mut header = crate::packed::header(tar::EntryType::Regular, false, text.len() as u64);
        archive.append_data(&mut header, MOUNTS_FILE, text.as_bytes()).map_err(write)?;
    }
    archive.into_inner().and_then(GzEncoder::finish).and_then(|mut out| out.flush()).map_err(write)?;
    Ok((files, left_out))
}

/// Counts the written bytes, and fails once there are more than `most`, so that packing stops early if the archive is
/// too large.
struct Limited<W> {
    inner: W,
    written: Rc<Cell<u64>>,
    most: u64,
}

impl<W: Write> Write for Limited<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.written.get() > self.most {
            return Err(io::Error::other("the archive is too large"));
        }
        let written = self.inner.write(bytes)?;
        self.written.set(self.written.get() + written as u64);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

fn check(folder: &Path, entries: &[PathBuf], limits: Limits) -> Result<(), PackError> {
    let count = entries.len() as u64;
    if count > limits.entries {
        let problem = format!("it has {count} files, but the limit is {}", limits.entries);
        let largest = largest(folder, entries, |_| 1, "files");
        return Err(PackError::TooLarge { path: folder.to_owned(), problem, largest });
    }
    let total: u64 = entries.iter().map(|entry| length(entry)).sum();
    if total > limits.unpacked {
        let problem = format!("its files total {total} bytes, but the limit is {}", limits.unpacked);
        return Err(too_large(folder, entries, problem));
    }
    Ok(())
}

fn length(entry: &Path) -> u64 {
    fs::symlink_metadata(entry).ok().filter(fs::Metadata::is_file).map_or(0, |metadata| metadata.len())
}

fn too_large(folder: &Path, entries: &[PathBuf], problem: String) -> PackError {
    PackError::TooLarge { path: folder.to_owned(), problem, largest: largest(folder, entries, length, "bytes") }
}

/// The three files or folders at the top that count the most towards a limit. Instead of a folder, what makes up nearly all of it is named.
fn largest(folder: &Path, entries: &[PathBuf], amount: fn(&Path) -> u64, unit: &str) -> String {
    let mut totals = BTreeMap::<&Path, u64>::new();
    for entry in entries {
        let amount = amount(entry);
        below(folder, entry).ancestors().for_each(|path| *totals.entry(path).or_default() += amount);
    }
    let mut tops: Vec<_> = totals.iter().filter(|(path, _)| path.components().count() == 1).collect();
    tops.sort_by_key(|(_, total)| std::cmp::Reverse(**total));
    let named = tops.iter().take(3).filter_map(|(top, whole)| {
        let parts = totals.iter().filter(|(path, total)| path.starts_with(top) && **total * 10 >= **whole * 9);
        parts
            .max_by_key(|(path, _)| path.components().count())
            .map(|(path, total)| format!("{} ({total} {unit})", path.display()))
    });
    named.collect::<Vec<_>>().join(", ")
}

fn below<'a>(folder: &Path, entry: &'a Path) -> &'a Path {
    entry.strip_prefix(folder).unwrap_or(entry)
}

enum Appended {
    Folder,
    File,
    LeftOut,
}

/// Adds one entry, without owner and time: the same tree must give the same digest.
fn append<W: Write>(
    archive: &mut tar::Builder<W>,
    origin: Origin,
    path: &Path,
    name: &Path,
) -> Result<Appended, PackError> {
    let read = |source| PackError::Read { path: path.to_owned(), source };
    let write = |source| PackError::Write { path: std::env::temp_dir(), source };
    let metadata = fs::symlink_metadata(path).map_err(read)?;
    let kind = metadata.file_type();
    let mut header = tar::Header::new_gnu();
    header.set_size(0);
    header.set_mtime(0);
    if kind.is_dir() {
        header.set_entry_type(tar::EntryType::Directory);
        header.set_mode(0o755);
        archive.append_data(&mut header, name, io::empty()).map_err(write)?;
        return Ok(Appended::Folder);
    }
    if kind.is_symlink() {
        header.set_entry_type(tar::EntryType::Symlink);
        header.set_mode(0o777);
        let target = fs::read_link(path).map_err(read)?;
        archive.append_link(&mut header, name, target).map_err(write)?;
        return Ok(Appended::File);
    }
    if !kind.is_file() {
        return Ok(Appended::LeftOut);
    }
    let is_program = match origin {
        Origin::Local => is_executable(path, &metadata),
        Origin::Uploaded => begins_like_program(path),
    };
    header.set_mode(if is_program { 0o755 } else { 0o644 });
    header.set_size(metadata.len());
    // Exactly as many bytes as the header says: a file that grows or shrinks meanwhile would corrupt the rest of the
    // archive.
    let mut bytes = File::open(path).map_err(read)?.take(metadata.len());
    archive.append_data(&mut header, name, &mut bytes).map_err(write)?;
    if bytes.limit() != 0 {
        return Err(PackError::Changed { path: path.to_owned() });
    }
    Ok(Appended::File)
}

#[cfg(unix)]
pub fn is_executable(_path: &Path, metadata: &fs::Metadata) -> bool {
    use std::os::unix::fs::PermissionsExt;
    metadata.permissions().mode() & 0o111 != 0
}

#[cfg(not(unix))]
pub fn is_executable(path: &Path, _metadata: &fs::Metadata) -> bool {
    begins_like_program(path)
}

/// Without Unix permissions, scripts and ELF files are executable.
fn begins_like_program(path: &Path) -> bool {
    let mut start = Vec::new();
    let read = File::open(path).and_then(|file| file.take(4).read_to_end(&mut start));
    read.is_ok() && (start.starts_with(b"#!") || start == b"\x7fELF")
}

#[cfg(test)]
mod tests;
