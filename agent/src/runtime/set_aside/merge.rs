//! Moves files that were set aside into a volume. Where two versions have one name, both are kept.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use pontoon_model::{AppId, Digest, MemoryBytes, ServoId};
use pontoon_proto::observed::{SetAside, Written};

use super::{FILES, Shelf, appended, files_of, size_of, write_record};
use crate::bundles::hashing::Hashing;
use crate::host::disk;
use crate::host::folder::{Folder, Listed};
use crate::host::new_folder::remove;
use crate::runtime::written::{DATABASE_MARKS, JOURNALS, is_one_of, without_journal_ending};

impl Shelf {
    /// Gives the volume in `folder`, which is mounted at `inside`, the files that belong there. It can be repeated
    /// after a crash.
    pub(in crate::runtime) fn move_into(&self, app: AppId, inside: &str, folder: &Path) -> io::Result<()> {
        let is_wanted = |record: &SetAside| record.app == app && record.kept.iter().any(|place| place.is_for(inside));
        if !self.list().iter().any(is_wanted) {
            self.new_volumes().remove(folder);
            return Ok(());
        }
        let _alone = self.changing.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = self.new_volumes().remove(folder);
        let mut merge = Merge { volume: Folder::open(folder)?, inside, is_new, placed: BTreeSet::new() };
        for mut record in self.list().into_iter().filter(is_wanted) {
            let own = self.volumes.join(&record.folder);
            let (files, mut moved) = (Folder::open(own.join(FILES))?, Vec::new());
            for place in &mut record.kept {
                let all = files_of(place, &files, place.path.as_ref()).into_iter();
                let (wanted, left): (Vec<_>, Vec<_>) = all.partition(|one| place.place_of(&one.path, inside).is_some());
                disk::check_room(folder, size_of(&wanted))?;
                for (name, unit) in units(wanted) {
                    merge.add(&Unit { servo: record.servo, place, from: &files, name: &name, files: &unit })?;
                    moved.extend(unit);
                }
                (place.files, place.size) = (left.len() as u64, MemoryBytes(size_of(&left)));
            }
            if moved.is_empty() {
                continue;
            }
            if let Ok(original) = files.below(inside) {
                merge.volume.copy_folders_from(&original, super::MOST_ENTRIES);
            }
            merge.volume.sync_disk()?;
            record.kept.retain(|place| place.files > 0);
            write_record(&own, &record)?;
            if record.kept.is_empty() && !record.has_loss() {
                remove(&own)?;
            } else {
                moved.iter().try_for_each(|file| remove_file(&files, &file.path))?;
            }
        }
        Ok(())
    }
}

/// Groups the files that only work together: those of one database. Mixing two versions would corrupt it.
pub(super) fn units(files: Vec<Listed>) -> BTreeMap<PathBuf, Vec<Listed>> {
    let is_mark = |file: &&Listed| file.path.file_name().is_some_and(|name| is_one_of(name, DATABASE_MARKS));
    let marks = files.iter().filter(is_mark);
    let databases = BTreeSet::from_iter(marks.filter_map(|file| Some(file.path.parent()?.to_owned())));
    let mut units = BTreeMap::<_, Vec<_>>::new();
    for file in files {
        let database = file.path.ancestors().filter(|above| databases.contains(*above)).last();
        units
            .entry(database.map_or_else(|| without_journal_ending(&file.path), Path::to_owned))
            .or_default()
            .push(file);
    }
    units
}

struct Unit<'a> {
    servo: ServoId,
    place: &'a Written,
    from: &'a Folder,
    name: &'a Path,
    files: &'a [Listed],
}

impl Unit<'_> {
    /// Connecting to a SQLite file creates it, with at most the one page that would list its tables.
    fn is_blank(&self) -> bool {
        let is_blank = |Listed { path, metadata }: &Listed| {
            let mut start = [0; 15];
            let is_read = self.from.file(path).and_then(|mut file| io::Read::read_exact(&mut file, &mut start)).is_ok();
            let has_no_tables = is_read && start == *b"SQLite format 3" && metadata.len() <= 4096;
            metadata.len() == 0 || has_no_tables || *path == appended(self.name, "-shm")
        };
        self.files.iter().all(is_blank)
    }
}

struct Merge<'a> {
    volume: Folder,
    inside: &'a str,
    /// It only has what the release has put there, which the app's own version replaces.
    is_new: bool,
    /// What a newer servo has given it.
    placed: BTreeSet<PathBuf>,
}

impl Merge<'_> {
    fn add(&mut self, unit: &Unit<'_>) -> io::Result<()> {
        let target = |path: &Path| unit.place.place_of(path, self.inside).unwrap_or_default();
        let has_same = |file: &Listed| {
            digest(self.volume.file(&target(&file.path)))
                .is_some_and(|own| digest(unit.from.file(&file.path)) == Some(own))
        };
        let (name, is_blank) = (target(unit.name), unit.is_blank());
        let is_taken = unit.files.iter().any(|file| self.volume.has(target(&file.path)));
        let is_first = !is_blank && self.placed.insert(name.clone());
        if is_taken && (is_blank || unit.files.iter().all(has_same)) {
            return Ok(());
        }
        let replaces = self.is_new && is_first && self.volume.file(&name).is_ok();
        let is_no_folder = |above: &Path| self.volume.has(above) && self.volume.below(above).is_err();
        let is_blocked =
            name.as_os_str().is_empty() && unit.place.is_loose || name.ancestors().skip(1).any(is_no_folder);
        let mut folder = PathBuf::new();
        if replaces {
            JOURNALS.iter().try_for_each(|ending| remove_file(&self.volume, &appended(&name, ending)))?;
        } else if is_taken || is_blocked {
            folder = Path::new(SetAside::OTHER_VERSIONS).join(unit.servo.to_string());
        }
        let copy = |file: &Listed| self.volume.copy_from(unit.from, &file.path, &folder.join(target(&file.path)));
        unit.files.iter().try_for_each(copy)
    }
}

fn digest(file: io::Result<File>) -> Option<Digest> {
    let mut hash = Hashing::new(io::sink());
    io::copy(&mut file.ok()?, &mut hash).ok()?;
    Some(hash.finish().ok()?.1)
}

pub(super) fn remove_file(folder: &Folder, path: &Path) -> io::Result<()> {
    if !folder.has(path) {
        return Ok(());
    }
    let parent = folder.below(path.parent().unwrap_or(path))?;
    fs::remove_file(parent.entry(path.file_name().unwrap_or_default()))
}
