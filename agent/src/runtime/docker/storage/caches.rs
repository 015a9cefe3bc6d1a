//! Build caches: one volume per app, removed when the app has been deleted, or after some time without a build, as its builds may
//! have moved to another host. A file for each volume has the time of its last use.

use std::collections::{BTreeSet, HashMap};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bollard::Docker;
use bollard::query_parameters::{ListVolumesOptionsBuilder, PruneBuildOptionsBuilder, RemoveVolumeOptions};
use pontoon_model::{AppName, BuildSpec};

use crate::runtime::docker::DockerSettings;
use crate::runtime::docker::engine::{status, unreachable};
use crate::runtime::{DiskSpace, RuntimeError};

/// Long enough for apps that are deployed once a week.
const UNUSED_FOR: Duration = Duration::from_secs(10 * 24 * 3600);
/// The same if a build could fill the disk: long enough for the next attempt after a failed build.
const UNUSED_WHEN_SCARCE: Duration = Duration::from_secs(3600);

/// The file that says that this agent has used BuildKit. All users of a Docker engine share its cache, so no other agent prunes that.
const BUILDKIT: &str = "buildkit";

/// The name of a build's cache volume: `PREFIX-APP.ID`, or without the id for an app from before ids were sent.
pub(in crate::runtime::docker) fn name_of(settings: &DockerSettings, spec: &BuildSpec) -> String {
    format!("{}{}{}", prefix(&settings.cluster), spec.app, spec.cache_id.map(|id| format!(".{id}")).unwrap_or_default())
}

/// The volume for `/app`, if the build installs Node's packages. Agents that share an engine must not share it.
pub(in crate::runtime::docker) fn workspace_of(settings: &DockerSettings, spec: &BuildSpec) -> Option<String> {
    let has_packages = spec.env.contains_key(pontoon_model::Runtime::PACKAGES);
    has_packages.then(|| format!("{}.on-{}", name_of(settings, spec), settings.host))
}

/// What BuildKit puts before the ids of an app's cache mounts. An old frontend puts nothing there, so it must be hard to guess.
pub(in crate::runtime::docker) fn mount_namespace(settings: &DockerSettings, spec: &BuildSpec) -> io::Result<String> {
    let path = settings.caches.join("salt");
    if !path.exists() {
        fs::create_dir_all(&settings.caches)?;
        pontoon_kit::file::replace(&path, &rand::random::<[u8; 32]>(), 0o600)?;
    }
    let name = name_of(settings, spec);
    Ok(format!("{name}.{}", pontoon_model::Digest::of(&[&fs::read(path)?, name.as_bytes()].concat())))
}

pub(in crate::runtime::docker) fn prefix(cluster: &str) -> String {
    format!("pontoon-{cluster}-cache-")
}

/// The apps of `cluster` that have a cache, according to the files in `folder`.
pub(crate) fn apps(folder: &Path, cluster: &str) -> BTreeSet<AppName> {
    files(folder, cluster).map(|(app, _)| app).collect()
}

fn files(folder: &Path, cluster: &str) -> impl Iterator<Item = (AppName, PathBuf)> {
    let prefix = prefix(cluster);
    // Without a build there is no such folder.
    fs::read_dir(folder).into_iter().flatten().flatten().filter_map(move |file| {
        let app = file.file_name().to_str()?.strip_prefix(&prefix)?.split('.').next()?.parse().ok()?;
        Some((app, file.path()))
    })
}

/// Lets the next garbage collection remove the caches of `app`.
pub(crate) fn expire(folder: &Path, cluster: &str, app: &AppName) -> io::Result<()> {
    let mut of_app = files(folder, cluster).filter(|(owner, _)| owner == app);
    of_app.try_for_each(|(_, path)| File::options().write(true).open(path)?.set_modified(SystemTime::UNIX_EPOCH))
}

/// Records that a build uses its cache.
pub(in crate::runtime::docker) fn note_use(settings: &DockerSettings, spec: &BuildSpec) {
    let mut volumes = [name_of(settings, spec)].into_iter().chain(workspace_of(settings, spec));
    if let Err(error) = volumes.try_for_each(|volume| touch(&settings.caches, &volume)) {
        tracing::warn!(%error, app = %spec.app, "cannot record the use of a build cache; it may be removed too early");
    }
}

/// Records that BuildKit has a cache.
pub(in crate::runtime::docker) fn note_buildkit(settings: &DockerSettings) {
    if let Err(error) = touch(&settings.caches, BUILDKIT) {
        tracing::warn!(%error, "cannot record the use of BuildKit; its cache may not be pruned");
    }
}

fn touch(folder: &Path, volume: &str) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    File::create(folder.join(volume)).map(drop)
}

/// Removes all caches that have not been used for some time.
pub(in crate::runtime::docker) async fn collect_garbage(
    engine: &Docker,
    settings: &DockerSettings,
    now: SystemTime,
    space: DiskSpace,
) -> Result<(), RuntimeError> {
    let unused_for = match space {
        DiskSpace::Ample => UNUSED_FOR,
        DiskSpace::Scarce => UNUSED_WHEN_SCARCE,
        // No build can run until there is room again.
        DiskSpace::Low => Duration::ZERO,
    };
    for volume in all(engine, settings).await? {
        let used = fs::metadata(settings.caches.join(&volume)).and_then(|found| found.modified());
        match used {
            Ok(at) if now.duration_since(at).is_ok_and(|age| age > unused_for) => {
                remove(engine, &volume).await?;
                // Only fails if the file does not exist any more.
                let _ = fs::remove_file(settings.caches.join(&volume));
                tracing::info!(volume, "removed an unused build cache");
            }
            Ok(_) => {}
            // It belongs to another agent on this machine or to an earlier version: count from now.
            Err(_) => drop(touch(&settings.caches, &volume)),
        }
    }
    if settings.caches.join(BUILDKIT).exists() {
        let filters = HashMap::from([("until", vec![format!("{}s", unused_for.as_secs())])]);
        let options = PruneBuildOptionsBuilder::default().all(true).filters(&filters).build();
        engine.prune_build(Some(options)).await.map_err(unreachable)?;
    }
    Ok(())
}

/// Removes all caches of the cluster.
pub(in crate::runtime::docker) async fn remove_all(
    engine: &Docker,
    settings: &DockerSettings,
) -> Result<(), RuntimeError> {
    for volume in all(engine, settings).await? {
        remove(engine, &volume).await?;
    }
    Ok(())
}

async fn all(engine: &Docker, settings: &DockerSettings) -> Result<Vec<String>, RuntimeError> {
    let prefix = prefix(&settings.cluster);
    let filters = HashMap::from([("name", vec![prefix.clone()])]);
    let options = ListVolumesOptionsBuilder::default().filters(&filters).build();
    let found = engine.list_volumes(Some(options)).await.map_err(unreachable)?;
    // The filter also finds names that merely contain it.
    let names = found.volumes.into_iter().flatten().map(|volume| volume.name);
    Ok(names.filter(|name| name.starts_with(&prefix)).collect())
}

/// Removes a volume unless it is in use.
async fn remove(engine: &Docker, volume: &str) -> Result<(), RuntimeError> {
    match engine.remove_volume(volume, None::<RemoveVolumeOptions>).await {
        Ok(()) => Ok(()),
        Err(error) if matches!(status(&error), Some(404 | 409)) => Ok(()),
        Err(error) => Err(unreachable(error)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use serde_json::json;

    use super::*;
    use crate::runtime::docker::engine::mock::{MockEngine, settings};

    #[tokio::test]
    async fn unused_caches_are_removed() {
        let there: Arc<Mutex<Vec<&str>>> = Arc::new(Mutex::new(vec![
            "pontoon-dev-cache-shop",
            "pontoon-dev-cache-shop.7",
            "pontoon-dev-cache-shop.9",
            "pontoon-dev-cache-gone.3",
            "x-pontoon-dev-cache-gone",
        ]));
        let volumes = Arc::clone(&there);
        let engine = MockEngine::start(move |method, path| {
            let mut volumes = volumes.lock().unwrap();
            if method == "DELETE" {
                volumes.retain(|name| path != format!("/volumes/{name}"));
                return (204, json!(null));
            }
            let volume = |name: &&str| json!({ "Name": name, "Driver": "local", "Mountpoint": "", "Labels": {}, "Scope": "local", "Options": {} });
            (200, json!({ "Volumes": volumes.iter().map(volume).collect::<Vec<_>>() }))
        });
        let folder = tempfile::tempdir().unwrap();
        let settings = DockerSettings { caches: folder.path().join("caches"), ..settings() };
        let collect = async |now, space| collect_garbage(&engine.client(), &settings, now, space).await.unwrap();
        let count = || there.lock().unwrap().len();
        let start = SystemTime::now();
        collect(start + 2 * UNUSED_FOR, DiskSpace::Ample).await;
        assert_eq!(count(), 5, "the last use is not known yet");
        let found = apps(&settings.caches, "dev");
        assert_eq!(found, ["gone", "shop"].map(|app| app.parse().unwrap()).into());
        found.iter().for_each(|app| expire(&settings.caches, "dev", app).unwrap());
        let (id, source) = (pontoon_model::BuildId(10), crate::testing::spec(1).bundle);
        let mut spec =
            BuildSpec::new(id, "shop".parse().unwrap(), source, pontoon_model::Language::Python, Duration::ZERO);
        assert_eq!(name_of(&settings, &spec), "pontoon-dev-cache-shop", "an older app keeps its cache");
        spec.cache_id = Some(9);
        note_use(&settings, &spec);
        collect(start, DiskSpace::Ample).await;
        assert_eq!(*there.lock().unwrap(), ["pontoon-dev-cache-shop.9", "x-pontoon-dev-cache-gone"]);
        collect(start + UNUSED_WHEN_SCARCE / 2, DiskSpace::Scarce).await;
        assert_eq!(count(), 2);
        collect(start + UNUSED_WHEN_SCARCE / 2, DiskSpace::Low).await;
        assert_eq!(count(), 1, "a cache that has filled the disk must go at once");
    }
}
