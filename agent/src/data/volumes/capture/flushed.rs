//! Tells by its time whether a file has changed since a capture began.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant, SystemTime};

use super::{Capture, Stamp};

/// The time at which all files were flushed. Each later write gives its file a later time, also one through mmap, which does so only if its
/// page is clean.
#[derive(Clone, Copy)]
pub(super) struct Flushed {
    /// By the file system's clock. If ours were ahead of it, as it can be with NFS, new writes would pass for old ones.
    files: Duration,
    wall: SystemTime,
    monotonic: Instant,
}

impl Flushed {
    pub(super) fn now(Capture { roots, scratch }: &Capture<'_>) -> io::Result<Self> {
        let (wall, monotonic) = (SystemTime::now(), Instant::now());
        let files = changed_at(&tempfile::tempfile_in(scratch)?.metadata()?);
        // `walk` reports a missing folder.
        roots.values().filter(|root| root.is_dir()).try_for_each(|root| crate::data::volumes::folder::sync(root))?;
        Ok(Self { files, wall, monotonic })
    }

    /// `None` if the file may change without getting another stamp.
    pub(super) fn stamp(self, metadata: &Metadata) -> Option<Stamp> {
        // Some file systems have only seconds.
        let latest = changed_at(metadata) + Duration::from_secs(u64::from(metadata.ctime_nsec() == 0));
        (latest + self.set_back() < self.files).then(|| Stamp::of(metadata))
    }

    /// How far the clock has been set back since: a later write may look that much older.
    fn set_back(self) -> Duration {
        // The clocks are read in the opposite order to `now`, so that a delay between two readings is not taken for a step.
        let expected = self.wall + self.monotonic.elapsed();
        expected.duration_since(SystemTime::now()).unwrap_or_default()
    }
}

/// Since 1970.
fn changed_at(metadata: &Metadata) -> Duration {
    Duration::new(metadata.ctime().try_into().unwrap_or(0), metadata.ctime_nsec().try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::super::TICK;
    use super::*;

    #[test]
    fn a_write_after_the_clock_was_set_back_is_noticed() {
        let folder = tempfile::tempdir().unwrap();
        let write = || tempfile::tempfile_in(folder.path()).unwrap().metadata().unwrap();
        let earlier = write();
        std::thread::sleep(TICK);
        let now = Flushed::now(&Capture { roots: &[].into(), scratch: folder.path() }).unwrap();
        // As if the clock had been this far ahead then.
        let step = Duration::from_secs(40);
        let flushed = Flushed { files: now.files + step, wall: now.wall + step, ..now };
        std::thread::sleep(TICK);
        assert!(flushed.stamp(&write()).is_none());
        assert!(flushed.stamp(&earlier).is_some());
    }
}
