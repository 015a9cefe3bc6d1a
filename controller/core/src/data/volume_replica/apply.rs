//! The replica of an app's volumes.

use std::time::Duration;

use pontoon_model::{AppName, Location, Replica, Streaming, Timestamp, VolumeAction};

use crate::data::commands::{AdvanceReplica, ReplicaStep};
use crate::data::volume_replica;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// How long the files of a replica that is no longer needed stay: after a restore, they may be the newest that are left.
const KEPT_AFTER_REMOVAL: Duration = Duration::from_secs(24 * 3600);

impl State {
    pub(crate) fn advance_replica(&mut self, AdvanceReplica { app, step }: &AdvanceReplica) -> Outcome {
        let (now, index) = (self.header.time, self.header.index);
        let outdated = || Rejected::conflict(format!("the replica of {app} has changed meanwhile"));
        let is_idle = self.volume_task(app).is_none_or(|task| task.action == VolumeAction::Snapshot);
        let known = self.copies_of(app).and_then(|copies| copies.replica.clone()).filter(|_| is_idle);
        let of = |generation: &u64| known.clone().filter(|known| known.generation == *generation).ok_or_else(outdated);
        let changed = match step {
            ReplicaStep::Add(_) | ReplicaStep::Remove { .. }
                if volume_replica::next_step(self, app, now).as_ref() != Some(step) =>
            {
                return Err(outdated());
            }
            ReplicaStep::Add(host) => {
                let of = self.volumes_of(app).ok_or_else(outdated)?.folders();
                Replica {
                    host: host.clone(),
                    generation: index,
                    of,
                    synced_at: None,
                    took_secs: 0,
                    error: None,
                    fenced: false,
                    streaming: Streaming::Off,
                }
            }
            ReplicaStep::Synced { generation, at } => self.updated(app, of(generation)?, *at).ok_or_else(outdated)?,
            ReplicaStep::Updated { streaming: Streaming::Joining { .. } | Streaming::InSync { .. }, .. } => {
                return Err(Rejected::invalid("an update cannot make answers wait for the replica"));
            }
            ReplicaStep::Updated { generation, at, streaming } => {
                let updated = self.updated(app, of(generation)?, *at).ok_or_else(outdated)?;
                Replica { streaming: streaming.clone(), ..updated }
            }
            ReplicaStep::Stream { id, event } => return self.advance_stream(app, *id, event).map(|()| Reply::Done),
            ReplicaStep::Failed { generation, why } => Replica { error: Some(why.clone()), ..of(generation)? },
            ReplicaStep::Remove { generation } => {
                let is_kept = of(generation)?.synced_at.is_some() && !super::takes_needed_room(self, app);
                let kept = if is_kept { KEPT_AFTER_REMOVAL } else { Duration::ZERO };
                self.discard_replica(app, "it was a replica", Some(now.plus(kept)));
                return Ok(Reply::Done);
            }
            ReplicaStep::Unusable { generation, why } => {
                of(generation)?;
                self.discard_replica(app, &format!("it was a replica, and {why}"), None);
                return Ok(Reply::Done);
            }
        };
        self.change_copies(app, |copies| copies.replica = Some(changed));
        Ok(Reply::Done)
    }

    /// `None` if the replica has got a stream meanwhile.
    fn updated(&self, app: &AppName, known: Replica, at: Timestamp) -> Option<Replica> {
        let took = known.synced_at.map_or(0, |_| self.header.time.since(at).as_secs());
        let (took_secs, fenced) = (took.try_into().unwrap_or(u32::MAX), volume_replica::is_fenced(self, app));
        known.streaming.id().is_none().then_some(Replica {
            synced_at: Some(at),
            took_secs,
            error: None,
            fenced,
            ..known
        })
    }

    pub(crate) fn discard_replica(&mut self, app: &AppName, why: &str, delete_at: Option<Timestamp>) {
        let Some(replica) = self.copies_of(app).and_then(|copies| copies.replica.clone()) else { return };
        for folder in replica.folders(app).into_values() {
            self.add_leftover(app, Location::on(&replica.host, folder), why, delete_at);
        }
        self.change_copies(app, |copies| copies.replica = None);
    }

    /// For a servo that gets the volumes and needs no lease.
    pub(crate) fn unfence(&mut self, app: &AppName) {
        if self.copies_of(app).and_then(|copies| copies.replica.as_ref()).is_some_and(|replica| replica.fenced) {
            self.change_copies(app, |copies| copies.replica.iter_mut().for_each(|replica| replica.fenced = false));
        }
    }
}
