//! Forgets old releases whose files do not fit on the disk of every controller.

use std::time::Duration;

use pontoon_consensus::{Peers, Proposer, StateFeed};
use pontoon_core::Plan;
use pontoon_core::builds::storage;
use pontoon_model::ControllerId;

use crate::blobs::BlobStore;
use crate::leader::{LeaderTask, Term};
use crate::peers::release_storage_all;

/// Often enough, as a build takes longer.
const CHECK_EVERY: Duration = Duration::from_secs(30);

pub(crate) struct StorageKeeper {
    pub(crate) own: ControllerId,
    pub(crate) feed: StateFeed,
    pub(crate) proposer: Proposer,
    pub(crate) peers: Peers,
    pub(crate) store: BlobStore,
}

impl LeaderTask for StorageKeeper {
    const NAME: &'static str = "release retention";

    async fn lead(&mut self, _: &Term) {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            self.check().await;
        }
    }
}

impl StorageKeeper {
    async fn check(&self) {
        let others = release_storage_all(self.own, &self.peers.others()).await;
        let limit = others.into_iter().fold(self.store.release_storage(), Ord::min);
        let ops = storage::beyond(&self.feed.snapshot(), limit);
        if ops.is_empty() {
            return;
        }
        tracing::info!(releases = ops.len(), %limit, "deleting old releases, as their total size exceeds `release_storage`");
        for command in (Plan { ops, ..Plan::default() }).into_commands() {
            if let Err(error) = self.proposer.propose(command.into()).await {
                tracing::debug!(%error, "could not delete old releases; trying again");
            }
        }
    }
}
