//! The run image below the files of an app: finds it, or builds it.

use std::collections::HashMap;

use bollard::Docker;
use bollard::models::ImageInspect;
use bollard::query_parameters::ListImagesOptionsBuilder;
use pontoon_model::{Runtime, ServoSpec};

use super::image::{REPOSITORY, RUN_IMAGE_LABEL};
use super::image_builder::Needed;
use super::{DockerRuntime, status, unreachable};
use crate::runtime::{Launch, RuntimeError};

pub(super) enum Base {
    Present(Box<ImageInspect>),
    /// It is gone, but this image of the bundle has its layers. `docker system prune` leaves it so.
    InBundleImage(String),
    Missing,
}

impl DockerRuntime {
    /// The image of the bundle, which is created if it does not exist.
    pub(super) async fn bundle_image(&self, launch: &Launch) -> Result<String, RuntimeError> {
        let base = match find(&self.engine, &launch.spec).await? {
            Base::Present(base) => *base,
            Base::InBundleImage(image) => return Ok(image),
            Base::Missing => self.ensure_run_image(&launch.spec.runtime()).await?,
        };
        self.images.ensure(&self.engine, &self.settings, &base, launch).await
    }

    pub(super) async fn ensure_run_image(&self, runtime: &Runtime) -> Result<ImageInspect, RuntimeError> {
        let image = runtime.run_image();
        if let Some(found) = inspect(&self.engine, &image).await? {
            return Ok(found);
        }
        // Many servos may wait for the same image.
        let _alone = self.images.building_base.lock().await;
        if inspect(&self.engine, &image).await?.is_none() {
            let built = self.image_builder.build(runtime, Needed::RunImage, None).await;
            built.map_err(|why| RuntimeError::ImageMissing { image: image.clone(), why })?;
        }
        self.engine.inspect_image(&image).await.map_err(unreachable)
    }
}

pub(super) async fn find(engine: &Docker, spec: &ServoSpec) -> Result<Base, RuntimeError> {
    let run_image = spec.runtime().run_image();
    if let Some(found) = inspect(engine, &run_image).await? {
        return Ok(Base::Present(found.into()));
    }
    // The same bundle may have run on another base, for example without a Debian package that the app needs now.
    let filters = HashMap::from([("label", vec![format!("{RUN_IMAGE_LABEL}={run_image}")])]);
    let options = ListImagesOptionsBuilder::default().filters(&filters).build();
    let mut images = engine.list_images(Some(options)).await.map_err(unreachable)?;
    images.sort_by_key(|image| std::cmp::Reverse(image.created));
    let prefix = format!("{REPOSITORY}:{}-", spec.bundle.digest.short());
    let newest = images.into_iter().flat_map(|image| image.repo_tags).find(|name| name.starts_with(&prefix));
    Ok(newest.map_or(Base::Missing, Base::InBundleImage))
}

async fn inspect(engine: &Docker, image: &str) -> Result<Option<ImageInspect>, RuntimeError> {
    match engine.inspect_image(image).await {
        Err(error) if status(&error) == Some(404) => Ok(None),
        found => found.map(Some).map_err(unreachable),
    }
}
