//! The replicated state, as handlers and actions use it.

use std::ops::Deref;
use std::sync::Arc;

use pontoon_consensus::{Consensus, Proposer, Reads, StateFeed};

use crate::sealing::SealingKeys;

/// Reads the state, and proposes changes to it. Most actions need nothing else.
#[derive(Clone)]
pub struct Cluster(Arc<ClusterParts>);

pub struct ClusterParts {
    pub feed: StateFeed,
    pub proposer: Proposer,
    pub reads: Reads,
    /// Encrypts secrets that are set, and decrypts those that are shown.
    pub sealing: SealingKeys,
}

impl Cluster {
    pub fn new(consensus: &Consensus, sealing: SealingKeys) -> Self {
        let parts =
            ClusterParts { feed: consensus.feed(), proposer: consensus.proposer(), reads: consensus.reads(), sealing };
        Self(Arc::new(parts))
    }
}

impl Deref for Cluster {
    type Target = ClusterParts;

    fn deref(&self) -> &ClusterParts {
        &self.0
    }
}
