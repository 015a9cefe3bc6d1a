//! Whether a controller's store accepts writes.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use pontoon_model::ControllerName;
use tokio::sync::watch;

use super::log_store::DiskHealth;
use super::runtime;

const MIB: u64 = 1024 * 1024;

/// Whether the disk is full. Clones share it; a check costs a few nanoseconds.
#[derive(Debug, Clone, Default)]
pub struct Health {
    full: Arc<ArcSwapOption<String>>,
}

impl Health {
    /// Follows the state of the disk of the controller called `name`, until the log is closed.
    pub(super) async fn follow(self, name: ControllerName, mut disk: watch::Receiver<DiskHealth>) {
        loop {
            let now = *disk.borrow_and_update();
            self.set_disk_full(match now {
                DiskHealth::Fine => None,
                DiskHealth::Full { free, needed } => Some(format!(
                    "the disk of controller {name} is full: {} MiB are free and {} MiB are needed; nothing is lost, \
                     and writes continue automatically when there is space",
                    free / MIB,
                    needed.div_ceil(MIB)
                )),
            });
            if runtime::changed(&mut disk).await.is_err() {
                return;
            }
        }
    }

    /// Marks the disk as full, with a sentence that tells people which disk and how much is missing, or as no longer
    /// full.
    pub fn set_disk_full(&self, sentence: Option<String>) {
        self.full.store(sentence.map(Arc::new));
    }

    /// The sentence, while the disk is full.
    pub fn disk_full(&self) -> Option<Arc<String>> {
        self.full.load_full()
    }
}
