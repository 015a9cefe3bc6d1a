//! The files of a project on a controller. They are never unpacked: a path or a link in a compose file could lead to the controller's own
//! files. Their contents are in one temporary file, one after the other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, bail, ensure};
use flate2::bufread::MultiGzDecoder;
use pontoon_api::builds::source::{MAX_ENTRIES, MAX_IMAGE_UNPACKED, MAX_TEXT};
use serde::{Deserialize, Serialize};
use tar::EntryType;

use super::{Entry, FILES, Found, Kind, Repository, Selection, Tree, Values};
use crate::ignore_rules::{DOCKER_IGNORE_FILE, IGNORE_FILE, leave_out, rules_of};

/// Where the files of an upload are, unless it says otherwise. No host has this folder, so no mount means it.
pub(crate) const FOLDER: &str = "/.project";
/// In bytes: of [`Settings`], and of the headers of one entry.
const MAX_SETTINGS: u64 = 16 << 20;

/// What `pontoon deploy` adds to its archive as the first entry. The others then have their whole paths on the user's machine, since a
/// compose file can refer to files outside its folder, and to `${PWD}`.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    pub file: PathBuf,
    /// Those of the user's shell that the file uses.
    pub variables: Values,
    /// By build context: what the archive has in it for other reasons.
    pub ignored: BTreeMap<PathBuf, BTreeSet<PathBuf>>,
}

impl Settings {
    pub const FILE: &str = ".pontoon-upload.json";
}

pub struct Upload {
    spool: File,
    /// Each with the place of its content.
    entries: BTreeMap<PathBuf, (Entry, u64)>,
    checkouts: BTreeMap<Repository, PathBuf>,
    pub settings: Settings,
    /// `pontoon deploy` has packed it, so it has the user's `.env` and shell variables.
    pub is_of_cli: bool,
}

impl Upload {
    /// `temporary` is the folder for its contents.
    pub fn empty(temporary: &Path) -> io::Result<Self> {
        let (entries, checkouts, settings) = Default::default();
        Ok(Self { spool: tempfile::tempfile_in(temporary)?, entries, checkouts, settings, is_of_cli: false })
    }

    /// Reads an archive, or a compose file alone. Unless it is of the CLI, [`Self::choose`] must follow.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let mut upload = Self::empty(path.parent().unwrap_or(path))?;
        let converted = crate::archive::convert(path)?;
        let mut content = BufReader::new(File::open(converted.as_ref().map_or(path, |file| file.path()))?);
        if content.fill_buf()?.starts_with(&[0x1f, 0x8b]) {
            upload.add_archive(MultiGzDecoder::new(content), FOLDER.as_ref()).context("the archive cannot be read")?;
        } else {
            upload.add(&Path::new(FOLDER).join(FILES[0]), Entry::of(Kind::File), content.take(MAX_TEXT.0 + 1))?;
        }
        Ok(upload)
    }

    fn inside<'a>(&'a self, folder: &'a Path) -> impl Iterator<Item = &'a PathBuf> {
        self.entries.keys().filter(move |path| path.parent() == Some(folder))
    }

    /// The top, and the only folder there, as archives of GitHub have one.
    fn tops(&self) -> Vec<PathBuf> {
        let inside = Vec::from_iter(self.inside(Path::new(FOLDER)).take(2).cloned());
        let only = inside.first().filter(|only| inside.len() == 1 && !<dyn Tree>::is_file(self, only));
        [PathBuf::from(FOLDER)].into_iter().chain(only.cloned()).collect()
    }

    pub fn compose_files(&self) -> Found {
        let top = self.tops().pop().unwrap_or_default();
        let files = self.inside(&top).filter(|path| <dyn Tree>::is_file(self, path));
        Found::among(self, &top, &Vec::from_iter(files.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))))
    }

    /// Makes `file` its compose file, if it has that.
    pub fn choose(&mut self, file: &str) -> bool {
        let found = self.tops().into_iter().map(|top| top.join(file)).find(|path| <dyn Tree>::is_file(self, path));
        found.map(|path| self.settings.file = path).is_some()
    }

    /// `tar` is uncompressed.
    pub fn add_checkout(&mut self, repository: Repository, tar: impl Read) -> anyhow::Result<()> {
        let folder = PathBuf::from(format!("/.repositories/{}", self.checkouts.len()));
        self.add(&folder, Entry::of(Kind::Folder), io::empty())?;
        self.add_archive(tar, &folder)?;
        self.checkouts.insert(repository, folder);
        Ok(())
    }

    fn add_archive(&mut self, tar: impl Read, mut top: &Path) -> anyhow::Result<()> {
        let (room, may_have_settings) = (std::cell::Cell::new(MAX_SETTINGS), self.entries.is_empty());
        for (at, found) in tar::Archive::new(Rationed(tar, &room)).entries()?.enumerate() {
            let mut found = found?;
            ensure!((at as u64) < 2 * MAX_ENTRIES, "it has more than {MAX_ENTRIES} files and folders");
            let (header, name) = (found.header().clone(), found.path()?.into_owned());
            if at == 0 && may_have_settings && name == Path::new(Settings::FILE) {
                self.settings = serde_json::from_reader(BufReader::new(&mut found))?;
                (top, self.is_of_cli) = (Path::new("/"), true);
                continue;
            }
            ensure!(!name.components().any(|part| part == Component::ParentDir), "{} leaves it", name.display());
            let below = |name: &Path| {
                name.components()
                    .filter(|part| matches!(part, Component::Normal(_)))
                    .fold(top.to_owned(), |path, part| path.join(part))
            };
            let kind = match (header.entry_type(), found.link_name()?) {
                (EntryType::Regular | EntryType::Continuous, _) => Kind::File,
                (EntryType::Directory, _) => Kind::Folder,
                (EntryType::Symlink, Some(target)) => Kind::Link(target.into_owned()),
                (EntryType::Link, Some(target)) => {
                    let same = self.entries.get(&below(&target)).cloned().context("a hard link has no target")?;
                    self.entries.insert(below(&name), same);
                    continue;
                }
                (EntryType::XGlobalHeader, _) => continue,
                _ => bail!("{} is neither a file, a folder nor a link", name.display()),
            };
            let id = |id: io::Result<u64>| id.ok().and_then(|id| id.try_into().ok()).unwrap_or_default();
            let (owner, is_executable) = ((id(header.uid()), id(header.gid())), header.mode()? & 0o111 != 0);
            let size = self.spool.metadata()?.len().saturating_add(found.size());
            ensure!(size <= MAX_IMAGE_UNPACKED.0, "it unpacks to more than {MAX_IMAGE_UNPACKED}");
            room.set(found.size() + MAX_SETTINGS);
            self.add(&below(&name), Entry { owner, is_executable, ..Entry::of(kind) }, &mut found)?;
        }
        Ok(())
    }

    /// Also adds the folders above it.
    pub fn add(&mut self, path: &Path, entry: Entry, mut content: impl Read) -> anyhow::Result<()> {
        ensure!(path.as_os_str().len() <= 4096, "a path is longer than 4096 bytes");
        for folder in path.ancestors().skip(1) {
            self.entries.entry(folder.to_owned()).or_insert((Entry::of(Kind::Folder), 0));
        }
        ensure!((self.entries.len() as u64) < MAX_ENTRIES, "it has more than {MAX_ENTRIES} files and folders");
        let start = self.spool.seek(SeekFrom::End(0))?;
        let size = io::copy(&mut content, &mut self.spool)?;
        self.entries.insert(path.to_owned(), (Entry { size, ..entry }, start));
        Ok(())
    }
}

/// Fails after the bytes that its cell allows. `tar` keeps a long name in memory, however long it is.
struct Rationed<'a, R>(R, &'a std::cell::Cell<u64>);

impl<R: Read> Read for Rationed<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.set(self.1.get().checked_sub(count as u64).ok_or_else(|| io::Error::other("a header is too large"))?);
        Ok(count)
    }
}

impl Tree for Upload {
    fn entry(&self, path: &Path) -> Option<Entry> {
        self.entries.get(path).map(|(entry, _)| entry.clone())
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>> {
        let (entry, start) = self.entries.get(path).ok_or(io::ErrorKind::NotFound)?;
        (&self.spool).seek(SeekFrom::Start(*start))?;
        Ok(Box::new((&self.spool).take(entry.size)))
    }

    fn below(&self, folder: &Path, selection: Selection) -> anyhow::Result<Vec<PathBuf>> {
        let inside = self.entries.range(folder.to_owned()..).take_while(|(path, _)| path.starts_with(folder));
        let mut inside: Vec<_> = inside.filter(|(path, _)| *path != folder).collect();
        if selection == Selection::Context {
            let (tree, ignored): (&dyn Tree, _) = (self, self.settings.ignored.get(folder));
            let file = [IGNORE_FILE, DOCKER_IGNORE_FILE].into_iter().find(|name| tree.is_file(&folder.join(name)));
            let text = file.filter(|_| ignored.is_none()).map(|name| tree.read(&folder.join(name))).transpose()?;
            let rules = rules_of(&text.unwrap_or_default(), file == Some(DOCKER_IGNORE_FILE))?;
            inside.retain(|(path, (entry, _))| {
                !ignored.is_some_and(|ignored| ignored.contains(*path))
                    && !entry.is_secret
                    && !leave_out(&rules, path.strip_prefix(folder).unwrap_or(path), entry.kind == Kind::Folder)
            });
        }
        Ok(inside.into_iter().map(|(path, _)| path.clone()).collect())
    }

    fn checkout(&self, repository: &Repository) -> Option<PathBuf> {
        self.checkouts.get(repository).cloned()
    }
}
