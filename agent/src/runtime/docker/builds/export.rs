//! Turns a built image into a bundle: layer by layer where Docker's files can be read, and else through `docker save`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use bollard::query_parameters::ExportImageOptions;
use futures_util::{StreamExt, TryStreamExt};
use pontoon_model::Digest;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::layer_store::LayerStore;
use super::recipe::say;
use crate::bundles::saved_image::{self, Layered, Limits, SavedImage};
use crate::runtime::BuildJob;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::describe;
use crate::runtime::docker::storage::caches;

/// Of [`LastBundles`]. Forgetting one only costs packing its layers again.
const REMEMBERED: usize = 1_000;

/// The bundle that each app got last, by the name of its build cache and the size of its parts.
#[derive(Default)]
pub(in crate::runtime::docker) struct LastBundles(Mutex<HashMap<(String, u64), Digest>>);

impl LastBundles {
    fn lock(&self) -> MutexGuard<'_, HashMap<(String, u64), Digest>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DockerRuntime {
    /// Returns the digest of the bundle, or `None` if the image is too large.
    pub(in crate::runtime::docker) async fn export(
        &self,
        id: &str,
        job: &BuildJob,
        limits: Limits,
    ) -> io::Result<Option<Digest>> {
        match self.export_layers(id, job, limits).await {
            Ok(bundle) => return Ok(bundle),
            Err(error) => tracing::info!(image = id, %error, "cannot read single layers from Docker's files"),
        }
        say(job, "-----> Exporting the whole image, since this host cannot read single layers of it").await;
        let saved = self
            .patient_engine()
            .export_image(id, None::<ExportImageOptions>)
            .map_err(|error| io::Error::other(describe(&error)))
            .boxed();
        let reader = SyncIoBridge::new(StreamReader::new(saved));
        let (bundle, parts) = (job.bundle.clone(), job.parts.clone());
        let splitting = move || {
            saved_image::parts_in(&parts)?.iter().try_for_each(fs::remove_file)?;
            saved_image::split(reader, &bundle, &parts, limits)
        };
        pontoon_kit::spawn_blocking(splitting).await?
    }

    async fn export_layers(&self, id: &str, job: &BuildJob, limits: Limits) -> io::Result<Option<Digest>> {
        let info = self.engine.info().await.map_err(|error| io::Error::other(describe(&error)))?;
        let (root, driver) = info.docker_root_dir.zip(info.driver).ok_or(io::ErrorKind::NotFound)?;
        let store = LayerStore::new(root.as_ref(), &driver);
        let key = (caches::name_of(&self.settings, &job.spec), limits.part.0);
        let last = self.last_bundles.lock().get(&key).copied();
        let (id, bundle, parts, blobs) = (id.to_owned(), job.bundle.clone(), job.parts.clone(), Arc::clone(&job.blobs));
        let splitting = move || {
            let image = Layered {
                config: &store.config(&id)?,
                layer: &|ids| store.layer(ids, &parts),
                earlier: last.and_then(|last| SavedImage::read(&blobs.path(last)).ok()),
                blob_file: &|digest| blobs.path(digest),
            };
            image.split(&bundle, &parts, limits)
        };
        let Some(bundle) = pontoon_kit::spawn_blocking(splitting).await?? else { return Ok(None) };
        let mut all = self.last_bundles.lock();
        if all.len() >= REMEMBERED {
            all.clear();
        }
        all.insert(key, bundle);
        Ok(Some(bundle))
    }
}
