//! Local copies of the files that an app is changing.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Instant;

use tempfile::TempDir;

use super::{Flushed, Stamp};
use crate::data::volumes::folder::Space;
use crate::data::volumes::tree::write_sparse;
use crate::data::volumes::walk::Item;

/// Small enough for the processor's cache.
const BLOCK: usize = 128 * 1024;

pub(super) struct Staging {
    folder: TempDir,
    space: Space,
    /// By device and inode: the number of the copy, and the stamp that it is exact for.
    copies: HashMap<(u64, u64), (u64, Option<Stamp>)>,
    blocks: [Vec<u8>; 2],
}

impl Staging {
    pub(super) fn new(scratch: &Path) -> io::Result<Self> {
        let (folder, blocks) = (tempfile::tempdir_in(scratch)?, [Vec::with_capacity(BLOCK), vec![0; BLOCK]]);
        Ok(Self { folder, space: Space::of(scratch), copies: HashMap::new(), blocks })
    }

    pub(super) fn path(&self, copy: u64) -> PathBuf {
        self.folder.path().join(copy.to_string())
    }

    /// Makes the copy of a file, or brings it up to date. Returns its number.
    pub(super) fn copy(
        &mut self,
        item: &Item<'_>,
        flushed: Flushed,
        deadline: Option<Instant>,
    ) -> io::Result<Option<u64>> {
        if !item.metadata.is_file() {
            return Ok(None);
        }
        let (key, stamp) = ((item.metadata.dev(), item.metadata.ino()), flushed.stamp(&item.metadata));
        let (number, known) = self.copies.get(&key).copied().unwrap_or((self.copies.len() as u64, None));
        if stamp.is_none() || stamp != known {
            let Some(file) = item.open()? else { return Ok(None) };
            let copy = File::options().read(true).write(true).create(true).truncate(false).open(self.path(number))?;
            // XFS and Btrfs share the blocks instead.
            if rustix::fs::ioctl_ficlone(&copy, &file).is_err() {
                self.patch(file.take(item.metadata.len()), &copy, deadline)?;
            }
            copy.set_len(item.metadata.len())?;
            self.copies.insert(key, (number, stamp));
        }
        Ok(Some(number))
    }

    /// Writes only what differs, since reading is much faster.
    fn patch(&mut self, mut file: impl Read, copy: &File, deadline: Option<Instant>) -> io::Result<()> {
        let ([new, old], before) = (&mut self.blocks, copy.metadata()?.len());
        for offset in (0..).step_by(BLOCK) {
            check(deadline)?;
            new.clear();
            if (&mut file).take(BLOCK as u64).read_to_end(new)? == 0 {
                break;
            }
            if offset >= before {
                self.space.take(new.len())?;
                write_sparse(copy, offset, new)?;
            } else if copy.read_exact_at(&mut old[..new.len()], offset).is_err() || old[..new.len()] != new[..] {
                copy.write_all_at(new, offset)?;
            }
        }
        Ok(())
    }
}

pub(super) fn check(deadline: Option<Instant>) -> io::Result<()> {
    match deadline.is_some_and(|deadline| Instant::now() >= deadline) {
        true => Err(io::Error::other(
            "so much changed that the app would be paused for too long; try again when it writes less",
        )),
        false => Ok(()),
    }
}
