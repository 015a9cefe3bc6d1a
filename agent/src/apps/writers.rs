//! When a disk is nearly full, replaces the servo that has written the most into its container: its files go with the container, and
//! the other apps of the host go on. A servo whose data cannot be copied stays, as removing it would free nothing.

use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{MemoryBytes, ServoId};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::runtime::Runtime;

/// The removal of what nobody needs comes first, and may be enough.
const PATIENCE: Duration = Duration::from_secs(10);
/// A servo that has written less is not the cause.
const LEAST: MemoryBytes = MemoryBytes::mib(1024);

/// Sends such a servo, with what it has written, every few seconds while a disk is nearly full.
pub(crate) async fn watch(
    runtime: Arc<dyn Runtime>,
    mut low_disk: watch::Receiver<bool>,
    largest: mpsc::Sender<(ServoId, MemoryBytes)>,
    end: CancellationToken,
) {
    let watching = async {
        while low_disk.wait_for(|is_low| *is_low).await.is_ok() {
            tokio::time::sleep(PATIENCE).await;
            let is_low = *low_disk.borrow();
            let written = if is_low { runtime.written().await } else { Vec::new() };
            let most = written.into_iter().max_by_key(|(_, bytes)| *bytes).filter(|(_, bytes)| *bytes >= LEAST);
            if let Some(found) = most
                && runtime.copy_written(found.0).await.is_ok()
                && largest.send(found).await.is_err()
            {
                return;
            }
        }
    };
    end.run_until_cancelled(watching).await;
}
