//! What to restore if a deployment fails.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{AppName, AutoscaleRules, Count, DeploymentId, Link, ProcessName, Secret, Size, wire};

/// The settings that a deployment in progress has changed. The row is removed when the deployment can no longer fail.
#[wire(kind = 76, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoRow {
    pub deployment: DeploymentId,
    pub app: AppName,
    pub undo: Undo,
}

/// The previous values of the keys that have changed; `None` if a key was not set.
pub type Previous<K, V> = BTreeMap<K, Option<V>>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undo {
    pub env: Previous<String, Secret>,
    pub links: Previous<String, Link>,
    pub counts: Previous<ProcessName, Count>,
    pub sizes: Previous<ProcessName, Size>,
    pub autoscale: Previous<ProcessName, AutoscaleRules>,
}

impl Undo {
    /// Adds a later change that fails together with this one. Where both changed a key, the older value is restored.
    pub fn merge(&mut self, later: Self) {
        fn merge<K: Ord, V>(earlier: &mut Previous<K, V>, mut later: Previous<K, V>) {
            later.append(earlier);
            *earlier = later;
        }
        merge(&mut self.env, later.env);
        merge(&mut self.links, later.links);
        merge(&mut self.counts, later.counts);
        merge(&mut self.sizes, later.sizes);
        merge(&mut self.autoscale, later.autoscale);
    }

    /// Drops the keys of a later change that stays even if this one fails.
    pub fn exclude(&mut self, later: &Self) {
        self.env.retain(|key, _| !later.env.contains_key(key));
        self.links.retain(|key, _| !later.links.contains_key(key));
        self.counts.retain(|key, _| !later.counts.contains_key(key));
        self.sizes.retain(|key, _| !later.sizes.contains_key(key));
        self.autoscale.retain(|key, _| !later.autoscale.contains_key(key));
    }
}
