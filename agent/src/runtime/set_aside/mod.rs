//! Copies the data of a container before it is removed, and moves such copies into volumes (decision 0072).

mod merge;
mod mirror;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{fs, io};

use pontoon_kit::file;
use pontoon_model::{AppId, SetAside, Written};

use super::written::{Extent, Writable};
use crate::host::folder::Folder;
use crate::host::new_folder::{remove, temporary};
pub(super) use merge::{LACKS_IMAGE, add_missing};
use mirror::Mirror;

const RECORD: &str = "record.json";
/// Has the files at their paths in the servo.
const FILES: &str = "files";
/// Of one servo. They are part of every report.
const MOST_PLACES: usize = 200;
/// A copy that was begun ahead of a servo's end only saves time.
const UNFINISHED_KEPT: Duration = Duration::from_hours(24);

#[derive(Debug)]
pub struct Shelf {
    volumes: PathBuf,
    /// The copies that could not be made, by their folders. The disk may be too full for their records.
    failed: Mutex<BTreeMap<String, SetAside>>,
    merging: Mutex<()>,
}

/// The copy of one container.
#[derive(Debug)]
pub(super) struct Copy {
    /// Without what it has kept.
    record: SetAside,
    /// When the last whole pass began, in Unix milliseconds, and its places.
    last_pass: Option<(u64, Vec<PathBuf>)>,
    is_finished: bool,
}

impl Copy {
    pub(super) fn new(record: SetAside) -> Self {
        Self { record, last_pass: None, is_finished: false }
    }
}

impl Shelf {
    pub(crate) fn new(volumes: PathBuf) -> Self {
        Self { volumes, failed: Mutex::default(), merging: Mutex::default() }
    }

    fn failed(&self) -> MutexGuard<'_, BTreeMap<String, SetAside>> {
        self.failed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn folders(&self) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(self.volumes.join(SetAside::PARENT)).into_iter().flatten().flatten().map(|entry| entry.path())
    }

    /// Newest first.
    pub(crate) fn list(&self) -> Vec<SetAside> {
        // In this order, so that a copy which succeeds meanwhile is not missed.
        let mut all = self.failed().clone();
        let stored = self.folders().filter_map(|folder| read_record(&folder)).filter(|one| !one.kept.is_empty());
        all.extend(stored.map(|record| (record.folder.clone(), record)));
        let mut all = Vec::from_iter(all.into_values());
        all.sort_by_key(|record| std::cmp::Reverse(record.at));
        all
    }

    pub(crate) fn of_app(&self, app: AppId) -> Vec<SetAside> {
        self.list().into_iter().filter(|record| record.app == app).collect()
    }

    /// Forgets a copy that could not be made.
    pub(super) fn give_up(&self, folder: &str) {
        self.failed().remove(folder);
    }

    /// Removes what has no files, and what was begun for a servo that then went on.
    pub(crate) fn collect_garbage(&self) -> io::Result<()> {
        let _alone = self.merging.lock().unwrap_or_else(PoisonError::into_inner);
        for folder in self.folders() {
            let is_old = folder.metadata()?.modified()?.elapsed().is_ok_and(|age| age > UNFINISHED_KEPT);
            let is_unfinished = folder == temporary(&folder.with_extension(""));
            if is_old && (is_unfinished || read_record(&folder).is_some_and(|record| record.kept.is_empty())) {
                remove(&folder)?;
            }
        }
        Ok(())
    }

    /// Copies the data of a running container, so that little is left to do once it has stopped.
    pub(super) fn begin(
        &self,
        copy: &mut Copy,
        writable: &Writable,
        root: Option<&Folder>,
    ) -> io::Result<Vec<Written>> {
        let places = writable.search(root, Extent::AllPlaces)?;
        if copy.is_finished || places.is_empty() {
            return Ok(Vec::new());
        }
        self.pass(copy, writable, places, false)
    }

    /// Completes the copy of a stopped container. After an error the container must stay, since only it has the data.
    pub(super) fn finish(&self, copy: &mut Copy, writable: &Writable) -> io::Result<()> {
        if copy.is_finished {
            return Ok(());
        }
        let mut record =
            SetAside { at: pontoon_model::Timestamp(pontoon_kit::clock::unix_millis()), ..copy.record.clone() };
        let finished = writable.search(None, Extent::AllPlaces).and_then(|places| {
            record.kept = listed(places.clone());
            match places.is_empty() {
                true => remove(&temporary(&self.volumes.join(&record.folder))),
                false => self.pass(copy, writable, places, true).and_then(|kept| self.commit(&record, kept)),
            }
        });
        copy.is_finished = finished.is_ok();
        let Err(error) = finished else {
            self.give_up(&record.folder);
            return Ok(());
        };
        if record.kept.is_empty() {
            record.kept.push(Written { path: Written::ELSEWHERE.into(), is_loose: true, ..Written::default() });
        }
        self.failed().insert(record.folder.clone(), SetAside { error: Some(error.to_string()), ..record });
        Err(error)
    }

    /// A pass that fails leaves nothing behind, as the cause is mostly a full disk.
    fn pass(
        &self,
        copy: &mut Copy,
        writable: &Writable,
        places: BTreeMap<PathBuf, Written>,
        is_last: bool,
    ) -> io::Result<Vec<Written>> {
        let folder = temporary(&self.volumes.join(&copy.record.folder));
        let passed = pass_into(&folder, copy, writable, places, is_last);
        if passed.is_err() {
            remove(&folder)?;
        }
        passed
    }

    fn commit(&self, record: &SetAside, kept: Vec<Written>) -> io::Result<()> {
        let new = temporary(&self.volumes.join(&record.folder));
        // After a crash the container may have been copied before, and run again since.
        let names = (1..).map(|number| if number == 1 { String::new() } else { format!("-{number}") });
        let mut folders = names.map(|ending| format!("{}{ending}", record.folder));
        let folder = folders.find(|folder| !self.volumes.join(folder).exists()).unwrap_or_default();
        write_record(&new, &SetAside { folder: folder.clone(), kept, ..record.clone() })?;
        fs::rename(new, self.volumes.join(folder))?;
        [self.volumes.join(SetAside::PARENT), self.volumes.clone()]
            .iter()
            .try_for_each(|above| file::sync_folder(above))
    }
}

fn pass_into(
    folder: &Path,
    copy: &mut Copy,
    writable: &Writable,
    mut places: BTreeMap<PathBuf, Written>,
    is_last: bool,
) -> io::Result<Vec<Written>> {
    let (began, last_pass) = (pontoon_kit::clock::unix_millis(), copy.last_pass.take());
    if last_pass.is_none() {
        remove(folder)?;
    }
    // Other users of the host cannot pass through these.
    DirBuilder::new().recursive(true).mode(0o700).create(folder.join(FILES))?;
    let (since, former) = last_pass.unwrap_or_default();
    let mirror = Mirror::new(writable, Folder::open(folder.join(FILES))?, since, is_last);
    for gone in former.iter().filter(|path| !path.ancestors().any(|above| places.contains_key(above))) {
        mirror.forget(gone)?;
    }
    if !is_last {
        // From now on, a write through a memory map changes the file's time again.
        writable.sync()?;
    }
    mirror.copy_places(&mut places)?;
    mirror.sync()?;
    copy.last_pass = Some((began, places.keys().cloned().collect()));
    Ok(listed(places))
}

/// As they are reported. The last one stands for those that are too many, or whose names are not text.
pub(crate) fn listed(places: BTreeMap<PathBuf, Written>) -> Vec<Written> {
    let mut places = Vec::from_iter(places);
    places.sort_by_key(|(path, place)| (path.to_str().is_none(), place.database.is_none(), !place.has_uploads));
    let named = places.iter().take(MOST_PLACES).take_while(|(path, _)| path.to_str().is_some()).count();
    let mut places = Vec::from_iter(places.into_iter().map(|(_, place)| place));
    let others = places.split_off(named);
    places.extend((!others.is_empty()).then(|| Written {
        path: Written::ELSEWHERE.into(),
        is_loose: true,
        files: others.iter().map(|place| place.files).sum(),
        size: others.iter().map(|place| place.size).sum(),
        ..Written::default()
    }));
    places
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
