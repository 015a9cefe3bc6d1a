//! Walks the layers of a container, and groups its data by the places that can become volumes.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::Metadata;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use pontoon_model::{MemoryBytes, Written};

use super::Writable;
use super::names::{
    BUILT_ENDINGS, DATABASE_MARKS, SKIPPED_ENDINGS, has_ending, has_uploads, is_code, is_database, is_hidden,
    is_named_for_data, is_of_system, is_one_of, is_skipped, without_journal_ending,
};
use crate::host::folder::{Folder, MOST_DEPTH};

/// More loose files than these in one folder have no fixed names, so the folder becomes their place if it can.
const MOST_LOOSE: usize = 20;

/// How far a search goes. Only `Entries` counts files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extent {
    Entries(usize),
    FirstPlace,
    AllPlaces,
}

struct Search<'a> {
    writable: &'a Writable,
    /// All files of the container, while it runs.
    root: Option<&'a Folder>,
    extent: Extent,
    disposable: Vec<PathBuf>,
    places: BTreeMap<PathBuf, Written>,
}

impl Writable {
    pub(in crate::runtime) fn has_data(&self, root: Option<&Folder>) -> io::Result<bool> {
        Ok(!self.search(root, Extent::FirstPlace)?.is_empty())
    }

    /// `root` has all files of the container, while it runs.
    pub(crate) fn search(&self, root: Option<&Folder>, extent: Extent) -> io::Result<BTreeMap<PathBuf, Written>> {
        let disposable = self.disposable.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut search = Search { writable: self, root, extent, disposable, places: BTreeMap::new() };
        for (layer, inside) in &self.layers {
            match Folder::open(layer) {
                Ok(layer) => search.folder(&layer, inside)?,
                // Without root, or with Docker in a virtual machine, no servo's layer can be read.
                Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::NotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(search.places)
    }
}

impl Search<'_> {
    fn place_around<'a>(&self, path: &'a Path) -> Option<&'a Path> {
        path.ancestors().find(|above| self.places.contains_key(*above))
    }

    /// Whether there is more to find in this folder.
    fn goes_on(&mut self, folder: &Path) -> bool {
        match &mut self.extent {
            Extent::Entries(0) => false,
            Extent::Entries(left) => {
                *left -= 1;
                true
            }
            Extent::FirstPlace => self.places.is_empty(),
            Extent::AllPlaces => self.place_around(folder).is_none(),
        }
    }

    fn is_disposable(&self, path: &Path) -> bool {
        self.disposable.iter().any(|disposable| path.starts_with(disposable))
    }

    /// Its files come before its folders.
    fn folder(&mut self, folder: &Folder, path: &Path) -> io::Result<()> {
        if is_skipped(path) || self.is_disposable(path) {
            return Ok(());
        }
        if path.iter().count() > MOST_DEPTH {
            return Err(io::Error::other(format!("it has folders that are nested more than {MOST_DEPTH} deep")));
        }
        let (mut inner, mut loose) = (Vec::new(), 0);
        for entry in folder.entries()? {
            if !self.goes_on(path) {
                return Ok(());
            }
            let (name, found) = entry?;
            if found.is_dir() {
                inner.push(name);
            } else if found.is_file() && self.is_data(folder, path, &name, &found) {
                loose += usize::from(self.add(folder, &path.join(name), &found, loose));
            }
        }
        inner.sort();
        for name in inner {
            match folder.below(&name) {
                Ok(below) => self.folder(&below, &path.join(name))?,
                // The app has just removed or replaced it.
                Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn is_data(&self, layer: &Folder, folder: &Path, name: &OsStr, file: &Metadata) -> bool {
        let (writable, own) = (self.writable, Path::new(name));
        let (database, is_new) = (without_journal_ending(own), writable.is_new(file));
        // Reading a database also makes these.
        let is_spent_journal = database != own && (file.len() == 0 || name.as_encoded_bytes().ends_with(b"-shm"));
        let is_untouched = || !writable.has_own_content(file) && layer.is_copied_up(name);
        if is_spent_journal || self.is_disposable(&folder.join(&database)) || is_untouched() {
            return false;
        }
        if is_database(&database) {
            return is_new || !is_of_system(folder);
        }
        if is_hidden(name) {
            return false;
        }
        if has_uploads(folder) {
            return true;
        }
        let is_of_tool = folder.iter().any(|name| is_hidden(name) && !is_named_for_data(name));
        let is_by_product = has_ending(own, SKIPPED_ENDINGS) || has_ending(own, BUILT_ENDINGS) || is_of_tool;
        // An upload may keep an older time of modification.
        let is_among_data = !is_code(own) && folder.iter().any(is_named_for_data);
        let has_own_content = writable.has_own_content(file);
        let is_early_result = is_among_data && has_own_content && writable.works_at_once.load(Ordering::Relaxed);
        (is_new || is_early_result) && !is_by_product && !is_of_system(folder) && (is_among_data || has_own_content)
    }

    /// Returns whether it is a new loose file. Its folder has `loose` others.
    fn add(&mut self, layer: &Folder, file: &Path, found: &Metadata, loose: usize) -> bool {
        let (folder, name) = (file.parent().unwrap_or(file), file.file_name().unwrap_or_default());
        let database = without_journal_ending(file);
        let file = if database.file_name().is_some_and(|name| layer.has(name)) { &database } else { file };
        let belongs_together = is_one_of(name, DATABASE_MARKS) || loose >= MOST_LOOSE;
        let whole = Some(folder).filter(|folder| belongs_together && self.writable.can_be_volume(folder, self.root));
        let known = self.place_around(file).filter(|known| *known != file || whole.is_none());
        let path = known.or_else(|| self.writable.folder_for(file, self.root)).or(whole).unwrap_or(file);
        let is_new = !self.places.contains_key(path);
        if is_new {
            self.begin_place(path, path == file);
        }
        let Some(place) = self.places.get_mut(path) else { return false };
        (place.files, place.size) = (place.files + 1, MemoryBytes(place.size.0.saturating_add(found.len())));
        place.has_uploads |= has_uploads(folder);
        if is_database(file) {
            place.database.get_or_insert_with(|| file.to_string_lossy().into_owned());
        }
        is_new && place.is_loose
    }

    /// It takes in the places below it.
    fn begin_place(&mut self, path: &Path, is_loose: bool) {
        let mut place = Written { path: path.to_string_lossy().into_owned(), is_loose, ..Written::default() };
        let below = self.places.range(path.to_owned()..).map(|(inner, _)| inner);
        for inner in Vec::from_iter(below.take_while(|inner| inner.starts_with(path)).cloned()) {
            let inner = self.places.remove(&inner).unwrap_or_default();
            (place.files, place.size) = (place.files + inner.files, place.size + inner.size);
            (place.database, place.has_uploads) =
                (place.database.or(inner.database), place.has_uploads | inner.has_uploads);
        }
        self.places.insert(path.to_owned(), place);
    }
}
