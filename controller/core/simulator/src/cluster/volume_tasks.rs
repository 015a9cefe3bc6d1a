//! Volume tasks, in the order of `controller/server/src/data/volumes/attempt.rs`. `None` fails the task.

use std::collections::BTreeSet;
use std::time::Duration;

use pontoon_core::command::*;
use pontoon_core::data::{volume_replica, volumes, wal_archive};
use pontoon_model::*;

use super::Cluster;
use super::disks::{Store, Tokens, folders};
use super::target::File;

const STOP_TIMEOUT: Duration = Duration::from_secs(180);

#[derive(Clone)]
pub enum Attempt {
    Begun,
    Halting { since: Timestamp, volumes: BTreeSet<String> },
}

impl Cluster {
    pub(super) fn run_volume_tasks(&mut self) {
        let tasks = self.state.copies().filter_map(|row| Some((row.app.clone(), row.copies.task.clone()?)));
        for (app, task) in Vec::from_iter(tasks) {
            if self.work_on(&app, &task).is_none() {
                self.step(&app, TaskStep::Fail("the copy has failed".into()));
            } else if self.state.volume_task(&app).is_none() {
                self.coverage.reached(&task.action);
            }
        }
    }

    pub(super) fn step(&mut self, app: &AppName, step: TaskStep) -> Option<()> {
        let attempt = self.state.volume_task(app)?.attempt;
        self.apply(AdvanceVolumeTask { app: app.clone(), attempt, step }).ok().map(drop)
    }

    fn work_on(&mut self, app: &AppName, task: &VolumeTask) -> Option<()> {
        if volumes::missing_host(&self.state, app).is_some() {
            return None;
        }
        match self.leader.attempts.get(&task.id).cloned() {
            None => {
                self.leader.attempts.insert(task.id, Attempt::Begun);
                self.step(app, TaskStep::Begin)
            }
            Some(Attempt::Halting { since, .. }) if self.now.since(since) > STOP_TIMEOUT => None,
            Some(_) if let VolumeAction::Adopt(adoption) = &task.action => self.adopt(app, task, adoption),
            Some(Attempt::Begun) => self.prepare(app, task),
            Some(Attempt::Halting { volumes, .. }) if self.state.volume_users(app).next().is_none() => {
                self.switch(app, task, volumes)
            }
            Some(Attempt::Halting { .. }) => Some(()),
        }
    }

    /// What happens while the app still runs.
    fn prepare(&mut self, app: &AppName, task: &VolumeTask) -> Option<()> {
        let mut volumes = BTreeSet::from_iter(folders(&self.state, app).into_keys());
        match &task.action {
            VolumeAction::Snapshot | VolumeAction::Destroy => return self.take_snapshot(app, task),
            VolumeAction::Move { to } => self.reserve(app, task, to.as_ref()?, &volumes)?,
            VolumeAction::Restore { snapshot, to, until, from } => {
                let (source, to) = (from.as_ref().unwrap_or(app), to.as_ref()?);
                let tokens;
                (tokens, volumes) = self.read_copy(source, *snapshot, *until)?;
                self.reserve(app, task, to, &volumes)?;
                for name in &volumes {
                    let own = tokens.iter().copied().filter(|token| self.disks.writes[*token].volume == *name);
                    let folder = Store::Folder(to.clone(), VolumesRow::folder_of(app, name, task.attempt));
                    *self.store(app, folder) = own.collect();
                }
                self.archive(app);
            }
            VolumeAction::Upgrade { is_rehearsal: true, .. } => {
                return self.step(app, TaskStep::Rehearsed(operations::Rehearsal::new(MemoryBytes(1), Duration::ZERO)));
            }
            VolumeAction::Upgrade { .. } => {
                self.reserve(app, task, &self.state.volumes_of(app)?.host.clone(), &volumes)?;
                self.archive(app);
            }
            VolumeAction::Import { volume, .. } => volumes = [volume.clone()].into(),
            VolumeAction::Failover { .. } | VolumeAction::UseReplica { .. } => {}
            VolumeAction::Adopt(_) | VolumeAction::Mirror => {}
        }
        self.leader.attempts.insert(task.id, Attempt::Halting { since: self.now, volumes });
        self.step(app, TaskStep::Halt)
    }

    fn switch(&mut self, app: &AppName, task: &VolumeTask, volumes: BTreeSet<String>) -> Option<()> {
        if std::mem::take(&mut self.fails_next_task) {
            return None;
        }
        match &task.action {
            VolumeAction::Upgrade { .. } => {
                self.copy_volumes(app, &self.state.volumes_of(app)?.host.clone(), task.attempt)?;
            }
            VolumeAction::Mirror => return self.step(app, TaskStep::Mirrored),
            VolumeAction::Move { to } => self.copy_volumes(app, to.as_ref()?, task.attempt)?,
            VolumeAction::UseReplica { how: Takeover::Planned, .. } => {
                let replica = volume_replica::current(&self.state, app)?.clone();
                self.copy_volumes(app, &replica.host, replica.generation)?;
            }
            VolumeAction::Failover { .. } => {
                let standby = self.state.standby_of(app)?.clone();
                let folder = folders(&self.state, &standby).into_values().next()?;
                *self.store(&standby, folder) = self.disks.live(&self.state, app);
                return self.step(app, TaskStep::Promoted);
            }
            _ => {}
        }
        self.step(app, TaskStep::Copied(volumes))
    }

    fn reserve(&mut self, app: &AppName, task: &VolumeTask, host: &HostName, names: &BTreeSet<String>) -> Option<()> {
        self.agents.get(host)?;
        let location = |name: &String| Location::on(host, VolumesRow::folder_of(app, name, task.attempt));
        self.step(app, TaskStep::Reserve(names.iter().map(location).collect()))
    }

    /// The content and the volumes of a snapshot, or of the files that an earlier task has replaced.
    fn read_copy(
        &mut self,
        app: &AppName,
        number: u32,
        until: Option<RecoveryTarget>,
    ) -> Option<(Tokens, BTreeSet<String>)> {
        if let Some(replaced) = self.state.replaced_volumes(app, number) {
            self.agents.get(&replaced.host)?;
            return Some((self.disks.replaced(&replaced), replaced.folders.into_keys().collect()));
        }
        let snapshot = self.state.copies_of(app)?.snapshot(number)?.clone();
        Some((self.recover(app, &snapshot, until)?, snapshot.volumes))
    }

    fn recover(&mut self, app: &AppName, snapshot: &VolumeSnapshot, until: Option<RecoveryTarget>) -> Option<Tokens> {
        let mut tokens = self.disks.read(&Store::Snapshot(snapshot.digest));
        let end = match until {
            None => return Some(tokens),
            Some(RecoveryTarget::Time(time)) => time,
            Some(RecoveryTarget::Latest | RecoveryTarget::Now) => Timestamp(u64::MAX),
        };
        self.archive(app);
        let wal = self.disks.read(&Store::Wal { history: snapshot.wal()?.history });
        tokens.extend(wal.into_iter().filter(|token| (snapshot.at..end).contains(&self.disks.writes[*token].at)));
        Some(tokens)
    }

    /// A dump if the app is a running service, and otherwise its files.
    fn take_snapshot(&mut self, app: &AppName, task: &VolumeTask) -> Option<()> {
        let row = self.state.volumes_of(app)?.clone();
        if !self.agents.contains_key(&row.host) || std::mem::take(&mut self.fails_next_task) {
            return None;
        }
        let place = volumes::snapshot_place(&self.state, &row);
        let location = |name| Location { place: place.clone(), path: VolumesRow::folder_of(app, name, task.attempt) };
        let (digest, names) = (Digest::of(&task.attempt.to_le_bytes()), row.volumes.keys().cloned().collect());
        let mut snapshot = VolumeSnapshot::new(self.now, location(Location::SNAPSHOT), 1, digest, names);
        snapshot.dump_of = self.server(app).and(self.state.service(app)).map(|service| service.kind.clone());
        let error = std::mem::take(&mut self.spoils_next_dump).then(|| "it cannot be loaded".to_owned());
        let state = if error.is_some() { DumpState::Unverified } else { DumpState::Verified };
        for (servo, _) in volumes::dumps::due(&self.state, &row, self.now) {
            snapshot.dumps.push(Dump { app: servo.app.clone(), state, error: error.clone() });
        }
        snapshot.unverified = error.filter(|_| snapshot.dump_of.is_some());
        if snapshot.dump_of.is_none() {
            if volumes::open_repository(&self.state, app, &place).is_none() {
                let (location, epoch) = (location(Location::REPOSITORY), self.state.epoch());
                let repository = Repository { location, password: self.new_secret(), epoch, damaged: false };
                self.step(app, TaskStep::Create(repository.into()))?;
            }
            snapshot.location = volumes::open_repository(&self.state, app, &place)?.location.clone();
            snapshot.added = Some(1);
        } else if wal_archive::has_base_backups(&self.state, app) {
            let wal = self.archive(app);
            snapshot.base = Some(BaseBackup { finished_at: self.now, wal, reason: BaseReason::Regular });
        }
        *self.store(app, Store::Snapshot(digest)) = self.disks.live(&self.state, app);
        self.put_file(&place, File::Snapshot(digest), snapshot.added.is_none());
        self.step(app, TaskStep::Stored(snapshot.into()))
    }
}
