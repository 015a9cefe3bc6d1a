//! Finds the data that a servo has written into its container, where it lasts no longer than the servo.
//!
//! `docker diff` compares whole images and answers without a limit, so the container's writable layer is read instead.

mod names;
mod replaced_links;
mod search;

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use pontoon_model::{Timestamp, VolumeSettings};
use serde::{Deserialize, Serialize};

use crate::host::folder::Folder;
pub(super) use names::{DATABASE_MARKS, with_journals, without_journal_ending};
use names::{PLACEHOLDERS, is_code, is_generated, is_hidden, is_named_for_data, is_named_for_uploads};
pub(crate) use names::{has_ending, is_database, is_one_of};
pub(crate) use search::Extent;

/// Without a first look, a servo is taken to have started within this time.
const LONGEST_START: Duration = Duration::from_secs(60);
/// Of a folder, in the search for what its image has there.
const MOST_SIBLINGS: usize = 500;
/// Of the folders whose content in the image is remembered.
const MOST_REMEMBERED: usize = 2_000;

/// The folders of the host that have what a container writes.
#[derive(Debug, Default)]
pub struct Writable {
    /// Each with its path inside the servo.
    layers: Vec<(PathBuf, PathBuf)>,
    created_at: Timestamp,
    started_at: OnceLock<Timestamp>,
    /// Whether the servo may take work before it counts as started, since no health check says when that is.
    works_at_once: AtomicBool,
    /// Remembered, since only a running container shows the files of its image.
    shipped: Mutex<BTreeMap<PathBuf, Shipped>>,
    disposable: Mutex<Vec<PathBuf>>,
    written_back: Mutex<replaced_links::WrittenBack>,
    /// The file with its [`Memo`].
    memo: Option<PathBuf>,
}

/// What outlasts a restart of the agent. Containerd's store does not name the layer of a stopped container.
#[derive(Serialize, Deserialize)]
struct Memo {
    layers: Vec<(PathBuf, PathBuf)>,
    started_at: Option<Timestamp>,
}

/// What the image has in a folder, or below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shipped {
    Nothing,
    Files,
    Code,
    /// The container has stopped.
    Unknown,
}

impl Writable {
    pub(super) fn new(layers: Vec<(PathBuf, PathBuf)>, created_at: Timestamp) -> Self {
        Self { layers, created_at, ..Self::default() }
    }

    /// Takes over what an earlier run of the agent has saved in `file`.
    pub(super) fn kept_in(mut self, file: PathBuf) -> Self {
        if let Some(memo) = std::fs::read(&file).ok().and_then(|bytes| serde_json::from_slice::<Memo>(&bytes).ok()) {
            self.started_at = memo.started_at.map(OnceLock::from).unwrap_or_default();
            if memo.layers.len() > self.layers.len() {
                self.layers = memo.layers;
            }
        }
        Self { memo: Some(file), ..self }
    }

    /// A command also edits code and installs packages. So only the files count whose names say that they are data.
    pub(super) fn of_one_off(self) -> Self {
        Self { started_at: Timestamp(u64::MAX).into(), ..self }
    }

    pub(super) fn save(&self) {
        let Some((file, folder)) = self.memo.as_ref().and_then(|file| Some((file, file.parent()?))) else { return };
        let memo = Memo { layers: self.layers.clone(), started_at: self.started_at.get().copied() };
        let saved = std::fs::create_dir_all(folder).and_then(|()| std::fs::write(file, serde_json::to_vec(&memo)?));
        if let Err(error) = saved {
            tracing::warn!(%error, "cannot record where the files of a container are");
        }
    }

    /// What it has written until now it would write again at its next start. That counts only if its name says so.
    pub(crate) fn has_started(&self, now: Timestamp) {
        if self.started_at.set(now.min(self.created_at.plus(LONGEST_START))).is_ok() {
            self.save();
        }
    }

    pub(super) fn set_works_at_once(&self, works_at_once: bool) {
        self.works_at_once.store(works_at_once, Ordering::Relaxed);
    }

    pub(super) fn set_disposable(&self, paths: &[String]) {
        *self.disposable.lock().unwrap_or_else(PoisonError::into_inner) = paths.iter().map(PathBuf::from).collect();
    }

    /// A folder of the servo, in the layer that has it.
    pub(super) fn folder(&self, path: &Path) -> io::Result<Folder> {
        let within = self.layers.iter().filter_map(|(layer, inside)| Some((layer, path.strip_prefix(inside).ok()?)));
        let (layer, path) = within.min_by_key(|(_, path)| path.as_os_str().len()).ok_or(io::ErrorKind::NotFound)?;
        Folder::open(layer)?.below(path)
    }

    pub(super) fn sync(&self) -> io::Result<()> {
        self.layers.iter().try_for_each(|(layer, _)| Folder::open(layer)?.sync_disk())
    }

    /// Whether the file has changed since the servo has started.
    fn is_new(&self, file: &Metadata) -> bool {
        changed_at(file) >= self.started_at.get().copied().unwrap_or(self.created_at.plus(LONGEST_START)).0
    }

    /// A change of its mode or owner also copies a file of the image into the layer.
    fn has_own_content(&self, file: &Metadata) -> bool {
        file.mtime() >= (self.created_at.0 / 1_000).cast_signed()
    }

    /// Whether a volume can be at this path, and would have all that is written below it.
    fn can_be_volume(&self, folder: &Path, root: Option<&Folder>) -> bool {
        let is_allowed = |path: &str| VolumeSettings { path: path.into(), size: None }.check("a").is_ok();
        let has_mount = self.layers.iter().any(|(_, inside)| inside != folder && inside.starts_with(folder));
        folder.to_str().is_some_and(is_allowed) && !has_mount && self.shipped(folder, root) != Shipped::Code
    }

    /// The folder above a file that is best made a volume: the highest that is for data, so that it also has what the
    /// app writes later. One with files of the image is avoided, since a volume would hide their later versions.
    fn folder_for<'a>(&self, file: &'a Path, root: Option<&Folder>) -> Option<&'a Path> {
        let above = Vec::from_iter(file.ancestors().skip(1).filter_map(|folder| Some((folder, folder.file_name()?))));
        let is_for_data = |folder: &Path, name| match self.shipped(folder, root) {
            Shipped::Nothing => !is_generated(name),
            Shipped::Files => is_named_for_uploads(name),
            Shipped::Unknown => is_named_for_data(name),
            Shipped::Code => false,
        };
        let for_data =
            above.iter().rev().filter(|(folder, name)| self.can_be_volume(folder, root) && is_for_data(folder, name));
        // Its next file may be in another such folder.
        let is_in_generated = above.first().is_some_and(|(_, name)| is_generated(name));
        let lasting = above.iter().find(|(_, name)| !is_generated(name)).into_iter().chain(above.first());
        let mut candidates = for_data.chain(lasting.filter(|_| is_in_generated));
        candidates.find(|(folder, _)| self.can_be_volume(folder, root)).map(|(folder, _)| *folder)
    }

    fn shipped(&self, folder: &Path, root: Option<&Folder>) -> Shipped {
        let mut known = self.shipped.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = known.get(folder) {
            return *known;
        }
        let Some(whole) = root.and_then(|root| root.below(folder).ok()) else { return Shipped::Unknown };
        let is_shipped = |path: &Path| {
            let Some((parent, name)) = path.parent().zip(path.file_name()) else { return false };
            let in_layer = self.folder(parent).ok().and_then(|layer| Some((layer.describe(name)?, layer)));
            let is_own = in_layer.is_some_and(|(file, layer)| self.has_own_content(&file) || !layer.is_copied_up(name));
            !is_hidden(name) && !is_one_of(name, PLACEHOLDERS) && !is_own
        };
        let Ok(entries) = whole.read() else { return Shipped::Unknown };
        let mut entries = entries.flatten().take(MOST_SIBLINGS).map(|entry| folder.join(entry.file_name()));
        let below = Vec::from_iter(whole.files(folder, MOST_SIBLINGS, &|_| true).into_iter().map(|file| file.path));
        let is_shipped_code = |path: &Path| is_code(path) && is_shipped(path);
        let shipped = if entries.any(|path| is_shipped_code(&path)) || below.iter().any(|path| is_shipped_code(path)) {
            Shipped::Code
        } else if below.iter().any(|path| is_shipped(path)) {
            Shipped::Files
        } else {
            Shipped::Nothing
        };
        if known.len() < MOST_REMEMBERED {
            known.insert(folder.to_owned(), shipped);
        }
        shipped
    }
}

/// In Unix milliseconds. Unlike the time of modification, no program can set it.
pub(super) fn changed_at(file: &Metadata) -> u64 {
    (file.ctime() * 1_000 + file.ctime_nsec() / 1_000_000).cast_unsigned()
}

#[cfg(test)]
pub(crate) mod tests {
    use std::fs;

    use super::*;

    /// `files` are like `a/b=content c`.
    pub(crate) fn folder_with(files: &str) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for (path, content) in files.split_whitespace().map(|file| file.split_once('=').unwrap_or((file, "x"))) {
            fs::create_dir_all(folder.path().join(path).parent().unwrap()).unwrap();
            fs::write(folder.path().join(path), content).unwrap();
        }
        folder
    }

    fn places(written: &str, image: &str, created_at: u64) -> String {
        let (layer, root) = (folder_with(written), folder_with(&format!("{written} {image}")));
        std::os::unix::fs::symlink(root.path(), layer.path().join("link")).unwrap();
        let writable = Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(created_at));
        let found = writable.search(Some(&Folder::open(root.path()).unwrap()), Extent::AllPlaces).unwrap();
        let found = crate::runtime::set_aside::listed(found);
        Vec::from_iter(found.iter().map(|one| format!("{}{}", one.path, if one.is_loose { "" } else { "/" }))).join(" ")
    }

    #[test]
    fn files_are_grouped_by_the_folder_that_can_be_a_volume() {
        for (written, image, expected) in [
            ("app/photos/2026/12/a.png app/photos/2027/01/b.png", "app/photos/logo.png", "/app/photos/"),
            ("app/data/pages/a app/data/users/b.php", "app/data/index.php", "/app/data/"),
            (
                "app/a.db app/a.db-wal app/public/uploads/tmp/a.log",
                "app/public/a.ico",
                "/app/a.db /app/public/uploads/",
            ),
            ("app/site/pages/one/text= app/site/users/a.php", "app/site/.keep", "/app/site/"),
            (
                "app/my-content/users/a app/install.lock",
                "app/my-content/a.png",
                "/app/install.lock /app/my-content/users/",
            ),
            ("app/data/a.db app/data/b", "app/data/countries.json", "/app/data/a.db /app/data/b"),
            ("app/pg/PG_VERSION app/pg/a app/pg/base/1", "app/pg/README.txt", "/app/pg/"),
            ("etc/ssl/a.pem usr/share/doc/a app/public/a.css root/.config/a app/a.db-shm", "", ""),
            ("app/prisma/dev.db", "app/prisma/schema.prisma", "/app/prisma/dev.db"),
            ("app/data/notes/a", "app/data/models.py", "/app/data/notes/"),
            ("srv/a/s.json srv/a/uploads/one", "srv/a/main.py", "/srv/a/uploads/ /srv/a/s.json"),
            ("srv/CURRENT", "srv/shop/main.py", "/srv/CURRENT"),
            ("tmp/uploads/a app/cache/a.db app/out.log app/.bash_history", "", ""),
        ] {
            assert_eq!(places(written, image, 0), expected, "{written}");
        }
    }

    #[test]
    fn what_is_written_at_the_start_counts_only_by_its_name() {
        let now = pontoon_kit::clock::unix_millis() - 5_000;
        assert_eq!(places("app/dist/a.js srv/pg/PG_VERSION app/media/a", "srv/other", now), "/srv/pg/ /app/media/");
    }

    #[test]
    fn a_file_of_the_image_that_only_has_another_mode_is_no_data() {
        let layer = folder_with("app/README.md");
        fs::File::open(layer.path().join("app/README.md")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert!(!Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(5_000)).has_data(None).unwrap());
    }

    #[test]
    fn many_loose_files_make_their_folder_a_place() {
        let written = String::from_iter((0..30).map(|number| format!("app/photos/{number}.png ")));
        assert_eq!(places(&written, "app/photos/logo.png", 0), "/app/photos/");
    }

    #[test]
    fn a_layer_that_cannot_be_listed_is_not_taken_for_an_empty_one() {
        let folder = folder_with("file");
        for (layer, is_error) in [("", false), ("file", true), ("file/below", true)] {
            let writable = Writable::new(vec![(folder.path().join(layer), "/".into())], Timestamp(0));
            assert_eq!(writable.search(None, Extent::AllPlaces).is_err(), is_error, "{layer}");
        }
    }

    #[test]
    fn what_a_worker_writes_during_its_start_counts_in_folders_for_data() {
        let layer = folder_with("app/data/jobs.json app/staticfiles/logo.png app/rendered.yml");
        for (works_at_once, expected) in [(false, &[][..]), (true, &[PathBuf::from("/app/data")])] {
            let created_at = Timestamp(pontoon_kit::clock::unix_millis() - 5_000);
            let writable = Writable::new(vec![(layer.path().into(), "/".into())], created_at);
            writable.set_works_at_once(works_at_once);
            assert_eq!(Vec::from_iter(writable.search(None, Extent::AllPlaces).unwrap().into_keys()), expected);
        }
    }

    #[test]
    fn what_is_disposable_is_no_data() {
        let layer = folder_with("app/uploads/a app/a.db app/a.db-wal");
        let writable = Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(0));
        for (disposable, has_data) in [(&["/app/uploads"][..], true), (&["/app/uploads", "/app/a.db"], false)] {
            writable.set_disposable(&Vec::from_iter(disposable.iter().map(|path| (*path).to_owned())));
            assert_eq!(writable.has_data(None).unwrap(), has_data);
        }
    }

    #[test]
    fn a_new_agent_finds_the_layer_that_docker_no_longer_names() {
        let (layer, memo) = (folder_with("app/a.db"), folder_with(""));
        Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(0)).kept_in(memo.path().join("a")).save();
        assert!(Writable::new(Vec::new(), Timestamp(0)).kept_in(memo.path().join("a")).has_data(None).unwrap());
    }
}
