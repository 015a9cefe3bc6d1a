//! Watches the free disk space. A host with a nearly full disk takes no new servos and builds, before those that run
//! there fail.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::statvfs::statvfs;
use pontoon_kit::next_tick;
use pontoon_model::{Host, MemoryBytes};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// With less free space, a build could fill the disk: the first one of a language takes up to 2 GB …
const FREE_FOR_BUILD: u64 = 4 << 30;
/// … or with less than this fraction (1/4) of a small disk.
const FREE_FOR_BUILD_PART: u64 = 4;
/// Interval of the checks.
const POLL: Duration = Duration::from_secs(1);
/// While space is scarce: a fast disk writes more in a second than the minimum of a small one.
const POLL_WHILE_SCARCE: Duration = Duration::from_millis(100);

/// How urgently unused files must go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskSpace {
    Ample,
    /// A build is about to begin, and could fill the disk.
    Scarce,
    /// The disk is nearly full.
    Low,
}

/// The disks that servos and builds write to, given by a folder on each.
#[derive(Debug, Clone)]
pub(crate) struct Disks(pub(crate) Vec<PathBuf>);

/// What is true of any of the disks.
struct Fullness {
    is_scarce: bool,
    is_low: bool,
}

impl Disks {
    /// Whether any disk is nearly full. `was` is the previous answer.
    pub(crate) async fn are_low(&self, was: bool) -> bool {
        self.check(was).await.is_low
    }

    pub(crate) async fn are_scarce(&self) -> bool {
        self.check(false).await.is_scarce
    }

    /// Reads each disk once. One that cannot be read counts as not full.
    async fn check(&self, was_low: bool) -> Fullness {
        let folders = self.0.clone();
        let checking = pontoon_kit::spawn_blocking(move || {
            let mut found = Fullness { is_scarce: false, is_low: false };
            for disk in folders.iter().filter_map(|folder| statvfs(folder).ok()) {
                let (free, all, block_bytes) = (disk.blocks_available(), disk.blocks(), disk.fragment_size());
                found.is_scarce |= is_scarce(free, all, block_bytes);
                found.is_low |= is_low(free, all, block_bytes, was_low);
            }
            found
        });
        checking.await.unwrap_or(Fullness { is_scarce: false, is_low: was_low })
    }

    /// Sends each change to `low`, until `shutdown`.
    pub(crate) async fn watch(self, low: watch::Sender<bool>, shutdown: CancellationToken) {
        let mut poll = POLL;
        while shutdown.run_until_cancelled(next_tick(poll)).await.is_some() {
            let was = *low.borrow();
            let Fullness { is_scarce, is_low: now } = self.check(was).await;
            poll = if is_scarce { POLL_WHILE_SCARCE } else { POLL };
            match (was, now) {
                (false, true) => {
                    tracing::warn!(folders = ?self.0, "a disk is nearly full: this host takes no new servos and builds until there is free space")
                }
                (true, false) => {
                    tracing::info!("there is enough free disk space again: this host takes new servos and builds")
                }
                _ => continue,
            }
            low.send_replace(now);
        }
    }
}

/// Fails if `bytes` more in `folder` would leave its disk nearly full: a copy must not take the space of running apps.
pub(crate) fn check_room(folder: &Path, bytes: u64) -> io::Result<()> {
    let disk = statvfs(folder)?;
    let left = disk.blocks_available().saturating_sub(bytes / disk.fragment_size());
    match is_low(left, disk.blocks(), disk.fragment_size(), true) {
        true => Err(io::Error::new(
            io::ErrorKind::StorageFull,
            "its disk has too little free space for the copy; free some space there",
        )),
        false => Ok(()),
    }
}

/// Once low, a disk must have twice the minimum free, so that a host near the limit does not change its state all the
/// time.
fn is_low(free_blocks: u64, all_blocks: u64, block_bytes: u64, was: bool) -> bool {
    let min_free = Host::min_free_disk(MemoryBytes(all_blocks.saturating_mul(block_bytes))).0;
    free_blocks.saturating_mul(block_bytes) < if was { 2 * min_free } else { min_free }
}

fn is_scarce(free_blocks: u64, all_blocks: u64, block_bytes: u64) -> bool {
    free_blocks < all_blocks / FREE_FOR_BUILD_PART && free_blocks.saturating_mul(block_bytes) < FREE_FOR_BUILD
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_depends_on_the_size_of_the_disk_and_the_previous_state() {
        const MIB: u64 = 1024 * 1024;
        for (free, all, was, low) in [
            (1_023, 100_000, false, true),
            (1_024, 100_000, false, false),
            (2_047, 100_000, true, true),
            (2_048, 100_000, true, false),
            (49, 1_000, false, true),
            (50, 1_000, false, false),
            (99, 1_000, true, true),
            (100, 1_000, true, false),
        ] {
            assert_eq!(is_low(free, all, MIB, was), low, "{free} of {all} MiB, {was}");
        }
    }
}
