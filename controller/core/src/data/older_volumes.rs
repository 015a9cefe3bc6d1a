//! Volumes, replicas and members whose host has gone back in time (docs/decisions/0060).
//!
//! Each copy first raises a serial beside the folders, and then records it here. Folders with a lower one are older
//! than that copy.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{
    AppName, CopyKind, HostName, HostState, LastCopy, MemberId, OlderVolumes, RecoveryTarget, Standing, Takeover,
    Timestamp, VolumeAction, VolumesRow,
};

use super::commands::{KeepOlderVolumes, NoteCopy, NoteOlderFolders, StartVolumeTask};
use super::volume_replica;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

/// Folders on one host that have an app's current data.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder {
    pub app: AppName,
    pub role: Role,
    pub host: HostName,
    /// By volume.
    pub folders: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The volumes themselves, which for a replicated service are those of its primary.
    Source,
    Replica,
    Standby(MemberId),
}

impl Holder {
    pub fn source(row: &VolumesRow) -> Self {
        let mut folders = row.folders();
        folders.retain(|name, _| row.volumes[name].has_files);
        Self { app: row.app.clone(), role: Role::Source, host: row.host.clone(), folders }
    }

    pub fn replica(state: &State, app: &AppName) -> Option<Self> {
        let replica = volume_replica::current(state, app)?;
        Some(Self { app: app.clone(), role: Role::Replica, host: replica.host.clone(), folders: replica.folders(app) })
    }

    pub fn standbys(state: &State, VolumesRow { app, volumes, .. }: &VolumesRow) -> Vec<Self> {
        let Some(row) = state.replicated(app) else { return Vec::new() };
        let others = row.members.iter().filter(|(id, _)| **id != row.term.primary);
        let voters = others.filter(|(_, member)| member.standing != Standing::Joining);
        let holders = voters.map(|(id, member)| {
            let folder = |name: &String| (name.clone(), VolumesRow::folder_of(app, name, member.generation));
            let folders = volumes.keys().map(folder).collect();
            Self { app: app.clone(), role: Role::Standby(*id), host: member.host.clone(), folders }
        });
        holders.collect()
    }

    pub fn all(state: &State, app: &AppName) -> Vec<Self> {
        let Some(row) = state.volumes_of(app) else { return Vec::new() };
        let mut all = Self::standbys(state, row);
        all.push(Self::source(row));
        all.extend(Self::replica(state, app));
        all
    }

    pub fn paths(&self) -> Vec<String> {
        self.folders.values().cloned().collect()
    }

    pub fn last_copy(&self, state: &State) -> Option<LastCopy> {
        let known = &state.copies_of(&self.app)?.last_copies;
        self.folders.values().filter_map(|folder| known.get(folder)).copied().max_by_key(|copy| copy.serial)
    }
}

/// The task that continues an app on its newer copy, if that is whole.
pub fn way_to_newer(state: &State, app: &AppName) -> Option<VolumeAction> {
    let copies = state.copies_of(app)?;
    let snapshot = match state.older_volumes(app)?.newer {
        CopyKind::Replica => {
            let synced_at = volume_replica::current(state, app)?.synced_at?;
            return Some(VolumeAction::UseReplica { how: Takeover::Forced, synced_at: Some(synced_at) });
        }
        CopyKind::Snapshot => copies.snapshots.last()?,
        CopyKind::Wal { history } => {
            copies.snapshots.iter().rfind(|base| base.wal().is_some_and(|start| start.history == history))?
        }
    };
    if snapshot.loss.is_some() {
        return None;
    }
    let until = snapshot.wal().map(|_| RecoveryTarget::Latest);
    Some(VolumeAction::Restore { snapshot: snapshot.number, to: None, until, from: None })
}

/// The time up to which the copy that a task uses has every write.
pub fn time_of_copy(state: &State, app: &AppName, action: &VolumeAction) -> Option<Timestamp> {
    match action {
        VolumeAction::UseReplica { synced_at, .. } => *synced_at,
        VolumeAction::Restore { until: Some(RecoveryTarget::Time(time)), .. } => Some(*time),
        VolumeAction::Restore { snapshot, until, from, .. } => {
            let copies = state.copies_of(from.as_ref().unwrap_or(app))?;
            match until {
                Some(_) => Some(copies.restorable().find(|range| range.snapshot == *snapshot)?.until),
                None => Some(copies.snapshot(*snapshot)?.at),
            }
        }
        _ => None,
    }
}

/// Whether a task goes on with the volumes as they are, or copies them.
pub(crate) fn builds_on_volumes(action: &VolumeAction) -> bool {
    match action {
        VolumeAction::Restore { .. } | VolumeAction::Failover { .. } => false,
        VolumeAction::UseReplica { how, .. } => *how == Takeover::Planned,
        VolumeAction::Snapshot
        | VolumeAction::Destroy
        | VolumeAction::Move { .. }
        | VolumeAction::Import { .. }
        | VolumeAction::Adopt(_)
        | VolumeAction::Mirror
        | VolumeAction::Upgrade { .. } => true,
    }
}

/// Why nothing is copied from the volumes of an app.
pub fn refusal(app: &AppName) -> Rejected {
    Rejected::conflict(format!(
        "the volumes of {app} have gone back in time, and must not replace a newer copy; `pontoon status` says how to \
         go on"
    ))
}

impl State {
    /// Set for as long as the app has one of those folders.
    pub fn older_volumes(&self, app: &AppName) -> Option<&OlderVolumes> {
        let older = self.copies_of(app)?.older.as_ref()?;
        self.volumes_of(app)?.folders().values().any(|folder| older.folders.contains(folder)).then_some(older)
    }

    pub fn check_volumes_not_older(&self, app: &AppName) -> Result<(), Rejected> {
        self.older_volumes(app).map_or(Ok(()), |_| Err(refusal(app)))
    }

    pub(crate) fn note_copy(&mut self, NoteCopy { app, folders, copy }: &NoteCopy) -> Outcome {
        self.record_copy(app, folders, *copy);
        Ok(Reply::Done)
    }

    pub(crate) fn record_copy(&mut self, app: &AppName, folders: &[String], copy: LastCopy) {
        let in_use: BTreeSet<String> = Holder::all(self, app).iter().flat_map(Holder::paths).collect();
        self.change_copies(app, |copies| {
            for folder in folders {
                // A long snapshot ends after copies that began later.
                if copies.last_copies.get(folder).is_none_or(|known| known.serial <= copy.serial) {
                    copies.last_copies.insert(folder.clone(), copy);
                }
            }
            copies.last_copies.retain(|folder, _| in_use.contains(folder));
        });
    }

    pub(crate) fn note_older_folders(&mut self, note: &NoteOlderFolders) -> Outcome {
        let app = &note.app;
        let changed = || Rejected::conflict(format!("the volumes of {app} have changed meanwhile"));
        let holder = Holder::all(self, app).into_iter().find(|one| one.paths() == note.folders).ok_or_else(changed)?;
        let of_replica = LastCopy { kind: CopyKind::Replica, began: 0, serial: note.of_replica };
        let copies = [volume_replica::current(self, app).and(Some(of_replica)), holder.last_copy(self)];
        let newest = copies.into_iter().flatten().max_by_key(|copy| copy.serial);
        let newest = newest.filter(|copy| copy.serial > note.found).ok_or_else(changed)?;
        let is_source_up = self.volumes_of(app).is_some_and(|row| self.host_is(&row.host, HostState::Up));
        // With a timeline of its own, it would win any election.
        let may_have_forked = note.may_have_changed && self.may_have_missed_an_election(app);
        match holder.role {
            // It may still be the newest copy that is left.
            Role::Replica if !is_source_up => {
                self.discard_replica(app, "it was the replica, and went back in time", None)
            }
            Role::Replica => self.change_copies(app, |copies| {
                if let Some(replica) = &mut copies.replica {
                    replica.synced_at = None;
                    replica.error = Some(format!("{} has gone back in time, and gets a new copy", replica.host));
                }
            }),
            Role::Standby(_) => self.doubt_standby(app),
            Role::Source if self.has_every_commit_twice(app) && !may_have_forked => self.doubt_primary(app),
            Role::Source => {
                // Without any serial, the folders may be the newest, and have only lost the agent's notes.
                let has_nothing_new = !note.may_have_changed && (1..newest.began).contains(&note.found);
                self.set_volumes_older(&holder, newest.kind, has_nothing_new);
                return Ok(Reply::Done);
            }
        }
        // Replication brings these folders up to date.
        self.change_copies(app, |copies| copies.last_copies.retain(|folder, _| !note.folders.contains(folder)));
        Ok(Reply::Done)
    }

    fn set_volumes_older(&mut self, source: &Holder, newer: CopyKind, has_nothing_new: bool) {
        let app = &source.app;
        if self.older_volumes(app).is_some() {
            return;
        }
        self.change_copies(app, |copies| copies.older = Some(OlderVolumes { folders: source.paths(), newer }));
        self.begin_new_history(app);
        self.dissolve_members(app, "the primary went back in time; this member may have later commits");
        if self.volume_task(app).is_some_and(|task| builds_on_volumes(&task.action)) {
            self.end_volume_task(app, Some(refusal(app).message));
        }
        // An asynchronous standby may be newer than any copy.
        if !has_nothing_new || self.standby_of(app).is_some() {
            return;
        }
        let Some(action) = way_to_newer(self, app) else { return };
        // If it is refused, a failover is under way already, or `status` leaves the choice to a person.
        if self.start_volume_task(&StartVolumeTask::new(app.clone(), action)).is_ok() {
            self.halt(app);
        }
    }

    pub(crate) fn keep_older_volumes(&mut self, KeepOlderVolumes { app }: &KeepOlderVolumes) -> Outcome {
        if self.older_volumes(app).is_none() {
            return Err(Rejected::conflict(match self.newer_places().next() {
                Some(_) => "the whole cluster has gone back in time; `pontoon status` gives the choice".to_owned(),
                None => format!("the volumes of {app} have not gone back in time, so there is nothing to choose"),
            }));
        }
        self.make_idle(app)?;
        self.discard_replica(app, "it was the replica, and is newer than the volumes that were kept", None);
        self.change_copies(app, |copies| (copies.older, copies.last_copies) = Default::default());
        Ok(Reply::Done)
    }
}
