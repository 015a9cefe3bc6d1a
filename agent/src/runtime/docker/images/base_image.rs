//! The run image below the files of an app: finds it or builds it, and keeps a deployment on the one that it began with.

use std::collections::{HashMap, HashSet};
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::models::{ContainerSummary, ImageInspect, ImageSummary};
use bollard::query_parameters::{
    InspectImageOptions, ListContainersOptionsBuilder, ListImagesOptionsBuilder, RemoveImageOptions,
};
use pontoon_kit::clock;
use pontoon_model::{Runtime, ServoSpec};
use pontoon_proto::BaseImageAge;

use super::image::{REPOSITORY, RUN_IMAGE_BUILT_LABEL, RUN_IMAGE_LABEL, built_at, short_id};
use super::image_builder::Needed;
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::engine::{status, unreachable};
use crate::runtime::{Launch, RuntimeError, logins_in};

/// How long an image on a replaced run image is kept without a container: longer than a new servo may take to fail.
const KEPT_FOR_RETURN: Duration = Duration::from_hours(6);

pub(in crate::runtime::docker) enum Base {
    Present(Box<ImageInspect>),
    /// This image of the bundle has the layers of one that is gone: renewed since, or removed by `docker system prune`.
    InBundleImage(String),
    Missing,
}

impl DockerRuntime {
    /// The image of the bundle, which is created if it does not exist.
    pub(in crate::runtime::docker) async fn bundle_image(&self, launch: &Launch) -> Result<String, RuntimeError> {
        let base = match find(&self.engine, &launch.spec).await? {
            Base::Present(base) => *base,
            Base::InBundleImage(image) => return Ok(image),
            Base::Missing => self.ensure_run_image(&launch.spec.runtime(), logins_in(&launch.spec.env)).await?,
        };
        self.images.ensure(&self.engine, &self.settings, &base, launch).await
    }

    pub(in crate::runtime::docker) async fn ensure_run_image(
        &self,
        runtime: &Runtime,
        logins: Option<&str>,
    ) -> Result<ImageInspect, RuntimeError> {
        let image = runtime.run_image();
        if let Some(found) = inspect(&self.engine, &image).await? {
            return Ok(found);
        }
        // Many servos may wait for the same image.
        let _alone = self.images.building_base.lock().await;
        if inspect(&self.engine, &image).await?.is_none() {
            let built = self.image_builder.build(runtime, Needed::RunImage, logins, None).await;
            built.map_err(|why| RuntimeError::ImageMissing { image: image.clone(), why })?;
        }
        self.engine.inspect_image(&image, None::<InspectImageOptions>).await.map_err(unreachable)
    }

    /// Removes the images of bundles whose run image was replaced, once their apps have done without them for a while.
    pub(in crate::runtime::docker) async fn remove_outdated_bundle_images(&self) -> Result<(), RuntimeError> {
        let options = ListContainersOptionsBuilder::default().all(true).build();
        let containers = self.engine.list_containers(Some(options)).await.map_err(unreachable)?;
        let in_use: HashSet<String> = containers.into_iter().filter_map(|container| container.image_id).collect();
        let (mut run_images, mut idle) = (RunImages::new(&self.engine), Vec::new());
        for image in bundle_images(&self.engine, RUN_IMAGE_LABEL.to_owned()).await? {
            let made_from = run_image_built_at(&image.labels).unwrap_or(image.created.unsigned_abs());
            let current = run_images.of(&image.labels).await;
            if !in_use.contains(&image.id) && current.is_some_and(|current| made_from < built_at(current)) {
                idle.push(image);
            }
        }
        let expired: Vec<String> = {
            let mut since = self.images.idle_since.lock().unwrap_or_else(PoisonError::into_inner);
            since.retain(|id, _| idle.iter().any(|image| image.id == *id));
            idle.retain(|image| since.entry(image.id.clone()).or_insert_with(Instant::now).elapsed() > KEPT_FOR_RETURN);
            idle.into_iter().flat_map(|image| image.repo_tags).filter(|name| name.starts_with(REPOSITORY)).collect()
        };
        for image in expired {
            // Docker refuses if a container has got it meanwhile.
            if self.engine.remove_image(&image, None::<RemoveImageOptions>, None).await.is_ok() {
                tracing::info!(image, "removed the image of a bundle on a replaced base image");
            }
        }
        Ok(())
    }
}

/// The current run images. Docker is asked once for each.
pub(in crate::runtime::docker) struct RunImages<'a> {
    engine: &'a Docker,
    known: HashMap<String, Option<ImageInspect>>,
}

impl<'a> RunImages<'a> {
    pub(in crate::runtime::docker) fn new(engine: &'a Docker) -> Self {
        Self { engine, known: HashMap::new() }
    }

    /// The one that the labels of a bundle's image or of a container name.
    async fn of(&mut self, labels: &HashMap<String, String>) -> Option<&ImageInspect> {
        let name = labels.get(RUN_IMAGE_LABEL)?;
        if !self.known.contains_key(name) {
            self.known.insert(name.clone(), inspect(self.engine, name).await.ok().flatten());
        }
        self.known.get(name)?.as_ref()
    }

    pub(in crate::runtime::docker) async fn age_in(&mut self, container: &ContainerSummary) -> Option<BaseImageAge> {
        let labels = container.labels.as_ref().filter(|labels| labels.contains_key(RUN_IMAGE_LABEL))?;
        let (image, current) = (container.image.as_ref()?, self.of(labels).await);
        let is_replaced = current.is_some_and(|current| !image.ends_with(&short_id(current)));
        let built = current.filter(|_| !is_replaced).map(built_at).or(run_image_built_at(labels));
        let built = built.or(container.created.map(i64::unsigned_abs))?;
        Some(BaseImageAge { days: (clock::unix_millis() / 1000).saturating_sub(built) / (24 * 3600), is_replaced })
    }
}

fn run_image_built_at(labels: &HashMap<String, String>) -> Option<u64> {
    labels.get(RUN_IMAGE_BUILT_LABEL)?.parse().ok()
}

/// The images with a label, as in `NAME` or `NAME=VALUE`.
async fn bundle_images(engine: &Docker, label: String) -> Result<Vec<ImageSummary>, RuntimeError> {
    let options = ListImagesOptionsBuilder::default().filters(&HashMap::from([("label", vec![label])])).build();
    engine.list_images(Some(options)).await.map_err(unreachable)
}

pub(in crate::runtime::docker) async fn find(engine: &Docker, spec: &ServoSpec) -> Result<Base, RuntimeError> {
    let (run_image, until) = (spec.runtime().run_image(), spec.base_image_of.map_or(u64::MAX, |time| time.0 / 1000));
    let current = match inspect(engine, &run_image).await? {
        Some(found) if built_at(&found) <= until => return Ok(Base::Present(found.into())),
        other => other,
    };
    // The same bundle may have run on another base, for example without a Debian package that the app needs now.
    let mut images = bundle_images(engine, format!("{RUN_IMAGE_LABEL}={run_image}")).await?;
    let is_in_time = |image: &ImageSummary| run_image_built_at(&image.labels).is_none_or(|built| built <= until);
    images.retain(|image| current.is_none() || is_in_time(image));
    images.sort_by_key(|image| std::cmp::Reverse((is_in_time(image), image.created)));
    let prefix = format!("{REPOSITORY}:{}-", spec.bundle.digest.short());
    let newest = images.into_iter().flat_map(|image| image.repo_tags).find(|name| name.starts_with(&prefix));
    Ok(newest.map(Base::InBundleImage).or(current.map(|found| Base::Present(found.into()))).unwrap_or(Base::Missing))
}

pub(in crate::runtime::docker) async fn inspect(
    engine: &Docker,
    image: &str,
) -> Result<Option<ImageInspect>, RuntimeError> {
    match engine.inspect_image(image, None::<InspectImageOptions>).await {
        Err(error) if status(&error) == Some(404) => Ok(None),
        found => found.map(Some).map_err(unreachable),
    }
}
