//! Autoscaling: of servos by load, and of hosts in cloud pools.

pub mod autoscale;
pub(crate) mod pools;

use crate::config::Config;
use crate::leader::Runner;
use crate::rest::Api;
use autoscale::ScalingStatuses;
use autoscale::metric_commands::MetricCommands;
use autoscale::task::Autoscaler;
use pools::task::PoolKeeper;

pub(crate) fn add_leader_tasks(runner: &mut Runner, api: &Api, config: &Config, statuses: ScalingStatuses) {
    runner.add(Autoscaler {
        own: api.consensus.id(),
        peers: api.consensus.peers(),
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        requests: api.requests.clone(),
        usage: api.usage.clone(),
        history: api.history.clone(),
        statuses,
    });
    runner.add(MetricCommands {
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        terminals: api.terminals.clone(),
    });
    runner.add(PoolKeeper {
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        sealing: api.cluster.sealing.clone(),
        wait_reasons: api.wait_reasons.clone(),
        plain_http: config.rest_tls.is_none(),
    });
}
