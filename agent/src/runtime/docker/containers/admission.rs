//! The one place where containers are created. It checks the final specification, whatever has produced it, so that no mistake in
//! a manifest's or compose file's translation can give a container more of its host than was granted.

use std::path::{Component, Path, PathBuf};

use bollard::Docker;
use bollard::errors::Error as EngineError;
use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType};
use bollard::query_parameters::CreateContainerOptionsBuilder;
use pontoon_model::{Confinement, HostAccess};

use super::host_access::HOST_NETWORK;
use crate::runtime::docker::DockerSettings;
use crate::runtime::docker::storage::{caches, files};

/// What one container may have of its host.
#[derive(Default)]
pub(in crate::runtime::docker) struct Allowance {
    /// Files and folders of the agent that it may mount, or mount parts of.
    paths: Vec<PathBuf>,
    /// The beginning of the names of Docker's volumes that it may mount.
    volumes: Option<String>,
    /// The controllers assign a servo with this only where an admin has granted it.
    granted: HostAccess,
}

impl Allowance {
    pub(in crate::runtime::docker) fn of_servo(settings: &DockerSettings, granted: &HostAccess) -> Self {
        let own = [&settings.volumes, &settings.mounts, &settings.init, &settings.start_gates()];
        let paths = own.into_iter().cloned().chain(files::folder(settings).ok()).collect();
        Self { paths, volumes: None, granted: granted.clone() }
    }

    pub(in crate::runtime::docker) fn of_build(settings: &DockerSettings) -> Self {
        let volumes = Some(caches::prefix(&settings.cluster));
        Self { paths: Vec::from_iter(settings.ca_bundle.clone()), volumes, granted: HostAccess::default() }
    }

    /// The first thing that goes beyond it.
    fn excess(&self, config: &HostConfig) -> Option<String> {
        let granted = &self.granted;
        let is_set = |mode: &Option<String>| mode.as_ref().is_some_and(|mode| !mode.is_empty());
        let network = config.network_mode.as_deref().unwrap_or_default();
        let others = [&config.ipc_mode, &config.uts_mode, &config.userns_mode, &config.cgroup_parent, &config.runtime];
        let switches = [
            ("privileges", config.privileged == Some(true) && !granted.privileged),
            ("the processes of others", is_set(&config.pid_mode) && !granted.pid),
            ("the network of others", (network == HOST_NETWORK && !granted.network) || network.contains(':')),
            ("a GPU", config.device_requests.iter().flatten().next().is_some() && !granted.gpus),
            ("a namespace or runtime of others", others.into_iter().any(is_set)),
            ("the volumes or devices of others", config.volumes_from.is_some() || config.device_cgroup_rules.is_some()),
        ];
        let devices = config.devices.iter().flatten().filter_map(|device| device.path_on_host.as_ref());
        let sources = config.mounts.iter().flatten().filter_map(source);
        let mut texts = (config.cap_add.iter().flatten().filter(|name| !granted.capabilities.contains(*name)))
            .chain(devices.filter(|path| !granted.devices.values().any(|own| own == *path)))
            .chain(config.security_opt.iter().flatten().filter(|option| !self.has_option(option)))
            .chain(config.binds.iter().flatten().filter(|bind| !self.has_bind(bind)))
            .chain(sources.filter(|path| !self.has_path(path)));
        switches
            .into_iter()
            .find(|(_, is_excess)| *is_excess)
            .map(|(what, _)| what.to_owned())
            .or(texts.next().cloned())
    }

    fn has_option(&self, option: &str) -> bool {
        let is_meant = |kind: &Confinement| option.split('=').next() == Some(kind.name());
        option == "no-new-privileges" || self.granted.unconfined.iter().any(is_meant)
    }

    /// As in `SOURCE:TARGET:ro`.
    fn has_bind(&self, bind: &str) -> bool {
        let source = bind.split(':').next().unwrap_or_default();
        self.has_path(source)
            || self.volumes.as_ref().is_some_and(|prefix| source.starts_with(prefix))
            || self.granted.mounts.values().any(|own| own.source == source && (!own.read_only || bind.ends_with(":ro")))
    }

    fn has_path(&self, path: &str) -> bool {
        let stays_inside = |rest: &Path| rest.components().all(|part| part != Component::ParentDir);
        self.paths.iter().any(|own| Path::new(path).strip_prefix(own).is_ok_and(stays_inside))
    }
}

/// The path on the host. One of Docker's volumes can have one, too.
fn source(mount: &Mount) -> Option<&String> {
    match mount.typ {
        Some(MountType::TMPFS) => None,
        _ => mount
            .source
            .as_ref()
            .or_else(|| mount.volume_options.as_ref()?.driver_config.as_ref()?.options.as_ref()?.get("device")),
    }
}

/// A refusal has the form of one by Docker, so that callers report both alike.
pub(in crate::runtime::docker) async fn create(
    engine: &Docker,
    name: &str,
    body: ContainerCreateBody,
    allowance: &Allowance,
) -> Result<(), EngineError> {
    if let Some(excess) = body.host_config.as_ref().and_then(|config| allowance.excess(config)) {
        let message =
            format!("its container would get {excess}, which is not granted; please report this as a bug in Pontoon");
        return Err(EngineError::DockerResponseServerError { status_code: 403, message });
    }
    let options = CreateContainerOptionsBuilder::default().name(name).build();
    #[expect(clippy::disallowed_methods, reason = "this is the one place")]
    engine.create_container(Some(options), body).await.map(drop)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_container_gets_nothing_of_its_host_that_is_not_granted() {
        let granted =
            json!({"mounts": {"/films": {"source": "/srv/films", "read_only": true}}, "capabilities": ["NET_ADMIN"]});
        let allowance =
            Allowance { paths: vec!["/own".into()], volumes: None, granted: serde_json::from_value(granted).unwrap() };
        let excess = |config: &serde_json::Value| allowance.excess(&serde_json::from_value(config.clone()).unwrap());
        assert_eq!(excess(&json!({"Binds": ["/own/a:/a", "/srv/films:/films:ro"], "CapAdd": ["NET_ADMIN"]})), None);
        for config in [
            json!({"Privileged": true}),
            json!({"PidMode": "host"}),
            json!({"IpcMode": "host"}),
            json!({"NetworkMode": "host"}),
            json!({"NetworkMode": "container:other"}),
            json!({"CapAdd": ["SYS_ADMIN"]}),
            json!({"Devices": [{"PathOnHost": "/dev/sda"}]}),
            json!({"SecurityOpt": ["seccomp=unconfined"]}),
            json!({"Binds": ["/srv/films:/films:rw"]}),
            json!({"Binds": ["a-volume-of-docker:/a"]}),
            json!({"Mounts": [{"Type": "bind", "Source": "/own/../etc"}]}),
            json!({"Mounts": [{"Type": "volume", "VolumeOptions": {"DriverConfig": {"Options": {"device": "/"}}}}]}),
            json!({"VolumesFrom": ["other"]}),
        ] {
            assert!(excess(&config).is_some(), "{config}");
        }
    }
}
