//! Apps and what runs of them: variables, releases, servos, jobs, terminal sessions, canaries and previews.

mod balance;
pub(crate) mod canary;
pub(crate) mod convert;
pub(crate) mod env;
pub(crate) mod handlers;
pub(crate) mod host_files;
pub(crate) mod job_problems;
mod job_starter;
pub(crate) mod jobs;
pub(crate) mod labels;
pub(crate) mod maintenance;
pub(crate) mod membership;
mod one_off_files;
pub(crate) mod problems;
mod release_changes;
pub(crate) mod releases;
pub(crate) mod scale;
pub(crate) mod servos;
pub(crate) mod side_release;
pub(crate) mod terminals;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod unkept;

#[cfg(test)]
mod tests;

use crate::leader::Runner;
use crate::rest::Api;
use balance::BalanceKeeper;
use canary::CanaryJudge;
use job_starter::JobStarter;

pub(crate) fn add_leader_tasks(runner: &mut Runner, api: &Api) {
    runner.add(JobStarter { feed: api.cluster.feed.clone(), proposer: api.cluster.proposer.clone() });
    runner.add(BalanceKeeper {
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        moved: Default::default(),
    });
    runner.add(maintenance::BaseImageMover(api.clone()));
    runner.add(CanaryJudge {
        own: api.consensus.id(),
        peers: api.consensus.peers(),
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        requests: api.requests.clone(),
    });
}
