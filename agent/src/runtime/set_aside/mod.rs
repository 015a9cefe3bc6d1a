//! Keeps the data of removed containers for 48 hours, until a volume takes it (decision 0066).

mod merge;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use pontoon_kit::file;
use pontoon_model::{AppId, MemoryBytes, Timestamp};
use pontoon_proto::observed::{SetAside, Written};

use super::written::{Found, JOURNALS, Writable};
use crate::host::disk;
use crate::host::folder::{Folder, Listed};
use crate::host::new_folder::{NewFolder, remove};

const RECORD: &str = "record.json";
/// Has the files at their paths in the servo.
const FILES: &str = "files";
/// Bounds the memory of a search.
const MOST_ENTRIES: usize = 3 * SetAside::MOST_FILES as usize;
/// Of one servo. They are part of every report.
const MOST_PLACES: usize = 200;

#[derive(Debug)]
pub struct Shelf {
    volumes: PathBuf,
    /// The volumes that this agent has made and no app has run on yet.
    new_volumes: Mutex<BTreeSet<PathBuf>>,
    /// Losses whose record could not be written.
    unrecorded: Mutex<Vec<SetAside>>,
    changing: Mutex<()>,
}

/// What an app may still set aside.
struct Room {
    bytes: u64,
    files: u64,
}

impl Shelf {
    pub(crate) fn new(volumes: PathBuf) -> Self {
        Self { volumes, new_volumes: Mutex::default(), unrecorded: Mutex::default(), changing: Mutex::default() }
    }

    pub(super) fn new_volumes(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.new_volumes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn unrecorded(&self) -> MutexGuard<'_, Vec<SetAside>> {
        self.unrecorded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn folders(&self) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(self.volumes.join(SetAside::PARENT)).into_iter().flatten().flatten().map(|entry| entry.path())
    }

    /// Newest first.
    pub(crate) fn list(&self) -> Vec<SetAside> {
        let mut all = Vec::from_iter(self.folders().filter_map(|folder| read_record(&folder)));
        all.extend(self.unrecorded().iter().cloned());
        all.sort_by_key(|record| std::cmp::Reverse(record.at));
        all
    }

    /// Also removes what a crash has left unfinished.
    pub(crate) fn remove_expired(&self, now: Timestamp) -> io::Result<()> {
        let _alone = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        self.unrecorded().retain(|record| now.since(record.at) <= SetAside::KEPT_FOR);
        for folder in self.folders() {
            let age = match read_record(&folder) {
                Some(record) => now.since(record.at),
                None => folder.metadata()?.modified()?.elapsed().unwrap_or_default(),
            };
            if age > SetAside::KEPT_FOR {
                remove(&folder)?;
            }
        }
        Ok(())
    }

    /// Copies the data of a stopped container, as far as there is room. Older files never give way to it.
    pub(super) fn keep(&self, record: SetAside, writable: &Writable) -> io::Result<()> {
        let Found { places, is_incomplete } = writable.search(None, MOST_ENTRIES);
        if places.is_empty() && !is_incomplete {
            return Ok(());
        }
        let record = SetAside { is_incomplete, ..record };
        let _alone = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        if self.volumes.join(&record.folder).exists() {
            return Ok(());
        }
        let stored = self.store(record.clone(), &places, writable);
        if stored.is_err() {
            self.unrecorded().push(SetAside { lost: places.iter().map(|place| place.files).sum(), ..record });
        }
        stored
    }

    fn store(&self, mut record: SetAside, places: &[Written], writable: &Writable) -> io::Result<()> {
        let new = NewFolder::create(&self.volumes.join(&record.folder))?;
        fs::create_dir(new.path().join(FILES))?;
        let (copies, mut room) = (Folder::open(new.path().join(FILES))?, self.room_of(record.app));
        for place in places {
            let layer = writable.layer_of(place.path.as_ref());
            let found = layer.as_ref().map(|(layer, within)| files_of(place, layer, within)).unwrap_or_default();
            record.lost += place.files.saturating_sub(found.len() as u64);
            let mut kept = Written { files: 0, size: MemoryBytes(0), ..place.clone() };
            for unit in merge::units(found).into_values() {
                let (files, bytes) = (unit.len() as u64, size_of(&unit));
                let is_allowed = files <= room.files && bytes <= room.bytes && record.kept.len() < MOST_PLACES;
                if !is_allowed || disk::check_room(new.path(), bytes).is_err() {
                    record.lost += files;
                    continue;
                }
                if let Err(error) = copy(&unit, writable, &copies) {
                    tracing::warn!(%error, path = ?unit[0].path, "cannot set a file aside");
                    // A part of a database is worse than none.
                    unit.iter().try_for_each(|file| merge::remove_file(&copies, &file.path))?;
                    record.lost += files;
                    continue;
                }
                (room.files, room.bytes) = (room.files - files, room.bytes - bytes);
                (kept.files, kept.size.0) = (kept.files + files, kept.size.0 + bytes);
            }
            if let Some((layer, within)) = layer
                && let (Ok(original), Ok(copy)) = (layer.below(within), copies.below(&place.path))
            {
                copy.copy_folders_from(&original, MOST_ENTRIES);
            }
            record.kept.extend((kept.files > 0).then_some(kept));
        }
        copies.sync_disk()?;
        write_record(new.path(), &record)?;
        new.commit()
    }

    fn room_of(&self, app: AppId) -> Room {
        let kept = self.list().into_iter().filter(|record| record.app == app).flat_map(|record| record.kept);
        kept.fold(Room { bytes: SetAside::MOST_BYTES.0, files: SetAside::MOST_FILES }, |room, place| Room {
            bytes: room.bytes.saturating_sub(place.size.0),
            files: room.files.saturating_sub(place.files),
        })
    }
}

fn copy(files: &[Listed], writable: &Writable, copies: &Folder) -> io::Result<()> {
    files.iter().try_for_each(|Listed { path, .. }| {
        let (layer, within) = writable.layer_of(path).ok_or(io::ErrorKind::NotFound)?;
        copies.copy_from(&layer, within, path)
    })
}

/// With their paths in the servo. The place is at `within` in `folder`.
fn files_of(place: &Written, folder: &Folder, within: &Path) -> Vec<Listed> {
    if !place.is_loose {
        let files = folder.below(within).map(|found| found.files(place.path.as_ref(), MOST_ENTRIES, &|_| true));
        return files.unwrap_or_default();
    }
    let listed = |ending: &str| {
        let metadata = folder.file(&appended(within, ending)).ok()?.metadata().ok()?;
        Some(Listed { path: appended(place.path.as_ref(), ending), metadata })
    };
    [""].into_iter().chain(JOURNALS).filter_map(listed).collect()
}

fn appended(path: &Path, ending: &str) -> PathBuf {
    let mut path = path.to_owned();
    path.as_mut_os_string().push(ending);
    path
}

fn size_of(files: &[Listed]) -> u64 {
    files.iter().fold(0, |sum, file| sum.saturating_add(file.metadata.len()))
}

/// `None` while the folder has its temporary name.
fn read_record(folder: &Path) -> Option<SetAside> {
    let record: SetAside = serde_json::from_slice(&fs::read(folder.join(RECORD)).ok()?).ok()?;
    let is_in_place = folder.ends_with(&record.folder) && record.has_valid_folder();
    is_in_place.then_some(record)
}

fn write_record(folder: &Path, record: &SetAside) -> io::Result<()> {
    file::replace(&folder.join(RECORD), &serde_json::to_vec(record)?, 0o600)
}
