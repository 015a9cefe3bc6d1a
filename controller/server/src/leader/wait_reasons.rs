//! The planner's reasons why apps wait, for people.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arc_swap::{ArcSwap, ArcSwapOption};
use pontoon_core::placement::Shortage;
use pontoon_core::plan::plan;
use pontoon_core::planner::{Plan, PlanInput};
use pontoon_core::{BalancerStatus, HostHeartbeat, Observed, State};
use pontoon_model::{AppName, HostState, MemoryBytes};

type Reasons = BTreeMap<AppName, Vec<String>>;

/// Why each app waits: on the leader from its last plan, elsewhere from a plan made on demand. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct WaitReasons {
    planned: Arc<ArcSwapOption<Reasons>>,
    shortages: Arc<ArcSwap<BTreeSet<Shortage>>>,
}

impl WaitReasons {
    pub(super) fn set(&self, plan: &Plan) {
        // Most plans give the same reasons as the last one.
        if self.planned.load().as_deref() != Some(&plan.waiting) {
            self.planned.store(Some(Arc::new(plan.waiting.clone())));
        }
        if **self.shortages.load() != plan.shortages {
            self.shortages.store(Arc::new(plan.shortages.clone()));
        }
    }

    /// Called when this controller no longer leads.
    pub(super) fn clear(&self) {
        self.planned.store(None);
        self.shortages.store(Arc::default());
    }

    /// Only the leader knows any.
    pub(crate) fn shortages(&self) -> Arc<BTreeSet<Shortage>> {
        self.shortages.load_full()
    }

    /// The reasons by app. A follower has heartbeats of only some hosts and balancers, so it plans as if every machine
    /// were as the state says, and discards the plan.
    pub fn by_app(&self, state: &State) -> Arc<Reasons> {
        if let Some(planned) = self.planned.load_full() {
            return planned;
        }
        let now = state.time();
        let hosts = state.hosts().filter(|host| host.state == HostState::Up).map(|host| {
            let sign =
                HostHeartbeat { incarnation: host.incarnation, heard_at: now, free_memory: MemoryBytes(u64::MAX) };
            (host.name.clone(), sign)
        });
        let balancers = state.balancers().map(|balancer| {
            let (applied, drained) = (state.route_version(), state.route_version());
            (balancer.name.clone(), BalancerStatus { applied, drained, busy: None, heard_at: now })
        });
        let observed = Observed { hosts: hosts.collect(), balancers: balancers.collect(), ..Observed::default() };
        Arc::new(plan(state, &observed, &PlanInput { now, leader_since: now }).waiting)
    }
}
