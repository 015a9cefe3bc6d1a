//! An app that saves a loose file by renaming another one has replaced its link, so the volume lacks that version.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::time::SystemTime;

use tempfile::NamedTempFile;

use super::{Writable, with_journals, without_journal_ending};
use crate::host::folder::{Folder, Listed, copy_rights};
use crate::host::moving::move_entry;
use crate::host::new_folder::remove;

/// For a file that changes while it is copied.
const ATTEMPTS: usize = 5;

/// The version of each file that the volume has got from a container.
pub(super) type WrittenBack = BTreeMap<PathBuf, Version>;

/// The time and length of a file, and of its journals.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Version(Vec<(OsString, SystemTime, u64)>);

impl Version {
    /// Reading a database makes empty journals and shared memory, so those do not count.
    fn of(folder: &Folder, name: &OsStr) -> Option<Self> {
        folder.describe(name).filter(|found| found.is_file())?;
        let counted = |part: OsString| {
            let found = folder.describe(&part).filter(|found| found.is_file())?;
            let is_spent = part != name && (found.len() == 0 || part.as_encoded_bytes().ends_with(b"-shm"));
            (!is_spent).then_some((part, found.modified().ok()?, found.len()))
        };
        Some(Self(with_journals(name).filter_map(counted).collect()))
    }

    fn time(&self) -> Option<SystemTime> {
        self.0.iter().map(|(_, time, _)| *time).max()
    }
}

impl Writable {
    /// Gives the volume of loose files the versions that the container has saved since. If it `has_ended`, it loses
    /// what the volume has. A file stays in it, and this fails, if the volume's version has changed too.
    pub(in crate::runtime) fn write_back(&self, volume: &Path, has_ended: bool) -> io::Result<()> {
        let (files, mut outcome) = (Folder::open(volume)?, Ok(()));
        let mut known = self.written_back.lock().unwrap_or_else(PoisonError::into_inner);
        for Listed { path, .. } in files.files("/".as_ref(), usize::MAX, &|_| true) {
            let Some((parent, name)) = path.parent().zip(path.file_name()) else { continue };
            let Some(layer) = self.folder(parent).ok().filter(|_| without_journal_ending(&path) == path) else {
                continue;
            };
            let stored = files.below(parent)?;
            let Some((own, theirs)) = Version::of(&layer, name).zip(Version::of(&stored, name)) else { continue };
            let is_saved = own == theirs || known.get(&path) == Some(&own);
            let follows = known.get(&path).map_or(own.time() >= theirs.time(), |last| *last == theirs);
            let saved = match (is_saved, follows) {
                (true, _) => Ok(own),
                // Servos cannot reach the folder above.
                (false, true) => copy(&layer, &stored, name, volume.parent().unwrap_or(volume)),
                (false, false) if !self.has_own_content(&layer.file(name.as_ref())?.metadata()?) => continue,
                (false, false) => Err(io::Error::other("the volume has got another version meanwhile")),
            };
            match saved {
                Ok(_) if has_ended => with_journals(name).try_for_each(|name| remove(&layer.entry(name)))?,
                Ok(version) => drop(known.insert(path, version)),
                Err(error) => {
                    let advice = "run `pontoon volume adopt` for its app";
                    outcome = Err(io::Error::other(format!(
                        "a servo has replaced {}, but {error}; {advice}",
                        path.display()
                    )));
                }
            }
        }
        outcome
    }
}

/// Copies a file with its journals, as they all were at one moment.
fn copy(from: &Folder, to: &Folder, name: &OsStr, scratch: &Path) -> io::Result<Version> {
    for _ in 0..ATTEMPTS {
        let version = Version::of(from, name).ok_or(io::ErrorKind::NotFound)?;
        let copy_part = |(part, time, _): &(OsString, SystemTime, u64)| {
            let (mut own, mut copy) = (from.file(part.as_ref())?, NamedTempFile::new_in(scratch)?);
            io::copy(&mut own, &mut copy)?;
            copy_rights(&own.metadata()?, copy.as_file())?;
            copy.as_file().set_modified(*time)?;
            copy.as_file().sync_all()?;
            Ok((part.clone(), copy))
        };
        let copies = version.0.iter().map(copy_part).collect::<io::Result<Vec<_>>>();
        if Version::of(from, name).as_ref() != Some(&version) {
            continue;
        }
        let copies = copies?;
        // The journals of another database would damage this one.
        with_journals(name).skip(1).try_for_each(|journal| remove(&to.entry(journal)))?;
        for (part, copy) in copies {
            move_entry(&Folder::open(scratch)?, copy.path().file_name().unwrap_or_default(), to, &part)?;
        }
        to.sync_disk()?;
        return Ok(version);
    }
    Err(io::Error::other("it keeps changing while it is copied"))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::{Duration, UNIX_EPOCH};

    use pontoon_model::Timestamp;
    use tempfile::TempDir;

    use super::*;
    use crate::runtime::written::tests::folder_with;

    /// A layer, and the folder above its volume `files`.
    struct Scene(TempDir, TempDir, Writable);

    fn save(file: &Path, content: &str, second: u64) {
        fs::write(file, content).unwrap();
        fs::File::open(file).unwrap().set_modified(UNIX_EPOCH + Duration::from_secs(second)).unwrap();
    }

    impl Scene {
        fn new() -> Self {
            let (layer, above) = (folder_with("app/other"), folder_with("files/app/a.db"));
            save(&above.path().join("files/app/a.db"), "first", 1);
            let writable = Writable::new(vec![(layer.path().into(), "/".into())], Timestamp(0));
            Self(layer, above, writable)
        }

        fn own(&self, name: &str) -> PathBuf {
            self.0.path().join("app").join(name)
        }

        fn stored(&self, name: &str) -> PathBuf {
            self.1.path().join("files/app").join(name)
        }

        /// Returns whether it has succeeded, and what the volume has then.
        fn write_back(&self, has_ended: bool) -> (bool, String) {
            let is_ok = self.2.write_back(&self.1.path().join("files"), has_ended).is_ok();
            (is_ok, fs::read_to_string(self.stored("a.db")).unwrap())
        }
    }

    #[test]
    fn a_file_that_has_replaced_its_link_takes_the_place_of_the_stored_one_with_its_journals() {
        let scene = Scene::new();
        std::os::unix::fs::symlink(scene.own("other"), scene.own("a.db")).unwrap();
        assert_eq!(scene.write_back(false), (true, "first".into()));

        fs::remove_file(scene.own("a.db")).unwrap();
        save(&scene.stored("a.db-journal"), "of first", 1);
        save(&scene.own("a.db"), "second", 2);
        save(&scene.own("a.db-wal"), "of second", 2);
        assert_eq!(scene.write_back(true), (true, "second".into()));
        let exists = [scene.stored("a.db-wal"), scene.stored("a.db-journal"), scene.stored("other"), scene.own("a.db")];
        assert_eq!(exists.map(|path| path.exists()), [true, false, false, false]);
    }

    #[test]
    fn a_later_version_of_somebody_else_stays_and_so_does_one_that_conflicts_with_it() {
        for has_changed in [false, true] {
            let scene = Scene::new();
            save(&scene.own("a.db"), "second", 2);
            assert_eq!(scene.write_back(false), (true, "second".into()));
            save(&scene.stored("a.db"), "of a cron job", 3);
            if has_changed {
                save(&scene.own("a.db"), "third", 4);
            }
            assert_eq!(scene.write_back(true), (!has_changed, "of a cron job".into()));
            assert_eq!(scene.own("a.db").exists(), has_changed);
        }
    }
}
