//! Renews the base images that are in use, and removes the others. Docker does not know when an image was last used, so each has a file
//! whose time says that, and which names its runtime.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use bollard::Docker;
use bollard::query_parameters::{ListImagesOptionsBuilder, RemoveImageOptions};
use pontoon_kit::clock;
use pontoon_model::Runtime;

use super::base_image::inspect;
use super::image::built_at;
use super::image_builder::Needed;
use crate::runtime::docker::engine::{describe, unreachable};
use crate::runtime::docker::{DockerRuntime, DockerSettings};
use crate::runtime::{RuntimeError, RuntimesInUse};

const RENEWED_AFTER: Duration = Duration::from_hours(7 * 24);
/// Long enough for a monthly job.
const UNUSED_KEPT: Duration = Duration::from_hours(35 * 24);
/// The same while the disk is nearly full: longer than a build and its deployment.
const UNUSED_KEPT_IF_LOW: Duration = Duration::from_hours(1);
/// Younger images without a name may be steps of a build.
const NAMELESS_KEPT: Duration = Duration::from_hours(24);
/// Set by `images/build.sh`.
const RECIPE_LABEL: &str = "pontoon.recipe";

#[derive(Debug, Clone)]
struct Image {
    name: String,
    /// `None` unless this agent has used it.
    runtime: Option<Runtime>,
    age: Duration,
    unused_for: Duration,
    layers: Vec<String>,
}

fn record_of(settings: &DockerSettings, image: &str) -> PathBuf {
    settings.caches.join("base-images").join(image.replace('/', "-"))
}

fn write_record(settings: &DockerSettings, image: &str, runtime: &str) {
    let file = record_of(settings, image);
    if let Err(error) = file.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&file, runtime)) {
        tracing::warn!(%error, image, "cannot record the use of a base image");
    }
}

/// Records that the images of a runtime are used now.
pub(in crate::runtime::docker) fn note_use(settings: &DockerSettings, runtime: &Runtime) {
    for image in [runtime.run_image(), runtime.build_image()] {
        write_record(settings, &image, &runtime.to_string());
    }
}

impl DockerRuntime {
    pub(in crate::runtime::docker) async fn renew_and_remove_images(
        &self,
        in_use: RuntimesInUse,
        is_low: bool,
    ) -> Result<(), RuntimeError> {
        in_use.keys().for_each(|runtime| note_use(&self.settings, runtime));
        let mut images = self.base_images().await?;
        for image in images.iter_mut().filter(|image| in_use.keys().any(|runtime| is_of(image, runtime))) {
            // A full disk may have refused its record.
            image.unused_for = Duration::ZERO;
        }
        for image in unused(&images, if is_low { UNUSED_KEPT_IF_LOW } else { UNUSED_KEPT }) {
            match self.engine.remove_image(image, None::<RemoveImageOptions>, None).await {
                Ok(_) => tracing::info!(image, "removed an unused base image"),
                Err(error) => tracing::debug!(image, why = describe(&error), "cannot remove an unused base image"),
            }
            // One that a container of somebody else uses is tried again when its new record is old.
            let _ = fs::remove_file(record_of(&self.settings, image));
        }
        remove_replaced(&self.engine).await?;

        let mut renewed = Ok(());
        for (runtime, needed) in to_renew(&images).into_iter().filter(|_| !is_low) {
            let failed = |why| RuntimeError::Build(format!("cannot renew the images of {runtime}: {why}"));
            // By name: that of a build may have a Node.js that its servos lack.
            let logins =
                in_use.iter().find_map(|(used, logins)| logins.as_deref().filter(|_| used.name() == runtime.name()));
            renewed = renewed.and(self.image_builder.renew(runtime, needed, logins).await.map_err(failed));
        }
        renewed
    }

    async fn base_images(&self) -> Result<Vec<Image>, RuntimeError> {
        let names = vec!["pontoon/base", "pontoon/run-*", "pontoon/build-*"];
        let filters = HashMap::from([("reference", names), ("label", vec![RECIPE_LABEL])]);
        let options = ListImagesOptionsBuilder::default().filters(&filters).build();
        let listed = self.engine.list_images(Some(options)).await.map_err(unreachable)?;
        let mut images = Vec::new();
        for name in listed.into_iter().flat_map(|image| image.repo_tags) {
            let Some(found) = inspect(&self.engine, &name).await? else { continue };
            let record = record_of(&self.settings, &name);
            if !record.exists() {
                write_record(&self.settings, &name, "");
            }
            let used = fs::metadata(&record).and_then(|metadata| metadata.modified());
            images.push(Image {
                name,
                runtime: fs::read_to_string(&record).ok().filter(|text| !text.is_empty()).map(Runtime::from),
                age: Duration::from_secs((clock::unix_millis() / 1000).saturating_sub(built_at(&found))),
                unused_for: used.ok().and_then(|time| time.elapsed().ok()).unwrap_or_default(),
                layers: found.root_fs.and_then(|root| root.layers).unwrap_or_default(),
            });
        }
        Ok(images)
    }
}

/// What a renewal has replaced has no name any more. Not with a prune: on containerd's image store, that also ends the
/// leases of the builds and pulls that are under way, whatever its filters are, and they fail.
async fn remove_replaced(engine: &Docker) -> Result<(), RuntimeError> {
    let filters = HashMap::from([("dangling", vec!["true"]), ("label", vec![RECIPE_LABEL])]);
    let options = ListImagesOptionsBuilder::default().filters(&filters).build();
    let made_before = (clock::unix_millis() / 1000).saturating_sub(NAMELESS_KEPT.as_secs());
    let nameless = engine.list_images(Some(options)).await.map_err(unreachable)?;
    for image in nameless.iter().filter(|image| image.created.unsigned_abs() < made_before) {
        // Docker refuses one that a container or another image uses.
        if let Err(error) = engine.remove_image(&image.id, None::<RemoveImageOptions>, None).await {
            tracing::debug!(image = image.id, why = describe(&error), "cannot remove a replaced base image");
        }
    }
    Ok(())
}

fn is_of(image: &Image, runtime: &Runtime) -> bool {
    image.name == runtime.run_image() || image.name == runtime.build_image()
}

/// Without those below an image that stays: their removal would free nothing. The upper ones come first.
fn unused(images: &[Image], kept_for: Duration) -> Vec<&str> {
    let (kept, mut unused): (Vec<_>, Vec<_>) = images.iter().partition(|image| image.unused_for < kept_for);
    unused.retain(|image| !kept.iter().any(|upper| upper.layers.starts_with(&image.layers)));
    unused.sort_by_key(|image| std::cmp::Reverse(image.layers.len()));
    unused.into_iter().map(|image| image.name.as_str()).collect()
}

/// All that were used in the last week, once one of them is due. Together, they share the layers below them.
fn to_renew(images: &[Image]) -> BTreeMap<&Runtime, Needed> {
    let used = images.iter().filter(|image| image.unused_for < RENEWED_AFTER);
    let used: Vec<_> = used.filter_map(|image| Some((image, image.runtime.as_ref()?))).collect();
    if used.iter().all(|(image, _)| image.age < RENEWED_AFTER) {
        return BTreeMap::new();
    }
    let has_build_image = |runtime: &Runtime| images.iter().any(|image| image.name == runtime.build_image());
    let needed = |runtime| if has_build_image(runtime) { Needed::BothImages } else { Needed::RunImage };
    used.into_iter().map(|(_, runtime)| (runtime, needed(runtime))).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use bollard::models::ImageSummary;
    use serde_json::json;

    use super::*;
    use crate::runtime::docker::engine::mock::MockEngine;

    #[tokio::test]
    async fn replaced_images_are_removed_one_by_one_since_a_prune_would_fail_running_builds() {
        let asked: Arc<Mutex<Vec<String>>> = Arc::default();
        let (log, now) = (Arc::clone(&asked), (clock::unix_millis() / 1000).cast_signed());
        let engine = MockEngine::start(move |_, path| {
            log.lock().unwrap().push(path.split('?').next().unwrap().to_owned());
            let image = |id: &str, created| ImageSummary { id: id.into(), created, ..ImageSummary::default() };
            match path.starts_with("/images/json") {
                true => (200, json!([image("used", 1), image("step", now), image("old", 1)])),
                false if path.contains("used") => (409, json!({ "message": "in use" })),
                false => (200, json!([])),
            }
        });
        remove_replaced(&engine.client()).await.unwrap();
        assert_eq!(*asked.lock().unwrap(), ["/images/json", "/images/used", "/images/old"]);
    }

    /// `layers` has a letter for each.
    fn image(name: &str, layers: &str, age_days: u64, unused_days: u64) -> Image {
        let runtime = name.strip_prefix("run-").or(name.strip_prefix("build-")).filter(|name| *name != "base");
        Image {
            name: format!("pontoon/{name}:1"),
            runtime: runtime.map(|name| Runtime::new(name, &[])),
            age: Duration::from_hours(age_days * 24),
            unused_for: Duration::from_hours(unused_days * 24),
            layers: layers.chars().map(String::from).collect(),
        }
    }

    #[test]
    fn unused_images_are_removed_unless_a_used_one_is_made_from_them() {
        let images = [
            image("run-base", "a", 90, 90),
            image("run-node", "an", 90, 40),
            image("build-node", "anb", 90, 40),
            image("run-php", "ap", 90, 2),
            image("run-static", "as", 90, 0),
        ];
        assert_eq!(unused(&images, UNUSED_KEPT), ["pontoon/build-node:1", "pontoon/run-node:1"]);
        assert_eq!(unused(&images, UNUSED_KEPT_IF_LOW).last(), Some(&"pontoon/run-php:1"));
    }

    #[test]
    fn the_used_images_are_renewed_together_once_one_is_a_week_old() {
        let mut images =
            vec![image("run-php", "p", 90, 8), image("run-node", "n", 6, 0), image("run-static", "s", 2, 0)];
        assert_eq!(to_renew(&images), [].into());
        images.push(image("build-node", "nb", 7, 0));
        let [node, of_sites] = ["node", "static"].map(|name| Runtime::new(name, &[]));
        assert_eq!(to_renew(&images), [(&node, Needed::BothImages), (&of_sites, Needed::RunImage)].into());
    }
}
