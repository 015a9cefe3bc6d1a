//! Images of bundles: the run image of the runtime plus the app's dependencies and its other files, each as a layer.
//!
//! The image is loaded into Docker like a saved image, but without the layers that Docker already has.
//! For 400 files on fuse-overlayfs this took 0.4 s, compared to 2.7 s with `COPY` in a Docker build. If
//! Docker does not accept such an image, the files are copied into a container, which is then committed.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io::{self, BufWriter, Seek};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bollard::models::{ContainerConfig, ContainerCreateBody, ImageInspect};
use bollard::query_parameters::{
    CommitContainerOptionsBuilder, ImportImageOptions, InspectImageOptions, ListImagesOptionsBuilder,
    RemoveContainerOptionsBuilder, RemoveImageOptionsBuilder, UploadToContainerOptionsBuilder,
};
use bollard::{Docker, body_try_stream};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use pontoon_kit::clock;
use pontoon_model::Digest;
use serde_json::json;
use tar::{Builder, Header};
use tokio_util::io::ReaderStream;

use crate::bundles::archive;
use crate::bundles::hashing::Hashing;
use crate::runtime::docker::containers::admission::{self, Allowance};
use crate::runtime::docker::engine::{describe, unreachable};
use crate::runtime::docker::{DockerSettings, USER};
use crate::runtime::{Launch, RuntimeError};

pub(in crate::runtime::docker) const REPOSITORY: &str = "pontoon/bundle";
/// Names the image that the image of a bundle was made from.
pub(super) const RUN_IMAGE_LABEL: &str = "pontoon.run-image";
/// When that image was built, in Unix seconds. Earlier versions did not set it.
pub(super) const RUN_IMAGE_BUILT_LABEL: &str = "pontoon.run-image-built";
/// How long unused images are kept, so that rollbacks start quickly.
const KEPT_FOR: Duration = Duration::from_secs(6 * 3600);
/// How many unused images are kept regardless of their age.
const KEPT_NEWEST: usize = 3;
/// A younger image is never removed: its servo may not have started yet.
const IN_USE: Duration = Duration::from_secs(120);
const TAR_BLOCK: u64 = 512;

#[derive(Default)]
pub(in crate::runtime::docker) struct Images {
    /// Held while an image is created: many servos of one bundle need the same image, and the disk is the bottleneck.
    pub(in crate::runtime::docker) creating: tokio::sync::Mutex<()>,
    /// Held while a run image is built.
    pub(super) building_base: tokio::sync::Mutex<()>,
    /// Bundles and tags of images that are known to exist.
    known: Mutex<HashSet<(Digest, String)>>,
    /// The images on a replaced run image that no container uses, by id, and since when.
    pub(super) idle_since: Mutex<HashMap<String, Instant>>,
}

impl Images {
    /// Returns the image for `launch`, and creates it if it does not exist.
    pub(in crate::runtime::docker) async fn ensure(
        &self,
        engine: &Docker,
        settings: &DockerSettings,
        base: &ImageInspect,
        launch: &Launch,
    ) -> Result<String, RuntimeError> {
        let digest = launch.spec.bundle.digest;
        let failed = |why: String| RuntimeError::Prepare { bundle: digest, why };
        // The tag contains the id of the run image, so that an update of the run image leads to a new image.
        let tag = format!("{}-{}", digest.short(), short_id(base));
        if self.is_known(digest, &tag) {
            return Ok(format!("{REPOSITORY}:{tag}"));
        }
        let _creating = self.creating.lock().await;
        let image = format!("{REPOSITORY}:{tag}");
        if !self.is_known(digest, &tag) {
            if engine.inspect_image(&image, None::<InspectImageOptions>).await.is_err() {
                create(engine, settings, launch, base, &image).await.map_err(failed)?;
            }
            if let Ok(mut known) = self.known.lock() {
                known.insert((digest, tag));
            }
        }
        Ok(image)
    }

    /// Forgets the images of a bundle after one of them turned out to be missing.
    pub(in crate::runtime::docker) fn forget(&self, digest: Digest) {
        if let Ok(mut known) = self.known.lock() {
            known.retain(|(of, _)| *of != digest);
        }
    }

    fn is_known(&self, digest: Digest, tag: &str) -> bool {
        self.known.lock().is_ok_and(|known| known.contains(&(digest, tag.to_owned())))
    }
}

/// Removes images of bundles, except those in `keep`, and the newest and recent ones unless the disk is nearly full.
pub(in crate::runtime::docker) async fn collect_garbage(
    engine: &Docker,
    keep: Vec<Digest>,
    is_low: bool,
) -> Result<(), RuntimeError> {
    let filters = HashMap::from([("reference", vec![REPOSITORY.to_owned()])]);
    let options = ListImagesOptionsBuilder::default().filters(&filters).build();
    let images = engine.list_images(Some(options)).await.map_err(unreachable)?;
    // An image can have several names.
    let mut names: Vec<(i64, String)> = images
        .into_iter()
        .flat_map(|image| image.repo_tags.into_iter().map(move |name| (image.created, name)))
        .filter(|(_, name)| name.starts_with(REPOSITORY))
        .collect();
    names.sort_by_key(|(created, _)| std::cmp::Reverse(*created));
    // Tags begin with the digest.
    let keep: Vec<String> = keep.iter().map(|digest| format!("{REPOSITORY}:{}", digest.short())).collect();
    let (kept_newest, kept_for) = if is_low { (0, IN_USE) } else { (KEPT_NEWEST, KEPT_FOR) };
    let oldest = (clock::unix_millis() / 1000).saturating_sub(kept_for.as_secs());
    let unwanted = names
        .into_iter()
        .filter(|(_, name)| !keep.iter().any(|kept| name.starts_with(kept)))
        .skip(kept_newest)
        .filter(|(created, _)| u64::try_from(*created).unwrap_or(0) < oldest);
    for (_, image) in unwanted {
        if was_just_named(engine, &image).await {
            continue;
        }
        // Without force, Docker refuses to remove images that are in use, for example by another agent.
        match engine.remove_image(&image, Some(RemoveImageOptionsBuilder::default().build()), None).await {
            Ok(_) => tracing::info!(image, "removed the image of an unused bundle"),
            Err(error) => tracing::debug!(image, why = describe(&error), "cannot remove the image of a bundle"),
        }
    }
    Ok(())
}

/// A build whose steps were all cached gives an image with the date of an earlier one.
async fn was_just_named(engine: &Docker, image: &str) -> bool {
    let Ok(found) = engine.inspect_image(image, None::<InspectImageOptions>).await else { return false };
    let named_at = found.metadata.and_then(|metadata| clock::parse_rfc3339(&metadata.last_tag_time?));
    named_at.is_some_and(|at| Duration::from_millis(clock::unix_millis().saturating_sub(at)) < IN_USE)
}

pub(super) fn short_id(image: &ImageInspect) -> String {
    let id = image.id.as_deref().unwrap_or_default();
    id.trim_start_matches("sha256:").chars().take(12).collect()
}

/// In Unix seconds.
pub(super) fn built_at(image: &ImageInspect) -> u64 {
    image.created.as_deref().and_then(clock::parse_rfc3339).unwrap_or_default() / 1000
}

/// The labels of an image with one more layer than `below`, which is the run image or has its labels.
fn labels_above(below: &ImageInspect, run_image: &str) -> HashMap<String, String> {
    let mut labels = below.config.as_ref().and_then(|config| config.labels.clone()).unwrap_or_default();
    if labels.insert(RUN_IMAGE_LABEL.into(), run_image.into()).is_none() {
        labels.insert(RUN_IMAGE_BUILT_LABEL.into(), built_at(below).to_string());
    }
    labels
}

/// Makes an image for each layer on top of that of the one before, unless an earlier release has left it.
async fn create(
    engine: &Docker,
    settings: &DockerSettings,
    launch: &Launch,
    base: &ImageInspect,
    image: &str,
) -> Result<(), String> {
    let (mut below, run_image) = (base.clone(), launch.spec.runtime().run_image());
    for layer in launch.layers()? {
        let name = match layer == launch.spec.bundle {
            true => image.to_owned(),
            false => format!("{REPOSITORY}:{}-{}", layer.digest.short(), short_id(&below)),
        };
        if engine.inspect_image(&name, None::<InspectImageOptions>).await.is_err() {
            add_layer(engine, settings, launch.file_of(layer).await?, &below, &run_image, &name).await?;
        }
        below = engine.inspect_image(&name, None::<InspectImageOptions>).await.map_err(|error| describe(&error))?;
    }
    Ok(())
}

async fn add_layer(
    engine: &Docker,
    settings: &DockerSettings,
    bundle: PathBuf,
    base: &ImageInspect,
    base_name: &str,
    image: &str,
) -> Result<(), String> {
    let folder = settings.temporary.clone();
    let (layer, diff_id, size) = pontoon_kit::spawn_blocking(move || layer_of(&bundle, &folder))
        .await
        .map_err(|error| error.to_string())?
        .map_err(|error| error.to_string())?;
    let second = layer.try_clone().map_err(|error| error.to_string())?;
    let head = saved_image(&diff_id, size, base, base_name, image).map_err(|error| error.to_string())?;
    match load(engine, head, layer, size, image).await {
        Ok(()) => Ok(()),
        Err(why) => {
            tracing::info!(image, why, "Docker cannot load a single layer; committing a container instead");
            commit(engine, second, base, base_name, image).await
        }
    }
}

/// Unpacks the bundle as an image layer into a temporary file. Returns the file, its SHA-256 and its size.
fn layer_of(bundle: &Path, folder: &Path) -> Result<(File, String, u64), archive::ArchiveError> {
    let mut hashing = Hashing::new(BufWriter::new(tempfile::tempfile_in(folder)?));
    let reader = zstd::Decoder::new(File::open(bundle)?)?;
    archive::rewrite(reader, &mut hashing, Some(archive::APP_FOLDER), archive::LIMITS)?;
    let (buffer, digest, size) = hashing.finish()?;
    let mut file = buffer.into_inner().map_err(io::IntoInnerError::into_error)?;
    file.rewind()?;
    Ok((file, format!("sha256:{digest}"), size))
}

async fn load(engine: &Docker, head: Vec<u8>, layer: File, size: u64, image: &str) -> Result<(), String> {
    let padding = (TAR_BLOCK - size % TAR_BLOCK) % TAR_BLOCK + 2 * TAR_BLOCK;
    let tail = Bytes::from(vec![0; padding as usize]);
    let body = stream::once(async { Ok(Bytes::from(head)) })
        .chain(ReaderStream::with_capacity(tokio::fs::File::from_std(layer), 256 * 1024))
        .chain(stream::once(async { Ok(tail) }));
    let answers = engine.import_image(ImportImageOptions::default(), body_try_stream(body), None);
    answers.try_for_each(|_| std::future::ready(Ok(()))).await.map_err(|error| describe(&error))?;
    // Docker may report no error although the image was not loaded.
    engine.inspect_image(image, None::<InspectImageOptions>).await.map(|_| ()).map_err(|error| describe(&error))
}

/// The beginning of a saved image: configuration, manifest, empty files for the layers of `base`, and the
/// tar header of the new layer. The bytes of that layer must follow.
fn saved_image(diff_id: &str, size: u64, base: &ImageInspect, base_name: &str, image: &str) -> io::Result<Vec<u8>> {
    let config = base.config.clone().unwrap_or_default();
    let labels = labels_above(base, base_name);
    let below = base.root_fs.as_ref().and_then(|layers| layers.layers.clone()).unwrap_or_default();
    let mut layers = below.clone();
    layers.push(diff_id.to_owned());
    let config = json!({
        "architecture": base.architecture,
        "os": base.os,
        "created": clock::rfc3339(clock::unix_millis() / 1000),
        "config": {
            "Env": config.env, "Cmd": config.cmd, "User": USER, "WorkingDir": "/app", "Labels": labels,
        },
        "rootfs": { "type": "layers", "diff_ids": layers },
    });
    let config = config.to_string();
    let config_name = format!("{}.json", Digest::of(config.as_bytes()));
    let names: Vec<String> = (0..layers.len()).map(|number| format!("{number}/layer.tar")).collect();
    let manifest = json!([{ "Config": config_name, "RepoTags": [image], "Layers": names }]).to_string();

    let mut builder = Builder::new(Vec::new());
    let mut add = |name: &str, bytes: &[u8], len: u64| {
        let mut header = Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(len);
        header.set_path(name)?;
        header.set_cksum();
        builder.append(&header, bytes)
    };
    add(&config_name, config.as_bytes(), config.len() as u64)?;
    add("manifest.json", manifest.as_bytes(), manifest.len() as u64)?;
    for name in &names[..below.len()] {
        add(name, b"", 0)?;
    }
    add(&names[below.len()], b"", size)?;
    // `into_inner` would write the end of the archive.
    Ok(std::mem::take(builder.get_mut()))
}

/// Creates the image by copying the files into a container and committing it: slower, but supported everywhere.
async fn commit(engine: &Docker, mut layer: File, below: &ImageInspect, base: &str, image: &str) -> Result<(), String> {
    let name = format!("pontoon-prepare-{}-{:08x}", short_id(below), rand::random::<u32>());
    let body = ContainerCreateBody { image: below.id.clone(), ..Default::default() };
    let failed = |error: bollard::errors::Error| describe(&error);
    admission::create(engine, &name, body, &Allowance::default()).await.map_err(failed)?;
    let committed = async {
        layer.rewind().map_err(|error| error.to_string())?;
        let stream = ReaderStream::with_capacity(tokio::fs::File::from_std(layer), 256 * 1024);
        let to = UploadToContainerOptionsBuilder::default().path("/").build();
        engine.upload_to_container(&name, Some(to), body_try_stream(stream)).await.map_err(failed)?;
        let (repo, tag) = image.split_once(':').unwrap_or((image, "latest"));
        let options =
            CommitContainerOptionsBuilder::default().container(&name).repo(repo).tag(tag).pause(false).build();
        let labels = Some(labels_above(below, base));
        engine
            .commit_container(options, ContainerConfig { labels, ..Default::default() })
            .await
            .map_err(failed)
            .map(|_| ())
    }
    .await;
    let remove = RemoveContainerOptionsBuilder::default().force(true).v(true).build();
    if let Err(error) = engine.remove_container(&name, Some(remove)).await {
        tracing::warn!(container = name, error = describe(&error), "cannot remove a temporary container");
    }
    committed
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::sync::Arc;

    use super::*;
    use crate::runtime::docker::engine::mock::MockEngine;

    #[tokio::test]
    async fn images_of_old_unneeded_bundles_are_removed() {
        let needed = Digest::of(b"needed");
        let now = clock::unix_millis() / 1000;
        let removed: Arc<Mutex<Vec<String>>> = Arc::default();
        let log = Arc::clone(&removed);
        let engine = MockEngine::start(move |method, path| {
            if method == "DELETE" {
                log.lock().unwrap().push(path.to_owned());
                return (200, json!([]));
            }
            if path.ends_with(":cached/json") {
                return (200, json!({"Metadata": {"LastTagTime": clock::rfc3339(now)}}));
            }
            let image = |(age, tags): (u64, &[&str])| {
                let names: Vec<String> = tags.iter().map(|tag| format!("{REPOSITORY}:{tag}")).collect();
                json!({
                    "Id": "x", "ParentId": "", "RepoTags": names, "RepoDigests": [], "Created": now - age * 3600,
                    "Size": 0, "SharedSize": 0, "Labels": {}, "Containers": 0,
                })
            };
            let short = needed.short();
            let both = [short.as_str(), "build-dev-b1-1"];
            let images: [(u64, &[&str]); 6] =
                [(1, &["a"]), (2, &["b"]), (3, &["c"]), (5, &["d-base"]), (8, &["cached"]), (9, &both)];
            (200, images.into_iter().map(image).collect())
        });
        collect_garbage(&engine.client(), vec![needed], false).await.unwrap();
        assert_eq!(*removed.lock().unwrap(), ["/images/pontoon/bundle:build-dev-b1-1"]);
        removed.lock().unwrap().clear();
        collect_garbage(&engine.client(), vec![needed], true).await.unwrap();
        let names = ["a", "b", "c", "d-base", "build-dev-b1-1"].map(|tag| format!("/images/pontoon/bundle:{tag}"));
        assert_eq!(*removed.lock().unwrap(), names);
    }

    #[test]
    fn a_saved_image_lists_all_layers_and_ends_with_the_new_one() {
        let base: ImageInspect = serde_json::from_value(json!({
            "Architecture": "amd64", "Os": "linux", "RootFS": { "Type": "layers", "Layers": ["sha256:a"] },
            "Config": { "Env": ["PATH=/bin"], "Labels": { "x": "y" } },
        }))
        .unwrap();
        let mut bytes = saved_image("sha256:b", 3, &base, "pontoon/run-x:1", "pontoon/bundle:t").unwrap();
        bytes.extend(b"new");
        bytes.resize(bytes.len() + 509 + 1024, 0);
        let mut archive = tar::Archive::new(&bytes[..]);
        let files: Vec<(String, String)> = archive
            .entries()
            .unwrap()
            .map(|entry| {
                let mut entry = entry.unwrap();
                let mut text = String::new();
                entry.read_to_string(&mut text).unwrap();
                (entry.path().unwrap().display().to_string(), text)
            })
            .collect();
        assert!(files[0].1.contains(r#""diff_ids":["sha256:a","sha256:b"]"#), "{files:?}");
        assert!(files[0].1.contains("PATH=/bin") && files[0].1.contains(r#""x":"y""#), "{files:?}");
        assert!(files[1].1.contains(&files[0].0) && files[1].1.contains("pontoon/bundle:t"), "{files:?}");
        assert_eq!((files[2].1.as_str(), files[3].1.as_str()), ("", "new"));
    }
}
