//! One attempt at a task. It records in the state where it will write before it does, so that another leader can clean up after it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use pontoon_core::command::{AdvanceVolumeTask, TaskStep};
use pontoon_core::data::older_volumes::Holder;
use pontoon_core::data::{volumes, wal_archive};
use pontoon_core::{Reply, State, level};
use pontoon_kit::clock;
use pontoon_model::{
    AppName, CopyKind, HostName, HostState, LastCopy, Location, Place, RecoveryTarget, Replaced, ServoStatus,
    Timestamp, VolumeAction, VolumeSnapshot, VolumesRow,
};
use pontoon_proto::Transfer;
use pontoon_proto::volumes::RepositoryJob;
use tokio::time::timeout;

use super::streams::{Data, drain, storage_folder};
use super::update::Copy;
use super::{Copier, shortened};
use crate::sessions::send_to_host;

/// Balancers may delay a stop by a minute, and the servo by another 30 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(3 * 60);
/// Loading a dump rebuilds all indexes.
const LOAD_TIMEOUT: Duration = Duration::from_secs(12 * 3600);

pub(super) struct Attempt<'a> {
    pub(super) copier: &'a Copier,
    pub(super) app: &'a AppName,
    pub(super) number: u64,
}

impl Attempt<'_> {
    pub(super) async fn run(&mut self, action: &VolumeAction) -> io::Result<()> {
        (_, self.number) = self.step(TaskStep::Begin).await?;
        let state = self.copier.feed.snapshot();
        let row = || state.volumes_of(self.app).ok_or_else(|| io::Error::other("the volumes are gone"));
        let last = match action {
            VolumeAction::Snapshot | VolumeAction::Destroy => return self.take_snapshot(&state, row()?).await,
            VolumeAction::Move { to: Some(to) } => self.move_to(row()?, to).await?,
            VolumeAction::UseReplica { how, .. } => self.use_replica(&state, row()?, *how).await?,
            VolumeAction::Import { volume, .. } => {
                self.halt().await.map(|()| TaskStep::Copied([volume.clone()].into()))?
            }
            VolumeAction::Restore { snapshot, to: Some(to), until, from } => {
                let names = self.unpack(from.as_ref().unwrap_or(self.app), *snapshot, *until, to).await?;
                // The archive outlives this host. Only the replaced files have the commits between here and the halt.
                self.copier.try_to_archive(self.app).await;
                self.halt().await?;
                TaskStep::Copied(names)
            }
            VolumeAction::Move { .. } | VolumeAction::Restore { .. } => {
                return Err(io::Error::other("no host was chosen"));
            }
            VolumeAction::Upgrade { is_rehearsal, .. } => self.upgrade(&state, row()?, *is_rehearsal).await?,
            VolumeAction::Mirror => self.halt().await.map(|()| TaskStep::Mirrored)?,
            VolumeAction::Adopt(adoption) => self.adopt(adoption).await?,
            VolumeAction::Failover { lossless } => self.fail_over(&state, *lossless).await?,
        };
        self.step(last).await.map(drop)
    }

    pub(super) async fn step(&self, step: TaskStep) -> io::Result<(Reply, u64)> {
        self.copier.commit(AdvanceVolumeTask { app: self.app.clone(), attempt: self.number, step }).await
    }

    async fn take_snapshot(&self, state: &State, row: &VolumesRow) -> io::Result<()> {
        let raised = self.copier.raise_source(&Holder::source(row)).await?;
        self.copier.claim_place(&volumes::snapshot_place(state, row)).await?;
        let stored = match self.snapshot(state, row).await? {
            TaskStep::Stored(snapshot) if state.feature_level() >= level::SNAPSHOT_SERIALS => {
                let step = TaskStep::StoredWithSerial { snapshot, folders: raised.folders, serial: raised.serial };
                return self.step(step).await.map(drop);
            }
            stored => stored,
        };
        let stored = AdvanceVolumeTask { app: self.app.clone(), attempt: self.number, step: stored };
        let (copier, app) = (self.copier.clone(), self.app.clone());
        // The end of the task drops this attempt.
        let recording = pontoon_kit::spawn(async move {
            copier.commit(stored).await?;
            copier.note_copy(&app, raised.folders, LastCopy::at(raised.serial, CopyKind::Snapshot)).await
        });
        recording.await?
    }

    /// A dump if the app is a running service that can make one; otherwise its files.
    async fn snapshot(&self, state: &State, row: &VolumesRow) -> io::Result<TaskStep> {
        let service = state.service(self.app).filter(|_| state.primary_of(self.app).is_none());
        let server = state.server_of(self.app).filter(|servo| servo.status.is_up());
        let dump = service
            .zip(server)
            .and_then(|(service, servo)| Some((service.kind.clone(), servo.id, service.dump.clone()?)));
        let place = volumes::snapshot_place(state, row);
        let Some((kind, servo, command)) = dump else { return self.incremental_snapshot(state, row, place).await };
        let base = match server.filter(|_| wal_archive::has_base_backups(state, self.app)) {
            Some(server) => Some((server, self.copier.wal_start(server).await)),
            None => None,
        };
        let at = self.copier.feed.now();
        let format = if base.is_some() { "base" } else { "dump" };
        let location = self.snapshot_location(state, place.clone(), at, format);
        self.step(TaskStep::Reserve(vec![location.clone()])).await?;
        let expected = self.copier.size_of(row).await;
        let data = self.copier.tunnels.open(&row.host, Transfer::Dump { servo, command }).await?.into_bytes();
        let (digest, size) = self.copier.store(&location, data, expected).await?;
        let volumes = row.volumes.keys().cloned().collect();
        let mut snapshot =
            VolumeSnapshot { dump_of: Some(kind), ..VolumeSnapshot::new(at, location, size, digest, volumes) };
        if let Some((server, start)) = base {
            snapshot.base = Some(self.copier.finish_base(server, start).await?);
        }
        let testing = async {
            let host = volumes::loader_host(&self.copier.feed.snapshot(), self.app).map_err(io::Error::other)?;
            self.load(self.copier.read(&snapshot).await?, &host).await
        };
        // It is kept all the same: the cause may be a lack of memory, and a dump can be repaired by hand.
        snapshot.unverified = testing.await.err().as_ref().map(shortened);
        if snapshot.unverified.is_some() {
            drain(self.copier.read(&snapshot).await?).await?;
        }
        Ok(TaskStep::Stored(Box::new(snapshot)))
    }

    fn snapshot_location(&self, state: &State, place: Place, at: Timestamp, format: &str) -> Location {
        let path = match place {
            Place::Host(_) => self.folder(Location::SNAPSHOT),
            Place::Storage(_) => {
                let time = clock::rfc3339(at.0 / 1000).replace([':', '-'], "");
                format!("{}/{time}-{}.{format}.zst.age", storage_folder(state, self.app), self.number)
            }
        };
        Location { place, path }
    }

    async fn move_to(&self, row: &VolumesRow, to: &HostName) -> io::Result<TaskStep> {
        self.reserve(to, &row.volumes.keys().cloned().collect()).await?;
        self.hand_over(Copy { row, host: to, generation: self.number, exists: false, is_replica: false, seal: None })
            .await
    }

    /// Writes the restored data into new folders while the app runs, and returns the names of their volumes.
    async fn unpack(
        &self,
        source: &AppName,
        number: u32,
        until: Option<RecoveryTarget>,
        to: &HostName,
    ) -> io::Result<BTreeSet<String>> {
        let state = self.copier.feed.snapshot();
        if let Some(replaced) = state.replaced_volumes(source, number) {
            return self.copy_replaced(source, number, replaced, to).await;
        }
        let snapshot = state.copies_of(source).and_then(|copies| copies.snapshot(number));
        let snapshot = snapshot.ok_or_else(|| io::Error::other("the snapshot is gone"))?;
        let names = if let Some(target) = until {
            self.load(self.copier.recovery(source, snapshot, target).await?, to).await?
        } else if snapshot.dump_of.is_some() {
            self.load(self.copier.read(snapshot).await?, to).await?
        } else if snapshot.added.is_some() {
            let folders = self.reserve(to, &snapshot.volumes).await?;
            // Its size counts the holes of sparse files, so the host only checks its disk as it writes.
            let job = RepositoryJob::Restore { snapshot: snapshot.digest, folders };
            self.copier.use_repository(source, &snapshot.location, to, job, None).await?;
            snapshot.volumes.clone()
        } else {
            let unpack = Transfer::Unpack { folders: self.reserve(to, &snapshot.volumes).await?, bytes: snapshot.size };
            send_to_host(self.copier.read(snapshot).await?, self.copier.tunnels.open(to, unpack).await?).await?;
            snapshot.volumes.clone()
        };
        Ok(names)
    }

    async fn copy_replaced(
        &self,
        source: &AppName,
        number: u32,
        Replaced { host, folders, .. }: Replaced,
        to: &HostName,
    ) -> io::Result<BTreeSet<String>> {
        let (tunnels, names) = (&self.copier.tunnels, folders.keys().cloned().collect());
        // Their size is not known, so the host only checks its disk as it writes.
        let sink = tunnels.open(to, Transfer::Unpack { folders: self.reserve(to, &names).await?, bytes: 0 }).await?;
        // With `stopped`, the agent would wait for the app, which runs on other folders.
        let files = tunnels.open(&host, Transfer::Pack { app: source.clone(), folders, stopped: false }).await?;
        send_to_host(files.into_bytes(), sink).await?;
        if self.copier.feed.look(|state| state.replaced_volumes(source, number)).is_none() {
            return Err(io::Error::other("the files were pruned while they were copied; see `pontoon trash list`"));
        }
        Ok(names)
    }

    /// Loads a dump into new folders on `host`, and returns the names of their volumes.
    async fn load(&self, dump: Data, host: &HostName) -> io::Result<BTreeSet<String>> {
        let release = self.copier.feed.look(|state| state.live_release(self.app).cloned());
        let names: BTreeSet<String> =
            release.iter().flat_map(|release| release.settings.volumes.keys().cloned()).collect();
        let folders = self.reserve(host, &(&names | &[Location::DUMP.to_owned()].into())).await?;
        let store = Transfer::Store { folder: self.folder(Location::DUMP), decompress: true };
        send_to_host(dump, self.copier.tunnels.open(host, store).await?).await?;
        self.step(TaskStep::Load(host.clone())).await?;
        self.until_loaded("the restore command", host).await?;
        self.sync(host, folders).await?;
        Ok(names)
    }

    /// Returns the last lines of the loader. `what` names its command.
    pub(super) async fn until_loaded(&self, what: &str, host: &HostName) -> io::Result<Vec<String>> {
        let ended = |state: &State| {
            let loader =
                state.servo(state.volume_task(self.app)?.loader?).filter(|_| !state.host_is(host, HostState::Lost));
            match loader.map(|servo| &servo.status) {
                Some(ServoStatus::Exited(exit)) if exit.code == 0 => Some(Ok(exit.last_lines.clone())),
                Some(ServoStatus::Exited(exit)) if exit.last_lines.is_empty() => {
                    Some(Err(format!("{what} ended without a message on {host} ({exit})")))
                }
                Some(ServoStatus::Exited(exit)) => {
                    let last = &exit.last_lines[exit.last_lines.len().saturating_sub(3)..];
                    Some(Err(format!("{what} {exit}: {}", last.join(" "))))
                }
                Some(ServoStatus::Gone) | None => Some(Err(format!("{what} was interrupted on {host}"))),
                Some(_) => None,
            }
        };
        self.until(what, LOAD_TIMEOUT, ended).await?.map_err(io::Error::other)
    }

    pub(super) async fn sync(&self, host: &HostName, folders: BTreeMap<String, String>) -> io::Result<()> {
        drain(self.copier.tunnels.open(host, Transfer::Sync { folders }).await?.into_bytes()).await
    }

    pub(super) fn folder(&self, name: &str) -> String {
        VolumesRow::folder_of(self.app, name, self.number)
    }

    /// Returns the folder for each name.
    pub(super) async fn reserve(
        &self,
        host: &HostName,
        names: &BTreeSet<String>,
    ) -> io::Result<BTreeMap<String, String>> {
        self.step(TaskStep::Reserve(names.iter().map(|name| Location::on(host, self.folder(name))).collect())).await?;
        Ok(names.iter().map(|name| (name.clone(), self.folder(name))).collect())
    }

    pub(super) async fn halt(&self) -> io::Result<()> {
        self.step(TaskStep::Halt).await?;
        self.until("stopping the servos", STOP_TIMEOUT, |state| {
            state.volume_users(self.app).next().is_none().then_some(())
        })
        .await
    }

    pub(super) async fn until<T>(
        &self,
        what: &str,
        limit: Duration,
        check: impl Fn(&State) -> Option<T>,
    ) -> io::Result<T> {
        timeout(limit, self.copier.until(check))
            .await
            .map_err(|_| io::Error::other(format!("{what} took more than {} minutes", limit.as_secs() / 60)))
    }
}
