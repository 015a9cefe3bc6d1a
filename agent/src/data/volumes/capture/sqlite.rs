//! Keeps large SQLite databases from changing while their app goes on writing to their WAL.
//!
//! The agent takes the two locks of a reader that ignores the WAL (<https://sqlite.org/walformat.html>). Checkpoints wait for such a reader,
//! and nothing else writes to the database's file. It never opens a database with SQLite, since it is root and the file is the app's.

use std::collections::HashMap;
use std::fs::{File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, fchown};
use std::time::{Duration, Instant};

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, openat};

use super::Stamp;
use crate::data::volumes::walk::{Item, handle, path_of};

/// Smaller files are compared during the pause within milliseconds.
const LARGE: u64 = 8 << 20;
/// Each takes two file descriptors.
const MOST: usize = 100;
/// For a checkpoint that is under way.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3);
const LOCK_RETRY: Duration = Duration::from_millis(2);

const MAGIC: &[u8] = b"SQLite format 3\0";
/// Bytes 18 and 19 of a database in WAL mode.
const WAL_VERSIONS: [u8; 2] = [2, 2];
/// Offset and length of SQLITE_LOCK_SHARED in the database. It keeps the last connection from making a checkpoint as it closes.
const SHARED: (i64, i64) = (0x4000_0002, 510);
/// The same of WAL_READ_LOCK(0) in the `-shm` file.
const FIRST_READER: (i64, i64) = (123, 1);

/// By device and inode. The locks end with the files.
#[derive(Default)]
pub(super) struct Holds(HashMap<(u64, u64), (Stamp, [File; 2])>);

impl Holds {
    /// Returns the stamp of a database that is held from now on, and renews the item's metadata.
    pub(super) fn hold(&mut self, item: &mut Item<'_>) -> io::Result<Option<Stamp>> {
        let found = &item.metadata;
        if !found.is_file() || found.len() < LARGE || found.nlink() > 1 || self.0.len() >= MOST {
            return Ok(None);
        }
        let Some(database) = item.open()?.filter(|file| is_in_wal_mode(file) && lock(file, SHARED)) else {
            return Ok(None);
        };
        let index = open_index(item).ok().flatten();
        let Some(index) = index.filter(|index| lock(index, FIRST_READER) && is_in_wal_mode(&database)) else {
            return Ok(None);
        };
        item.metadata = database.metadata()?;
        let stamp = Stamp::of(&item.metadata);
        self.0.insert((item.metadata.dev(), item.metadata.ino()), (stamp, [database, index]));
        Ok(Some(stamp))
    }

    /// `None` unless this is a held database that has not changed. Other programs than SQLite ignore the locks.
    pub(super) fn stamp(&self, metadata: &Metadata) -> Option<Stamp> {
        Some(self.0.get(&(metadata.dev(), metadata.ino()))?.0).filter(|stamp| *stamp == Stamp::of(metadata))
    }
}

fn is_in_wal_mode(file: &File) -> bool {
    let mut header = [0; 20];
    file.read_exact_at(&mut header, 0).is_ok() && header.starts_with(MAGIC) && header.ends_with(&WAL_VERSIONS)
}

/// The `-shm` file. An app that connects for each request has none in between, and accepts an empty one.
fn open_index(database: &Item<'_>) -> io::Result<Option<File>> {
    let mut name = database.name.to_owned();
    name.push("-shm");
    if handle(database.parent, &name)?.is_none() {
        // It gets its name last, so that the app never finds one that it may not open.
        let new =
            File::from(openat(database.parent, ".", OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC, Mode::empty())?);
        fchown(&new, Some(database.metadata.uid()), Some(database.metadata.gid()))?;
        new.set_permissions(Permissions::from_mode(database.metadata.mode() & 0o777))?;
        // Fails if the app was faster.
        let _ = linkat(CWD, path_of(&new), database.parent, &name, AtFlags::SYMLINK_FOLLOW);
    }
    let index = handle(database.parent, &name)?.filter(|index| index.metadata().is_ok_and(|found| found.is_file()));
    index.map(|index| File::open(path_of(&index))).transpose()
}

/// A lock of the open file, unlike SQLite's own: those would end whenever the agent closes the file anywhere.
fn lock(file: &File, (l_start, l_len): (i64, i64)) -> bool {
    let wanted = libc::flock { l_type: libc::F_RDLCK as _, l_whence: libc::SEEK_SET as _, l_start, l_len, l_pid: 0 };
    let began = Instant::now();
    while fcntl(file, FcntlArg::F_OFD_SETLK(&wanted)).is_err() {
        if began.elapsed() > LOCK_TIMEOUT {
            return false;
        }
        std::thread::sleep(LOCK_RETRY);
    }
    true
}
