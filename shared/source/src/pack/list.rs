//! Selects the files of a directory that are packed.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock};

use crate::ignore_rules::{DockerRules, MAX_RULES, Scope, rules_of};
use crate::secrets::{SEARCHED_BYTES, is_secret};
use ignore::{DirEntry, WalkBuilder};

use super::{DOCKER_IGNORE_FILE, IGNORE_FILE, Origin};

#[derive(Debug, Default)]
pub struct Listed {
    /// What to pack, in alphabetical order.
    pub paths: Vec<PathBuf>,
    /// Folders of installed packages that no rule names: they are left out, since the build makes its own.
    pub installed: Vec<PathBuf>,
    /// What only `.dockerignore` leaves out.
    pub docker_ignored: Vec<PathBuf>,
    pub docker_rules: Option<DockerRules>,
    /// About ignore rules that cannot be read.
    pub warnings: Vec<String>,
}

/// Ignore rules come from `.gitignore` files, up to the root of the repository, and from `.pontoonignore` and
/// `.dockerignore`. Files that git tracks are packed even if `.gitignore` names them, and so are `settings` even if
/// `.dockerignore` does. `scope` says how much of `.dockerignore` counts.
pub fn list(folder: &Path, origin: Origin, scope: Scope, settings: &'static [&str]) -> Result<Listed, ignore::Error> {
    let is_local = origin == Origin::Local;
    let has_repository = |path: PathBuf| path.ancestors().any(|path| path.join(".git").exists());
    let git = match is_local && folder.canonicalize().is_ok_and(has_repository) {
        true => GitRules::OfRepository,
        false => GitRules::OfFolder,
    };
    let mut listed = walk(folder, git, scope, settings)?;
    let tracked = if is_local { tracked_though_ignored(folder) } else { Vec::new() };
    if !tracked.is_empty() {
        let wanted: BTreeSet<PathBuf> = walk(folder, GitRules::None, scope, settings)?.paths.into_iter().collect();
        listed.paths.extend(tracked.into_iter().map(|path| folder.join(path)).filter(|path| wanted.contains(path)));
        listed.paths.sort();
        listed.paths.dedup();
    }
    listed.docker_ignored.sort();
    listed.warnings.sort();
    listed.warnings.dedup();
    Ok(listed)
}

/// Which `.gitignore` files count.
#[derive(Clone, Copy, PartialEq, Eq)]
enum GitRules {
    None,
    OfFolder,
    /// Those of parent folders, too.
    OfRepository,
}

fn walk(folder: &Path, git: GitRules, scope: Scope, settings: &'static [&str]) -> Result<Listed, ignore::Error> {
    let in_repository = git == GitRules::OfRepository;
    let above = if in_repository { folder.canonicalize().ok() } else { None };
    let mut warnings = Vec::new();
    for checked in above.iter().flat_map(|path| path.ancestors().skip(1)).chain([folder]) {
        warnings.extend(check_rules(checked)?);
    }
    let (docker, top) = (docker_rules(folder, scope)?, folder.to_owned());
    let refused = Arc::new(OnceLock::new());
    let listed = Arc::new(Mutex::new(Listed { warnings, docker_rules: docker.clone(), ..Listed::default() }));
    let (refuse, found) = (Arc::clone(&refused), Arc::clone(&listed));
    let walk = WalkBuilder::new(folder)
        .standard_filters(false)
        .git_ignore(git != GitRules::None)
        // Outside a repository, ignore files in parent folders have nothing to do with the source.
        .parents(in_repository)
        .require_git(in_repository)
        .add_custom_ignore_filename(IGNORE_FILE)
        .filter_entry(move |entry| {
            let mut found = found.lock().expect("nothing panics with it");
            let is_folder = entry.file_type().is_some_and(|kind| kind.is_dir());
            let is_installed = is_folder && entry.depth() > 0 && holds_installed_packages(entry.path());
            let is_setting = entry.depth() == 1 && settings.iter().any(|name| entry.file_name() == *name);
            if entry.file_name() == ".git" {
                return false;
            }
            if !is_setting && is_left_out(docker.as_ref(), &top, entry) {
                found.docker_ignored.extend((!is_installed).then(|| entry.path().to_owned()));
                return false;
            }
            if is_installed {
                found.installed.push(entry.path().to_owned());
                return false;
            }
            // Before the walk reads the rules.
            let checked = if is_folder { check_rules(entry.path()) } else { Ok(Vec::new()) };
            checked.map(|warnings| found.warnings.extend(warnings)).map_err(|error| refuse.set(error)).is_ok()
        })
        .sort_by_file_name(Ord::cmp)
        .build();
    let paths = walk.filter(|entry| entry.as_ref().map_or(true, |entry| entry.depth() > 0));
    let paths = paths.map(|entry| entry.map(DirEntry::into_path)).collect();
    let paths: Vec<PathBuf> = refused.get().map_or(paths, |error| Err(error.clone()))?;
    Ok(Listed { paths, ..std::mem::take(&mut *listed.lock().expect("nothing panics with it")) })
}

/// A Python virtual environment, or the node_modules of a package.json that lists packages.
fn holds_installed_packages(folder: &Path) -> bool {
    let lists_packages =
        || fs::read_to_string(folder.with_file_name("package.json")).is_ok_and(|text| text.contains("ependencies\""));
    folder.join("pyvenv.cfg").is_file() || (folder.ends_with("node_modules") && lists_packages())
}

/// Refuses a folder whose ignore files are too long, which then must have been generated, or whose `.pontoonignore` cannot be read: it may
/// keep secrets out. Returns warnings about its `.gitignore`.
fn check_rules(folder: &Path) -> Result<Vec<String>, ignore::Error> {
    let mut warnings = Vec::new();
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
        // `docker_rules` decodes that one itself.
        if name == DOCKER_IGNORE_FILE {
            continue;
        }
        match unreadable(&path) {
            Some(why) if name == IGNORE_FILE => {
                return Err(ignore::Error::WithPath { path, err: Box::new(io::Error::other(why).into()) });
            }
            Some(why) => warnings.push(format!("warning: files that {} names may be uploaded: {why}", path.display())),
            None => {}
        }
    }
    Ok(warnings)
}

/// Why the walk would skip rules of this file.
fn unreadable(path: &Path) -> Option<String> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) => return Some(format!("it cannot be read ({error})")),
    };
    match std::str::from_utf8(&bytes) {
        _ if bytes.contains(&0) => Some("it is saved as UTF-16; save it as UTF-8".into()),
        Err(_) => Some("it is not saved as UTF-8; save it so".into()),
        Ok(text) if text.contains('\r') && !text.contains('\n') => {
            Some("its lines end in CR; save it with LF or CRLF".into())
        }
        Ok(text) => rules_of(text, false).err().map(|error| format!("{error}; correct that rule")),
    }
}

/// The ignore file that has left a folder without files to pack, if any has.
pub(super) fn emptied_by(folder: &Path) -> Option<&'static str> {
    let without_git = walk(folder, GitRules::None, Scope::Everything, &[]).ok()?;
    if without_git.paths.iter().any(|path| path.is_file()) {
        return Some(".gitignore");
    }
    [IGNORE_FILE, DOCKER_IGNORE_FILE].into_iter().find(|name| folder.join(name).is_file())
}

fn docker_rules(folder: &Path, scope: Scope) -> Result<Option<DockerRules>, ignore::Error> {
    let path = folder.join(DOCKER_IGNORE_FILE);
    if scope == Scope::Nothing || !path.is_file() {
        return Ok(None);
    }
    let text = fs::read(&path).map_err(ignore::Error::from)?;
    // `check_rules` has refused one that cannot be read.
    let own = rules_of(&fs::read_to_string(folder.join(IGNORE_FILE)).unwrap_or_default(), false)?;
    let rules = DockerRules::parse(&pontoon_kit::text::decode_lossy(&text), own, scope);
    rules.map(Some).map_err(|error| ignore::Error::WithPath { path, err: error.into() })
}

fn is_left_out(rules: Option<&DockerRules>, folder: &Path, entry: &DirEntry) -> bool {
    let Some(rules) = rules.filter(|_| entry.depth() > 0) else { return false };
    let is_folder = entry.file_type().is_some_and(|kind| kind.is_dir());
    rules.leave_out(entry.path().strip_prefix(folder).unwrap_or(entry.path()), is_folder)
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
pub fn secrets<'a>(folder: &Path, packed: &'a [PathBuf]) -> Vec<&'a Path> {
    let is_secret = |path: &&PathBuf| is_secret(path, || start_of(path)) && path.is_file();
    packed.iter().filter(is_secret).filter_map(|path| path.strip_prefix(folder).ok()).collect()
}

/// Empty if the file cannot be read.
fn start_of(path: &Path) -> Vec<u8> {
    use std::io::Read;
    let mut start = Vec::new();
    let file = fs::File::open(path).ok().filter(|_| path.is_file());
    let _ = file.map(|file| file.take(SEARCHED_BYTES).read_to_end(&mut start));
    start
}
