//! Puts the [walls] around Docker's networks, before a container starts in one.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bollard::models::Network;
use bollard::query_parameters::ListNetworksOptionsBuilder;
use pontoon_model::{BuildSpec, Destination, ServoSpec};
use pontoon_proto::BalancerSources;

use super::bridge::{BRIDGE_OPTION, DefaultBridge, PROXY_VARIABLES};
use super::own_networks::{offline_prefix, walled_prefix};
use crate::host::internal_addresses::AddressBlock;
use crate::host::walls::{self, Enclosure, Walls};
use crate::runtime::docker::DockerRuntime;
use crate::runtime::docker::containers::labels;
use crate::runtime::docker::engine::describe;
use crate::runtime::{Openings, OwnNetwork, RuntimeError};

#[derive(Default)]
pub(in crate::runtime::docker) struct Known {
    wanted: Mutex<Wanted>,
    /// Held while rules are written, so that the newest are written last.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Default, Clone)]
struct Wanted {
    openings: Openings,
    cluster: BalancerSources,
    borrowed: Option<(String, Vec<String>)>,
}

impl Known {
    fn wanted(&self) -> MutexGuard<'_, Wanted> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_building(&self) -> bool {
        self.wanted().openings.contains_key(&OwnNetwork::Builds)
    }

    pub(in crate::runtime::docker) fn cluster(&self) -> BalancerSources {
        self.wanted().cluster.clone()
    }
}

impl DockerRuntime {
    pub(in crate::runtime::docker) async fn renew_walls(
        &self,
        openings: Openings,
        cluster: BalancerSources,
    ) -> Result<(), String> {
        let has_any = {
            let mut wanted = self.walls.wanted();
            wanted.openings.extend(openings);
            wanted.cluster = cluster;
            !wanted.openings.is_empty()
        };
        // An agent that was killed during a build has left rules for Docker's own bridge.
        let has_old = async || is_root() && walls::is_hooked(&walled_prefix(&self.settings)).await == Ok(true);
        if has_any || has_old().await { self.raise_walls().await } else { Ok(()) }
    }

    pub(in crate::runtime::docker) async fn enclose_servo(&self, spec: &ServoSpec) -> Result<(), RuntimeError> {
        let Some((network, allowed)) = OwnNetwork::with_openings(spec) else { return Ok(()) };
        // The assignment may be newer than the spec of a start that has waited for its image.
        self.walls.wanted().openings.entry(network).or_insert(allowed);
        self.raise_walls().await.map_err(|why| RuntimeError::Start { servo: spec.id, why })
    }

    /// Returns the network for the containers of a build. [`Self::end_build_wall`] must follow.
    pub(in crate::runtime::docker) async fn build_network(&self, spec: &BuildSpec) -> Result<String, RuntimeError> {
        if spec.wall.is_none() {
            self.renew_network().await?;
            return Ok(self.network());
        }
        self.open_for_build(spec).await;
        let _alone = self.own_networks.lock().await;
        let network = self.ensure_own_network(&OwnNetwork::Builds).await?;
        self.raise_walls().await.map_err(RuntimeError::Build)?;
        Ok(network)
    }

    /// BuildKit can only use Docker's own bridge. [`Self::end_build_wall`] must follow.
    pub(in crate::runtime::docker) async fn enclose_buildkit(&self, spec: &BuildSpec) -> Result<(), String> {
        if spec.wall.is_none() {
            return Ok(());
        }
        self.open_for_build(spec).await;
        let bridge = DefaultBridge::of(&self.engine).await.interface;
        let ports = std::fs::read_dir(format!("/sys/class/net/{bridge}/brif")).into_iter().flatten().flatten();
        let others = ports.filter_map(|port| port.file_name().into_string().ok()).collect();
        self.walls.wanted().borrowed = Some((bridge, others));
        self.raise_walls().await
    }

    async fn open_for_build(&self, spec: &BuildSpec) {
        let mut allowed = proxies().await;
        allowed.extend(spec.wall.iter().flat_map(|wall| &wall.allowed));
        self.walls.wanted().openings.insert(OwnNetwork::Builds, allowed);
    }

    pub(in crate::runtime::docker) async fn end_build_wall(&self) {
        let had_wall = {
            let mut wanted = self.walls.wanted();
            wanted.borrowed = None;
            wanted.openings.remove(&OwnNetwork::Builds).is_some()
        };
        if had_wall && let Err(why) = self.raise_walls().await {
            tracing::warn!(why, "cannot remove the firewall rules of a build; retrying");
        }
    }

    pub(in crate::runtime::docker) async fn remove_walls(&self) {
        if is_root()
            && let Err(why) = walls::remove(&walled_prefix(&self.settings)).await
        {
            tracing::warn!(why, "cannot remove the firewall rules of projects; they are gone after a reboot");
        }
    }

    async fn raise_walls(&self) -> Result<(), String> {
        if !is_root() {
            static WARNED: std::sync::Once = std::sync::Once::new();
            WARNED
                .call_once(|| tracing::warn!("projects reach this machine and its networks, as the agent is not root"));
            return Ok(());
        }
        let _writing = self.walls.writing.lock().await;
        let options = ListNetworksOptionsBuilder::default().filters(&self.label_filter()).build();
        let networks = self.engine.list_networks(Some(options)).await.map_err(|error| describe(&error))?;
        let Wanted { openings, cluster, borrowed } = self.walls.wanted().clone();
        let mut enclosures = Vec::from_iter(networks.into_iter().filter_map(|network| enclosure(network, &openings)));
        if let Some(((bridge, _), allowed)) = borrowed.as_ref().zip(openings.get(&OwnNetwork::Builds)) {
            enclosures.push(Enclosure { bridge: bridge.clone(), own: None, allowed: allowed.clone() });
        }
        let (prefix, links) = (walled_prefix(&self.settings), AddressBlock::of(&self.settings.host));
        let raised = Walls { prefix, offline: offline_prefix(&self.settings), links, cluster, enclosures, borrowed }
            .raise()
            .await;
        raised.map_err(|why| format!("the firewall rules of its project cannot be set: {why}"))
    }
}

fn is_root() -> bool {
    nix::unistd::geteuid().is_root()
}

fn enclosure(network: Network, openings: &Openings) -> Option<Enclosure> {
    let label = network.labels?.remove(labels::GROUP)?;
    let (own, allowed) = openings.iter().find(|(own, _)| own.to_string() == label)?;
    let subnet = network.ipam?.config?.into_iter().find_map(|config| config.subnet);
    let bridge = network.options?.remove(BRIDGE_OPTION)?;
    Some(Enclosure { bridge, own: subnet.filter(|_| own.is_of_group()), allowed: allowed.clone() })
}

/// Builds get the proxies of the agent, which are usually in a private network.
async fn proxies() -> BTreeSet<Destination> {
    let names = PROXY_VARIABLES.iter().filter(|name| !name.eq_ignore_ascii_case("no_proxy"));
    let mut found = BTreeSet::new();
    for url in names.filter_map(|name| std::env::var(name).ok()?.parse::<hyper::Uri>().ok()) {
        let port = url.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
        let addresses = tokio::net::lookup_host((url.host().unwrap_or_default(), port)).await.into_iter().flatten();
        let destination =
            |at: SocketAddr| Destination { addresses: at.ip().to_string().parse().ok(), port: NonZeroU16::new(port) };
        found.extend(addresses.filter(SocketAddr::is_ipv4).map(destination));
    }
    found
}
