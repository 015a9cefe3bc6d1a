//! The networks beside that of the cluster. The containers of a group reach each other in theirs, under the names that Docker's DNS has for
//! them. A project has one so that the firewall can tell its containers from others.
//!
//! A servo is on one network only, since programs that listen on their host name, or announce their address, expect one. The names of these
//! bridges have a common beginning, so that one firewall rule covers them all.

use std::net::Ipv4Addr;

use bollard::Docker;
use bollard::models::{Ipam, IpamConfig, NetworkCreateRequest};
use bollard::query_parameters::{ListContainersOptionsBuilder, ListNetworksOptionsBuilder};
use pontoon_model::Digest;

use super::bridge;
use crate::config::{GROUP_PREFIX, Subnet};
use crate::runtime::docker::containers::labels;
use crate::runtime::docker::engine::{describe, unreachable};
use crate::runtime::docker::{DockerRuntime, DockerSettings};
use crate::runtime::{OwnNetwork, RuntimeError};

/// 253 containers of a project on one host.
const WALLED_PREFIX: u8 = 24;
/// A route this wide is a way out, as a default route is, and not a network whose machines a group would hide.
const WIDEST_ROUTE: u8 = 8;
/// Other agents of this machine may take a subnet at the same time.
const ATTEMPTS: usize = 20;

/// For iptables, where `+` stands for any ending.
pub(in crate::runtime::docker) fn bridge_pattern(settings: &DockerSettings) -> String {
    format!("{}+", bridge_prefix(settings))
}

/// Of the bridges that have a wall. The others go on with a hexadecimal digit.
pub(super) fn walled_prefix(settings: &DockerSettings) -> String {
    format!("{}w", bridge_prefix(settings))
}

/// Of the bridges that do not reach the internet. The name says so, since it outlasts a restart of the agent.
pub(super) fn offline_prefix(settings: &DockerSettings) -> String {
    format!("{}x", bridge_prefix(settings))
}

/// The name of an interface has at most 15 characters.
fn bridge_prefix(settings: &DockerSettings) -> String {
    let agent = Digest::of(format!("{}/{}", settings.cluster, settings.host).as_bytes());
    format!("pg{}", &agent.short()[..8])
}

impl DockerRuntime {
    /// Returns the name of the network, and creates it if it is missing. The caller holds `own_networks`.
    pub(in crate::runtime::docker) async fn ensure_own_network(
        &self,
        own: &OwnNetwork,
    ) -> Result<String, RuntimeError> {
        let settings = &self.settings;
        let name = format!("pontoon-{}-{}_{own}", settings.cluster, settings.host);
        let known = self.engine.list_networks(None).await.map_err(unreachable)?;
        if known.iter().any(|network| network.name.as_ref() == Some(&name)) {
            return Ok(name);
        }
        let subnets = known.into_iter().filter_map(|network| network.ipam?.config).flatten();
        let mut taken: Vec<Subnet> = subnets.filter_map(|config| config.subnet?.try_into().ok()).collect();
        taken.extend(routes(&std::fs::read_to_string("/proc/net/route").unwrap_or_default()));
        let mut why = "all of it is in use".to_owned();
        let prefix = if own.has_wall() { WALLED_PREFIX.max(settings.group_networks.prefix) } else { GROUP_PREFIX };
        for subnet in free_subnets(settings.group_networks, prefix, &taken).take(ATTEMPTS) {
            match self.engine.create_network(request(&self.engine, settings, &name, own, subnet).await).await {
                Ok(_) => return Ok(name),
                Err(error) => why = describe(&error),
            }
        }
        Err(RuntimeError::Unusable(format!(
            "has no network, as none can be created in {} ({why}); set `group_networks` in the configuration of {} to a free range",
            settings.group_networks, settings.host
        )))
    }

    /// Docker would also remove one whose containers are stopped, and these could then not start again.
    pub(in crate::runtime::docker) async fn remove_unused_networks(&self) -> Result<(), RuntimeError> {
        let _alone = self.own_networks.lock().await;
        let options = ListNetworksOptionsBuilder::default().filters(&self.label_filter()).build();
        let networks = self.engine.list_networks(Some(options)).await.map_err(unreachable)?;
        if networks.is_empty() {
            return Ok(());
        }
        let options = ListContainersOptionsBuilder::default().all(true).filters(&self.servo_filter()).build();
        let containers = self.engine.list_containers(Some(options)).await.map_err(unreachable)?;
        let mut used: Vec<_> = containers.into_iter().filter_map(|found| found.labels?.remove(labels::GROUP)).collect();
        // A build has no container between its steps.
        used.extend(self.walls.is_building().then(|| OwnNetwork::Builds.to_string()));
        for found in networks {
            let group = found.labels.as_ref().and_then(|labels| labels.get(labels::GROUP));
            if let Some(id) = found.id.as_ref().filter(|_| group.is_some_and(|group| !used.contains(group))) {
                bridge::remove(&self.engine, id).await?;
            }
        }
        Ok(())
    }
}

async fn request(
    engine: &Docker,
    settings: &DockerSettings,
    name: &str,
    own: &OwnNetwork,
    subnet: Subnet,
) -> NetworkCreateRequest {
    let number = subnet.first.to_bits();
    let prefix = if matches!(own, OwnNetwork::Offline(_)) { offline_prefix(settings) } else { walled_prefix(settings) };
    let bridge = match own.has_wall() {
        true => format!("{prefix}{:04x}", number >> (32 - WALLED_PREFIX) & 0xffff),
        false => format!("{}{:05x}", bridge_prefix(settings), number >> (32 - GROUP_PREFIX) & 0xf_ffff),
    };
    let mut options = bridge::options(engine, (bridge::BRIDGE_OPTION, &bridge)).await;
    options.insert(bridge::ICC_OPTION.into(), own.is_of_group().to_string());
    let mut labels = labels::own(settings);
    labels.insert(labels::GROUP.into(), own.to_string());
    let config = IpamConfig { subnet: Some(subnet.to_string()), ..IpamConfig::default() };
    NetworkCreateRequest {
        name: name.to_owned(),
        driver: Some("bridge".into()),
        ipam: Some(Ipam { config: Some(vec![config]), ..Ipam::default() }),
        options: Some(options),
        // The walls are for IPv4, and `daemon.json` may turn IPv6 on for all networks.
        enable_ipv6: own.has_wall().then_some(false),
        labels: Some(labels),
        ..Default::default()
    }
}

fn free_subnets(range: Subnet, prefix: u8, taken: &[Subnet]) -> impl Iterator<Item = Subnet> {
    let nth = move |n: u32| Subnet { first: (range.first.to_bits() + (n << (32 - prefix))).into(), prefix };
    (0..1 << (prefix - range.prefix)).map(nth).filter(|subnet| !taken.iter().any(|other| other.overlaps(*subnet)))
}

/// `table` is `/proc/net/route`, whose addresses are hexadecimal and in the order of memory.
fn routes(table: &str) -> impl Iterator<Item = Subnet> {
    let route = |line: &str| {
        let field = |at| u32::from_str_radix(line.split_whitespace().nth(at)?, 16).ok();
        Some(Subnet { first: Ipv4Addr::from(field(1)?.to_ne_bytes()), prefix: field(7)?.count_ones() as u8 })
    };
    table.lines().filter_map(route).filter(|route| route.prefix > WIDEST_ROUTE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_gets_no_subnet_that_a_network_or_a_route_has() {
        let subnet = |text: &str| Subnet::try_from(text.to_owned()).unwrap();
        let hex = |octets: [u8; 4]| format!("{:08X}", u32::from_ne_bytes(octets));
        let line = |to, mask| format!("eth0\t{}\t00000000\t0001\t0\t0\t0\t{}\t0\t0\t0\n", hex(to), hex(mask));
        let table = "Iface\tDestination\n".to_owned()
            + &line([0; 4], [0; 4])
            + &line([10, 0, 0, 0], [255, 0, 0, 0])
            + &line([10, 213, 0, 0], [255, 255, 255, 128]);
        let taken: Vec<_> = routes(&table).chain([subnet("10.213.0.160/27")]).collect();
        let free: Vec<_> = free_subnets(subnet("10.213.0.0/24"), GROUP_PREFIX, &taken).collect();
        assert_eq!(free, [subnet("10.213.0.192/26")]);
    }
}
