//! Replaced volumes can be restored like a snapshot (docs/decisions/0062). They are not among the snapshots, so nothing
//! takes them for the newest backup.

use pontoon_model::operations::{Step, StepResult};
use pontoon_model::{
    AppName, HostName, HostState, Location, PostgresVersion, RecoveryTarget, Replaced, SavedAs, Timestamp,
    VolumeAction, VolumeTask, VolumesRow,
};

use crate::data::volume_replica;
use crate::level::STREAMS;
use crate::outcome::Rejected;
use crate::state::State;

impl State {
    pub fn replaced_volumes(&self, owner: &AppName, number: u32) -> Option<Replaced> {
        Replaced::find(&self.copies_of(owner)?.leftovers, number)
    }

    pub(super) fn next_snapshot_number(&self, owner: &AppName) -> u32 {
        self.copies_of(owner).map_or(0, |copies| copies.snapshots_made) + 1
    }

    /// Gives a number to the volumes of `old` that `task` has just set aside.
    pub(super) fn number_replaced(&mut self, old: &VolumesRow, task: &VolumeTask, postgres: Option<PostgresVersion>) {
        // A fork replaces only the empty files of its new service.
        let is_fork = |step: &Step| matches!(step, Step::Restore { service, .. } if *service == old.app);
        if self.running_operations().filter_map(|operation| operation.current()).any(is_fork) {
            return;
        }
        let (task, by_upgrade) = (task.id, matches!(task.action, VolumeAction::Upgrade { .. }));
        let (number, mut has_any) = (self.next_snapshot_number(&old.app), false);
        self.change_copies(&old.app, |copies| {
            for (volume, folder) in old.folders().into_iter().filter(|(name, _)| old.volumes[name].has_files) {
                let location = Location::on(&old.host, folder);
                if let Some(leftover) = copies.leftovers.iter_mut().rfind(|one| one.location == location) {
                    leftover.saved_as = Some(SavedAs { number, volume, task, postgres, by_upgrade });
                    (copies.snapshots_made, has_any) = (number, true);
                }
            }
        });
        if has_any {
            self.note_task_result(&old.app, task, StepResult::Replaced(number));
        }
    }

    /// Call it before volumes are replaced by data of `continues_at`, or are given up. If their host is down, their
    /// replica may be the newest copy that anybody will see again, so it stays until it is pruned. Then it returns the
    /// time after which the app lacks writes.
    pub(super) fn keep_replica(&mut self, app: &AppName, continues_at: Option<Timestamp>) -> Option<Timestamp> {
        let row = self.volumes_of(app).filter(|row| !self.host_is(&row.host, HostState::Up))?;
        let after = continues_at.or(row.volumes.values().map(|volume| volume.created_at).min())?;
        let replica = volume_replica::current(self, app).filter(|_| self.feature_level() >= STREAMS)?.clone();
        let synced_at = if replica.is_lossless() { self.header.time } else { replica.synced_at? };
        let is_newer = replica.streaming.is_in_sync() || synced_at > after;
        let since = if is_newer { synced_at.max(after) } else { synced_at };
        let (number, task, postgres) = (self.next_snapshot_number(app), self.header.index, self.version_to_record(app));
        self.discard_replica(app, "it was the replica of volumes whose host was down", None);
        self.change_copies(app, |copies| {
            let added = copies.leftovers.iter_mut().rev().zip(replica.of.into_keys().rev());
            for (leftover, volume) in added {
                leftover.saved_as = Some(SavedAs { number, volume, task, postgres, by_upgrade: false });
                (leftover.since, leftover.has_writes_after) = (since, is_newer.then_some(after));
            }
            copies.snapshots_made = number;
        });
        Some(after)
    }

    /// For the leftovers from `known` on.
    pub(super) fn note_writes_after(&mut self, app: &AppName, known: usize, after: Option<Timestamp>) {
        self.change_copies(app, |copies| {
            copies.leftovers[known..].iter_mut().for_each(|one| one.has_writes_after = after)
        });
    }

    /// After files with writes that the app lacked have been restored, it lacks those that it has made without them.
    /// The leftovers from `known` on have these.
    pub(super) fn note_writes_brought_back(&mut self, app: &AppName, number: u32, known: usize) {
        if self.feature_level() < STREAMS {
            return;
        }
        self.change_copies(app, |copies| {
            let (earlier, set_aside) = copies.leftovers.split_at_mut(known);
            for restored in earlier.iter_mut().filter(|one| one.saved_as.as_ref().is_some_and(|n| n.number == number)) {
                if restored.has_writes_after.take().is_some() {
                    set_aside.iter_mut().for_each(|one| one.has_writes_after = Some(restored.since));
                }
            }
        });
    }

    /// Whether these former volumes of `source` can become those of `app`, on the host `to`.
    pub(super) fn check_replaced(
        &self,
        app: &AppName,
        source: &AppName,
        Replaced { host, folders, .. }: &Replaced,
        until: Option<RecoveryTarget>,
        to: &HostName,
    ) -> Result<(), Rejected> {
        self.check_not_standby(app)?;
        if source != app {
            self.check_mounts(app, &folders.keys().cloned().collect())?;
        }
        let moved = self.volumes_of(app).filter(|row| row.host != *to);
        let left_behind = moved.and_then(|row| row.volumes.keys().find(|name| !folders.contains_key(*name)));
        let refusal = if until.is_some() {
            "no archived WAL continues files that were set aside; restore them without --at and --latest".to_owned()
        } else if !self.host_is(host, HostState::Up) {
            format!("these files are only on {host}, which is down; wait for it, or restore a snapshot")
        } else if let Some(name) = left_behind {
            format!("these files lack the volume {name}, which would not get to {to}; run `pontoon volume move` first")
        } else {
            return Ok(());
        };
        Err(Rejected::conflict(refusal))
    }
}
