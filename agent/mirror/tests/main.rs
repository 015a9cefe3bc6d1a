//! Real mounts and packet queues, which need root.

mod files;
mod gate;
mod hostile;
mod operations;
mod pair;
mod stream;

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

/// Folders that each have the empty volumes `a` and `b`.
struct Folders(TempDir);

impl Folders {
    /// `None` if the test is skipped.
    fn new() -> Option<Self> {
        if rustix::process::geteuid().is_root() && fs::exists("/dev/fuse").unwrap() {
            return Some(Self(tempfile::tempdir().unwrap()));
        }
        assert!(std::env::var_os("PONTOON_REQUIRE_DISKS").is_none(), "a mirror needs root and /dev/fuse");
        eprintln!("SKIPPED: a mirror needs root and /dev/fuse");
        None
    }

    fn get(&self, name: &str) -> PathBuf {
        let parent = self.0.path().join(name);
        ["a", "b"].into_iter().for_each(|volume| fs::create_dir_all(parent.join(volume)).unwrap());
        parent
    }
}
