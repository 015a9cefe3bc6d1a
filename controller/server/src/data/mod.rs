//! Data that outlives servos: volumes, services such as databases, links to them, and backups of the cluster.

pub mod backup;
pub(crate) mod fork;
pub(crate) mod links;
pub(crate) mod protection;
pub(crate) mod proxy;
pub(crate) mod replication;
pub(crate) mod rollback;
pub(crate) mod services;
pub mod trash;
pub(crate) mod volumes;

#[cfg(test)]
mod tests;

use crate::leader::Runner;
use crate::rest::Api;
use backup::latest::LatestKeeper;
use backup::task::BackupMaker;
use backup::watch::TargetWatcher;
use volumes::Copier;

pub(crate) fn add_leader_tasks(runner: &mut Runner, api: &Api, copier: Copier) {
    let maker = BackupMaker {
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        sealing: api.cluster.sealing.clone(),
        store: api.store.clone(),
        fetcher: api.fetcher.clone(),
        copier: copier.clone(),
        stopping: api.shutdown.clone(),
    };
    runner.add(LatestKeeper(maker.clone()));
    runner.add(backup::presence::Presence(maker.clone()));
    runner.add(maker);
    runner.add(TargetWatcher(copier.clone()));
    runner.add(backup::unfinished::Sweeper(api.cluster.clone()));
    runner.add(trash::Expiry(api.cluster.clone()));
    runner.add(volumes::adoption::checks::FileChecker(copier.clone()));
    runner.add(services::collations::CollationWatcher(copier.clone()));
    runner.add(services::scripts::ScriptUpdater(api.clone()));
    runner.add(protection::task::Protector(api.clone()));
    runner.add(copier);
}
