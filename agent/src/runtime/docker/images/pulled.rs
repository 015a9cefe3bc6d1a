//! Images that builds have pulled for `FROM`. Docker would keep them for ever.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bollard::Docker;
use bollard::query_parameters::RemoveImageOptions;
use pontoon_model::Digest;

use crate::runtime::RuntimeError;
use crate::runtime::docker::DockerSettings;
use crate::runtime::docker::engine::{status, unreachable};

/// After this time an image is pulled anew, with its security updates.
const KEPT_FOR: Duration = Duration::from_secs(10 * 24 * 3600);
/// What Docker says at the end of a pull, before the name of the image.
const PULLED: &str = "Status: Downloaded newer image for ";

fn folder(settings: &DockerSettings) -> PathBuf {
    settings.caches.join("pulled")
}

/// Remembers the image if `line` of a build's output says that it was pulled.
pub(in crate::runtime::docker) fn note(settings: &DockerSettings, line: &str) {
    let Some(image) = line.trim().strip_prefix(PULLED) else { return };
    let folder = folder(settings);
    // A name may have slashes.
    let file = folder.join(Digest::of(image.as_bytes()).short());
    if let Err(error) = fs::create_dir_all(&folder).and_then(|()| fs::write(file, image)) {
        tracing::warn!(%error, image, "cannot record that a build has pulled this image; Docker keeps it");
    }
}

/// Removes images that were pulled long ago, or all if the disk is nearly full. Docker refuses those that are in use, and keeps layers that
/// other images share.
pub(in crate::runtime::docker) async fn collect_garbage(
    engine: &Docker,
    settings: &DockerSettings,
    now: SystemTime,
    is_low: bool,
) -> Result<(), RuntimeError> {
    for (file, image) in old(&folder(settings), now, is_low) {
        match engine.remove_image(&image, None::<RemoveImageOptions>, None).await {
            Ok(_) => tracing::info!(image, "removed an image that a build had pulled"),
            Err(error) if status(&error) == Some(409) => continue,
            Err(error) if status(&error) == Some(404) => {}
            Err(error) => return Err(unreachable(error)),
        }
        // Only fails if another agent of this machine was faster.
        let _ = fs::remove_file(file);
    }
    Ok(())
}

fn old(folder: &Path, now: SystemTime, is_low: bool) -> Vec<(PathBuf, String)> {
    let is_old = |path: &Path| -> io::Result<bool> {
        let age = now.duration_since(fs::metadata(path)?.modified()?).unwrap_or_default();
        Ok(is_low || age > KEPT_FOR)
    };
    let files = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let old = files.filter(|path| is_old(path).unwrap_or(false));
    old.filter_map(|path| Some((path.clone(), fs::read_to_string(path).ok()?))).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use serde_json::json;

    use super::*;
    use crate::runtime::docker::engine::mock::{MockEngine, settings};

    #[tokio::test]
    async fn pulled_images_are_removed_after_some_time_or_when_the_disk_is_nearly_full() {
        let removed: Arc<Mutex<Vec<String>>> = Arc::default();
        let log = Arc::clone(&removed);
        let engine = MockEngine::start(move |_, path| {
            log.lock().unwrap().push(path.to_owned());
            if path.contains("used") { (409, json!({ "message": "in use" })) } else { (200, json!([])) }
        });
        let folder = tempfile::tempdir().unwrap();
        let settings = DockerSettings { caches: folder.path().to_owned(), ..settings() };
        for line in ["Step 1/2 : FROM a", "Status: Downloaded newer image for ghcr.io/x/a:1\n"] {
            note(&settings, line);
        }
        note(&settings, &format!("{PULLED}used:1"));
        let collect = async |age, is_low| {
            collect_garbage(&engine.client(), &settings, SystemTime::now() + age, is_low).await.unwrap();
            let mut paths = std::mem::take(&mut *removed.lock().unwrap());
            paths.sort();
            paths
        };
        assert!(collect(Duration::ZERO, false).await.is_empty());
        assert_eq!(collect(Duration::ZERO, true).await, ["/images/ghcr.io/x/a:1", "/images/used:1"]);
        assert_eq!(collect(2 * KEPT_FOR, false).await, ["/images/used:1"], "it is tried again until it is unused");
    }
}
