//! Removes images, blobs, logs and build caches that this host does not need any more.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pontoon_model::{Digest, RuntimeKind};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::bundles::blobs::Blobs;
use crate::controllers::Controllers;
use crate::observability::kept_logs::KeptLogs;
use crate::observability::logs;
use crate::runtime::Runtime;
use crate::runtime::docker::caches;

/// Often enough, as garbage grows by a few bundles a day.
const INTERVAL: Duration = Duration::from_secs(600);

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
}

impl Garbage {
    /// Removes what is not `needed` at regular intervals, and when a disk becomes nearly full.
    pub(crate) async fn collect(
        self,
        needed: watch::Receiver<Arc<BTreeSet<Digest>>>,
        mut low_disk: watch::Receiver<bool>,
        end: CancellationToken,
    ) {
        loop {
            let (needed, is_low) = (needed.borrow().clone(), *low_disk.borrow_and_update());
            self.expire_caches().await;
            let with_layers =
                needed.iter().flat_map(|bundle| self.blobs.parts_of(*bundle)).chain(needed.iter().copied()).collect();
            if self.runtime.kind() != RuntimeKind::Process
                && let Err(error) = self.runtime.collect_garbage(with_layers, is_low).await
            {
                tracing::warn!(%error, "cannot remove unused bundles");
            }
            let collected = self
                .blobs
                .collect_garbage(&needed, is_low)
                .and_then(|()| logs::collect_garbage(&self.build_logs))
                .and_then(|()| self.kept_logs.collect_garbage());
            if let Err(error) = collected {
                tracing::warn!(%error, "cannot remove unused files");
            }
            let (shelf, now) = (Arc::clone(&self.shelf), pontoon_model::Timestamp(pontoon_kit::clock::unix_millis()));
            if let Ok(Err(error)) = pontoon_kit::spawn_blocking(move || shelf.remove_expired(now)).await {
                tracing::warn!(%error, "cannot remove the files that were set aside");
            }
            tokio::select! {
                () = tokio::time::sleep(INTERVAL) => {}
                Ok(()) = low_disk.changed() => {}
                () = end.cancelled() => return,
            }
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
