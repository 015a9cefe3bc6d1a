//! Random operations on files, each of which is one change.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use rand::RngExt;
use rand::rngs::StdRng;
use rustix::fs::{CWD, FallocateFlags, FileType, Mode, OFlags, RenameFlags, XattrFlags};

/// An app with its volumes in `parent`. Two with equal dice do the same.
pub struct App {
    pub parent: PathBuf,
    pub dice: StdRng,
    /// They stay open while they are renamed and removed.
    pub open: Vec<File>,
}

impl App {
    /// There are few names, so that operations meet.
    fn path(&mut self, volume: &str) -> PathBuf {
        let names: [&[u8]; 3] = [b"x", b"y", b"caf\xe9 \n"];
        let depth = [1, 1, 1, 2, 2, 3][self.dice.random_range(0..6)];
        let below = (0..depth).map(|_| OsStr::from_bytes(names[self.dice.random_range(0..3)]));
        self.parent.join(volume).join(PathBuf::from_iter(below))
    }

    /// Returns what it has tried, and the error number if that has failed.
    pub fn step(&mut self) -> (u32, Option<i32>) {
        let volume = if self.dice.random_ratio(1, 4) { "b" } else { "a" };
        let (kind, path, other) = (self.dice.random_range(0..22), self.path(volume), self.path(volume));
        let number = self.dice.random_range(0..100_000);
        let done = if kind < 14 { self.by_name(kind, &path, &other, number) } else { self.by_handle(kind, number) };
        (kind, done.err().map(|error| error.raw_os_error().unwrap()))
    }

    fn by_name(&mut self, kind: u32, path: &Path, other: &Path, number: u32) -> io::Result<()> {
        let mode = Mode::from_raw_mode(number & 0o7777);
        match kind {
            0..=2 => {
                // A pipe must not be written to, and opens without waiting like this.
                let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW;
                let file = File::from(rustix::fs::open(path, flags, mode)?);
                self.open.extend(file.metadata()?.is_file().then_some(file));
                self.open.drain(..self.open.len().saturating_sub(4));
                Ok(())
            }
            3 | 4 => Ok(rustix::fs::mkdir(path, mode)?),
            5 => symlink("nowhere", path),
            6 => fs::hard_link(other, path),
            7 => fs::remove_file(path).or_else(|_| fs::remove_dir(path)),
            8 => fs::rename(path, other),
            9 => Ok(rustix::fs::renameat_with(CWD, path, CWD, other, RenameFlags::EXCHANGE)?),
            10 => fs::set_permissions(path, Permissions::from_mode(mode.as_raw_mode())),
            // With setuid or setgid, a new owner is two changes.
            11 if fs::symlink_metadata(path)?.permissions().mode() & 0o6000 != 0 => Ok(()),
            11 => lchown(path, Some(number % 3), Some(number % 5)),
            12 if number.is_multiple_of(3) => Ok(rustix::fs::lremovexattr(path, "user.note")?),
            12 => Ok(rustix::fs::lsetxattr(path, "user.note", &number.to_be_bytes(), XattrFlags::empty())?),
            _ => Ok(rustix::fs::mknodat(CWD, path, FileType::Fifo, mode, 0)?),
        }
    }

    fn by_handle(&self, kind: u32, number: u32) -> io::Result<()> {
        let Some(file) = self.open.get(number as usize % 4) else { return Ok(()) };
        let (offset, length) = (u64::from(number), u64::from(number % 9_000 + 1));
        match kind {
            // Within a page, since the kernel may split a longer one.
            14..=17 => file.write_all_at(&number.to_be_bytes().repeat(300), offset / 4096 * 4096 + offset % 2000),
            18 => file.set_len(offset),
            19 => Ok(rustix::fs::fallocate(file, FallocateFlags::empty(), offset, length)?),
            20 => {
                Ok(rustix::fs::fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, length)?)
            }
            _ => file.sync_data(),
        }
    }
}
