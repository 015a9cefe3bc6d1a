//! Brings changed files to the disk, on either side. Requests that come during a sync share the next one.

use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::thread;

use parking_lot::{Condvar, Mutex};
use pontoon_proto::mirror::Edit;

/// With more changed files, one sync of their whole file system is quicker.
const MOST_FILES: usize = 32;
const THREADS: usize = 4;

#[derive(Default)]
pub struct Syncer {
    work: Mutex<Work>,
    wake: Condvar,
}

#[derive(Default)]
struct Work {
    /// By device and inode.
    files: HashMap<(u64, u64), Changed>,
    /// A file on each file system that is to be synced as a whole, by device.
    disks: HashMap<u64, Arc<File>>,
    requested: Option<u64>,
    is_stopped: bool,
}

struct Changed {
    file: Arc<File>,
    only_data: bool,
}

impl Changed {
    fn sync(&self) -> io::Result<()> {
        if self.file.metadata()?.nlink() == 0 {
            return Ok(());
        }
        crate::disk::edit(&self.file, &Edit::Sync { only_data: self.only_data }, &[])
    }
}

impl Syncer {
    /// Notes that a file has changed. `root` is that of its volume.
    pub fn note(&self, root: &Arc<File>, file: &Arc<File>, found: &Metadata, edit: &Edit) {
        let mut work = self.work.lock();
        let only_data = matches!(edit, Edit::Write { .. });
        if matches!(edit, Edit::Sync { .. }) || work.disks.contains_key(&found.dev()) {
            return;
        }
        if found.is_symlink() || work.files.len() >= MOST_FILES {
            work.disks.insert(found.dev(), Arc::clone(root));
            work.files.retain(|(device, _), _| *device != found.dev());
            return;
        }
        let changed = work.files.entry((found.dev(), found.ino()));
        changed.or_insert_with(|| Changed { file: Arc::clone(file), only_data }).only_data &= only_data;
    }

    /// Notes that anything below `root` may have changed.
    pub fn note_all(&self, root: &Arc<File>) -> io::Result<()> {
        self.work.lock().disks.insert(root.metadata()?.dev(), Arc::clone(root));
        Ok(())
    }

    /// Asks for a sync of all that was noted so far.
    pub fn request(&self, position: u64) {
        self.work.lock().requested = Some(position);
        self.wake.notify_one();
    }

    pub fn stop(&self) {
        self.work.lock().is_stopped = true;
        self.wake.notify_one();
    }

    /// Calls `synced` with the position of the last request that is done, until it is stopped or something fails.
    pub fn run(&self, mut synced: impl FnMut(u64)) -> io::Result<()> {
        while let Some((position, Work { files, disks, .. })) = self.next() {
            disks.values().try_for_each(rustix::fs::syncfs)?;
            sync_together(&Vec::from_iter(files.into_values()))?;
            synced(position);
        }
        Ok(())
    }

    fn next(&self) -> Option<(u64, Work)> {
        let mut work = self.work.lock();
        self.wake.wait_while(&mut work, |work| work.requested.is_none() && !work.is_stopped);
        let position = work.requested.filter(|_| !work.is_stopped)?;
        Some((position, std::mem::take(&mut *work)))
    }
}

/// Syncs that run side by side share a commit of the disk's journal, and a flush of its cache.
fn sync_together(files: &[Changed]) -> io::Result<()> {
    let mut shares = files.chunks(files.len().div_ceil(THREADS).max(1));
    let sync = |share: &[Changed]| share.iter().try_for_each(Changed::sync);
    let own = shares.next().unwrap_or_default();
    thread::scope(|scope| {
        let others = shares.map(|share| thread::Builder::new().spawn_scoped(scope, move || sync(share)));
        let others = others.collect::<io::Result<Vec<_>>>()?;
        sync(own)?;
        others.into_iter().try_for_each(|other| other.join().map_err(|_| io::Error::other("a sync has panicked"))?)
    })
}
