//! Writes archives of volumes. The first pass runs while the app works. The second one needs the app paused, and takes only as long as
//! it takes to list the files and read those that have changed.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Instant;

use pontoon_kit::clock;
use tar::{Builder, EntryType, Header};

use super::REMOVED;
use super::walk::{Item, walk};

/// Compresses fast, and with a checksum that the reader verifies.
pub(super) fn compressor<W: Write>(to: W) -> io::Result<zstd::Encoder<'static, W>> {
    let mut encoder = zstd::Encoder::new(to, 1)?;
    encoder.include_checksum(true)?;
    Ok(encoder)
}

/// What the first pass has written.
pub(super) struct FirstPass {
    folders: BTreeMap<String, PathBuf>,
    /// In Unix seconds, a little before it began: file times are coarse.
    pub(super) began: i64,
    inodes: HashMap<PathBuf, u64>,
}

impl FirstPass {
    /// `folders` has the folder of each volume.
    pub(super) fn write(folders: BTreeMap<String, PathBuf>, to: impl Write) -> io::Result<Self> {
        let began = (clock::unix_millis() / 1000).cast_signed() - 1;
        let (mut archive, mut inodes) = (Archive::new(to, None)?, HashMap::new());
        for (name, folder) in &folders {
            // A write through mmap changes the time of a file only if its page was clean. `walk` reports a missing folder.
            if let Ok(folder) = File::open(folder) {
                rustix::fs::syncfs(folder)?;
            }
            walk(folder, name, &mut |item| {
                inodes.insert(item.path.clone(), item.metadata.ino());
                archive.add(item)
            })?;
        }
        archive.finish()?;
        Ok(Self { folders, began, inodes })
    }

    /// Writes what has changed since the first pass began. Fails at `deadline`.
    pub(super) fn write_changes(mut self, to: impl Write, deadline: Instant) -> io::Result<()> {
        let mut archive = Archive::new(to, Some(deadline))?;
        for (name, folder) in &self.folders {
            walk(folder, name, &mut |item| {
                // The files of a renamed folder keep their times.
                let is_same = self.inodes.remove(&item.path) == Some(item.metadata.ino());
                if is_same && item.metadata.ctime() < self.began { check(Some(deadline)) } else { archive.add(item) }
            })?;
        }
        let removed = self.inodes.keys().map(|path| path.as_os_str().as_bytes()).collect::<Vec<_>>().join(&0);
        let mut header = Header::new_gnu();
        header.set_size(removed.len() as u64);
        header.set_mode(0o600);
        archive.builder.append_data(&mut header, REMOVED, &removed[..])?;
        archive.finish()
    }
}

struct Archive<W: Write> {
    builder: Builder<zstd::Encoder<'static, W>>,
    /// The first path of each file with hard links, by device and inode.
    linked: HashMap<(u64, u64), PathBuf>,
    deadline: Option<Instant>,
}

impl<W: Write> Archive<W> {
    fn new(to: W, deadline: Option<Instant>) -> io::Result<Self> {
        Ok(Self { builder: Builder::new(compressor(to)?), linked: HashMap::new(), deadline })
    }

    fn add(&mut self, item: &Item) -> io::Result<()> {
        let (Item { path, metadata, .. }, mut header) = (item, Header::new_gnu());
        header.set_metadata(metadata);
        if metadata.is_dir() {
            return self.builder.append_data(&mut header, path, io::empty());
        }
        if metadata.is_symlink() {
            return self.builder.append_link(&mut header, path, item.link_target()?);
        }
        if metadata.nlink() > 1 {
            let first = self.linked.entry((metadata.dev(), metadata.ino())).or_insert_with(|| path.clone());
            if first != path {
                header.set_entry_type(EntryType::Link);
                header.set_size(0);
                return self.builder.append_link(&mut header, path, first);
            }
        }
        // A file that shrinks meanwhile is padded to the size in its header. The second pass has it again.
        let content = Timed(item.open()?, self.deadline).chain(io::repeat(0)).take(metadata.len());
        self.builder.append_data(&mut header, path, content)
    }

    fn finish(self) -> io::Result<()> {
        self.builder.into_inner()?.finish()?.flush()
    }
}

struct Timed(File, Option<Instant>);

impl Read for Timed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        check(self.1)?;
        self.0.read(buffer)
    }
}

fn check(deadline: Option<Instant>) -> io::Result<()> {
    match deadline.is_some_and(|deadline| Instant::now() >= deadline) {
        true => Err(io::Error::other(
            "so much changed that the app would be paused for too long; try again when it writes less",
        )),
        false => Ok(()),
    }
}
