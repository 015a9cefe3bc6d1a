//! Takes the bundle and its layers out of a build's container.

use std::collections::HashMap;
use std::io::{self, Read};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bollard::query_parameters::DownloadFromContainerOptionsBuilder;
use futures_util::{StreamExt, TryStreamExt};
use pontoon_model::BlobRef;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::build::{failed, log, with_causes};
use crate::bundles::archive::ArchiveError;
use crate::bundles::handover::{self, Handover};
use crate::bundles::layers::{self, Split};
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::describe;
use crate::runtime::docker::storage::caches;
use crate::runtime::{BuildJob, RuntimeError};

/// Of [`CachedLayers`]. Forgetting one only costs packing it again.
const REMEMBERED: usize = 1_000;

/// The layers that were made of folders in build caches, by volume and path.
#[derive(Default)]
pub(in crate::runtime::docker) struct CachedLayers(Mutex<HashMap<(String, String), BlobRef>>);

impl CachedLayers {
    fn lock(&self) -> MutexGuard<'_, HashMap<(String, String), BlobRef>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DockerRuntime {
    /// Without `has_script`, the container has only the source.
    pub(super) async fn take_bundle(
        &self,
        container: &str,
        job: &BuildJob,
        has_script: bool,
    ) -> Result<(), RuntimeError> {
        log(&job.output, "-----> Packing the app").await;
        let (folders, to) =
            (if job.spec.layered { layers::folders(&job.spec.runtime()) } else { &[] }, job.parts.clone());
        let Handover { files, layers, mut report } = match has_script {
            true => self.read(container, handover::FOLDER, move |from| handover::read(from, folders, &to)).await?,
            false => Handover::default(),
        };
        report.built_in.retain(|name| job.spec.env.contains_key(name));
        job.report.get_or_init(|| report);
        let mut split = match files {
            Some(files) => files,
            None => self.whole_app(container, job, folders).await?,
        };
        let linked = std::mem::take(&mut split.cached).into_iter().map(|(folder, path)| (Some(folder), path));
        for (at, (folder, path)) in linked.chain(layers.into_values().map(|path| (None, path))).enumerate() {
            split.layers.insert(at, self.cached_layer(container, job, folder, path).await?);
        }
        let bundle = job.bundle.clone();
        pontoon_kit::spawn_blocking(move || split.write_bundle(&bundle))
            .await
            .map_err(cannot_pack)?
            .map_err(cannot_pack)
    }

    async fn whole_app(
        &self,
        container: &str,
        job: &BuildJob,
        folders: &'static [&str],
    ) -> Result<Split, RuntimeError> {
        // Without the folder that has hard links to the outside. Those in the cache have none, and come first.
        for count in (0..=folders.len()).rev() {
            let to = job.parts.clone();
            let split = move |from: &mut dyn Read| layers::split(from, Some("app"), "", &folders[..count], &to);
            if let Some(split) = self.read(container, "/app", split).await? {
                return Ok(split);
            }
        }
        Err(cannot_pack("its hard links cannot be stored"))
    }

    /// `path` is a folder that belongs at `folder` in the app, or else an archive.
    async fn cached_layer(
        &self,
        container: &str,
        job: &BuildJob,
        folder: Option<&'static str>,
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
        let (name, to) = (key.1.rsplit('/').next().unwrap_or_default().to_owned(), job.parts.clone());
        let what = folder.or(name.split('-').next()).unwrap_or_default().to_owned();
        log(&job.output, &format!("-----> Packing {what}")).await;
        let pack = move |from: &mut dyn Read| match folder {
            Some(folder) => {
                Ok(layers::split(from, Some(&name), folder, &[folder], &to)?.and_then(|mut all| all.layers.pop()))
            }
            None => tar::Archive::new(from).entries()?.next().map(|file| layers::pack(file?, &to)).transpose(),
        };
        let layer = self.read(container, &key.1, pack).await?;
        let layer = layer.ok_or_else(|| cannot_pack(format!("{what} is a link to something that is no folder")))?;
        let mut all = self.cached_layers.lock();
        if all.len() >= REMEMBERED {
            all.clear();
        }
        all.insert(key, layer);
        Ok(layer)
    }

    /// Gives Docker's archive of a path in the container to `reader`.
    async fn read<T: Send + 'static>(
        &self,
        container: &str,
        path: &str,
        reader: impl FnOnce(&mut dyn Read) -> Result<T, ArchiveError> + Send + 'static,
    ) -> Result<T, RuntimeError> {
        let options = DownloadFromContainerOptionsBuilder::default().path(path).build();
        let stream = self.patient_engine().download_from_container(container, Some(options));
        let archive =
            SyncIoBridge::new(StreamReader::new(stream.map_err(|error| io::Error::other(describe(&error))).boxed()));
        let reading =
            pontoon_kit::spawn_blocking(move || reader(&mut io::BufReader::with_capacity(256 * 1024, archive)));
        reading.await.map_err(cannot_pack)?.map_err(|error| match error {
            ArchiveError::TooLarge(_) => failed(format!("the built app is too large: {error}")),
            other => cannot_pack(with_causes(&other)),
        })
    }
}

fn cannot_pack(why: impl std::fmt::Display) -> RuntimeError {
    failed(format!("cannot pack the built app: {why}"))
}
