//! The replicated state, as handlers and actions use it.

use std::ops::Deref;
use std::sync::Arc;

use pontoon_consensus::{Consensus, Levels, Peers, Proposer, Reads, StateFeed};
use pontoon_model::ControllerId;

use crate::sealing::SealingKeys;
use crate::sessions::ConnectedMachines;

/// Reads the state, and proposes changes to it. Most actions need nothing else.
#[derive(Clone)]
pub struct Cluster(Arc<ClusterParts>);

pub struct ClusterParts {
    pub feed: StateFeed,
    pub proposer: Proposer,
    pub reads: Reads,
    /// Encrypts secrets that are set, and decrypts those that are shown.
    pub sealing: SealingKeys,
    pub(super) levels: Levels,
    pub(super) own: ControllerId,
    pub(super) peers: Peers,
    pub(super) connected: ConnectedMachines,
}

impl Cluster {
    pub fn new(consensus: &Consensus, sealing: SealingKeys, connected: ConnectedMachines) -> Self {
        let parts = ClusterParts {
            feed: consensus.feed(),
            proposer: consensus.proposer(),
            reads: consensus.reads(),
            sealing,
            levels: consensus.levels().clone(),
            own: consensus.id(),
            peers: consensus.peers(),
            connected,
        };
        Self(Arc::new(parts))
    }
}

impl Deref for Cluster {
    type Target = ClusterParts;

    fn deref(&self) -> &ClusterParts {
        &self.0
    }
}
