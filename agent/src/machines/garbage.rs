//! Removes images, blobs, logs and build caches that this host does not need any more.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::Digest;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::bundles::blobs::Blobs;
use crate::controllers::Controllers;
use crate::host::disk::{DiskSpace, Disks};
use crate::observability::kept_logs::KeptLogs;
use crate::observability::logs;
use crate::runtime::Runtime;
use crate::runtime::docker::caches;

/// Often enough, as garbage grows by a few bundles a day.
const INTERVAL: Duration = Duration::from_secs(600);
/// While a disk is nearly full. A build that is stopped for that frees its cache a moment later.
const INTERVAL_WHEN_LOW: Duration = Duration::from_secs(20);

pub(crate) struct Garbage {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) blobs: Arc<Blobs>,
    pub(crate) controllers: Arc<Controllers>,
    pub(crate) build_logs: PathBuf,
    pub(crate) kept_logs: KeptLogs,
    pub(crate) shelf: Arc<crate::runtime::set_aside::Shelf>,
    /// The folder with the uses of build caches.
    pub(crate) caches: PathBuf,
    pub(crate) cluster: String,
    pub(crate) needed: watch::Receiver<Arc<BTreeSet<Digest>>>,
    pub(crate) disks: Disks,
}

impl Garbage {
    /// Removes what is not needed at regular intervals, when a disk becomes nearly full, and before a build that could
    /// fill one. That build waits, since the images and files of a running one look unused.
    pub(crate) async fn collect(
        self,
        mut low_disk: watch::Receiver<bool>,
        mut next_builds: mpsc::Receiver<oneshot::Sender<()>>,
        end: CancellationToken,
    ) {
        let mut due = tokio::time::Instant::now();
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(due) => {}
                Ok(()) = low_disk.changed() => {}
                Some(_waiting) = next_builds.recv() => {
                    if self.disks.are_scarce().await {
                        self.collect_once(DiskSpace::Scarce).await;
                    }
                    continue;
                }
                () = end.cancelled() => return,
            }
            let is_low = *low_disk.borrow_and_update();
            self.collect_once(if is_low { DiskSpace::Low } else { DiskSpace::Ample }).await;
            due = tokio::time::Instant::now() + if is_low { INTERVAL_WHEN_LOW } else { INTERVAL };
        }
    }

    async fn collect_once(&self, space: DiskSpace) {
        let needed = self.needed.borrow().clone();
        self.expire_caches().await;
        let with_layers =
            needed.iter().flat_map(|bundle| self.blobs.parts_of(*bundle)).chain(needed.iter().copied()).collect();
        if let Err(error) = self.runtime.collect_garbage(with_layers, space).await {
            tracing::warn!(%error, "cannot remove unused bundles");
        }
        let collected = self
            .blobs
            .collect_garbage(&needed, space != DiskSpace::Ample)
            .and_then(|()| logs::collect_garbage(&self.build_logs))
            .and_then(|()| self.kept_logs.collect_garbage());
        if let Err(error) = collected {
            tracing::warn!(%error, "cannot remove unused files");
        }
        let shelf = Arc::clone(&self.shelf);
        if let Ok(Err(error)) = pontoon_kit::spawn_blocking(move || shelf.collect_garbage()).await {
            tracing::warn!(%error, "cannot remove unfinished copies of servos");
        }
    }

    /// Lets the runtime remove the caches of apps that have been deleted.
    async fn expire_caches(&self) {
        let apps = caches::apps(&self.caches, &self.cluster);
        if apps.is_empty() {
            return;
        }
        match self.controllers.deleted_apps(apps).await {
            Ok(deleted) => {
                for app in deleted {
                    if let Err(error) = caches::expire(&self.caches, &self.cluster, &app) {
                        tracing::warn!(%app, %error, "the build cache of a deleted app is kept until it expires");
                    }
                }
            }
            Err(why) => tracing::debug!(why, "the build caches of deleted apps are kept until they expire"),
        }
    }
}
