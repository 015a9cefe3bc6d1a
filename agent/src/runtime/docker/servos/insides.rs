//! Finds the process and the files of a container on the host.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bollard::models::ContainerInspectResponse;
use pontoon_kit::clock;
use pontoon_model::{AppId, Fate, ServoId, ServoSpec, SetAside, Timestamp, Written};

use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::labels;
use crate::runtime::listeners::is_in_container;
use crate::runtime::set_aside::Copy;
use crate::runtime::written::Writable;
use crate::runtime::{Insides, RuntimeError};

#[derive(Default)]
pub(in crate::runtime::docker) struct Containers {
    known: Mutex<BTreeMap<ServoId, Container>>,
    /// The servos whose container this run of the agent has made, and which have not been up. They have no user's data.
    never_up: Mutex<BTreeSet<ServoId>>,
    /// Held while the containers that wait for their copy are dealt with.
    pub(super) retrying: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
pub(super) struct Container {
    pub(super) id: String,
    pub(super) writable: Arc<Writable>,
    /// Set if its data is kept.
    pub(super) copy: Option<(AppId, Arc<Mutex<Copy>>)>,
    /// Its volume of loose files, on the host.
    pub(super) loose_files: Option<PathBuf>,
    pub(super) is_one_off: bool,
}

impl Containers {
    pub(super) fn known(&self) -> MutexGuard<'_, BTreeMap<ServoId, Container>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether its container is known, and is of a one-off or of a servo whose data is not kept.
    pub(in crate::runtime::docker) fn is_short_lived(&self, servo: ServoId) -> bool {
        self.known().get(&servo).is_some_and(|container| container.is_one_off || container.copy.is_none())
    }

    pub(in crate::runtime::docker) fn never_up(&self) -> MutexGuard<'_, BTreeSet<ServoId>> {
        self.never_up.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DockerRuntime {
    pub(in crate::runtime::docker) async fn insides_of(
        &self,
        spec: &ServoSpec,
    ) -> Result<Option<Insides>, RuntimeError> {
        let Some(found) = self.inspect(spec.id).await? else { return Ok(None) };
        // A container from before an upgrade has no label for its app.
        let container = self.remember(spec.id, &found, spec.keeps_files_for);
        container.writable.set_disposable(&spec.disposable);
        container.writable.set_works_at_once(spec.min_uptime.is_some());
        container.writable.save();
        let names = labels_of(&found).map(labels::names).unwrap_or_default();
        let addresses = crate::host::internal_addresses::AddressBlock::of(&self.settings.host).assign(&names);
        Ok(Some(Insides {
            process: process_of(&found),
            log: found.log_path.as_ref().map(PathBuf::from),
            names: addresses.map(|(name, address)| (name.clone(), address)).collect(),
            writable: container.writable,
        }))
    }

    pub(super) fn remember(&self, servo: ServoId, found: &ContainerInspectResponse, app: Option<AppId>) -> Container {
        let mut known = self.containers.known();
        let before = known.remove(&servo).filter(|before| Some(&before.id) == found.id.as_ref());
        let mut container = before.unwrap_or_else(|| self.container_of(found));
        container.copy = container.copy.or_else(|| copy_of(found, app?));
        known.entry(servo).or_insert(container).clone()
    }

    pub(super) fn container_of(&self, found: &ContainerInspectResponse) -> Container {
        let named = found.graph_driver.as_ref().and_then(|driver| driver.data.get("UpperDir")).cloned();
        let mounted = || writable_layer(&fs::read_to_string(process_of(found)?.join("mounts")).ok()?);
        // Docker makes one for each `VOLUME` of the image without a mount, and removes it with the container.
        let anonymous = found.mounts.iter().flatten().filter(|mount| mount.typ.as_deref() == Some("volume"));
        let layers = anonymous.filter_map(|mount| mount.source.clone().zip(mount.destination.clone()));
        let layers = layers.chain(named.or_else(mounted).map(|layer| (layer, "/".to_owned())));
        let layers = layers.map(|(layer, inside)| (layer.into(), inside.into())).collect();
        let created_at = Timestamp(found.created.as_deref().and_then(clock::parse_rfc3339).unwrap_or_default());
        let id = found.id.clone().unwrap_or_default();
        let is_one_off = labels_of(found).is_some_and(labels::is_one_off);
        let writable = Writable::new(layers, created_at).kept_in(self.memo_of(&id));
        let writable = Arc::new(if is_one_off { writable.of_one_off() } else { writable });
        let copy = labels_of(found).and_then(labels::keeps_files_for).and_then(|app| copy_of(found, app));
        let loose =
            found.mounts.iter().flatten().find(|mount| mount.destination.as_deref() == Some(Written::LOOSE_FILES));
        let loose_files = loose.and_then(|mount| mount.source.clone()).map(PathBuf::from);
        Container { id, writable, copy, loose_files, is_one_off }
    }

    /// The file with what is only known of a container while it runs.
    pub(super) fn memo_of(&self, id: &str) -> PathBuf {
        self.settings.init.with_file_name("layers").join(format!("{id:.12}.json"))
    }
}

fn copy_of(found: &ContainerInspectResponse, app: AppId) -> Option<(AppId, Arc<Mutex<Copy>>)> {
    let labels = labels_of(found)?;
    let (servo, release) = (labels::servo(labels)?, labels::origin(labels).map(|origin| origin.release));
    let fate = if labels::is_one_off(labels) { Fate::Undecided } else { Fate::Waiting };
    let folder = folder_of(servo, found.id.as_ref()?);
    let record = SetAside { folder, app, servo, release, fate, ..SetAside::default() };
    Some((app, Arc::new(Mutex::new(Copy::new(record)))))
}

pub(super) fn folder_of(servo: ServoId, container: &str) -> String {
    format!("{}/{servo}-{container:.12}", SetAside::PARENT)
}

fn labels_of(found: &ContainerInspectResponse) -> Option<&HashMap<String, String>> {
    found.config.as_ref()?.labels.as_ref()
}

pub(super) fn process_of(found: &ContainerInspectResponse) -> Option<PathBuf> {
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
