//! The WAL archive of a PostgreSQL service (docs/decisions/0038). The state has ranges of chunks, never the chunks themselves.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Copies, Loss, Place, Timestamp, VolumeSnapshot, wire};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalArchive {
    /// Oldest first. Only the last one can be open.
    pub histories: Vec<WalHistory>,
    /// Why archiving fails.
    pub error: Option<String>,
    /// The last task that was started because the open history had no base backup.
    pub first_base_task: Option<u64>,
}

impl WalArchive {
    /// The history that the service is writing.
    pub fn open(&self) -> Option<&WalHistory> {
        self.histories.last().filter(|history| history.is_open)
    }

    pub fn history(&self, id: u64) -> Option<&WalHistory> {
        self.histories.iter().find(|history| history.id == id)
    }
}

/// WAL without a hole. It continues through failovers, and ends when WAL is lost or the data is replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WalHistory {
    /// Raft index of its beginning.
    pub id: u64,
    pub began_at: Timestamp,
    /// Whether it began because the server no longer had the WAL to continue the previous one.
    pub follows_gap: bool,
    pub is_open: bool,
    /// It has every commit from before this time.
    pub until: Timestamp,
    /// Where the next chunk begins.
    pub end: ArchivePosition,
    /// The number of the next chunk.
    pub next_chunk: u64,
    pub series: Vec<ChunkSeries>,
}

/// Consecutive chunks that one leader has stored in one place. Its id is part of their names, so that a former leader cannot overwrite
/// the chunks of a later one.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkSeries {
    /// Raft index of its beginning.
    pub id: u64,
    pub place: Place,
    pub start: u64,
    /// Exclusive. An interrupted upload may have left a chunk with this number.
    pub end: u64,
    /// The [`crate::BackupWriter::folder`] of the cluster that stored it.
    #[since(6)]
    pub writer: String,
    /// The earlier series have every commit from before this time.
    #[since(8)]
    pub follows: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchivePosition {
    /// PostgreSQL's system identifier.
    pub system: i64,
    pub timeline: u32,
    pub lsn: u64,
}

/// The beginning of a stored chunk.
#[wire(kind = 80, level = 5)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkHeader {
    /// With its predecessors, the chunk has every commit from before this time.
    pub at: Timestamp,
    pub from: ArchivePosition,
    pub to: ArchivePosition,
}

/// What is known about a snapshot that is a base backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BaseBackup {
    /// The earliest time that it can be restored to.
    pub finished_at: Timestamp,
    /// `None` if the archive does not continue it.
    pub wal: Option<WalStart>,
    pub reason: BaseReason,
}

/// The first chunk that a base backup needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WalStart {
    pub history: u64,
    pub chunk: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BaseReason {
    /// On schedule or on request.
    Regular,
    /// The service was just created.
    NewService,
    /// After a restore, a forced failover or a gap.
    NewHistory,
}

/// How far archived WAL is replayed after a base backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecoveryTarget {
    Time(Timestamp),
    /// All that is in the archive.
    Latest,
    /// All that the running server has committed.
    Now,
}

/// The times that one base backup can be restored to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestorableRange {
    pub snapshot: u32,
    pub from: Timestamp,
    pub until: Timestamp,
    /// Whether the service still adds to it. `until` lags by minutes while nothing is written.
    pub is_open: bool,
}

impl Copies {
    /// Oldest first.
    pub fn restorable(&self) -> impl Iterator<Item = RestorableRange> {
        self.snapshots.iter().filter_map(|snapshot| {
            let (base, history) = (snapshot.base?, self.archive.history(snapshot.wal()?.history)?);
            let (until, is_open) = match snapshot.loss {
                None => (history.until, history.is_open),
                Some(Loss::WalAfter(time)) => (time, false),
                Some(Loss::Files) => return None,
            };
            let from = base.finished_at;
            Some(RestorableRange { snapshot: snapshot.number, from, until: until.max(from), is_open })
        })
    }

    /// The series with the chunks that continue a base backup, oldest first.
    pub fn wal_after<'a>(&'a self, base: &VolumeSnapshot) -> impl Iterator<Item = &'a ChunkSeries> + use<'a> {
        let (history, first) = base.wal().map_or((None, 0), |start| (self.archive.history(start.history), start.chunk));
        let series = history.into_iter().flat_map(|history| &history.series);
        series.filter(move |series| series.end > first.max(series.start))
    }

    /// The first chunk of a history that a base backup needs; `None` if it has no base backup.
    pub fn first_needed_chunk(&self, history: u64) -> Option<u64> {
        let starts = self.snapshots.iter().filter_map(VolumeSnapshot::wal);
        starts.filter(|start| start.history == history).map(|start| start.chunk).min()
    }

    /// How many bytes of WAL a restore replays after a base backup; 0 for one of an earlier version.
    pub fn wal_bytes_after(&self, base: &VolumeSnapshot) -> u64 {
        let history = base.wal().and_then(|start| self.archive.history(start.history));
        history.zip(base.archived_lsn).map_or(0, |(history, lsn)| history.end.lsn.saturating_sub(lsn))
    }

    /// The open history, if it cannot be restored yet.
    pub fn history_without_base(&self) -> Option<&WalHistory> {
        self.archive.open().filter(|history| self.first_needed_chunk(history.id).is_none())
    }

    /// Whether the running task is the first base backup of a history.
    pub fn is_taking_first_base(&self) -> bool {
        self.task.as_ref().is_some_and(|task| Some(task.id) == self.archive.first_base_task)
    }
}
