//! From a source to a release: uploads, downloads, `git push`, builds and the deployments that they lead to.

pub(crate) mod convert;
pub(crate) mod download;
pub(crate) mod git;
pub(crate) mod handlers;
pub(crate) mod image_updates;
pub(crate) mod promote;
mod release_storage;
pub(crate) mod retry;
pub(crate) mod settings;
pub(crate) mod source;
pub(crate) mod start;
mod variables;

#[cfg(test)]
mod tests;

use crate::leader::Runner;
use crate::rest::Api;
use release_storage::StorageKeeper;

pub(crate) fn add_leader_tasks(runner: &mut Runner, api: &Api) {
    runner.add(image_updates::ImageUpdater(api.clone()));
    runner.add(StorageKeeper {
        own: api.consensus.id(),
        peers: api.consensus.peers(),
        feed: api.cluster.feed.clone(),
        proposer: api.cluster.proposer.clone(),
        store: api.store.clone(),
    });
}
