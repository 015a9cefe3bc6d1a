//! The machines of the cluster: controllers, hosts and balancers, and how they join, move and leave.

pub(crate) mod address;
pub(crate) mod admission;
pub(crate) mod balancers;
pub(crate) mod controllers;
mod convert;
pub(crate) mod enrolment;
mod founding;
pub(crate) mod hosts;
pub(crate) mod installation;
pub(crate) mod network;
pub(crate) mod problems;
pub(crate) mod trust;
pub(crate) mod upgrade;
mod voters;

use crate::config::Config;
use crate::leader::Runner;
use crate::rest::Api;
use admission::Admission;
use founding::AuthorityFounder;
use voters::VoterKeeper;

pub(crate) fn add_leader_tasks(runner: &mut Runner, api: &Api, config: &Config) {
    runner.add(VoterKeeper(Admission {
        queue: api.consensus.membership(),
        consensus: api.consensus.clone(),
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
    }));
    if let Some(config) = config.founding.clone() {
        runner.add(AuthorityFounder {
            config,
            feed: api.cluster.feed.clone(),
            proposer: api.cluster.proposer.clone(),
            sealing: api.cluster.sealing.clone(),
        });
    }
}
