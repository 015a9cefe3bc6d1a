//! How requests reach apps: domains, certificates, TCP ports, and the settings that balancers apply.

pub(crate) mod acme;
pub(crate) mod app_access;
pub(crate) mod dns;
pub(crate) mod dns_failover;
pub(crate) mod domain_moves;
pub(crate) mod domain_rights;
pub(crate) mod edge;
mod edge_keys;
pub(crate) mod ports;
pub(crate) mod problems;
pub(crate) mod records;
pub(crate) mod zone;

#[cfg(test)]
mod tests;

use crate::config::Config;
use crate::leader::{LeaderMemory, Runner};
use crate::rest::Api;
use acme::{CertificateOrders, DnsHook};
use dns_failover::DnsUpdater;
use edge_keys::EdgeKeyRotator;

pub(crate) fn add_leader_tasks(runner: &mut Runner, api: &Api, config: &Config, memory: LeaderMemory) {
    runner.add(DnsUpdater::new(api, config.dns_failover.clone(), memory));
    runner.add(zone::ZoneKeeper(api.clone()));
    runner.add(acme::RenewalInfo(api.cluster.clone()));
    runner.add(EdgeKeyRotator {
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        sealing: api.cluster.sealing.clone(),
    });
    runner.add(CertificateOrders {
        own: api.consensus.id(),
        peers: api.consensus.peers(),
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        heartbeats: api.heartbeats.clone(),
        sealing: api.cluster.sealing.clone(),
        dns: config.acme_dns_hook.clone().map(DnsHook::new),
    });
}
