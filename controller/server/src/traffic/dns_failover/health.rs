//! Which balancers belong into DNS. Resolvers keep an answer for minutes, so one that comes and goes stays out until it is steady.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{BalancerName, Timestamp};

use super::Timing;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Condition {
    Steady,
    Down,
    Recovering { since: Timestamp },
}

pub(super) struct Health {
    timing: Timing,
    balancers: BTreeMap<BalancerName, Condition>,
}

impl Health {
    pub(super) fn new(timing: Timing) -> Self {
        Self { timing, balancers: BTreeMap::new() }
    }

    /// Takes the last heartbeat of each balancer. Returns the steady ones, or else those that are recovering.
    pub(super) fn update<'a>(
        &mut self,
        heard: impl Iterator<Item = (&'a BalancerName, Option<Timestamp>)>,
        now: Timestamp,
    ) -> BTreeSet<BalancerName> {
        let next = |(name, heard_at): (&BalancerName, Option<Timestamp>)| {
            let condition = match self.balancers.get(name) {
                _ if heard_at.is_none_or(|at| now.since(at) >= self.timing.down_after) => Condition::Down,
                Some(Condition::Down) => Condition::Recovering { since: now },
                Some(&Condition::Recovering { since }) if now.since(since) < self.timing.steady_after => {
                    Condition::Recovering { since }
                }
                _ => Condition::Steady,
            };
            (name.clone(), condition)
        };
        self.balancers = heard.map(next).collect();
        let has_steady = self.balancers.values().any(|condition| *condition == Condition::Steady);
        if !has_steady {
            // They are published now, and stay so while they are up.
            let recovering = self.balancers.values_mut().filter(|condition| **condition != Condition::Down);
            recovering.for_each(|condition| *condition = Condition::Steady);
        }
        let steady = self.balancers.iter().filter(|(_, condition)| **condition == Condition::Steady);
        steady.map(|(name, _)| name.clone()).collect()
    }
}
