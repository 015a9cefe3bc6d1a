//! Connects to Docker, and checks that it is supported.

use std::io;
use std::time::Duration;

use bollard::models::SystemInfo;
use bollard::{API_DEFAULT_VERSION, ClientVersion, Docker};
use tokio::net::UnixStream;

use super::unreachable;
use crate::runtime::RuntimeError;

/// The API version of Docker 20.10, the oldest supported version.
const OLDEST_API: ClientVersion = ClientVersion { major_version: 1, minor_version: 41 };
/// Loading a large image may take minutes.
const CALL_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout of the first requests, which Docker answers quickly unless it hangs.
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// The socket of Docker unless DOCKER_HOST is set.
const SOCKET: &str = "/var/run/docker.sock";

pub(in crate::runtime::docker) fn address() -> Result<String, RuntimeError> {
    let host = std::env::var("DOCKER_HOST").unwrap_or_else(|_| format!("unix://{SOCKET}"));
    host.strip_prefix("unix://").map(str::to_owned).ok_or_else(|| {
        RuntimeError::Unusable(format!(
            "DOCKER_HOST is {host}, but servos need Docker on this machine: unset it, or set it to unix://PATH"
        ))
    })
}

/// Connects to the socket of Docker, negotiates the API version and checks whether this Docker is supported.
pub(in crate::runtime::docker) async fn open(path: &str) -> Result<(Docker, SystemInfo), RuntimeError> {
    UnixStream::connect(path).await.map_err(|error| RuntimeError::Unusable(connect_error(path, &error)))?;
    let engine = Docker::connect_with_unix(path, CALL_TIMEOUT.as_secs(), API_DEFAULT_VERSION).map_err(unreachable)?;
    let negotiation = async {
        let engine = engine.negotiate_version().await?;
        let version = engine.version().await?;
        Ok((engine, version))
    };
    let (engine, version) = match tokio::time::timeout(PING_TIMEOUT, negotiation).await {
        Ok(result) => result.map_err(unreachable)?,
        Err(_) => {
            return Err(RuntimeError::Unusable(format!(
                "Docker did not answer on {path} within {} s; see `docker info` and `journalctl -u docker`",
                PING_TIMEOUT.as_secs()
            )));
        }
    };
    if engine.client_version() < OLDEST_API {
        let version = version.version.unwrap_or_default();
        return Err(RuntimeError::Unusable(format!("Docker {version} is too old: install Docker 20.10 or later")));
    }
    let info = engine.info().await.map_err(unreachable)?;
    if info.security_options.iter().flatten().any(|option| option == "name=rootless") {
        return Err(RuntimeError::Unusable(format!(
            "the Docker engine on {path} is rootless, which is not supported, as its containers cannot be reached \
             from the host: start the system-wide Docker with `sudo systemctl start docker` and unset DOCKER_HOST"
        )));
    }
    Ok((engine, info))
}

/// Explains why Docker cannot be reached, and how to fix it.
fn connect_error(path: &str, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => format!(
            "Docker is not running on this machine ({path} does not exist): install Docker 20.10 or later, or \
             start it with `sudo systemctl start docker`"
        ),
        io::ErrorKind::ConnectionRefused => {
            format!("Docker is not running (nothing listens on {path}): start it with `sudo systemctl start docker`")
        }
        io::ErrorKind::PermissionDenied => format!(
            "this user is not allowed to use Docker ({path}: permission denied): add it to the group docker with \
             `sudo usermod -aG docker $USER`, then run `newgrp docker` or log in again"
        ),
        _ => format!("cannot connect to Docker on {path}: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::runtime::docker::engine::mock::MockEngine;

    #[test]
    fn connection_errors_say_how_to_fix_them() {
        for (kind, advice) in [
            (io::ErrorKind::NotFound, "install Docker 20.10"),
            (io::ErrorKind::ConnectionRefused, "systemctl start docker"),
            (io::ErrorKind::PermissionDenied, "newgrp docker"),
        ] {
            let why = connect_error("/run/docker.sock", &kind.into());
            assert!(why.contains(advice) && why.contains("/run/docker.sock"), "{why}");
        }
    }

    fn engine(version: &'static str, api: &'static str, info: Value) -> MockEngine {
        MockEngine::start(move |_, path| match path {
            "/version" => (200, json!({ "Version": version, "ApiVersion": api })),
            "/info" => (200, info.clone()),
            _ => (404, json!({ "message": "page not found" })),
        })
    }

    #[tokio::test]
    async fn old_docker_versions_are_refused() {
        let old = engine("19.03.15", "1.40", json!({}));
        let why = open(&old.socket()).await.unwrap_err().to_string();
        assert_eq!(why, "Docker 19.03.15 is too old: install Docker 20.10 or later");
        open(&engine("20.10.24", "1.41", json!({})).socket()).await.unwrap();
    }

    #[tokio::test]
    async fn rootless_docker_is_refused() {
        let rootless =
            engine("26.1.5", "1.45", json!({ "SecurityOptions": ["name=seccomp,profile=builtin", "name=rootless"] }));
        let why = open(&rootless.socket()).await.unwrap_err().to_string();
        assert!(why.contains("is rootless") && why.contains("unset DOCKER_HOST"), "{why}");
    }
}
