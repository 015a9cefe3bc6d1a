//! Measures the disk space of volumes.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use pontoon_model::{CollectMap, Location, MemoryBytes};
use pontoon_proto::USAGE_EVERY;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::folder::STATE;
use super::walk::walk;

/// Measuring takes at most a hundredth of the time, however many files there are.
const IDLE_FACTOR: u32 = 100;

/// By folder.
pub(crate) type Sizes = BTreeMap<String, MemoryBytes>;

pub(crate) async fn measure(root: PathBuf, sizes: watch::Sender<Sizes>, shutdown: CancellationToken) {
    let measuring = async {
        loop {
            let (root, started) = (root.clone(), Instant::now());
            sizes.send_replace(pontoon_kit::spawn_blocking(move || of_all(&root)).await.unwrap_or_default());
            tokio::time::sleep(USAGE_EVERY.max(started.elapsed() * IDLE_FACTOR)).await;
        }
    };
    shutdown.run_until_cancelled(measuring).await;
}

/// Leaves out folders that cannot be read.
fn of_all(root: &Path) -> Sizes {
    let children = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let size = |folder: PathBuf| {
        let mut bytes = 0;
        let walked = walk(&folder, "", &mut |item| {
            let names = if item.metadata.is_file() { item.metadata.nlink().max(1) } else { 1 };
            bytes += item.metadata.blocks() * 512 / names;
            Ok(())
        });
        walked.ok()?;
        Some((folder.strip_prefix(root).ok()?.to_str()?.to_owned(), MemoryBytes(bytes)))
    };
    // There are thousands of these, and the sizes are reported.
    let is_chunk = |folder: &PathBuf| folder.file_prefix().is_some_and(|prefix| prefix == Location::WAL);
    let is_wanted = |folder: &PathBuf| !is_chunk(folder) && folder.extension().is_none_or(|ending| ending != STATE);
    let of_apps = children(root.to_owned()).filter(|folder| !folder.ends_with(pontoon_model::SetAside::PARENT));
    of_apps.flat_map(children).filter(is_wanted).filter_map(size).collect_map()
}
