//! The replicated state, as handlers and actions use it.

use std::ops::Deref;
use std::sync::Arc;

use pontoon_consensus::{Consensus, Peers, Proposer, ReadError, Reads, StateFeed};
use pontoon_core::State;
use pontoon_model::ControllerId;

use super::state_copy::StateCopy;
use crate::sealing::SealingKeys;
use crate::sessions::ConnectedMachines;

/// Reads the state, and proposes changes to it. Most actions need nothing else.
#[derive(Clone)]
pub struct Cluster(Arc<ClusterParts>);

#[derive(Clone)]
pub struct ClusterParts {
    pub feed: StateFeed,
    pub proposer: Proposer,
    pub reads: Reads,
    /// Encrypts secrets that are set, and decrypts those that are shown.
    pub sealing: SealingKeys,
    pub(super) own: ControllerId,
    pub(super) peers: Peers,
    pub(super) connected: ConnectedMachines,
    /// Set in a dry run.
    pub(super) copy: Option<StateCopy>,
}

impl Cluster {
    pub fn new(consensus: &Consensus, sealing: SealingKeys, connected: ConnectedMachines) -> Self {
        let parts = ClusterParts {
            feed: consensus.feed(),
            proposer: consensus.proposer(),
            reads: consensus.reads(),
            sealing,
            own: consensus.id(),
            peers: consensus.peers(),
            connected,
            copy: None,
        };
        Self(Arc::new(parts))
    }

    /// A cluster that reads and changes only `copy`.
    pub(crate) fn around(&self, copy: &StateCopy) -> Self {
        Self(Arc::new(ClusterParts { feed: copy.feed(), copy: Some(copy.clone()), ..ClusterParts::clone(self) }))
    }

    /// If so, nothing may leave this process: no blob, no webhook.
    pub(crate) fn is_dry_run(&self) -> bool {
        self.copy.is_some()
    }

    /// The index that a read must see if it begins now.
    pub(crate) async fn read_index(&self) -> Result<u64, ReadError> {
        if self.is_dry_run() { Ok(self.feed.look(State::index)) } else { self.reads.index().await }
    }
}

impl Deref for Cluster {
    type Target = ClusterParts;

    fn deref(&self) -> &ClusterParts {
        &self.0
    }
}
