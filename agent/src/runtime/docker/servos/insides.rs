//! Finds the process and the files of a container on the host, and sets its data aside before it is removed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use bollard::models::ContainerInspectResponse;
use pontoon_kit::clock;
use pontoon_model::{AppId, ServoId, ServoSpec, Timestamp};
use pontoon_proto::observed::SetAside;

use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::labels;
use crate::runtime::listeners::is_in_container;
use crate::runtime::written::Writable;
use crate::runtime::{Insides, RuntimeError};

/// Remembered from when they ran, since containerd's store does not name the layer of a stopped container.
#[derive(Default)]
pub(in crate::runtime::docker) struct Containers(Mutex<BTreeMap<ServoId, Container>>);

#[derive(Clone)]
struct Container {
    id: String,
    keeps_files_for: Option<AppId>,
    writable: Arc<Writable>,
}

impl Containers {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ServoId, Container>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Container {
    fn of(found: &ContainerInspectResponse) -> Self {
        let named = found.graph_driver.as_ref().and_then(|driver| driver.data.get("UpperDir")).cloned();
        let mounted = || writable_layer(&fs::read_to_string(process_of(found)?.join("mounts")).ok()?);
        // Docker makes one for each `VOLUME` of the image without a mount, and removes it with the container.
        let anonymous = found.mounts.iter().flatten().filter(|mount| mount.typ.as_deref() == Some("volume"));
        let layers = anonymous.filter_map(|mount| mount.source.clone().zip(mount.destination.clone()));
        let layers = layers.chain(named.or_else(mounted).map(|layer| (layer, "/".to_owned())));
        let layers = layers.map(|(layer, inside)| (layer.into(), inside.into())).collect();
        let created_at = Timestamp(found.created.as_deref().and_then(clock::parse_rfc3339).unwrap_or_default());
        Self {
            id: found.id.clone().unwrap_or_default(),
            keeps_files_for: labels_of(found).and_then(labels::keeps_files_for),
            writable: Arc::new(Writable::new(layers, created_at)),
        }
    }
}

impl DockerRuntime {
    pub(in crate::runtime::docker) async fn insides_of(
        &self,
        spec: &ServoSpec,
    ) -> Result<Option<Insides>, RuntimeError> {
        let Some(found) = self.inspect(spec.id).await? else { return Ok(None) };
        let mut known = self.containers.lock();
        let before = known.remove(&spec.id).filter(|before| Some(&before.id) == found.id.as_ref());
        let container = known.entry(spec.id).or_insert(before.unwrap_or_else(|| Container::of(&found)));
        // A container from before an upgrade has no such label.
        container.keeps_files_for = spec.keeps_files_for;
        let names = labels_of(&found).map(labels::names).unwrap_or_default();
        let addresses = crate::host::internal_addresses::AddressBlock::of(&self.settings.host).assign(&names);
        Ok(Some(Insides {
            process: process_of(&found),
            log: found.log_path.as_ref().map(PathBuf::from),
            names: addresses.map(|(name, address)| (name.clone(), address)).collect(),
            writable: Arc::clone(&container.writable),
        }))
    }

    /// A failure must not keep the container, whose removal may be what frees the disk.
    pub(super) async fn set_files_aside(&self, servo: ServoId) -> Result<(), RuntimeError> {
        let known = self.containers.lock().remove(&servo);
        let container = match known {
            Some(known) => Some(known),
            None => self.inspect(servo).await?.as_ref().map(Container::of),
        };
        let Some(Container { id, keeps_files_for: Some(app), writable }) = container else { return Ok(()) };
        let (folder, at) = (format!("{}/{servo}-{id:.12}", SetAside::PARENT), Timestamp(clock::unix_millis()));
        let (shelf, record) = (Arc::clone(&self.shelf), SetAside { folder, app, servo, at, ..SetAside::default() });
        if let Err(error) = blocking(move || shelf.keep(record, &writable)).await {
            tracing::error!(%error, %servo, "cannot set aside what a servo has written outside its volumes");
        }
        Ok(())
    }

    pub(in crate::runtime::docker) async fn move_files_into_volumes(
        &self,
        spec: &ServoSpec,
    ) -> Result<(), RuntimeError> {
        let Some(app) = spec.keeps_files_for else { return Ok(()) };
        // A volume within another one comes first.
        for (inside, mount) in spec.volumes.iter().rev() {
            let (shelf, path) = (Arc::clone(&self.shelf), inside.clone());
            let folder = self.settings.volumes.join(&mount.folder);
            blocking(move || shelf.move_into(app, &path, &folder)).await.map_err(|error| RuntimeError::Start {
                servo: spec.id,
                why: format!("the files that were set aside cannot be moved into its volume at {inside}: {error}"),
            })?;
        }
        Ok(())
    }
}

async fn blocking(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
    pontoon_kit::spawn_blocking(work).await.map_err(io::Error::other)?
}

fn labels_of(found: &ContainerInspectResponse) -> Option<&std::collections::HashMap<String, String>> {
    found.config.as_ref()?.labels.as_ref()
}

fn process_of(found: &ContainerInspectResponse) -> Option<PathBuf> {
    let pid = found.state.as_ref()?.pid?;
    is_in_container(pid, found.id.as_ref()?).then(|| format!("/proc/{pid}").into())
}

/// From a line such as `overlay / overlay rw,lowerdir=…,upperdir=… 0 0`.
fn writable_layer(mounts: &str) -> Option<String> {
    let options = mounts.lines().find_map(|line| line.strip_prefix("overlay / overlay "))?;
    options.split([',', ' ']).find_map(|option| option.strip_prefix("upperdir=")).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_layer_is_that_of_the_root() {
        let mounts = "overlay /a overlay rw,upperdir=/other 0 0\noverlay / overlay rw,lowerdir=/l,upperdir=/fs 0 0";
        assert_eq!(super::writable_layer(mounts).as_deref(), Some("/fs"));
    }
}
