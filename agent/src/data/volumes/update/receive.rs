//! Applies updates to a copy, so that it can always be brought to a state that its source had.
//!
//! An update is stored as a journal before it is applied. After a crash, the journal is applied again. The names of the files in the copy's
//! state folder say where it stands.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use pontoon_kit::file;
use pontoon_model::HostName;
use pontoon_proto::volumes::{Change, CopyState};

use super::{PositionFile, read_changes};
use crate::data::volumes::Roots;
use crate::data::volumes::folder::{self, Space};
use crate::data::volumes::tree::Tree;
use crate::host::disk;
use crate::host::new_folder::remove;

/// Has the name of the host whose volumes these are a copy of.
const SOURCE: &str = "source";
/// The copy may be in use.
const SEALED: &str = "sealed";
/// Followed by the number of a seal. Only the holder of the highest knows that the copy is not in use yet.
const SEAL: &str = "seal.";
/// A journal that is being received.
const INCOMING: &str = "incoming";
/// Followed by the id of an update that may be applied in part.
const JOURNAL: &str = "journal.";
/// Followed by the id of the last update that was applied.
const APPLIED: &str = "applied.";
/// Has the folders of the copy, which are all that its source may stream to.
const FOLDERS: &str = "folders";
/// A stream has changed the copy since that update.
const STREAMED: &str = "streamed";
/// Says why that stream has failed.
const FAILURE: &str = "failure";
/// The work folder with the copy's own list.
pub(in crate::data::volumes) const OWN_LIST: &str = "list";
/// See [`PositionFile`].
const POSITION: &str = "position";

pub(in crate::data::volumes) struct Receiver {
    roots: Roots,
    folder: PathBuf,
    _lock: File,
}

impl Receiver {
    pub(in crate::data::volumes) fn open(roots: Roots, source: &HostName) -> io::Result<Self> {
        let receiver = Self::lock(roots)?;
        if !receiver.has(SOURCE) && !receiver.roots.values().any(|root| root.exists()) {
            file::replace(&receiver.folder.join(SOURCE), source.as_str().as_bytes(), 0o600)?;
        }
        let folders = serde_json::to_vec(&receiver.roots)?;
        if file::read_if_there(&receiver.folder.join(FOLDERS))?.as_ref() != Some(&folders) {
            file::replace(&receiver.folder.join(FOLDERS), &folders, 0o600)?;
        }
        Ok(receiver)
    }

    /// Fails unless these folders are the copy of the volumes on `host`, and cannot be in use.
    pub(in crate::data::volumes) fn check_source(roots: &Roots, host: &HostName) -> io::Result<()> {
        let known = file::read_if_there(&folder::state_of(roots)?.join(FOLDERS))?;
        match known == Some(serde_json::to_vec(roots)?) && Self::grants_lease(roots, host)? {
            true => Ok(()),
            false => Err(io::Error::other("it no longer has the replica")),
        }
    }

    /// Returns the position at which the copy can take this stream, and where to note the next ones.
    pub(in crate::data::volumes) fn resume(&self, stream: u64) -> io::Result<(u64, PositionFile)> {
        let follows_update = self.id_after(APPLIED)? == Some(stream) && self.id_after(JOURNAL)?.is_none();
        if self.has(SEALED) || !follows_update {
            return Err(io::Error::other("its replica has been used or updated since"));
        }
        if let Some(why) = file::read_if_there(&self.folder.join(FAILURE))? {
            return Err(io::Error::other(String::from_utf8_lossy(&why)));
        }
        let file = PositionFile::open(&self.folder.join(POSITION), stream)?;
        if !self.has(STREAMED) {
            file.write(Some(0))?;
            File::create(self.folder.join(STREAMED))?;
            file::sync_folder(&self.folder)?;
        }
        let position = file.read()?.ok_or_else(|| io::Error::other("its replica was interrupted, and needs an update"));
        Ok((position?, file))
    }

    /// The copy may differ in ways that no time of a file shows, so the next update reads all of it.
    pub(in crate::data::volumes) fn note_failure(&self, error: &io::Error) -> io::Result<()> {
        remove(&self.folder.join(OWN_LIST))?;
        fs::write(self.folder.join(FAILURE), error.to_string())
    }

    pub(in crate::data::volumes) fn lock(roots: Roots) -> io::Result<Self> {
        let folder = folder::state_of(&roots)?;
        Ok(Self { _lock: folder::lock(&folder)?, roots, folder })
    }

    fn has(&self, name: &str) -> bool {
        self.folder.join(name).exists()
    }

    /// The highest one, if there are several.
    fn id_after(&self, prefix: &str) -> io::Result<Option<u64>> {
        folder::number_after(&self.folder, prefix)
    }

    /// Finishes an update that was interrupted.
    pub(in crate::data::volumes) fn state(&self, seal: Option<u64>) -> io::Result<CopyState> {
        let holds_seal = seal.is_some() && seal == self.id_after(SEAL)?;
        if (self.has(SEALED) && !holds_seal) || !self.has(SOURCE) {
            return Ok(CopyState::Unusable { why: "a failover may have used it".into() });
        }
        self.settle()
    }

    /// For whoever reads folders that may have been a replica.
    pub(in crate::data::volumes) fn finish_update(roots: &Roots) -> io::Result<()> {
        if folder::number_after(&folder::state_of(roots)?, JOURNAL)?.is_none() {
            return Ok(());
        }
        Self::lock(roots.clone())?.settle().map(drop)
    }

    fn settle(&self) -> io::Result<CopyState> {
        let (journal, applied) = (self.id_after(JOURNAL)?, self.id_after(APPLIED)?);
        let Some(update) = journal.or(applied) else { return Ok(CopyState::Empty) };
        if !self.roots.values().all(|root| root.is_dir()) {
            return Ok(CopyState::Unusable { why: "its files are gone".into() });
        }
        if journal.is_some() {
            self.apply_journal(update, true)?;
        }
        Ok(if self.has(STREAMED) { CopyState::Streamed } else { CopyState::Has { update } })
    }

    /// Needs no journal, as the copy is of no use before. Refused unless there is room for `bytes`.
    pub(in crate::data::volumes) fn receive_first(&self, id: u64, bytes: u64, from: impl Read) -> io::Result<()> {
        self.roots.values().try_for_each(|root| folder::renew(root))?;
        let receiving = disk::check_room(&self.folder, bytes).and_then(|()| self.apply(from, false));
        // A part of it would only take up the disk.
        receiving.inspect_err(|_| self.roots.values().for_each(|root| drop(remove(root))))?;
        self.mark_applied(id)
    }

    pub(in crate::data::volumes) fn receive(&self, id: u64, from: impl Read) -> io::Result<()> {
        let incoming = self.folder.join(INCOMING);
        let storing = || {
            let mut stored =
                Stored { from: Space::of(&self.folder).guard(from), to: BufWriter::new(File::create(&incoming)?) };
            let mut growth = 0;
            read_changes(&mut stored, |_, bytes| {
                growth += bytes.len() as u64;
                Ok(())
            })?;
            stored.to.into_inner()?.sync_all()?;
            disk::check_room(&self.folder, growth)
        };
        storing().inspect_err(|_| drop(fs::remove_file(&incoming)))?;
        fs::rename(&incoming, self.folder.join(format!("{JOURNAL}{id}")))?;
        file::sync_folder(&self.folder)?;
        self.apply_journal(id, false).inspect_err(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                // Somebody has changed the copy. Applying the journal again would hide that.
                let _ = self.forget(APPLIED).and_then(|()| self.forget(JOURNAL));
            }
        })
    }

    fn apply_journal(&self, id: u64, is_repeated: bool) -> io::Result<()> {
        self.apply(File::open(self.folder.join(format!("{JOURNAL}{id}")))?, is_repeated)?;
        self.mark_applied(id)?;
        self.forget(JOURNAL)
    }

    fn mark_applied(&self, id: u64) -> io::Result<()> {
        self.forget(APPLIED)?;
        [STREAMED, FAILURE].into_iter().try_for_each(|name| remove(&self.folder.join(name)))?;
        File::create(self.folder.join(format!("{APPLIED}{id}")))?;
        file::sync_folder(&self.folder)
    }

    fn forget(&self, prefix: &str) -> io::Result<()> {
        let Some(id) = self.id_after(prefix)? else { return Ok(()) };
        fs::remove_file(self.folder.join(format!("{prefix}{id}")))?;
        file::sync_folder(&self.folder)
    }

    /// If it `is_repeated`, a change may find nothing at its path. A later one has then removed or replaced that, and will again.
    fn apply(&self, from: impl Read, is_repeated: bool) -> io::Result<()> {
        let (mut tree, mut space, mut open) = (Tree::new(self.roots.clone()), Space::of(&self.folder), None);
        read_changes(from, |change, bytes| {
            let applied = match change {
                Change::Remove { path } => tree.remove(path.path()),
                Change::Folder { path, attributes } => tree.folder(path.path(), attributes),
                Change::Symlink { path, target, attributes } => tree.symlink(path.path(), target.path(), &attributes),
                Change::HardLink { path, first } => tree.hard_link(path.path(), first.path()),
                Change::Open { path, patch: true } => tree.reopen(path.path()).map(|file| open = Some(file)),
                Change::Open { path, patch: false } => tree.create(path.path()).map(|file| open = Some(file)),
                Change::Write { offset, .. } => open.as_ref().map_or(Ok(()), |open| {
                    space.take(bytes.len())?;
                    open.file.write_all_at(bytes, offset)
                }),
                Change::Close { size, attributes } => open.take().map_or(Ok(()), |open| open.close(size, &attributes)),
            };
            applied.or_else(
                |error| if is_repeated && error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) },
            )
        })?;
        tree.finish()?;
        self.roots.values().try_for_each(|root| folder::sync(root))
    }

    /// Calls `fenced` once the copy grants no more leases, and returns when it has a whole update.
    pub(in crate::data::volumes) fn seal(
        roots: Roots,
        number: Option<u64>,
        fenced: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let (folder, gone) = (folder::state_of(&roots)?, || io::Error::other("it has no whole copy of the volumes"));
        folder.join(SOURCE).exists().then_some(()).ok_or_else(gone)?;
        // An empty file needs no room on the disk.
        File::create(folder.join(SEALED))?;
        // A seal without a number shuts out every earlier attempt.
        File::create(folder.join(format!("{SEAL}{}", number.unwrap_or(u64::MAX))))?;
        file::sync_folder(&folder)?;
        fenced()?;
        let receiver = Self::lock(roots)?;
        match receiver.settle()? {
            CopyState::Has { .. } => Ok(()),
            // It may have more than it has reported.
            CopyState::Streamed => receiver.roots.values().try_for_each(|root| folder::sync(root)),
            CopyState::Empty | CopyState::Unusable { .. } => Err(gone()),
        }
    }

    /// Whether these folders are a copy of the volumes on `host`, and cannot be in use.
    pub(in crate::data::volumes) fn grants_lease(roots: &Roots, host: &HostName) -> io::Result<bool> {
        let folder = folder::state_of(roots)?;
        Ok(fs::read(folder.join(SOURCE))? == host.as_str().as_bytes() && !folder.join(SEALED).try_exists()?)
    }
}

/// Writes all that is read.
struct Stored<R> {
    from: R,
    to: BufWriter<File>,
}

impl<R: Read> Read for Stored<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        self.to.write_all(&buffer[..count]).map(|()| count)
    }
}
