//! Reads a compose file on this machine, to learn which files a controller needs for it, and packs these.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use pontoon_api::builds::source::{MAX_ENTRIES, MAX_IMAGE_PACKED, MAX_IMAGE_UNPACKED};
use pontoon_model::Digest;
use pontoon_source::compose::{Entry, Found, Kind, Project, Selection, Settings, Tree, Values};
use pontoon_source::ignore_rules::Scope;
use tar::{Builder, EntryType, Header};
use tempfile::NamedTempFile;

use crate::pack::{self, list};

pub(crate) fn is_compose_file(path: &Path) -> bool {
    !path.is_dir()
        && path.extension().is_some_and(|end| end.eq_ignore_ascii_case("yaml") || end.eq_ignore_ascii_case("yml"))
}

pub(crate) fn find_in(folder: &Path) -> Found {
    let files = fs::read_dir(folder).into_iter().flatten().flatten().filter(|entry| entry.path().is_file());
    let names = Vec::from_iter(files.filter_map(|entry| entry.file_name().into_string().ok()));
    std::path::absolute(folder).map(|folder| Found::among(&Disk::default(), &folder, &names)).unwrap_or_default()
}

/// The same for a folder in each clone of a repository, and otherwise only for one path.
pub(crate) fn identity_of(folder: &Path) -> Digest {
    let git = |arguments: &[&str]| {
        let output = Command::new("git").arg("-C").arg(folder).args(arguments).stdin(Stdio::null()).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let in_repository = git(&["remote", "get-url", "origin"]).zip(git(&["rev-parse", "--show-prefix"]));
    let path = || folder.canonicalize().unwrap_or(folder.to_owned()).display().to_string();
    Digest::of(in_repository.map_or_else(path, |(url, inside)| format!("{} {inside}", repository_of(&url))).as_bytes())
}

/// Without what differs between its SSH and HTTPS URLs, and without a login.
fn repository_of(url: &str) -> String {
    let place = url.rsplit("://").next().unwrap_or(url).rsplit('@').next().unwrap_or(url);
    place.trim_end_matches('/').trim_end_matches(".git").replacen(':', "/", 1).to_ascii_lowercase()
}

/// The files of this machine. It remembers what it was asked for, so that an upload can give the same answers.
#[derive(Default)]
pub(crate) struct Disk {
    seen: RefCell<BTreeMap<PathBuf, Entry>>,
    /// The files whose content is needed.
    read: RefCell<BTreeSet<PathBuf>>,
}

pub(crate) struct Archive {
    pub(crate) file: NamedTempFile,
    pub(crate) size: u64,
    /// Files of images that look as if they had passwords or keys.
    pub(crate) secrets: BTreeSet<PathBuf>,
}

impl Tree for Disk {
    fn entry(&self, path: &Path) -> Option<Entry> {
        let found = fs::symlink_metadata(path).ok()?;
        let kind = match found.file_type() {
            kind if kind.is_symlink() => Kind::Link(fs::read_link(path).ok()?),
            kind if kind.is_dir() => Kind::Folder,
            kind => kind.is_file().then_some(Kind::File)?,
        };
        #[cfg(unix)]
        let owner = {
            use std::os::unix::fs::MetadataExt;
            (found.uid(), found.gid())
        };
        #[cfg(not(unix))]
        let owner = (0, 0);
        let is_executable = pack::is_executable(path, &found);
        let entry = Entry { size: found.len(), is_executable, owner, ..Entry::of(kind) };
        self.seen.borrow_mut().insert(path.to_owned(), entry.clone());
        Some(entry)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>> {
        self.read.borrow_mut().insert(path.to_owned());
        Ok(Box::new(File::open(path)?))
    }

    fn below(&self, folder: &Path, selection: Selection) -> anyhow::Result<Vec<PathBuf>> {
        if !folder.is_dir() {
            return Ok(Vec::new());
        }
        let walk =
            || ignore::WalkBuilder::new(folder).standard_filters(false).build().skip(1).take(MAX_ENTRIES as usize + 1);
        let listed = match selection {
            Selection::Context => {
                list::list(folder, pack::Origin::Local, Scope::Everything, &[]).map(|listed| listed.paths)
            }
            Selection::All => walk().map(|found| found.map(ignore::DirEntry::into_path)).collect(),
        };
        let mut paths = listed.with_context(|| format!("cannot list the files of {}", folder.display()))?;
        ensure!(
            paths.len() as u64 <= MAX_ENTRIES,
            "{} has more than {MAX_ENTRIES} files and folders",
            folder.display()
        );
        paths.retain(|path| self.entry(path).is_some());
        paths.sort();
        Ok(paths)
    }
}

impl Disk {
    /// `project` was loaded from `file` through `self`. Of `shell`, only the variables that it uses are added.
    pub(crate) fn pack(&self, file: &Path, project: &Project, mut shell: Values) -> anyhow::Result<Archive> {
        let (mut contexts, mut secrets) = (BTreeMap::new(), BTreeSet::new());
        for image in project.services.iter().map(|service| &service.image) {
            if let Some(folder) = image.context.as_ref().filter(|folder| !contexts.contains_key(*folder)) {
                let paths = self.below(folder, Selection::Context)?;
                secrets.extend(list::secrets(folder, &paths).into_iter().map(Path::to_owned));
                self.read.borrow_mut().extend(paths.clone());
                contexts.insert(folder.clone(), BTreeSet::from_iter(paths));
            }
            for root in image.copies.values() {
                let paths = self.below(root, Selection::All)?;
                self.read.borrow_mut().extend(paths.into_iter().chain([root.clone()]));
            }
        }
        let (seen, read) = (self.seen.borrow(), self.read.borrow());
        let others = |(folder, own): (&PathBuf, &BTreeSet<PathBuf>)| {
            let others = seen.keys().filter(|path| path.starts_with(folder) && !own.contains(*path));
            (portable(folder), others.map(|path| portable(path)).collect())
        };
        shell.retain(|name, _| project.used_variables.contains_key(name));
        let settings =
            Settings { file: portable(file), variables: shell, ignored: contexts.iter().map(others).collect() };
        let total: u64 = read.iter().filter_map(|path| seen.get(path)).map(|entry| entry.size).sum();
        ensure!(
            total <= MAX_IMAGE_UNPACKED.0,
            "its files have more than {MAX_IMAGE_UNPACKED}; mount large folders as volumes"
        );

        let output = tempfile::Builder::new().prefix("pontoon-project-").suffix(".tar.gz").tempfile()?;
        let mut archive = Builder::new(GzEncoder::new(BufWriter::new(output.as_file()), Compression::default()));
        let settings = serde_json::to_vec(&settings)?;
        archive.append_data(&mut header(&Entry::of(Kind::File), settings.len() as u64), Settings::FILE, &*settings)?;
        for (path, entry) in seen.iter().filter(|(path, _)| path.parent().is_some()) {
            append(&mut archive, path, entry, read.contains(path))
                .with_context(|| format!("cannot pack {}", path.display()))?;
        }
        archive.into_inner()?.finish()?.flush()?;
        let size = output.as_file().metadata()?.len();
        ensure!(
            size <= MAX_IMAGE_PACKED.0,
            "its packed files have more than {MAX_IMAGE_PACKED}; add some to .dockerignore"
        );
        Ok(Archive { file: output, size, secrets })
    }
}

/// A path as a controller writes it.
fn portable(path: &Path) -> PathBuf {
    if cfg!(unix) {
        return path.to_owned();
    }
    let parts = path.components().filter(|part| matches!(part, Component::Normal(_)));
    parts.map(|part| format!("/{}", part.as_os_str().to_string_lossy())).collect::<String>().into()
}

fn append(archive: &mut Builder<impl Write>, path: &Path, entry: &Entry, with_content: bool) -> anyhow::Result<()> {
    let whole = portable(path);
    let name = whole.strip_prefix("/")?;
    match &entry.kind {
        Kind::Link(target) => archive.append_link(&mut header(entry, 0), name, target)?,
        Kind::File if with_content => {
            let mut content = File::open(path)?.take(entry.size);
            archive.append_data(&mut header(entry, entry.size), name, &mut content)?;
            ensure!(
                content.limit() == 0 && content.get_ref().metadata()?.len() == entry.size,
                "it has just changed; try again"
            );
        }
        Kind::File | Kind::Folder => archive.append_data(&mut header(entry, 0), name, io::empty())?,
    }
    Ok(())
}

fn header(entry: &Entry, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.set_entry_type(match entry.kind {
        Kind::File => EntryType::Regular,
        Kind::Folder => EntryType::Directory,
        Kind::Link(_) => EntryType::Symlink,
    });
    header.set_mode(if entry.is_executable { 0o755 } else { 0o644 });
    header.set_uid(entry.owner.0.into());
    header.set_gid(entry.owner.1.into());
    header.set_size(size);
    header
}
