//! Takes the bundle and its layers out of a build's container.

use std::collections::HashMap;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bollard::query_parameters::DownloadFromContainerOptionsBuilder;
use futures_util::{StreamExt, TryStreamExt};
use pontoon_model::BlobRef;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::build::{failed, log, with_causes};
use super::{DockerRuntime, caches, describe};
use crate::bundles::archive::ArchiveError;
use crate::bundles::layers::{self, Split};
use crate::runtime::{BuildJob, RuntimeError};

/// Of [`CachedLayers`]. Forgetting one only costs packing it again.
const REMEMBERED: usize = 1_000;

/// The layers that were made of folders in build caches, by volume and path.
#[derive(Default)]
pub(super) struct CachedLayers(Mutex<HashMap<(String, String), BlobRef>>);

impl CachedLayers {
    fn lock(&self) -> MutexGuard<'_, HashMap<(String, String), BlobRef>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DockerRuntime {
    pub(super) async fn take_bundle(&self, container: &str, job: &BuildJob) -> Result<(), RuntimeError> {
        log(&job.output, "-----> Packing the app").await;
        let folders = if job.spec.layered { layers::folders(&job.spec.runtime()) } else { &[] };
        let mut split = self.split(container, job, "/app", "", folders).await?;
        // Without the folder that has hard links to the outside. Those in the cache have none, and come first.
        for fewer in (0..folders.len()).rev() {
            if split.is_none() {
                split = self.split(container, job, "/app", "", &folders[..fewer]).await?;
            }
        }
        let mut split = split.ok_or_else(|| cannot_pack("its hard links cannot be stored"))?;
        for (at, (folder, path)) in std::mem::take(&mut split.cached).into_iter().enumerate() {
            split.layers.insert(at, self.cached_layer(container, job, folder, path).await?);
        }
        let bundle = job.bundle.clone();
        pontoon_kit::spawn_blocking(move || split.write_bundle(&bundle))
            .await
            .map_err(cannot_pack)?
            .map_err(cannot_pack)
    }

    async fn cached_layer(
        &self,
        container: &str,
        job: &BuildJob,
        folder: &'static str,
        path: String,
    ) -> Result<BlobRef, RuntimeError> {
        let key = (caches::name_of(&self.settings, &job.spec), path);
        let known = self.cached_layers.lock().get(&key).copied();
        if let Some(layer) = known
            && tokio::fs::hard_link(job.blobs.path(layer.digest), job.parts.join(layer.digest.to_string()))
                .await
                .is_ok()
        {
            return Ok(layer);
        }
        log(&job.output, &format!("-----> Packing {folder}")).await;
        let split = self.split(container, job, &key.1, folder, &[folder]).await?;
        let layer = split.and_then(|split| split.layers.first().copied());
        let layer = layer.ok_or_else(|| cannot_pack(format!("{folder} is a link to something that is no folder")))?;
        let mut all = self.cached_layers.lock();
        if all.len() >= REMEMBERED {
            all.clear();
        }
        all.insert(key, layer);
        Ok(layer)
    }

    async fn split(
        &self,
        container: &str,
        job: &BuildJob,
        path: &str,
        within: &'static str,
        folders: &[&'static str],
    ) -> Result<Option<Split>, RuntimeError> {
        let options = DownloadFromContainerOptionsBuilder::default().path(path).build();
        let stream = self.engine.download_from_container(container, Some(options));
        let reader =
            SyncIoBridge::new(StreamReader::new(stream.map_err(|error| io::Error::other(describe(&error))).boxed()));
        let (top, folders, to) =
            (path.rsplit('/').next().unwrap_or_default().to_owned(), folders.to_vec(), job.parts.clone());
        let splitting = pontoon_kit::spawn_blocking(move || layers::split(reader, &top, within, &folders, &to));
        splitting.await.map_err(cannot_pack)?.map_err(|error| match error {
            ArchiveError::TooLarge(_) => failed(format!("the built app is too large: {error}")),
            other => cannot_pack(with_causes(&other)),
        })
    }
}

fn cannot_pack(why: impl std::fmt::Display) -> RuntimeError {
    failed(format!("cannot pack the built app: {why}"))
}
