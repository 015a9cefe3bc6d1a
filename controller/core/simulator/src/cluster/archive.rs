//! The copies that the leader keeps current: WAL archives, and replicas of volumes.

use pontoon_core::command::*;
use pontoon_core::data::{volume_replica, wal_archive};
use pontoon_core::level;
use pontoon_model::*;

use super::Cluster;
use super::disks::{Store, folders};
use super::target::File;

impl Cluster {
    pub(super) fn keep_archive(&mut self, app: &AppName) {
        if self.open_history(app).is_none_or(|open| self.now.since(open.until).as_secs() > 300) {
            self.archive(app);
        }
        if wal_archive::is_first_base_due(&self.state, app, self.now) && self.server(app).is_some() {
            let task = AdvanceWalArchive { app: app.clone(), step: ArchiveStep::TakeFirstBase };
            if self.state.checked_action(app, &VolumeAction::Snapshot).is_ok() {
                self.apply(task).unwrap();
            }
        }
    }

    /// Archives all that the server has committed. Returns where the next chunk begins.
    pub(super) fn archive(&mut self, app: &AppName) -> Option<WalStart> {
        if !wal_archive::is_wanted(&self.state, app) {
            return None;
        }
        let server = self.server(app)?.1.id;
        let place = wal_archive::chunk_place(&self.state, self.state.volumes_of(app)?);
        if self.open_history(app).is_none() {
            let position = ArchivePosition { system: 1, timeline: 1, lsn: 0 };
            self.advance_archive(app, ArchiveStep::Begin { server, after: None, position });
        }
        let WalHistory { id: history, end: from, series, next_chunk, .. } = self.open_history(app)?.clone();
        if series.last().is_none_or(|last| last.place != place) {
            self.advance_archive(app, ArchiveStep::BeginSeries { history, place: place.clone() });
        }
        let series = self.open_history(app)?.series.last()?.id;
        let chunk = ChunkHeader { at: self.now, from, to: ArchivePosition { lsn: from.lsn + 1, ..from } };
        self.put_file(&place, File::Chunk { series, number: next_chunk }, true);
        self.advance_archive(app, ArchiveStep::Append { series, chunk });
        let committed = self.disks.live(&self.state, app);
        self.store(app, Store::Wal { history }).extend(committed);
        Some(WalStart { history, chunk: next_chunk + 1 })
    }

    pub(super) fn delete_expired_wal(&mut self, app: &AppName) {
        let expired = wal_archive::expired(&self.state, app).into_iter();
        for (series, before) in Vec::from_iter(expired.map(|(series, chunks)| (series.id, chunks.end))) {
            self.advance_archive(app, ArchiveStep::Deleted { series, before });
        }
    }

    fn open_history(&self, app: &AppName) -> Option<&WalHistory> {
        self.state.copies_of(app)?.archive.open()
    }

    fn advance_archive(&mut self, app: &AppName, step: ArchiveStep) {
        self.apply_routine(AdvanceWalArchive { app: app.clone(), step });
    }

    pub(super) fn keep_replica(&mut self, app: &AppName) {
        if let Some(step) = volume_replica::next_step(&self.state, app, self.now) {
            self.apply_routine(AdvanceReplica { app: app.clone(), step });
        }
        self.follow_stream(app);
        let Some(replica) = volume_replica::due(&self.state, app, self.now).cloned() else { return };
        if self.state.volume_task(app).is_none() && self.copy_volumes(app, &replica.host, replica.generation).is_some()
        {
            let (generation, at, id) = (replica.generation, self.now, self.state.index());
            // Every third replica is one of a host that has no mirror.
            let streaming = if generation % 3 == 0 {
                Streaming::Unavailable { why: "no FUSE".into() }
            } else {
                Streaming::Starting { id }
            };
            let step = match self.state.feature_level() >= level::STREAMS {
                true => ReplicaStep::Updated { generation, at, streaming },
                false => ReplicaStep::Synced { generation, at },
            };
            self.apply_routine(AdvanceReplica { app: app.clone(), step });
        }
    }

    /// `None` if one of the two hosts is off.
    pub(super) fn copy_volumes(&mut self, app: &AppName, to: &HostName, generation: u64) -> Option<()> {
        self.agents.get(&self.state.volumes_of(app)?.host).and(self.agents.get(to))?;
        for (name, folder) in folders(&self.state, app) {
            self.copy(app, &folder, Store::Folder(to.clone(), VolumesRow::folder_of(app, &name, generation)));
        }
        Some(())
    }
}
