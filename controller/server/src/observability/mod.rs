//! What the cluster reports: status, problems and alerts, logs, events, metrics and history. It is the top feature,
//! because it shows the problems of all others.

pub(crate) mod alerts;
mod comparison;
pub(crate) mod conflicts;
mod event_rows;
pub(crate) mod events;
pub(crate) mod findings;
pub(crate) mod history;
pub(crate) mod log_drain;
pub(crate) mod logs;
pub(crate) mod metrics;
pub(crate) mod outages;
pub(crate) mod problems;
pub(crate) mod requests;
mod secrets;
pub(crate) mod status;
pub(crate) mod usage;
pub(crate) mod webhook;

#[cfg(test)]
mod tests;

use crate::leader::Runner;
use crate::rest::Api;
use log_drain::Follower;
use log_drain::task::LogDrainKeeper;
use webhook::task::WebhookSender;

pub(crate) fn add_leader_tasks(runner: &mut Runner, api: &Api, memory: crate::leader::LeaderMemory) {
    runner.add(comparison::Comparer::new(api.clone(), memory));
    runner.add(WebhookSender {
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        sealing: api.cluster.sealing.clone(),
        by_dns: api.acme_by_dns,
    });
    let follower = Follower { feed: api.cluster.feed.clone(), logs: api.logs.clone(), tails: api.tails.clone() };
    runner.add(LogDrainKeeper {
        follower,
        proposer: api.cluster.proposer.clone(),
        sealing: api.cluster.sealing.clone(),
    });
}
