//! The journal: acknowledged writes, until they are durable in the database (decision 0009).
//!
//! A write is acknowledged once its frame is durable here: one write in place and one sync, a third of what the
//! database takes. The same changes go to the database at once, which is synced when half of the journal is full; each
//! frame says up to which frame the database is durable. After a crash the later frames are applied again.
//!
//! ```text
//! copy 0: | half 0: frame frame frame … | half 1: frame … |     a frame begins at a block
//! copy 1: the same bytes, far from the first
//! ```
//!
//! Each frame is written to both copies. An interrupted write may leave both copies of the newest frame damaged: then
//! it was not acknowledged. A single bad block damages only one copy, and a frame that is missing before the newest one
//! is noticed.

use std::collections::BTreeMap;

use bytes::Bytes;
use pontoon_model::wire;
use pontoon_model::wire::{Envelope, MAGIC, WireError};
use serde::{Deserialize, Serialize};

use super::super::layout::{LogIdRecord, VoteRecord};
use super::super::types::{LogId, Vote};
use super::disk::{BLOCK, Batch, Disk, DiskError};
use super::recovery::RecoveryError;
use super::watermark::Watermark;

/// Parts of the journal: one is overwritten while the frames in the other may still be needed.
const HALVES: usize = 2;

/// Upper limits of what a frame takes besides its changes, and a change besides its bytes.
const FRAME_OVERHEAD: usize = 256;
const CHANGE_OVERHEAD: usize = 32;

/// The largest frame is this part of a half. Larger changes go to the database first: for them the detour through the
/// journal costs more than it saves.
const LARGEST_PART: usize = 4;

#[derive(Debug, thiserror::Error)]
pub(super) enum WriteError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Wire(#[from] WireError),
}

/// A frame, as it is stored.
#[wire(kind = 608, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FrameRecord {
    /// Random number of the store: neither bytes of an entry nor frames of another store can be mistaken for its
    /// frames.
    pub(super) store: u64,
    /// One higher for each frame.
    pub(super) sequence: u64,
    /// The database is durable up to this frame.
    pub(super) base: u64,
    pub(super) last: Option<LogIdRecord>,
    pub(super) first: Option<u64>,
    pub(super) vote: Option<VoteRecord>,
    pub(super) purged: Option<LogIdRecord>,
    /// The changes of the database, in order.
    pub(super) changes: Vec<(Bytes, Option<Bytes>)>,
}

/// Kept in the database: says which journal belongs to it.
#[wire(kind = 609, level = 1)]
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct JournalRecord {
    pub(super) store: u64,
}

impl FrameRecord {
    fn mark(&self) -> Watermark {
        Watermark {
            last: self.last.map(LogId::from),
            first: self.first,
            vote: self.vote.map(Vote::from),
            purged: self.purged.map(LogId::from),
        }
    }
}

/// The position of the writer in the journal.
#[derive(Debug, Clone)]
pub(super) struct Journal {
    store: u64,
    half_bytes: usize,
    /// Number of the newest frame.
    sequence: u64,
    base: u64,
    /// Offset of the next frame.
    at: usize,
}

impl Journal {
    /// Creates the journal of a new store. Every block is written, so that a block that cannot be read later was lost.
    pub(super) fn begin(disk: &dyn Disk, store: u64) -> Result<Self, WriteError> {
        let bytes = disk.journal_bytes();
        disk.write_journal(0, &vec![0; bytes])?;
        let mut journal = Self { store, half_bytes: bytes / HALVES, sequence: 0, base: 0, at: 0 };
        journal.checkpoint(disk, &Watermark::default())?;
        Ok(journal)
    }

    /// Whether `changes` are small enough for a frame.
    pub(super) fn fits(&self, changes: &Batch) -> bool {
        let bytes = changes.bytes() + changes.changes().len() * CHANGE_OVERHEAD + FRAME_OVERHEAD;
        bytes <= self.half_bytes / LARGEST_PART
    }

    /// Whether the database may lack acknowledged writes.
    pub(super) fn is_ahead(&self) -> bool {
        self.base < self.sequence
    }

    /// Notes that the database was synced after the changes of all frames had been applied to it.
    pub(super) fn synced(&mut self) {
        self.base = self.sequence;
    }

    /// Writes a frame with `mark` and `changes`, which must fit ([`Journal::fits`]); durable when it returns. The
    /// changes of all earlier frames must have been applied to the database.
    pub(super) fn write(&mut self, disk: &dyn Disk, mark: &Watermark, changes: &Batch) -> Result<(), WriteError> {
        let mut frame = self.frame(mark, changes)?;
        // A frame never crosses the end of a half.
        let half_end = (self.at / self.half_bytes + 1) * self.half_bytes;
        if self.at + frame.len() > half_end {
            self.at = half_end % (HALVES * self.half_bytes);
        }
        // Before a half is overwritten, the database must be durable up to here, so that nobody needs the old frames.
        if self.at.is_multiple_of(self.half_bytes) && self.is_ahead() {
            disk.sync()?;
            self.synced();
            frame = self.frame(mark, changes)?;
        }
        disk.write_journal(self.at, &frame)?;
        self.sequence += 1;
        self.at = (self.at + frame.len()) % (HALVES * self.half_bytes);
        Ok(())
    }

    /// Syncs the database, to which the changes of all frames must have been applied, and writes a frame with `mark`
    /// that says so.
    pub(super) fn checkpoint(&mut self, disk: &dyn Disk, mark: &Watermark) -> Result<(), WriteError> {
        disk.sync()?;
        self.synced();
        self.write(disk, mark, &Batch::default())?;
        self.synced();
        Ok(())
    }

    fn frame(&self, mark: &Watermark, changes: &Batch) -> Result<Vec<u8>, WireError> {
        let mut frame = wire::encode(&FrameRecord {
            store: self.store,
            sequence: self.sequence + 1,
            base: self.base,
            last: mark.last.as_ref().map(LogIdRecord::from),
            first: mark.first,
            vote: mark.vote.as_ref().map(VoteRecord::from),
            purged: mark.purged.as_ref().map(LogIdRecord::from),
            changes: changes.changes().to_vec(),
        })?;
        frame.resize(frame.len().next_multiple_of(BLOCK), 0);
        Ok(frame)
    }

    /// Applies the changes that a reopened database may lack.
    pub(super) fn replay(&mut self, disk: &dyn Disk) -> Result<(), RecoveryError> {
        match read(disk, self.store)? {
            JournalContents::Frames { frames, .. } => apply(disk, frames)?,
            JournalContents::Missing | JournalContents::Unreadable => {
                return Err(RecoveryError::Lost("its journal is unreadable".to_owned()));
            }
        }
        disk.sync()?;
        self.synced();
        Ok(())
    }
}

/// The contents of a journal.
pub(super) enum JournalContents {
    /// The newest watermark, the frames that the database may lack, in order, and where to continue writing.
    Frames { mark: Watermark, frames: Vec<FrameRecord>, journal: Journal },
    /// It was never written, or the file is gone.
    Missing,
    /// It is damaged, so it is unknown what was acknowledged.
    Unreadable,
}

/// Reads the journal of `disk`, whose frames carry the number `store`.
pub(super) fn read(disk: &dyn Disk, store: u64) -> Result<JournalContents, RecoveryError> {
    let copies = disk.read_journal()?;
    if copies.iter().all(Vec::is_empty) {
        return Ok(JournalContents::Missing);
    }
    if copies.iter().any(|copy| copy.len() != disk.journal_bytes()) {
        return Ok(JournalContents::Unreadable);
    }
    let mut found = BTreeMap::new();
    for copy in &copies {
        for at in (0..copy.len()).step_by(BLOCK) {
            if let Some((frame, bytes)) = frame_at(copy, at, store)? {
                found.insert(frame.sequence, (frame, at + bytes));
            }
        }
    }
    let Some((newest, end)) = found.values().next_back() else { return Ok(JournalContents::Unreadable) };
    let (mark, sequence, base) = (newest.mark(), newest.sequence, newest.base);
    let (half_bytes, at) = (disk.journal_bytes() / HALVES, end % disk.journal_bytes());
    let frames: Vec<FrameRecord> =
        found.split_off(&base.saturating_add(1)).into_values().map(|(frame, _)| frame).collect();
    if frames.len() as u64 != sequence.saturating_sub(base) {
        return Ok(JournalContents::Unreadable);
    }
    Ok(JournalContents::Frames { mark, frames, journal: Journal { store, half_bytes, sequence, base, at } })
}

/// The frame of `store` that begins at `at`, and its size including the padding of its last block.
fn frame_at(copy: &[u8], at: usize, store: u64) -> Result<Option<(FrameRecord, usize)>, WireError> {
    if copy[at] != MAGIC {
        return Ok(None);
    }
    let Ok((envelope, rest)) = Envelope::read(&copy[at..]) else { return Ok(None) };
    let bytes = (copy.len() - at - rest.len()).next_multiple_of(BLOCK);
    match wire::decode_envelope::<FrameRecord>(&envelope) {
        Ok(frame) => Ok((frame.store == store).then_some((frame, bytes))),
        Err(error @ WireError::TooNew { .. }) => Err(error),
        // Bytes of an entry that happen to begin at a block.
        Err(_) => Ok(None),
    }
}

/// Applies the changes of `frames` to the database.
pub(super) fn apply(disk: &dyn Disk, frames: Vec<FrameRecord>) -> Result<(), DiskError> {
    frames.into_iter().try_for_each(|frame| disk.apply_in_parts(&frame.changes.into_iter().collect()))
}
