//! The folders in which Docker stores images and containers.

use std::path::{Path, PathBuf};

use bollard::models::SystemInfo;
use serde::Deserialize;

pub(in crate::runtime::docker) const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";
const CONTAINERD_ROOT: &str = "/var/lib/containerd";

/// With containerd's image store, most is in containerd's own folder, which Docker's `data-root` does not move.
/// `images/build.sh` finds it in the same way.
pub(in crate::runtime::docker) fn folders(info: &SystemInfo, containerd_config: &Path) -> Vec<PathBuf> {
    let mut status = info.driver_status.iter().flatten().flatten();
    let uses_containerd = status.any(|value| value.starts_with("io.containerd.snapshotter"));
    let of_containerd = uses_containerd.then(|| containerd_root(containerd_config));
    info.docker_root_dir.iter().map(PathBuf::from).chain(of_containerd).collect()
}

/// Docker does not report it.
fn containerd_root(config: &Path) -> PathBuf {
    #[derive(Deserialize)]
    struct Config {
        root: Option<PathBuf>,
    }
    let read = || -> Result<_, crate::runtime::docker::engine::socket::Failure> {
        let text = pontoon_kit::file::read_if_there(config)?.unwrap_or_default();
        Ok(toml::from_slice::<Config>(&text)?.root)
    };
    let root = read().inspect_err(|error| {
        tracing::warn!(%error, "cannot read {}; watching the disk of {CONTAINERD_ROOT}", config.display());
    });
    root.ok().flatten().unwrap_or_else(|| CONTAINERD_ROOT.into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_folder_of_containerd_counts_if_docker_uses_its_image_store() {
        let config = tempfile::NamedTempFile::new().unwrap();
        let found = |status: [&str; 2], text: &str| {
            std::fs::write(&config, text).unwrap();
            let info = json!({ "DockerRootDir": "/mnt/docker", "DriverStatus": [status] });
            format!("{:?}", folders(&serde_json::from_value(info).unwrap(), config.path()))
        };
        let containerd = ["driver-type", "io.containerd.snapshotter.v1"];
        let moved = "version = 2\r\nroot = '/mnt/images'\r\n[grpc]\r\nuid = 0";
        assert_eq!(found(["Backing Filesystem", "extfs"], moved), r#"["/mnt/docker"]"#);
        assert_eq!(found(containerd, moved), r#"["/mnt/docker", "/mnt/images"]"#);
        assert_eq!(found(containerd, "#root = '/a'"), r#"["/mnt/docker", "/var/lib/containerd"]"#);
    }
}
