//! When a replica has every answered write (docs/decisions/0079).
//!
//! As for the two members of a database: the state says that the replica no longer counts before the host stops waiting
//! for it, and says that it counts only after the host has confirmed that it waits.

use pontoon_model::{AppName, Hold, HostName, MirrorOrders, Replica, StreamOrders, Streaming, Timestamp};

use super::{current, is_failing_over, is_fenced};
use crate::data::commands::StreamEvent;
use crate::data::protection;
use crate::level::STREAMS;
use crate::outcome::Rejected;
use crate::state::State;

/// For the host of the app's volumes. They change only with that host's servos, the volumes and their replica.
pub fn orders(state: &State, app: &AppName) -> Option<MirrorOrders> {
    let row = state.volumes_of(app).filter(|_| state.feature_level() >= STREAMS)?;
    let replica = current(state, app);
    let mut servos = state.apps_of_owner(app).into_iter().flat_map(|app| state.servos_of(app));
    let asks_for_replica = servos.any(|servo| {
        let release = state.release(&servo.app, servo.release).filter(|_| servo.host == row.host);
        release.is_some_and(|release| release.settings.replica.is_some() || protection::has_mirror(state, app))
    });
    let has_replica = state.copies_of(app).is_some_and(|copies| copies.replica.is_some());
    let is_mirrored = has_replica || (asks_for_replica && state.replication_of(app).is_none());
    let stream = replica.and_then(|replica| {
        let id = replica.streaming.id()?;
        let holds = !matches!(replica.streaming, Streaming::Starting { .. });
        Some(StreamOrders {
            id,
            host: replica.host.clone(),
            agent: state.host(&replica.host).and_then(|host| host.facts.blobs_at),
            folders: replica.folders(app),
            hold: holds.then_some(Hold { stream: id, is_strict: replica.fenced }),
        })
    });
    Some(MirrorOrders { folders: if is_mirrored { row.folders() } else { Default::default() }, stream })
}

/// Whether the leader should have the host confirm a stream that is in sync. That keeps its time and serials current.
pub fn needs_confirmation(state: &State, app: &AppName, now: Timestamp) -> bool {
    current(state, app).is_some_and(|replica| {
        let is_recent = replica.synced_at.is_some_and(|at| now.since(at) < Replica::INTERVAL);
        !is_recent || replica.fenced != is_fenced(state, app)
    })
}

impl State {
    /// Unlike other steps, these go on during tasks: an app must not wait for a lost replica while it is restored.
    pub(super) fn advance_stream(&mut self, app: &AppName, id: u64, event: &StreamEvent) -> Result<(), Rejected> {
        let outdated = || Rejected::conflict(format!("the stream to the replica of {app} has changed meanwhile"));
        let replica = current(self, app).filter(|one| one.streaming.id() == Some(id) && !is_failing_over(self, app));
        let mut replica = replica.cloned().ok_or_else(outdated)?;
        let was_in_sync = replica.streaming.is_in_sync();
        replica.streaming = match (event, &replica.streaming) {
            (StreamEvent::Failed { why, worked_until }, _) => {
                replica.synced_at = replica.synced_at.map(|at| at.max(worked_until.unwrap_or(at)));
                Streaming::Alone { why: why.clone(), was_in_sync }
            }
            (StreamEvent::CaughtUp, Streaming::Starting { .. }) => Streaming::Joining { id },
            (StreamEvent::CaughtUp, _) | (_, Streaming::Starting { .. }) => return Err(outdated()),
            (StreamEvent::Confirmed { .. }, _) if replica.synced_at.is_none() => {
                Streaming::Alone { why: "the replica has gone back in time".into(), was_in_sync }
            }
            (StreamEvent::Confirmed { at, is_strict }, _) => {
                let was_strict = *is_strict && replica.fenced;
                (replica.synced_at, replica.fenced) = (Some(*at), is_fenced(self, app));
                // Until then, the host may go on alone without asking.
                if replica.fenced && !was_strict { Streaming::Joining { id } } else { Streaming::InSync { id } }
            }
        };
        self.change_copies(app, |copies| copies.replica = Some(replica));
        Ok(())
    }

    /// The replica might count again if the volumes changed back.
    pub(crate) fn end_outdated_stream(&mut self, app: &AppName) {
        if current(self, app).is_none() {
            self.end_stream(app, "the app has got other volumes");
        }
    }

    fn end_stream(&mut self, app: &AppName, why: &str) {
        let replica = self.copies_of(app).and_then(|copies| copies.replica.as_ref());
        if replica.is_some_and(|replica| replica.streaming.id().is_some()) {
            let alone = Streaming::Alone { why: why.to_owned(), was_in_sync: true };
            self.change_copies(app, |copies| copies.replica.iter_mut().for_each(|one| one.streaming = alone.clone()));
        }
    }

    /// For a state from a backup or a disk image: the app may have gone on alone since.
    pub(crate) fn doubt_streams(&mut self) {
        for app in Vec::from_iter(self.copies().map(|row| row.app.clone())) {
            self.end_stream(&app, "the cluster was restored");
        }
    }

    /// Runs `change`, and gives the hosts whose [`orders`] it changes a new assignment.
    pub(crate) fn with_mirror_orders(&mut self, app: &AppName, change: impl FnOnce(&mut Self)) {
        let of_host = |state: &Self| -> Option<(HostName, _)> {
            Some((state.volumes_of(app)?.host.clone(), orders(state, app)?))
        };
        let before = of_host(self);
        change(self);
        let after = of_host(self);
        if before != after {
            before.into_iter().chain(after).for_each(|(host, _)| self.touch_assignment(&host));
        }
    }
}
