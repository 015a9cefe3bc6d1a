//! Finds the data that a servo has written into its container, where it lasts no longer than the servo.
//!
//! `docker diff` compares whole images and answers without a limit, so the container's writable layer is read instead.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use pontoon_model::{Timestamp, VolumeSettings};
use pontoon_proto::observed::Written;

use crate::host::folder::{Folder, Listed};

const DATABASE_ENDINGS: &str = "aof db db3 duckdb rdb sqlite sqlite3";
/// Each marks a folder whose files are one database: of PostgreSQL, MongoDB, MySQL, LevelDB and Badger.
pub(super) const DATABASE_MARKS: &str = "PG_VERSION WiredTiger ibdata1 CURRENT KEYREGISTRY";
/// SQLite's files beside a database.
pub(super) const JOURNALS: [&str; 3] = ["-wal", "-shm", "-journal"];
const UPLOADS: &str = "media upload uploads";
/// With `UPLOADS`: all that is below such a folder belongs together.
const DATA_FOLDERS: &str = "data storage files content instance";
/// Nobody means to keep what is in these.
const SKIPPED: &str = ".cache .next .npm .pm2 .pontoon .venv __pycache__ _cache cache caches flask_session framework \
                       log logs node_modules run sessions site-packages staticfiles temp templates_c tmp";
/// Not `lock`: such a file may be all that keeps an installer closed.
const SKIPPED_ENDINGS: &str = "cache log pid pyc";
/// A volume in the place of such files would hide those of later releases.
const CODE_ENDINGS: &str = "cjs css go jar js mjs php prisma py rb sql ts";
/// Without a first look, a servo is taken to have started within this time.
const LONGEST_START: Duration = Duration::from_secs(60);
/// They only keep a folder in git, or hide its list.
const PLACEHOLDERS: &str = "index.htm index.html index.php README README.md";
/// Of a folder, in the search for what its image has there.
const MOST_SIBLINGS: usize = 500;
/// Of the folders whose content in the image is remembered.
const MOST_REMEMBERED: usize = 2_000;

pub(crate) struct Found {
    /// Databases come first.
    pub(crate) places: Vec<Written>,
    pub(super) is_incomplete: bool,
}

/// The folders of the host that have what a container writes.
#[derive(Debug, Default)]
pub struct Writable {
    /// Each with its path inside the servo.
    layers: Vec<(PathBuf, PathBuf)>,
    created_at: Timestamp,
    started_at: OnceLock<Timestamp>,
    /// Remembered, since only a running container shows the files of its image.
    shipped: Mutex<BTreeMap<PathBuf, Shipped>>,
}

/// What the image has in a folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shipped {
    Nothing,
    /// Or it is not known.
    Files,
    Code,
}

impl Writable {
    pub(super) fn new(layers: Vec<(PathBuf, PathBuf)>, created_at: Timestamp) -> Self {
        Self { layers, created_at, ..Self::default() }
    }

    /// What it has written until now it would write again at its next start. That counts only if its name says so.
    pub(crate) fn has_started(&self, now: Timestamp) {
        self.started_at.get_or_init(|| now.min(self.created_at.plus(LONGEST_START)));
    }

    /// The layer that has a path of the servo, and the path within it.
    pub(super) fn layer_of<'a>(&self, path: &'a Path) -> Option<(Folder, &'a Path)> {
        let within = self.layers.iter().filter_map(|(layer, inside)| Some((layer, path.strip_prefix(inside).ok()?)));
        let (layer, path) = within.min_by_key(|(_, path)| path.as_os_str().len())?;
        Some((Folder::open(layer).ok()?, path))
    }

    /// `root` has all files of the container, while it runs.
    pub(crate) fn search(&self, root: Option<&Folder>, most_entries: usize) -> Found {
        let mut places = BTreeMap::<PathBuf, Written>::new();
        let enters = |path: &Path| !path.iter().any(|name| is_one_of(name, SKIPPED)) || is_in_uploads(path);
        let (mut files, mut is_incomplete) = (Vec::new(), false);
        for (layer, inside) in self.layers.iter().filter(|(_, inside)| enters(inside)) {
            match Folder::open(layer).map(|layer| layer.walk(inside, most_entries, &enters)) {
                Ok(walk) => {
                    is_incomplete |= walk.is_incomplete;
                    files.extend(walk.files);
                }
                // Without root, or with Docker in a virtual machine, no servo's layer can be read.
                Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::NotFound) => {}
                Err(_) => is_incomplete = true,
            }
        }
        for Listed { path, metadata } in files.into_iter().filter(|file| self.is_data(file)) {
            let path = without_journal_ending(&path);
            let known = path.ancestors().find(|above| places.contains_key(*above));
            let place = known.or_else(|| self.folder_for(&path, root)).unwrap_or(&path);
            let written = places.entry(place.to_owned()).or_default();
            (written.path, written.is_loose) = (place.to_string_lossy().into_owned(), place == path);
            (written.files, written.size.0) = (written.files + 1, written.size.0.saturating_add(metadata.len()));
            written.has_uploads |= is_in_uploads(&path);
            if is_database(&path) {
                written.database.get_or_insert_with(|| path.to_string_lossy().into_owned());
            }
        }
        let mut places = Vec::from_iter(places.into_values());
        places.sort_by_key(|written| (written.database.is_none(), !written.has_uploads));
        Found { places, is_incomplete }
    }

    fn is_data(&self, Listed { path, metadata }: &Listed) -> bool {
        if is_database(&without_journal_ending(path)) {
            return true;
        }
        if is_hidden(path) {
            return false;
        }
        let started_at = self.started_at.get().copied().unwrap_or(self.created_at.plus(LONGEST_START));
        let changed_at = metadata.ctime() * 1_000 + metadata.ctime_nsec() / 1_000_000;
        let is_new = changed_at >= started_at.0.cast_signed() && !has_ending(path, SKIPPED_ENDINGS);
        // An upload may keep an older time of modification.
        let is_among_data = !is_code(path) && path.iter().any(|name| is_one_of(name, DATA_FOLDERS));
        is_in_uploads(path) || (is_new && (is_among_data || self.has_own_content(metadata)))
    }

    /// A change of its mode or owner also copies a file of the image into the layer.
    fn has_own_content(&self, file: &std::fs::Metadata) -> bool {
        file.mtime() >= (self.created_at.0 / 1_000).cast_signed()
    }

    /// The folder above a file that is best made a volume: the highest that is for data, so that it also has what the
    /// app writes later.
    fn folder_for<'a>(&self, file: &'a Path, root: Option<&Folder>) -> Option<&'a Path> {
        let is_allowed = |path: &str| VolumeSettings { path: path.into(), size: None }.check("a").is_ok();
        let allowed = file.ancestors().skip(1).filter(|folder| folder.to_str().is_some_and(is_allowed));
        let above = Vec::from_iter(allowed.filter_map(|folder| Some((folder, folder.file_name()?))));
        let for_data = above.iter().rev().filter(|(folder, name)| {
            is_named_for_data(name) || (!is_generated(name) && self.shipped(folder, root) == Shipped::Nothing)
        });
        let lasting = above.iter().find(|(_, name)| !is_generated(name));
        let candidates = for_data.chain(lasting).chain(above.first());
        candidates.map(|(folder, _)| *folder).find(|folder| self.shipped(folder, root) != Shipped::Code)
    }

    fn shipped(&self, folder: &Path, root: Option<&Folder>) -> Shipped {
        let mut known = self.shipped.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = known.get(folder) {
            return *known;
        }
        let Some(whole) = root.and_then(|root| root.below(folder).ok()) else { return Shipped::Files };
        let is_shipped = |path: &Path| {
            let is_placeholder = is_hidden(path) || path.file_name().is_some_and(|name| is_one_of(name, PLACEHOLDERS));
            let in_layer = self.layer_of(path).and_then(|(layer, path)| layer.file(path).ok()?.metadata().ok());
            !is_placeholder && !in_layer.is_some_and(|file| self.has_own_content(&file))
        };
        let Ok(entries) = whole.entries() else { return Shipped::Files };
        let mut entries = entries.flatten().take(MOST_SIBLINGS).map(|(name, _)| folder.join(name));
        let shipped = if entries.any(|path| is_code(&path) && is_shipped(&path)) {
            Shipped::Code
        } else if whole.files(folder, MOST_SIBLINGS, &|_| true).iter().any(|file| is_shipped(&file.path)) {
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

/// Also as in `wp-content` and `user_uploads`.
fn is_named_for_data(name: &OsStr) -> bool {
    let last_word = OsStr::new(name.to_str().and_then(|name| name.rsplit(['-', '_']).next()).unwrap_or_default());
    is_one_of(last_word, UPLOADS) || is_one_of(last_word, DATA_FOLDERS)
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// `words` are separated by spaces.
pub(crate) fn is_one_of(name: &OsStr, words: &str) -> bool {
    words.split(' ').any(|word| name == word)
}

pub(crate) fn has_ending(path: &Path, endings: &str) -> bool {
    path.extension().is_some_and(|ending| is_one_of(ending, endings))
}

pub(crate) fn is_database(path: &Path) -> bool {
    has_ending(path, DATABASE_ENDINGS) || path.file_name().is_some_and(|name| is_one_of(name, DATABASE_MARKS))
}

/// Not `tmp/uploads`, but `uploads/tmp`.
fn is_in_uploads(path: &Path) -> bool {
    let folders = path.parent().into_iter().flatten();
    folders.take_while(|name| !is_one_of(name, SKIPPED)).any(|name| is_one_of(name, UPLOADS))
}

fn is_code(path: &Path) -> bool {
    has_ending(path, CODE_ENDINGS) || path.ends_with("migrations")
}

/// As in `2026/12`, or the first digits of a hash.
fn is_generated(name: &OsStr) -> bool {
    name != "db" && name.as_encoded_bytes().iter().all(|byte| byte.is_ascii_hexdigit() || *byte == b'-')
}

/// The database, for a file of SQLite's beside it.
pub(super) fn without_journal_ending(path: &Path) -> PathBuf {
    let database = JOURNALS.iter().find_map(|ending| path.to_str()?.strip_suffix(ending));
    database.map_or(path, Path::new).to_owned()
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
        let found = writable.search(Some(&Folder::open(root.path()).unwrap()), 100).places;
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
            ("app/my-content/users/a app/install.lock", "app/my-content/a.png", "/app/install.lock /app/my-content/"),
            ("app/prisma/dev.db", "app/prisma/schema.prisma", "/app/prisma/dev.db"),
            ("app/data/notes/a", "app/data/models.py", "/app/data/notes/"),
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
        assert_eq!(Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(5_000)).search(None, 9).places, []);
    }

    #[test]
    fn a_layer_that_cannot_be_opened_or_listed_makes_the_search_incomplete() {
        let folder = folder_with("file");
        for (layer, is_incomplete) in [("", false), ("file", true), ("file/below", true)] {
            let writable = Writable::new(vec![(folder.path().join(layer), "/".into())], Timestamp(0));
            assert_eq!(writable.search(None, 9).is_incomplete, is_incomplete, "{layer}");
        }
    }
}
