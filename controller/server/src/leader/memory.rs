//! The latest heartbeats and acknowledgements, in the leader's memory only, never replicated.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pontoon_core::planner::observed::Verdict;
use pontoon_core::{BalancerStatus, HostHeartbeat, Observed, State};
use pontoon_model::{DeploymentId, Timestamp};
use pontoon_proto::{BusyServos, RelayBatch};
use tokio::sync::Notify;

/// A heartbeat after this much silence wakes the planner: the host may have been marked as suspect.
const SILENCE: Duration = Duration::from_secs(2);

/// The leader's [`Observed`], shared by the relays that write it and the planner. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct LeaderMemory {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    // The planner holds a reference while it plans; a heartbeat that arrives meanwhile copies the value.
    observed: Mutex<Arc<Observed>>,
    changed: Notify,
}

impl LeaderMemory {
    /// Forgets what machines have said, for the start of a new term.
    pub fn clear(&self) {
        let mut observed = self.lock();
        *observed = Arc::new(Observed { verdicts: observed.verdicts.clone(), ..Observed::default() });
    }

    /// From the first call on, deployments wait for their verdicts.
    pub(crate) fn change_verdicts(&self, change: impl FnOnce(&mut BTreeMap<DeploymentId, Verdict>)) {
        change(Arc::make_mut(&mut self.lock()).verdicts.get_or_insert_default());
        self.inner.changed.notify_one();
    }

    pub fn observed(&self) -> Arc<Observed> {
        self.lock().clone()
    }

    /// Waits for a change that may lead to another plan. A repeated heartbeat is none.
    pub async fn changed(&self) {
        self.inner.changed.notified().await;
    }

    /// Records a batch from a controller. Only registered machines are recorded, which bounds the table. A heartbeat
    /// counts only for the registered start of the agent: a machine that joins under the name of a revoked one may have
    /// a lower incarnation.
    pub fn record(&self, batch: &RelayBatch, busy: &BusyServos, state: &State, now: Timestamp) {
        let mut shared = self.lock();
        let observed = Arc::make_mut(&mut shared);
        let mut changed = false;
        for (name, incarnation, heartbeat) in &batch.hosts {
            // A late heartbeat of an earlier start says nothing about the current one.
            if state.host(name).is_none_or(|host| host.incarnation != *incarnation) {
                continue;
            }
            let sign = HostHeartbeat { incarnation: *incarnation, heard_at: now, free_memory: heartbeat.free_memory };
            let before = observed.hosts.insert(name.clone(), sign);
            changed |=
                before.is_none_or(|before| before.incarnation != *incarnation || now.since(before.heard_at) > SILENCE);
        }
        for (name, ack) in &batch.balancers {
            if state.balancer(name).is_none() {
                continue;
            }
            let busy = busy.0.get(name).cloned();
            let sign = BalancerStatus { applied: ack.applied, drained: ack.drained, busy, heard_at: now };
            let before = observed.balancers.insert(name.clone(), sign.clone());
            changed |= before.is_none_or(|before| BalancerStatus { heard_at: now, ..before } != sign);
        }
        // Every entry was registered when it was added, so there are stale ones only if there are more than are
        // registered.
        if observed.hosts.len() > state.host_count() {
            observed.hosts.retain(|name, _| state.host(name).is_some());
        }
        if observed.balancers.len() > state.balancer_count() {
            observed.balancers.retain(|name, _| state.balancer(name).is_some());
        }
        drop(shared);
        if changed {
            self.inner.changed.notify_one();
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Arc<Observed>> {
        // Plain data: a panic elsewhere leaves it usable.
        self.inner.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use pontoon_core::{Command, Entry, KeyedCommand, command};
    use pontoon_model::{
        BalancerName, Capacity, ControllerId, HostName, IdempotencyKey, Incarnation, MemoryBytes, RouteVersion,
        RuntimeKind,
    };
    use pontoon_proto::{BalancerAck, Heartbeat};

    fn host(incarnation: u64) -> Command {
        let host = command::RegisterHost {
            name: "h".parse().unwrap(),
            site: "s".parse().unwrap(),
            incarnation: Incarnation(incarnation),
            capacity: Capacity::default(),
            runtime: RuntimeKind::Process,
        };
        host.into()
    }

    fn state() -> State {
        let balancer = command::RegisterBalancer {
            name: "b".parse().unwrap(),
            site: "s".parse().unwrap(),
            listen: "127.0.0.1:80".parse().unwrap(),
        };
        let mut state = State::default();
        apply(&mut state, 1, [host(1), balancer.into()]);
        state
    }

    fn apply(state: &mut State, index: u64, commands: impl IntoIterator<Item = Command>) {
        let stamped = |(n, command)| KeyedCommand { key: IdempotencyKey(u128::from(index) << 64 | n as u128), command };
        let entry = Entry { time: Timestamp(index), commands: commands.into_iter().enumerate().map(stamped).collect() };
        state.apply(index, &entry).into_iter().for_each(|outcome| assert!(outcome.is_ok(), "{outcome:?}"));
    }

    fn batch(host: &str, incarnation: u64, balancer: &str, applied: u64) -> RelayBatch {
        let host: HostName = host.parse().unwrap();
        let balancer: BalancerName = balancer.parse().unwrap();
        let ack = BalancerAck { applied: RouteVersion(applied), drained: RouteVersion(0) };
        RelayBatch {
            from: ControllerId(1),
            hosts: vec![(host, Incarnation(incarnation), Heartbeat { sequence: 1, free_memory: MemoryBytes(0) })],
            balancers: vec![(balancer, ack)],
        }
    }

    async fn has_changed(memory: &LeaderMemory) -> bool {
        use futures_util::FutureExt;
        memory.changed().now_or_never().is_some()
    }

    #[tokio::test]
    async fn only_what_may_change_a_plan_wakes_the_planner() {
        let (memory, mut state) = (LeaderMemory::default(), state());
        let at = |seconds: u64| Timestamp(seconds * 1000);
        let cases = [
            ("first sign", batch("h", 1, "b", 0), at(1), true),
            ("heartbeat", batch("h", 1, "b", 0), at(2), false),
            ("acknowledged", batch("h", 1, "b", 7), at(3), true),
            ("after silence", batch("h", 1, "b", 7), at(6), true),
            ("of a start that is not registered", batch("h", 2, "b", 7), at(7), false),
            ("unregistered machines", batch("x", 1, "y", 9), at(8), false),
        ];
        for (name, batch, now, changed) in cases {
            memory.record(&batch, &BusyServos::default(), &state, now);
            assert_eq!(has_changed(&memory).await, changed, "{name}");
        }
        apply(&mut state, 2, [host(2)]);
        let cases = [
            ("new start", batch("h", 2, "b", 7), at(9), true),
            ("late from the old start", batch("h", 1, "b", 7), at(10), false),
        ];
        for (name, batch, now, changed) in cases {
            memory.record(&batch, &BusyServos::default(), &state, now);
            assert_eq!(has_changed(&memory).await, changed, "{name}");
        }
        let observed = memory.observed();
        assert_eq!(observed.hosts.len(), 1);
        assert_eq!(observed.hosts[&"h".parse().unwrap()].heard_at, at(9), "the old start's sign was dropped");
        assert_eq!(observed.balancers.len(), 1);

        // The machine was revoked, and another one joined under its name: it counts its starts from the beginning.
        memory.record(&batch("h", 1, "b", 7), &BusyServos::default(), &self::state(), at(11));
        assert!(has_changed(&memory).await);
        assert_eq!(
            memory.observed().hosts[&"h".parse().unwrap()].heard_at,
            at(11),
            "nothing of the revoked machine is left"
        );
        memory.clear();
        assert_eq!(*memory.observed(), Observed::default());
    }
}
