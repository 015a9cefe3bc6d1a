//! The bridge network of the containers of a cluster. It does not allow traffic between them.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error as EngineError;
use bollard::models::NetworkCreateRequest;
use bollard::query_parameters::{ListNetworksOptionsBuilder, StartContainerOptions};

use crate::host::mtu;
use crate::runtime::RuntimeError;
use crate::runtime::docker::DockerSettings;
use crate::runtime::docker::containers::labels;
use crate::runtime::docker::engine::{describe, status, unreachable};

/// Copied from the environment of the agent, so that builds use the same proxy.
pub(in crate::runtime::docker) const PROXY_VARIABLES: [&str; 6] =
    ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"];
pub(super) const BRIDGE_OPTION: &str = "com.docker.network.bridge.name";
/// Whether the containers of a network reach each other.
pub(super) const ICC_OPTION: &str = "com.docker.network.bridge.enable_icc";
const MTU_OPTION: &str = "com.docker.network.driver.mtu";
/// Before version 25, Docker lets two agents create networks with the same name at the same time, and then cannot start
/// containers until only one of them is left.
const AMBIGUOUS_WAIT: Duration = Duration::from_millis(100);
/// Enough for a Docker engine under load.
const AMBIGUOUS_TRIES: u32 = 50;
/// Each attempt creates or removes a network. Many are only needed if something else does the opposite.
const ATTEMPTS: u32 = 20;

/// Returns the id of the network of the cluster, and creates it if it does not exist. Several agents on one machine may
/// do this at the same time.
pub(in crate::runtime::docker) async fn ensure(
    engine: &Docker,
    settings: &DockerSettings,
) -> Result<String, RuntimeError> {
    let name = name_of(settings);
    for _ in 0..ATTEMPTS {
        let same = all(engine, &name).await?;
        let Some((oldest, newer)) = same.split_first() else {
            create(engine, settings, &name).await?;
            continue;
        };
        if newer.is_empty() {
            return Ok(oldest.clone());
        }
        let mut removed = false;
        for id in newer {
            removed |= remove(engine, id).await?;
        }
        // The newer ones have containers, so remove the oldest one unless it has containers, too.
        if !removed && !remove(engine, oldest).await? {
            return Ok(oldest.clone());
        }
    }
    Err(RuntimeError::Unusable(format!(
        "another program keeps creating or removing the Docker network {name}; see `docker events --filter type=network`"
    )))
}

async fn create(engine: &Docker, settings: &DockerSettings, name: &str) -> Result<(), RuntimeError> {
    let request = NetworkCreateRequest {
        name: name.to_owned(),
        driver: Some("bridge".into()),
        options: Some(options(engine, (ICC_OPTION, "false")).await),
        labels: Some(HashMap::from([(labels::CLUSTER.into(), settings.cluster.clone())])),
        ..Default::default()
    };
    match engine.create_network(request).await {
        Ok(_) => Ok(()),
        // Another agent has just created it: since version 25, Docker does not allow two networks with the same name.
        Err(error) if status(&error) == Some(409) => Ok(()),
        Err(error) => Err(unreachable(error)),
    }
}

/// The options of a new network: `own`, and the MTU.
pub(in crate::runtime::docker) async fn options(engine: &Docker, own: (&str, &str)) -> HashMap<String, String> {
    // Docker applies the `mtu` of daemon.json to its default network only. People set it if the narrow link is beyond their router.
    let configured = Some(DefaultBridge::of(engine).await.mtu).filter(|mtu| *mtu < mtu::DOCKERS);
    let mtu = configured.into_iter().chain(mtu::reduced()).min().map(|mtu| (MTU_OPTION.to_owned(), mtu.to_string()));
    mtu.into_iter().chain([(own.0.to_owned(), own.1.to_owned())]).collect()
}

/// Docker's own network.
pub(in crate::runtime::docker) struct DefaultBridge {
    pub(in crate::runtime::docker) interface: String,
    pub(in crate::runtime::docker) mtu: u32,
}

impl DefaultBridge {
    pub(in crate::runtime::docker) async fn of(engine: &Docker) -> Self {
        let network = engine.inspect_network("bridge", None).await.ok();
        let mut options = network.and_then(|network| network.options).unwrap_or_default();
        Self {
            interface: options.remove(BRIDGE_OPTION).unwrap_or_else(|| "docker0".into()),
            mtu: options.get(MTU_OPTION).and_then(|mtu| mtu.parse().ok()).unwrap_or(mtu::DOCKERS),
        }
    }
}

pub(in crate::runtime::docker) async fn gateway(engine: &Docker, id: &str) -> Option<IpAddr> {
    let subnets = engine.inspect_network(id, None).await.ok()?.ipam?.config?;
    subnets.into_iter().find_map(|subnet| subnet.gateway?.parse::<Ipv4Addr>().ok()).map(IpAddr::V4)
}

fn name_of(settings: &DockerSettings) -> String {
    format!("pontoon-{}", settings.cluster)
}

/// The ids of all networks with this name, oldest first.
async fn all(engine: &Docker, name: &str) -> Result<Vec<String>, RuntimeError> {
    let filters = HashMap::from([("name", vec![name])]);
    let options = ListNetworksOptionsBuilder::default().filters(&filters).build();
    let found = engine.list_networks(Some(options)).await.map_err(unreachable)?;
    // The filter also finds longer names.
    let mut same: Vec<_> = found.into_iter().filter(|network| network.name.as_deref() == Some(name)).collect();
    same.sort_by(|one, other| (&one.created, &one.id).cmp(&(&other.created, &other.id)));
    Ok(same.into_iter().filter_map(|network| network.id).collect())
}

/// Starts a container, and tries again while there are two networks with the same name.
pub(in crate::runtime::docker) async fn start(
    engine: &Docker,
    settings: &DockerSettings,
    container: &str,
) -> Result<(), EngineError> {
    let mut tries = 0;
    loop {
        tries += 1;
        match engine.start_container(container, None::<StartContainerOptions>).await {
            Err(error) if tries < AMBIGUOUS_TRIES && describe(&error).contains("is ambiguous") => {
                if let Err(error) = ensure(engine, settings).await {
                    tracing::warn!(%error, "cannot remove duplicate networks");
                }
                tokio::time::sleep(AMBIGUOUS_WAIT).await;
            }
            started => return started.map(drop),
        }
    }
}

/// Removes a network unless it is in use. Returns whether it is gone.
pub(in crate::runtime::docker) async fn remove(engine: &Docker, id: &str) -> Result<bool, RuntimeError> {
    match engine.remove_network(id).await {
        Ok(()) => Ok(true),
        Err(error) if status(&error) == Some(404) => Ok(true),
        Err(error) if matches!(status(&error), Some(403 | 409)) => Ok(false),
        Err(error) => Err(unreachable(error)),
    }
}

/// Removes the network of the cluster unless it is in use.
pub(in crate::runtime::docker) async fn leave(engine: &Docker, settings: &DockerSettings) -> Result<(), RuntimeError> {
    for id in all(engine, &name_of(settings)).await? {
        remove(engine, &id).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use serde_json::json;

    use super::*;
    use crate::runtime::docker::engine::mock::{MockEngine, settings};

    const NAME: &str = "pontoon-dev";

    /// A mock engine where another agent creates the network `theirs` just before this one requests `ours`. Also
    /// returns the ids of the existing networks.
    fn engine_with_another_agent(allows_duplicates: bool) -> (MockEngine, Arc<Mutex<Vec<String>>>) {
        let there: Arc<Mutex<Vec<String>>> = Arc::default();
        let networks = Arc::clone(&there);
        let engine = MockEngine::start(move |method, path| {
            let mut networks = networks.lock().unwrap();
            match (method.as_str(), path) {
                ("GET", "/networks") => {
                    let made = |id: &str| format!("2026-01-01T00:00:0{}Z", if id == "theirs" { 1 } else { 2 });
                    (200, networks.iter().map(|id| json!({ "Id": id, "Name": NAME, "Created": made(id) })).collect())
                }
                ("POST", "/networks/create") => {
                    networks.push("theirs".into());
                    if !allows_duplicates {
                        return (409, json!({ "message": format!("network with name {NAME} already exists") }));
                    }
                    networks.push("ours".into());
                    (201, json!({ "Id": "ours", "Warning": "" }))
                }
                ("DELETE", path) => {
                    networks.retain(|id| !path.ends_with(id.as_str()));
                    (204, json!(null))
                }
                _ => (500, json!({ "message": format!("unexpected: {method} {path}") })),
            }
        });
        (engine, there)
    }

    #[tokio::test]
    async fn a_network_gets_the_mtu_that_docker_is_configured_with() {
        let engine = MockEngine::start(|_, _| (200, json!({ "Options": { MTU_OPTION: "576" } })));
        let expected = [("own", "1"), (MTU_OPTION, "576")].map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(options(&engine.client(), ("own", "1")).await, expected.into());
    }

    #[tokio::test]
    async fn a_network_that_another_agent_made_first_is_used() {
        for allows_duplicates in [false, true] {
            let (engine, there) = engine_with_another_agent(allows_duplicates);
            assert_eq!(ensure(&engine.client(), &settings()).await.unwrap(), "theirs", "{allows_duplicates}");
            assert_eq!(*there.lock().unwrap(), ["theirs"], "{allows_duplicates}");
        }
    }
}
