//! Selects the files of a directory that are packed.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock};

use ignore::gitignore::Gitignore;
use ignore::{DirEntry, WalkBuilder};
use pontoon_api::source::MAX_TEXT;
use pontoon_source::ignore_rules::{leave_out, rules_of};

use super::{DOCKER_IGNORE_FILE, IGNORE_FILE};

/// How many bytes of a file are searched for a private key: PEM has its label at the beginning.
pub(crate) const SEARCHED_BYTES: u64 = 4096;

/// Longest file of ignore rules, in bytes: people write a few kilobytes. With a `**` in each rule, this length takes
/// 200 MB of memory.
pub(crate) const MAX_RULES: u64 = MAX_TEXT.0;

/// The paths to pack, in alphabetical order. Ignore rules come from `.gitignore` files, up to the root of the
/// repository, and from `.pontoonignore`, or `.dockerignore` if there is none. Files that git tracks are packed even if
/// `.gitignore` names them.
///
/// Also returns the folders of installed packages that no rule names: they are left out, since the build makes its own.
pub(crate) fn list(folder: &Path) -> Result<(Vec<PathBuf>, Vec<PathBuf>), ignore::Error> {
    let (mut all, installed) = walk(folder, true)?;
    let tracked = tracked_though_ignored(folder);
    if !tracked.is_empty() {
        let wanted: BTreeSet<PathBuf> = walk(folder, false)?.0.into_iter().collect();
        all.extend(tracked.into_iter().map(|path| folder.join(path)).filter(|path| wanted.contains(path)));
        all.sort();
        all.dedup();
    }
    Ok((all, installed))
}

fn walk(folder: &Path, git: bool) -> Result<(Vec<PathBuf>, Vec<PathBuf>), ignore::Error> {
    let in_repository = folder.canonicalize().is_ok_and(|path| path.ancestors().any(|path| path.join(".git").exists()));
    // Within a repository, the rules of parent folders apply too.
    let above = folder.canonicalize().ok().filter(|_| git && in_repository);
    above.iter().flat_map(|path| path.ancestors()).chain([folder]).try_for_each(check_rules)?;
    let docker = docker_rules(folder)?;
    let top = folder.to_owned();
    let too_long = Arc::new(OnceLock::new());
    let found = Arc::clone(&too_long);
    let installed = Arc::new(Mutex::new(Vec::new()));
    let installed_here = Arc::clone(&installed);
    let walk = WalkBuilder::new(folder)
        .standard_filters(false)
        .git_ignore(git)
        // Outside a repository, ignore files in parent folders have nothing to do with the source.
        .parents(git && in_repository)
        .require_git(in_repository)
        .add_custom_ignore_filename(IGNORE_FILE)
        .filter_entry(move |entry| {
            if entry.file_name() == ".git" || is_left_out(docker.as_ref(), &top, entry) {
                return false;
            }
            // Check the length before the walk reads the rules.
            let is_folder = entry.file_type().is_some_and(|kind| kind.is_dir());
            if is_folder && entry.depth() > 0 && holds_installed_packages(entry.path()) {
                installed_here.lock().expect("nothing panics with it").push(entry.path().to_owned());
                return false;
            }
            let checked = if is_folder { check_rules(entry.path()) } else { Ok(()) };
            checked.map_err(|error| found.set(error)).is_ok()
        })
        .sort_by_file_name(Ord::cmp)
        .build();
    let paths = walk.filter(|entry| entry.as_ref().map_or(true, |entry| entry.depth() > 0));
    let paths = paths.map(|entry| entry.map(DirEntry::into_path)).collect();
    let paths: Vec<PathBuf> = too_long.get().map_or(paths, |error| Err(error.clone()))?;
    let installed = installed.lock().expect("nothing panics with it").clone();
    Ok((paths, installed))
}

/// A Python virtual environment, or the node_modules of a package.json that lists packages.
fn holds_installed_packages(folder: &Path) -> bool {
    let lists_packages =
        || fs::read_to_string(folder.with_file_name("package.json")).is_ok_and(|text| text.contains("ependencies\""));
    folder.join("pyvenv.cfg").is_file() || (folder.ends_with("node_modules") && lists_packages())
}

/// Refuses a folder whose ignore files are too long, which then must have been generated.
fn check_rules(folder: &Path) -> Result<(), ignore::Error> {
    for name in [".gitignore", IGNORE_FILE, DOCKER_IGNORE_FILE] {
        let path = folder.join(name);
        let Some(len) = fs::metadata(&path).ok().filter(fs::Metadata::is_file).map(|found| found.len()) else {
            continue;
        };
        if len > MAX_RULES {
            let why = format!(
                "it has {len} bytes, but the limit is {MAX_RULES}: use patterns such as *.log instead of listing every file"
            );
            return Err(ignore::Error::WithPath { path, err: Box::new(io::Error::other(why).into()) });
        }
    }
    Ok(())
}

/// The rules of `.dockerignore` in the syntax of `.gitignore`: they are relative to the root of the directory.
fn docker_rules(folder: &Path) -> Result<Option<Gitignore>, ignore::Error> {
    let path = folder.join(DOCKER_IGNORE_FILE);
    if folder.join(IGNORE_FILE).exists() || !path.is_file() {
        return Ok(None);
    }
    let text = fs::read(&path).map_err(ignore::Error::from)?;
    let rules = rules_of(&String::from_utf8_lossy(&text), true);
    rules.map(Some).map_err(|error| ignore::Error::WithPath { path, err: error.into() })
}

fn is_left_out(rules: Option<&Gitignore>, folder: &Path, entry: &DirEntry) -> bool {
    let Some(rules) = rules.filter(|_| entry.depth() > 0) else { return false };
    let is_folder = entry.file_type().is_some_and(|kind| kind.is_dir());
    leave_out(rules, entry.path().strip_prefix(folder).unwrap_or(entry.path()), is_folder)
}

/// Files in git's index that a rule ignores. Empty without git or outside a repository.
fn tracked_though_ignored(folder: &Path) -> Vec<PathBuf> {
    let listed = Command::new("git")
        .arg("-C")
        .arg(folder)
        .args(["ls-files", "-z", "--cached", "--ignored", "--exclude-standard", "--", "."])
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output();
    let Some(listed) = listed.ok().filter(|output| output.status.success()) else { return Vec::new() };
    let names = listed.stdout.split(|byte| *byte == 0).filter(|name| !name.is_empty());
    names.map(path_of).collect()
}

#[cfg(unix)]
fn path_of(name: &[u8]) -> PathBuf {
    use std::os::unix::ffi::OsStrExt;
    PathBuf::from(std::ffi::OsStr::from_bytes(name))
}

/// On Windows git prints names in UTF-8.
#[cfg(not(unix))]
fn path_of(name: &[u8]) -> PathBuf {
    PathBuf::from(String::from_utf8_lossy(name).into_owned())
}

/// The files in `folder` that are not in `packed`. A folder without any packed file is listed as a whole.
pub(super) fn left_out(folder: &Path, packed: &[PathBuf]) -> Vec<PathBuf> {
    let packed: BTreeSet<&Path> = packed.iter().flat_map(|path| path.ancestors()).collect();
    let mut left = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(next) = folders.pop() {
        for entry in fs::read_dir(next).into_iter().flatten().flatten() {
            let path = entry.path();
            match packed.contains(path.as_path()) {
                true if entry.file_type().is_ok_and(|kind| kind.is_dir()) => folders.push(path),
                true => {}
                false if entry.file_name() == ".git" => {}
                false => left.push(path.strip_prefix(folder).unwrap_or(&path).to_owned()),
            }
        }
    }
    left.sort();
    left
}

/// Files that look as if they contained passwords or private keys. They are still packed, as the app may need them.
pub(crate) fn secrets<'a>(folder: &Path, packed: &'a [PathBuf]) -> Vec<&'a Path> {
    let is_secret = |path: &&PathBuf| is_secret(path, || start_of(path)) && path.is_file();
    packed.iter().filter(is_secret).filter_map(|path| path.strip_prefix(folder).ok()).collect()
}

/// Whether a file may contain passwords or a private key. `start` returns its first [`SEARCHED_BYTES`].
pub(crate) fn is_secret(path: &Path, start: impl FnOnce() -> Vec<u8>) -> bool {
    let Some(name) = path.file_name().map(|name| name.to_string_lossy().to_ascii_lowercase()) else { return false };
    if name == ".env" || name.starts_with(".env.") {
        return !["example", "sample", "template", "dist", "defaults"].iter().any(|end| name.ends_with(end));
    }
    let may_be_key = name.ends_with(".pem") || name.ends_with(".key") || name.starts_with("id_");
    may_be_key && String::from_utf8_lossy(&start()).contains("PRIVATE KEY-----")
}

/// Empty if the file cannot be read.
fn start_of(path: &Path) -> Vec<u8> {
    use std::io::Read;
    let mut start = Vec::new();
    let file = fs::File::open(path).ok().filter(|_| path.is_file());
    let _ = file.map(|file| file.take(SEARCHED_BYTES).read_to_end(&mut start));
    start
}
