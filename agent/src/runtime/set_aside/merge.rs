//! Moves files from copies into volumes. Each file is whole in one of them at any time, and a merge can be
//! repeated after a crash. Of two versions with one name, both are kept.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use pontoon_model::{AppId, Digest, Fate, MemoryBytes, Move, SetAside, Written};

use super::{FILES, Shelf, read_record, write_record};
use crate::bundles::hashing::Hashing;
use crate::host::folder::{Folder, Listed};
use crate::host::moving::move_entry;
use crate::host::new_folder::remove;
use crate::runtime::written::{DATABASE_MARKS, is_database, is_one_of, with_journals, without_journal_ending};

/// An empty file in a new volume. Before a servo starts on it, the volume gets what the image has at its path.
pub(in crate::runtime) const LACKS_IMAGE: &str = ".pontoon-lacks-image";

impl Shelf {
    /// Carries out `moves` in their order. What a winner displaces becomes the copy `replaced`.
    pub(crate) fn merge(&self, moves: &[Move], replaced: &SetAside) -> io::Result<()> {
        let _alone = self.merging.lock().unwrap_or_else(PoisonError::into_inner);
        let place = |one: &Move| Written { path: one.path.clone(), is_loose: one.root == "/", ..Written::default() };
        let winners = moves.iter().filter(|one| one.wins).map(place);
        let replaced = SetAside { kept: winners.collect(), fate: Fate::Replaced, ..replaced.clone() };
        let shelter = self.volumes.join(&replaced.folder);
        if !replaced.kept.is_empty() && !shelter.exists() {
            DirBuilder::new().recursive(true).mode(0o700).create(shelter.join(FILES))?;
            write_record(&shelter, &replaced)?;
        }
        for one in moves {
            let shelter = one.wins.then(|| Folder::open(shelter.join(FILES))).transpose()?;
            let moved = self.carry_out(one, &Merge { shelter });
            moved.map_err(|error| io::Error::new(error.kind(), format!("cannot move {}: {error}", one.path)))?;
        }
        // Before a record says that the files have left.
        Folder::open(&self.volumes)?.sync_disk()?;
        for copy in BTreeSet::from_iter(moves.iter().map(|one| &one.copy).chain([&replaced.folder])) {
            let own = moves.iter().filter(|one| one.copy == *copy);
            recount(&self.volumes.join(copy), &Vec::from_iter(own.map(|one| one.path.as_str())))?;
        }
        Ok(())
    }

    /// Below feature level 8, which does not adopt files: gives the volume in `folder` what was written at
    /// its path `inside`. In a volume that `is_new`, that replaces what the release has put there.
    pub(in crate::runtime) fn move_into(&self, app: AppId, inside: &str, folder: &str, is_new: bool) -> io::Result<()> {
        let has_files = |place: &Written| place.is_below(inside) || Path::new(inside).starts_with(&place.path);
        let is_wanted =
            |copy: &SetAside| copy.fate == Fate::Waiting && copy.error.is_none() && copy.kept.iter().any(has_files);
        let copies = Vec::from_iter(self.of_app(app).into_iter().filter(is_wanted));
        let Some(newest) = copies.first() else { return Ok(()) };
        let (path, folder) = (inside.to_owned(), folder.to_owned());
        let into_volume = |copy: &SetAside| {
            let wins = is_new && copy.folder == newest.folder;
            Move { copy: copy.folder.clone(), path: path.clone(), folder: folder.clone(), root: path.clone(), wins }
        };
        let replaced = SetAside { folder: format!("{}-replaced", newest.folder), ..newest.clone() };
        self.merge(&Vec::from_iter(copies.iter().map(into_volume)), &replaced)
    }

    fn carry_out(&self, one: &Move, merge: &Merge) -> io::Result<()> {
        let (files, path) = (Folder::open(self.volumes.join(&one.copy).join(FILES))?, Path::new(&one.path));
        let (within, volume) =
            (path.strip_prefix(&one.root).map_err(io::Error::other)?, self.volumes.join(&one.folder));
        let Ok(top) = files.below(&one.root) else { return Ok(()) };
        if !volume.exists() {
            DirBuilder::new().recursive(true).mode(0o700).create(volume.parent().unwrap_or(&volume))?;
            if create_volume(&files, one, &volume)? {
                return Ok(());
            }
        }
        let volume = Folder::open(volume)?;
        let Some((parent, name)) = within.parent().zip(within.file_name()) else {
            return merge.children(&top, &volume, path);
        };
        let Some(from) = top.below(parent).ok().filter(|from| from.has(name)) else { return Ok(()) };
        match volume.create_below(parent, &|path| top.below(path).ok()?.metadata().ok()) {
            Ok(to) => merge.entry(&from, &to, path),
            // A file is in the way, so it stays in the copy.
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Returns whether the move is done, since its folder has become the volume as a whole.
fn create_volume(files: &Folder, one: &Move, volume: &Path) -> io::Result<bool> {
    let root = Path::new(&one.root);
    let Some((parent, name)) = root.parent().zip(root.file_name()) else {
        return DirBuilder::new().mode(0o755).create(volume).map(|()| false);
    };
    let top = files.below(root)?;
    if one.path == one.root {
        top.open_to_write(LACKS_IMAGE.as_ref())?;
        return fs::rename(files.below(parent)?.entry(name), volume).map(|()| true);
    }
    let new = crate::host::new_folder::NewFolder::create(volume)?;
    Folder::open(new.path())?.copy_rights_from(&top.metadata()?)?;
    File::create(new.path().join(LACKS_IMAGE))?;
    new.commit().map(|()| false)
}

/// Moves into `volume` those files of the image that it has no version of.
pub(in crate::runtime) fn add_missing(of_image: &Folder, volume: &Folder) -> io::Result<()> {
    Merge { shelter: None }.children(of_image, volume, "/".as_ref())
}

struct Merge {
    /// Set if the moved files win. It takes the versions that they displace, at their paths in the servo.
    shelter: Option<Folder>,
}

impl Merge {
    /// The files of a database only work together, so they move as one, and the one that marks them comes last.
    fn children(&self, from: &Folder, to: &Folder, path: &Path) -> io::Result<()> {
        let (own, theirs) = (names_in(from)?, names_in(to)?);
        let is_database = |names: &[OsString]| names.last().is_some_and(|name| is_one_of(name, DATABASE_MARKS));
        if is_database(&theirs) && is_database(&own) {
            if self.shelter.is_none() {
                return Ok(());
            }
            theirs.iter().try_for_each(|name| self.displace(to, &path.join(name)))?;
        } else if theirs.is_empty() {
            to.copy_rights_from(&from.metadata()?)?;
        }
        let has_database = |name: &&OsString| {
            let database = without_journal_ending(name.as_ref());
            database != **name && from.has(database)
        };
        let first = Vec::from_iter(own.iter().filter(|name| !has_database(name)));
        first.into_iter().try_for_each(|name| self.entry(from, to, &path.join(name)))
    }

    /// Moves what has the last name of `path`, with its journals.
    fn entry(&self, from: &Folder, to: &Folder, path: &Path) -> io::Result<()> {
        let name = path.file_name().unwrap_or_default();
        let Some(own) = from.describe(name) else { return Ok(()) };
        // The database comes last, since it shows that the move is complete.
        let unit = || with_journals(name).rev();
        let Some(theirs) = to.describe(name) else {
            return unit().filter(|name| from.has(name)).try_for_each(|name| move_entry(from, &name, to, &name));
        };
        if own.is_dir() && theirs.is_dir() {
            return self.children(&from.below(name)?, &to.below(name)?, path);
        }
        if is_blank(from, name) || unit().all(|name| is_same(from, to, &name)) {
            return unit().try_for_each(|name| remove(&from.entry(name)));
        }
        if is_blank(to, name) {
            unit().try_for_each(|name| remove(&to.entry(name)))?;
        } else if self.shelter.is_some() {
            unit().filter(|name| to.has(name)).try_for_each(|name| self.displace(to, &path.with_file_name(name)))?;
        } else {
            return Ok(());
        }
        self.entry(from, to, path)
    }

    fn displace(&self, folder: &Folder, path: &Path) -> io::Result<()> {
        let (Some(shelter), Some(parent), Some(name)) = (&self.shelter, path.parent(), path.file_name()) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        let to = shelter.create_below(parent, &|_| folder.metadata().ok())?;
        if to.has(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        move_entry(folder, name, &to, name)
    }
}

/// Those that mark a database come last.
fn names_in(folder: &Folder) -> io::Result<Vec<OsString>> {
    let mut names = folder.read()?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| name != LACKS_IMAGE);
    names.sort_by_key(|name| is_one_of(name, DATABASE_MARKS));
    Ok(names)
}

/// Connecting to a SQLite file creates it, with at most the one page that would list its tables.
fn is_blank(folder: &Folder, name: &OsStr) -> bool {
    let has_no_tables = |mut file: File| {
        let (mut start, length) = ([0; 15], file.metadata().map_or(u64::MAX, |found| found.len()));
        length == 0 || (length <= 4096 && file.read_exact(&mut start).is_ok() && start == *b"SQLite format 3")
    };
    let is_empty =
        |name: OsString| is_shared_memory(&name) || folder.describe(&name).is_none_or(|found| found.len() == 0);
    let is_file = is_database(name.as_ref()) && !is_one_of(name, DATABASE_MARKS);
    is_file && folder.file(name.as_ref()).is_ok_and(has_no_tables) && with_journals(name).skip(1).all(is_empty)
}

/// SQLite makes it anew from the other files.
fn is_shared_memory(name: &OsStr) -> bool {
    name.as_encoded_bytes().ends_with(b"-shm")
}

fn is_same(one: &Folder, other: &Folder, name: &OsStr) -> bool {
    let shape = |found: Metadata| (found.file_type(), found.len());
    let content = |folder: &Folder| -> Option<Result<Digest, PathBuf>> {
        let Ok(mut file) = folder.file(name.as_ref()) else { return fs::read_link(folder.entry(name)).ok().map(Err) };
        let mut hash = Hashing::new(io::sink());
        io::copy(&mut file, &mut hash).ok()?;
        Some(Ok(hash.finish().ok()?.1))
    };
    match (one.describe(name).map(shape), other.describe(name).map(shape)) {
        (None, None) => true,
        (own, theirs) => own == theirs && content(one).is_some_and(|own| content(other) == Some(own)),
    }
}

/// Rewrites the record of a copy from the files that it still has, or removes it. Those below `moved` have lost to
/// other versions.
fn recount(folder: &Path, moved: &[&str]) -> io::Result<()> {
    let Some(mut record) = read_record(folder) else { return Ok(()) };
    let files = Folder::open(folder.join(FILES))?.all_files("/".as_ref())?;
    if files.is_empty() {
        return remove(folder);
    }
    if record.fate != Fate::Replaced && files.iter().any(|file| moved.iter().any(|path| file.path.starts_with(path))) {
        record.fate = Fate::Conflicting;
    }
    record.kept.retain(|place| place.path != Written::ELSEWHERE);
    record.kept.push(Written { path: Written::ELSEWHERE.into(), is_loose: true, ..Written::default() });
    record.kept.iter_mut().for_each(|place| (place.files, place.size) = (0, MemoryBytes(0)));
    for Listed { path, metadata } in files {
        let path = without_journal_ending(&path);
        if let Some(place) = record.kept.iter_mut().find(|place| path.starts_with(&place.path)) {
            (place.files, place.size) = (place.files + 1, place.size + MemoryBytes(metadata.len()));
        }
    }
    record.kept.retain(|place| place.files > 0);
    write_record(folder, &record)
}
