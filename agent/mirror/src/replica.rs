//! Applies a stream to the replica. It needs no journal: after any whole change the copy is as the volumes once were,
//! and after a power cut it is as they could be after one.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use pontoon_proto::mirror::{Change, Edit, FileTime};
use pontoon_proto::volumes::Raw;
use rustix::fs::{self, AtFlags, RenameFlags, Timespec, Timestamps, UTIME_OMIT};
use rustix::io::Errno;

use crate::compare::{self, Difference};
use crate::syncer::Syncer;
use crate::{disk, messages};

const READ_BYTES: usize = 64 * 1024;
/// Files that stay open for further changes.
const MOST_OPEN: usize = 64;

/// Is told how far a copy has got.
pub trait Progress: Sync {
    /// Called after each change. Another stream can go on from there, also if this process is killed during the next
    /// change. `None`: it cannot, and the copy needs an update.
    fn applied(&self, position: Option<u64>) -> io::Result<()>;

    /// A checkpoint is on the disk.
    fn synced(&self, position: u64);
}

/// Applies what `stream` has from `position` on to the folders of the volumes. Returns why it could not read more; an
/// error means that the copy needs an update.
pub fn apply(
    roots: &BTreeMap<String, PathBuf>,
    position: u64,
    stream: &mut (dyn Read + Send),
    progress: &dyn Progress,
) -> io::Result<io::Error> {
    let open = |(name, path): (&String, &PathBuf)| Ok((name.clone(), Arc::new(File::open(path)?)));
    let roots: BTreeMap<_, _> = roots.iter().map(open).collect::<io::Result<_>>()?;
    let syncer = Syncer::default();
    // An earlier connection may have applied more than it has reported.
    roots.values().try_for_each(|root| syncer.note_all(root))?;
    let mut copy = Copy { roots, open: HashMap::new(), syncer: &syncer };
    // The copy has a thread of its own, since it changes that thread's credentials.
    let ended = thread::scope(|scope| {
        let applying = scope.spawn(|| {
            let ended = copy.follow(position, BufReader::with_capacity(READ_BYTES, stream), progress);
            syncer.stop();
            ended
        });
        let synced = syncer.run(|position| progress.synced(position));
        synced.and(applying.join().map_err(|_| io::Error::other("applying the changes has panicked"))?)
    });
    ended.or_else(|error| progress.applied(None).and(Err(error)))
}

struct Copy<'a> {
    roots: BTreeMap<String, Arc<File>>,
    open: HashMap<Raw, Arc<File>>,
    syncer: &'a Syncer,
}

impl Copy<'_> {
    fn follow(&mut self, start: u64, mut stream: impl Read, progress: &dyn Progress) -> io::Result<io::Error> {
        let mut position = start;
        loop {
            let (change, bytes, length) = match read_change(&mut stream) {
                Ok(read) => read,
                Err(why) => return Ok(why),
            };
            // Any other change can be repeated.
            if matches!(change, Change::Rename { exchanges: true, .. }) {
                progress.applied(None)?;
            }
            if let Err(error) = self.apply(&change, &bytes)
                && !(position == start && was_applied(&change, &error))
            {
                return Err(error);
            }
            position += length as u64;
            progress.applied(Some(position))?;
            if change == Change::Checkpoint {
                self.syncer.request(position);
            }
        }
    }

    fn apply(&mut self, change: &Change, bytes: &[u8]) -> io::Result<()> {
        if matches!(change, Change::Remove { .. } | Change::Rename { .. }) || self.open.len() >= MOST_OPEN {
            self.open.clear();
        }
        match change {
            Change::Create { path, new } => self.parent(path).and_then(|(at, name)| disk::create(&at, name, new)),
            Change::Link { path, first } => {
                let ((from, first), (to, name)) = (self.parent(first)?, self.parent(path)?);
                Ok(fs::linkat(from, first, to, name, AtFlags::empty())?)
            }
            Change::Remove { path, is_folder } => {
                let (parent, name) = self.parent(path)?;
                Ok(fs::unlinkat(parent, name, if *is_folder { AtFlags::REMOVEDIR } else { AtFlags::empty() })?)
            }
            Change::Rename { from, to, exchanges } => {
                let ((from, old), (to, new)) = (self.parent(from)?, self.parent(to)?);
                let flags = if *exchanges { RenameFlags::EXCHANGE } else { RenameFlags::empty() };
                Ok(fs::renameat_with(from, old, to, new, flags)?)
            }
            Change::Edit { path, edit, modified } => self.edit(path, edit, bytes, *modified),
            Change::Compare { path, offset, fingerprint } => {
                let (root, below) = self.split(path)?;
                match disk::open(root, below).and_then(|file| compare::fingerprint(&file, *offset)) {
                    Ok(found) if found == *fingerprint => Ok(()),
                    _ => Err(io::Error::other(Difference(path.path().into()))),
                }
            }
            Change::Checkpoint => Ok(()),
        }
    }

    fn edit(&mut self, path: &Raw, edit: &Edit, bytes: &[u8], (tv_sec, nanoseconds): FileTime) -> io::Result<()> {
        let (root, below) = self.split(path)?;
        let (root, known) = (Arc::clone(root), self.open.get(path).cloned());
        let file = match known {
            Some(file) => file,
            None => Arc::clone(self.open.entry(path.clone()).or_insert(Arc::new(disk::open(&root, below)?))),
        };
        disk::edit(&file, edit, bytes)?;
        if matches!(edit, Edit::Sync { .. }) {
            return Ok(());
        }
        let last_access = Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT };
        let last_modification = Timespec { tv_sec, tv_nsec: nanoseconds.into() };
        disk::set_times(&file, &Timestamps { last_access, last_modification })?;
        self.syncer.note(&root, &file, &file.metadata()?, edit);
        Ok(())
    }

    /// The root of a path's volume, and the rest.
    fn split<'p>(&self, path: &'p Raw) -> io::Result<(&Arc<File>, &'p Path)> {
        let mut parts = path.path().components();
        let root = parts.next().and_then(|first| self.roots.get(first.as_os_str().to_str()?));
        Ok((root.ok_or_else(|| io::Error::other("its path is outside the volumes"))?, parts.as_path()))
    }

    fn parent<'p>(&self, path: &'p Raw) -> io::Result<(File, &'p OsStr)> {
        let (root, below) = self.split(path)?;
        disk::parent(root, below)
    }
}

/// Whether this is how a change fails the second time.
fn was_applied(change: &Change, error: &io::Error) -> bool {
    let expected = match change {
        Change::Create { .. } | Change::Link { .. } => Errno::EXIST,
        Change::Remove { .. } | Change::Rename { exchanges: false, .. } => Errno::NOENT,
        Change::Edit { edit: Edit::RemoveAttribute(_), .. } => Errno::NODATA,
        _ => return false,
    };
    Errno::from_io_error(error) == Some(expected)
}

/// With the bytes of a write, and the length of both.
fn read_change(stream: &mut impl Read) -> io::Result<(Change, Vec<u8>, usize)> {
    let (change, length) = messages::read(stream)?;
    let written = if let Change::Edit { edit: Edit::Write { length, .. }, .. } = change { length } else { 0 };
    Ok((change, messages::read_bytes(stream, written)?, length + written as usize))
}
