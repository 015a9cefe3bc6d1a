//! Heartbeats of agents and acknowledgements of balancers, forwarded from this controller to the leader's memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pontoon_kit::CancellationToken;
use pontoon_model::{BalancerName, CollectMap, ControllerId, HostName, Incarnation, RouteVersion, ServoId};
use pontoon_proto::{BalancerAck, BusyServos, Heartbeat, PortReport, RelayBatch};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};
use tonic::Request;
use tonic::metadata::MetadataValue;

use crate::leader::LeaderMemory;
use pontoon_consensus::{Leadership, Peers, StateFeed};

/// Batching interval: the leader gets at most five batches a second from each controller, whatever the number of agents.
const BATCH_EVERY: Duration = Duration::from_millis(200);
/// The leader answers from memory, so a slower one is gone; the next batch is due by then anyway.
const RELAY_TIMEOUT: Duration = Duration::from_secs(1);

/// Longest error kept of a balancer that cannot listen on a port, in bytes.
const MAX_PROBLEM: usize = 500;

/// The newest heartbeats and acknowledgements of the machines connected to this controller, at most one row per
/// session. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Heartbeats {
    inner: Arc<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    table: Mutex<Table>,
    /// There is something to send.
    pending: Notify,
    urgent: Notify,
}

#[derive(Debug, Default)]
struct Table {
    hosts: BTreeMap<HostName, (Incarnation, Heartbeat)>,
    balancers: BTreeMap<BalancerName, BalancerAck>,
    /// The newest acknowledgement of each connected balancer, for the REST API.
    last_acks: BTreeMap<BalancerName, BalancerAck>,
    /// Removed servos that still have requests in flight, by connected balancer.
    busy: BusyServos,
    /// The edge table version that each connected balancer has applied; the leader asks for it.
    edge: BTreeMap<BalancerName, RouteVersion>,
    /// The ports that each connected balancer last reported, with the error where it cannot listen; for the REST API.
    ports: BTreeMap<BalancerName, BTreeMap<u16, Option<String>>>,
}

impl Heartbeats {
    /// Records an agent's heartbeat.
    pub fn note_agent(&self, name: &HostName, incarnation: Incarnation, heartbeat: Heartbeat) {
        self.lock().hosts.insert(name.clone(), (incarnation, heartbeat));
        self.inner.pending.notify_one();
    }

    /// Records which route version a balancer has applied. A change goes to the leader at once: a deployment waits for
    /// it.
    pub fn note_ack(&self, name: &BalancerName, ack: BalancerAck) {
        let mut table = self.lock();
        table.balancers.insert(name.clone(), ack);
        let changed = table.last_acks.insert(name.clone(), ack) != Some(ack);
        drop(table);
        self.inner.pending.notify_one();
        if changed {
            self.inner.urgent.notify_one();
        }
    }

    /// Records which removed servos still have requests in flight at a balancer.
    pub fn note_busy_servos(&self, name: &BalancerName, servos: Option<Vec<ServoId>>) {
        let mut table = self.lock();
        match servos {
            Some(servos) => table.busy.0.insert(name.clone(), servos.into_iter().take(BusyServos::MOST).collect()),
            None => table.busy.0.remove(name),
        };
        if let Some(ack) = table.last_acks.get(name).copied() {
            table.balancers.insert(name.clone(), ack);
            self.inner.urgent.notify_one();
        }
    }

    /// Records the edge table version that a balancer has applied; 0 when its session begins.
    pub fn note_edge_version(&self, name: &BalancerName, version: RouteVersion) {
        self.lock().edge.insert(name.clone(), version);
    }

    /// The edge table version of each connected balancer that receives the edge table.
    pub fn edge_progress(&self) -> Vec<(BalancerName, RouteVersion)> {
        self.lock().edge.iter().map(|(name, version)| (name.clone(), *version)).collect()
    }

    /// Removes a balancer whose session has ended.
    pub fn forget_balancer(&self, name: &BalancerName) {
        let mut table = self.lock();
        table.last_acks.remove(name);
        table.busy.0.remove(name);
        table.edge.remove(name);
        table.ports.remove(name);
    }

    /// Records which ports a balancer listens on.
    pub fn note_ports(&self, name: &BalancerName, reports: Vec<PortReport>) {
        let clipped = |mut problem: String| {
            problem.truncate(problem.floor_char_boundary(MAX_PROBLEM));
            problem
        };
        let ports = reports.into_iter().map(|report| (report.port, report.problem.map(clipped))).collect_map();
        self.lock().ports.insert(name.clone(), ports);
    }

    /// `None`: the balancer is not connected here or has not reported the port. `Some(None)`: it listens.
    /// `Some(Some(error))`: it cannot.
    pub fn port_status(&self, name: &BalancerName, port: u16) -> Option<Option<String>> {
        self.lock().ports.get(name)?.get(&port).cloned()
    }

    /// The last acknowledgement of a balancer that is connected here.
    pub fn last_ack(&self, name: &BalancerName) -> Option<BalancerAck> {
        self.lock().last_acks.get(name).copied()
    }

    fn take_batch(&self, from: ControllerId) -> (RelayBatch, BusyServos) {
        let mut table = self.lock();
        let batch = RelayBatch {
            from,
            hosts: std::mem::take(&mut table.hosts).into_iter().map(|(name, (i, beat))| (name, i, beat)).collect(),
            balancers: std::mem::take(&mut table.balancers).into_iter().collect(),
        };
        (batch, table.busy.clone())
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        // Plain data: a panic elsewhere leaves it usable.
        self.inner.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends heartbeats and acknowledgements to the leader's memory, local or remote.
pub struct Relay {
    pub own: ControllerId,
    pub heartbeats: Heartbeats,
    /// Receives them while this controller leads.
    pub memory: LeaderMemory,
    /// Finds the leader otherwise.
    pub peers: Peers,
    /// Tells which machines are registered.
    pub feed: StateFeed,
    pub leadership: watch::Receiver<Leadership>,
}

impl Relay {
    pub async fn run(self, shutdown: CancellationToken) {
        let mut sent_at = Instant::now();
        loop {
            let due = async {
                self.heartbeats.inner.pending.notified().await;
                if sent_at.elapsed() < BATCH_EVERY {
                    sleep_until(sent_at + BATCH_EVERY).await;
                }
            };
            tokio::select! {
                () = self.heartbeats.inner.urgent.notified() => {}
                () = due => {}
                () = shutdown.cancelled() => return,
            }
            let (batch, busy) = self.heartbeats.take_batch(self.own);
            if !batch.hosts.is_empty() || !batch.balancers.is_empty() {
                sent_at = Instant::now();
                self.send(batch, &busy).await;
            }
        }
    }

    async fn send(&self, batch: RelayBatch, busy: &BusyServos) {
        let now = *self.leadership.borrow();
        if now.leading {
            self.memory.record(&batch, busy, &self.feed.snapshot(), self.feed.now());
        } else if let Some(leader) = now.leader.and_then(|leader| self.peers.get(leader)) {
            let mut request = Request::new(batch);
            request.set_timeout(RELAY_TIMEOUT);
            let text = busy.to_string();
            if let Some(text) = Some(text).filter(|text| text.len() <= BusyServos::MOST_BYTES)
                && let Ok(text) = MetadataValue::try_from(text)
            {
                request.metadata_mut().insert(BusyServos::HEADER, text);
            }
            // Not retried: machines report again within a second, and a late batch would pass for fresh heartbeats.
            if let Err(status) = leader.client().relay(request).await {
                tracing::debug!(leader = %leader.name(), %status, "could not relay heartbeats to the leader");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use pontoon_model::{MemoryBytes, RouteVersion};

    #[tokio::test]
    async fn a_batch_holds_the_newest_of_each_and_only_new_acknowledgements_are_urgent() {
        let heartbeats = Heartbeats::default();
        let (host, balancer): (HostName, BalancerName) = ("h".parse().unwrap(), "b".parse().unwrap());
        let urgent = || heartbeats.inner.urgent.notified().now_or_never().is_some();
        let ack = |applied| BalancerAck { applied: RouteVersion(applied), drained: RouteVersion(0) };
        for sequence in 1..=2 {
            heartbeats.note_agent(&host, Incarnation(1), Heartbeat { sequence, free_memory: MemoryBytes(0) });
        }
        assert!(!urgent());
        heartbeats.note_ack(&balancer, ack(1));
        assert!(urgent());
        heartbeats.note_ack(&balancer, ack(1));
        assert!(!urgent());
        heartbeats.note_ack(&balancer, ack(2));
        assert!(urgent());

        heartbeats.note_busy_servos(&balancer, Some(vec![ServoId(3)]));
        assert!(urgent(), "the leader may stop another servo now");
        let (batch, busy) = heartbeats.take_batch(ControllerId(1));
        assert_eq!(busy.to_string(), "b=3");
        assert_eq!(batch.hosts, vec![(host, Incarnation(1), Heartbeat { sequence: 2, free_memory: MemoryBytes(0) })]);
        assert_eq!(batch.balancers, vec![(balancer.clone(), ack(2))]);
        assert!(heartbeats.take_batch(ControllerId(1)).0.hosts.is_empty());

        assert_eq!(heartbeats.last_ack(&balancer), Some(ack(2)));
        heartbeats.note_edge_version(&balancer, RouteVersion(0));
        heartbeats.note_edge_version(&balancer, RouteVersion(7));
        assert_eq!(heartbeats.edge_progress(), [(balancer.clone(), RouteVersion(7))]);
        heartbeats.forget_balancer(&balancer);
        assert_eq!(heartbeats.edge_progress(), []);
        assert_eq!(heartbeats.last_ack(&balancer), None);
    }
}
