//! Streams to the replicas of volumes. A host acts on the orders that it has got, which may be outdated.

use pontoon_core::command::{AdvanceReplica, ReplicaStep, StreamEvent};
use pontoon_core::data::volume_replica;
use pontoon_model::*;

use super::Cluster;
use super::disks::Store;

impl Cluster {
    /// The leader's next step for the stream of an app.
    pub(super) fn follow_stream(&mut self, app: &AppName) -> Option<()> {
        let replica = volume_replica::current(&self.state, app)?.clone();
        let id = replica.streaming.id().filter(|_| !volume_replica::is_failing_over(&self.state, app))?;
        let orders = self.stream_orders(&self.state.volumes_of(app)?.host, app).filter(|orders| orders.id == id)?;
        let event = match (self.copy_volumes(app, &replica.host, replica.generation), &replica.streaming) {
            (None, _) => StreamEvent::Failed { why: "the replica has no power".into(), worked_until: None },
            (_, Streaming::Starting { .. }) => StreamEvent::CaughtUp,
            (_, Streaming::InSync { .. })
                if !volume_replica::stream::needs_confirmation(&self.state, app, self.now) =>
            {
                return None;
            }
            _ => StreamEvent::Confirmed { at: self.now, is_strict: orders.hold?.is_strict },
        };
        self.apply_routine(AdvanceReplica { app: app.clone(), step: ReplicaStep::Stream { id, event } });
        Some(())
    }

    /// The folders that must have a write on `host` before it is answered. `None` if they cannot get it.
    pub(super) fn awaited_folders(&self, host: &HostName, owner: &AppName, volume: &str) -> Option<Vec<Store>> {
        let Some(orders) = self.stream_orders(host, owner).filter(|orders| orders.hold.is_some()) else {
            return Some(Vec::new());
        };
        let is_sealed = volume_replica::is_failing_over(&self.state, owner)
            || self.state.volumes_of(owner).is_some_and(|row| row.host == orders.host);
        let folder = orders.folders.get(volume).map(|folder| Store::Folder(orders.host.clone(), folder.clone()));
        (self.agents.contains_key(&orders.host) && !is_sealed).then(|| Vec::from_iter(folder))
    }
}
