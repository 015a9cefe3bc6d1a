//! The WAL archive of a PostgreSQL service. A history only grows by a chunk that begins where it ends, so it has no hole.

use pontoon_model::{
    AppName, ArchivePosition, BaseBackup, BaseReason, ChunkHeader, ChunkSeries, Copies, RecoveryTarget, ServoId,
    Timestamp, VolumeAction, VolumeSnapshot, WalHistory,
};

use crate::data::commands::{AdvanceWalArchive, ArchiveStep, StartVolumeTask};
use crate::level;
use crate::outcome::{Outcome, Rejected, Reply};
use crate::state::State;

impl State {
    pub(crate) fn advance_wal_archive(&mut self, AdvanceWalArchive { app, step }: &AdvanceWalArchive) -> Outcome {
        let id = self.header.index;
        match step {
            ArchiveStep::Begin { server, after, position } => self.open_history(app, *server, *after, *position)?,
            ArchiveStep::BeginSeries { history, place } => {
                let open = self.open_or_reject(app, |open| open.id == *history)?;
                let (start, writer) = (open.next_chunk, self.backup_writer().folder.clone());
                let follows = if self.feature_level() >= level::STORED_STATE { open.until } else { Timestamp(0) };
                let series = ChunkSeries { id, place: place.clone(), start, end: start, writer, follows };
                self.change_open(app, |open| open.series.push(series));
            }
            ArchiveStep::Append { series, chunk } => self.append_chunk(app, *series, chunk)?,
            ArchiveStep::Idle { history, at } => {
                self.open_or_reject(app, |open| open.id == *history)?;
                self.change_open(app, |open| open.until = open.until.max(*at));
                self.change_copies(app, |copies| copies.archive.error = None);
            }
            ArchiveStep::Fail(why) => {
                self.app_or_reject(app)?;
                self.change_copies(app, |copies| copies.archive.error = Some(why.clone()));
            }
            ArchiveStep::End => self.begin_new_history(app),
            ArchiveStep::TakeFirstBase => {
                let is_due = |copies: &&Copies| copies.task.is_none() && copies.history_without_base().is_some();
                self.copies_of(app).filter(is_due).ok_or_else(|| outdated(app))?;
                let action = VolumeAction::Snapshot;
                self.start_volume_task(&StartVolumeTask {
                    scheduled: true,
                    ..StartVolumeTask::new(app.clone(), action)
                })?;
                self.change_copies(app, |copies| copies.archive.first_base_task = Some(id));
            }
            ArchiveStep::Deleted { series, before } => self.change_copies(app, |copies| {
                for history in &mut copies.archive.histories {
                    let found = history.series.iter_mut().filter(|known| known.id == *series);
                    found.for_each(|series| series.start = series.start.max(*before));
                    history.series.retain(|series| series.start <= series.end);
                }
                forget_unused_histories(copies);
            }),
        }
        Ok(Reply::Done)
    }

    /// For when the service goes on with other data than its archive has: its positions may then collide with archived ones. What was
    /// archived stays restorable. The leader begins the next history with the running server, and takes a base backup.
    pub(crate) fn begin_new_history(&mut self, app: &AppName) {
        if self.copies_of(app).is_some_and(|copies| copies.archive != Default::default()) {
            self.change_copies(app, |copies| {
                copies.archive.histories.iter_mut().for_each(|history| history.is_open = false);
                copies.archive.error = None;
                forget_unused_histories(copies);
            });
        }
    }

    fn open_history(
        &mut self,
        app: &AppName,
        server: ServoId,
        after: Option<u64>,
        end: ArchivePosition,
    ) -> Result<(), Rejected> {
        let archive = self.copies_of(app).map(|copies| copies.archive.clone()).unwrap_or_default();
        if self.server_of(app).is_none_or(|servo| servo.id != server) || archive.open().map(|open| open.id) != after {
            return Err(outdated(app));
        }
        let (id, now, follows_gap) = (self.header.index, self.header.time, after.is_some());
        self.begin_new_history(app);
        self.change_copies(app, |copies| {
            // A gap does not mean that the target works again.
            copies.archive.error = archive.error.filter(|_| follows_gap);
            let series = Vec::new();
            let history =
                WalHistory { id, began_at: now, follows_gap, is_open: true, until: now, end, next_chunk: 0, series };
            copies.archive.histories.push(history);
        });
        Ok(())
    }

    fn append_chunk(&mut self, app: &AppName, series: u64, chunk: &ChunkHeader) -> Result<(), Rejected> {
        self.open_or_reject(app, |open| {
            open.end == chunk.from && open.series.last().is_some_and(|last| last.id == series)
        })?;
        self.change_open(app, |open| {
            (open.end, open.until) = (chunk.to, open.until.max(chunk.at));
            open.next_chunk += 1;
            if let Some(last) = open.series.last_mut() {
                last.end = open.next_chunk;
            }
        });
        self.change_copies(app, |copies| copies.archive.error = None);
        Ok(())
    }

    fn open_or_reject(&self, app: &AppName, is_meant: impl Fn(&WalHistory) -> bool) -> Result<&WalHistory, Rejected> {
        self.copies_of(app)
            .and_then(|copies| copies.archive.open())
            .filter(|open| is_meant(open))
            .ok_or_else(|| outdated(app))
    }

    fn change_open(&mut self, app: &AppName, change: impl FnOnce(&mut WalHistory)) {
        self.change_copies(app, |copies| {
            if let Some(open) = copies.archive.histories.last_mut() {
                change(open);
            }
        });
    }

    /// Completes what the leader has said about a base backup that the running task has made.
    pub(crate) fn described_base(&self, app: &AppName, base: BaseBackup) -> BaseBackup {
        let Some((copies, row)) = self.copies_of(app).zip(self.app(app)) else { return base };
        let is_restore = |action: &VolumeAction| matches!(action, VolumeAction::Restore { .. });
        let has_past = copies.snapshots.iter().any(|snapshot| snapshot.at >= row.created_at)
            || copies
                .ended
                .iter()
                .any(|task| task.at >= row.created_at && task.error.is_none() && is_restore(&task.action));
        let reason = match (copies.is_taking_first_base(), has_past) {
            (false, _) => BaseReason::Regular,
            (true, false) => BaseReason::NewService,
            (true, true) => BaseReason::NewHistory,
        };
        BaseBackup { wal: base.wal.filter(|start| copies.archive.history(start.history).is_some()), reason, ..base }
    }

    /// Whether `snapshot` of `app` and the archive can lead to `target`.
    pub(crate) fn check_target(
        &self,
        app: &AppName,
        snapshot: &VolumeSnapshot,
        target: RecoveryTarget,
    ) -> Result<(), Rejected> {
        let (number, see) =
            (snapshot.number, format!("`pontoon volume show --app {app}` lists the times that can be restored"));
        let range = self.copies_to_restore(app).restorable().find(|range| range.snapshot == number);
        let range =
            range.ok_or_else(|| Rejected::conflict(format!("no archived WAL continues snapshot {number}; {see}")))?;
        let can_catch_up = range.is_open && self.running_server_of(app).is_some();
        let why = match target {
            RecoveryTarget::Time(time) if time > self.header.time => "that time is in the future".to_owned(),
            RecoveryTarget::Time(time) if time < range.from => format!("snapshot {number} was made after that time"),
            RecoveryTarget::Time(time) if time > range.until && !can_catch_up => {
                format!("the archived WAL after snapshot {number} ends before that time")
            }
            RecoveryTarget::Now if !can_catch_up => {
                format!("{app} is not running, or has no base backup of its current data")
            }
            _ => return Ok(()),
        };
        Err(Rejected::conflict(format!("{why}; {see}")))
    }
}

fn outdated(app: &AppName) -> Rejected {
    Rejected::conflict(format!("the server or the WAL archive of {app} has changed meanwhile"))
}

pub(crate) fn forget_unused_histories(copies: &mut Copies) {
    let mut histories = std::mem::take(&mut copies.archive.histories);
    histories.retain(|history| {
        history.is_open || !history.series.is_empty() || copies.first_needed_chunk(history.id).is_some()
    });
    copies.archive.histories = histories;
}
