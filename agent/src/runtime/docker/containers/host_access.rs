//! Applies `[container.host]`. The controllers only assign a servo with these settings where an admin has granted them.

use std::path::Path;

use bollard::models::{ContainerCreateBody, DeviceMapping, DeviceRequest, PortBinding};
use pontoon_model::{Confinement, HostAccess, HostMount, Privilege};

/// Docker's name for the network of the host.
pub(in crate::runtime::docker) const HOST_NETWORK: &str = "host";

pub(in crate::runtime::docker) fn add(body: &mut ContainerCreateBody, access: &HostAccess) -> Result<(), String> {
    let config = body.host_config.get_or_insert_default();
    for (target, HostMount { source, read_only }) in &access.mounts {
        check_links(source)?;
        // Unlike a `Mount`, this creates a missing folder, as Docker Compose does.
        config
            .binds
            .get_or_insert_default()
            .push(format!("{source}:{target}:{}", if *read_only { "ro" } else { "rw" }));
    }
    config.devices.get_or_insert_default().extend(access.devices.iter().map(|(target, source)| DeviceMapping {
        path_on_host: Some(source.clone()),
        path_in_container: Some(target.clone()),
        cgroup_permissions: Some("rwm".into()),
    }));
    let gpus = || DeviceRequest { count: Some(-1), capabilities: Some(vec![vec!["gpu".into()]]), ..Default::default() };
    config.device_requests = access.gpus.then(|| vec![gpus()]);
    config.cap_add = Some(access.capabilities.iter().cloned().collect());
    config.security_opt.get_or_insert_default().extend(access.unconfined.iter().map(|kind| match kind {
        Confinement::Label => "label=disable".to_owned(),
        other => format!("{}=unconfined", other.name()),
    }));
    for (outside, inside) in access.udp.iter().flat_map(|ports| ports.pairs()) {
        let (inside, binding) =
            (format!("{inside}/udp"), PortBinding { host_ip: None, host_port: Some(outside.to_string()) });
        config
            .port_bindings
            .get_or_insert_default()
            .entry(inside.clone())
            .or_default()
            .get_or_insert_default()
            .push(binding);
        body.exposed_ports.get_or_insert_default().push(inside);
    }
    config.privileged = Some(access.privileged);
    config.pid_mode = access.pid.then(|| "host".into());
    if access.network {
        config.network_mode = Some(HOST_NETWORK.into());
    }
    Ok(())
}

/// A service that can write to a folder could put a link where another one has its grant, and Docker would follow it.
fn check_links(source: &str) -> Result<(), String> {
    let is_root =
        |path: &Path| Privilege::Path { path: path.to_string_lossy().into_owned(), read_only: true }.is_root();
    let real = Path::new(source)
        .ancestors()
        .find_map(|path| Some(path.canonicalize().ok()?.join(Path::new(source).strip_prefix(path).ok()?)));
    match real.filter(|real| is_root(real) && !is_root(Path::new(source))) {
        None => Ok(()),
        Some(real) => {
            Err(format!("{source} leads to {} on its host; mount that path, and have it granted", real.display()))
        }
    }
}
