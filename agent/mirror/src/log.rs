//! The one order of all changes of an app's volumes, and how far it is safe.
//!
//! A position counts the bytes of all changes so far. An answer that leaves at some position is released once that is
//! on the replica's disk, and on this host's: after a power cut, the replica is caught up from here. An app that goes
//! on alone still waits for this host's.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use pontoon_model::Hold;
use pontoon_proto::mirror::{Change, Edit, MirrorStatus, StreamStatus};

use crate::messages;
use crate::syncer::Syncer;

/// For changes that are not on both disks yet. It fills a line of 1 Gbit/s with a round trip of 100 ms.
const BUFFER_BYTES: u64 = 32 << 20;
/// Between two checkpoints, so that the buffer empties while more is written.
const CHECKPOINT_BYTES: u64 = 4 << 20;
/// Changes are sent in parts of this size, or earlier if somebody waits for them.
const PART_BYTES: u64 = 256 << 10;
/// A replica that reports nothing for this long may be taking over, so even writes that nobody waits for are held up.
const SILENCE: Duration = Duration::from_millis(1500);
/// How long a write waits for that, or for room in the buffer. Its process cannot be killed meanwhile.
const ROOM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long answers wait if their hold is not strict. The leader usually ends it earlier.
const PATIENCE: Duration = Duration::from_millis(6000);

pub struct Log {
    state: Mutex<State>,
    /// The safe position has risen, or the stream has ended.
    progress: Condvar,
    has_part: Condvar,
    pub syncer: Syncer,
}

struct State {
    head: u64,
    /// Of the last change.
    changed: u64,
    /// Of the last checkpoint.
    checkpoint: u64,
    on_own_disk: u64,
    /// On both disks.
    safe: u64,
    /// The checkpoints after that, with their times.
    waiting: VecDeque<(u64, Instant)>,
    hold: Option<Hold>,
    /// A stream whose hold has run out of patience.
    given_up: Option<u64>,
    stream: Option<Stream>,
    ended: Option<String>,
    connections: u64,
}

struct Stream {
    id: u64,
    start: u64,
    /// What the replica has reported. The buffer begins here.
    on_replica: u64,
    buffer: VecDeque<u8>,
    /// What may be sent.
    due: u64,
    /// The number of the one connection that sends it.
    connection: u64,
    reported_at: Instant,
}

/// Where a connection stands in its stream.
pub struct Cursor {
    connection: u64,
    position: u64,
}

impl Default for Log {
    /// The replica may lack what a former process had written, so nothing is safe.
    fn default() -> Self {
        let state = State {
            head: 1,
            changed: 1,
            checkpoint: 0,
            on_own_disk: 0,
            safe: 0,
            waiting: VecDeque::new(),
            hold: Some(Hold { stream: 0, is_strict: true }),
            given_up: None,
            stream: None,
            ended: None,
            connections: 0,
        };
        Self { state: state.into(), progress: Condvar::new(), has_part: Condvar::new(), syncer: Syncer::default() }
    }
}

impl State {
    fn released(&self) -> u64 {
        if self.hold.is_some() { self.safe } else { self.on_own_disk }
    }

    fn stream(&self, id: u64) -> io::Result<&Stream> {
        let ended =
            || io::Error::other(self.ended.as_deref().unwrap_or("the process that captures them has restarted"));
        self.stream.as_ref().filter(|stream| stream.id == id).ok_or_else(ended)
    }

    fn is_held_for_stream(&self) -> bool {
        self.hold.zip(self.stream.as_ref()).is_some_and(|(hold, stream)| hold.stream == stream.id)
    }

    fn is_full(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| self.head - stream.on_replica >= BUFFER_BYTES)
    }

    fn is_replica_silent(&self) -> bool {
        self.lag() > SILENCE && self.stream.as_ref().is_some_and(|stream| stream.reported_at.elapsed() > SILENCE)
    }

    fn lag(&self) -> Duration {
        self.waiting.front().map_or(Duration::ZERO, |(_, since)| since.elapsed())
    }
}

impl Log {
    /// Slows a writer down to the speed of the disk, and of the line for as long as answers wait for the replica.
    pub fn await_room(&self) {
        let mut state = self.state.lock();
        let must_wait = |state: &mut State| {
            let is_disk_behind = state.head - state.on_own_disk >= BUFFER_BYTES;
            is_disk_behind || state.is_held_for_stream() && (state.is_full() || state.is_replica_silent())
        };
        self.progress.wait_while_for(&mut state, must_wait, ROOM_TIMEOUT);
        if state.is_full() {
            self.end_locked(&mut state, "the app writes faster than the replica takes it");
        }
    }

    /// `change` is only called if there is a stream. It returns `None` for a change that the replica does not need.
    pub fn append(&self, change: impl FnOnce() -> io::Result<Option<Change>>, bytes: &[u8]) {
        let mut state = self.state.lock();
        let streamed = match state.stream.is_some().then(change) {
            Some(Ok(None)) => return,
            Some(Ok(Some(change))) => self.push(&mut state, &change, bytes),
            Some(Err(error)) => Err(error),
            None => Err(io::ErrorKind::NotConnected.into()),
        };
        if let Err(error) = streamed {
            // No replica ever reaches that position.
            state.head += 1 + bytes.len() as u64;
            self.end_locked(&mut state, error);
        }
        state.changed = state.head;
        if state.head - state.checkpoint >= CHECKPOINT_BYTES {
            self.checkpoint_locked(&mut state);
        }
    }

    /// No answer waits for it.
    pub fn append_comparison(&self, comparison: &Change) -> io::Result<()> {
        self.push(&mut self.state.lock(), comparison, &[])
    }

    fn push(&self, state: &mut State, change: &Change, bytes: &[u8]) -> io::Result<()> {
        let Some(stream) = &mut state.stream else { return Ok(()) };
        let encoded = messages::encode(change)?;
        stream.buffer.extend(&encoded);
        stream.buffer.extend(bytes);
        state.head += (encoded.len() + bytes.len()) as u64;
        // The replica syncs while this host does.
        let is_urgent = matches!(change, Change::Checkpoint | Change::Edit { edit: Edit::Sync { .. }, .. });
        if is_urgent || state.head - stream.due >= PART_BYTES {
            stream.due = state.head;
            self.has_part.notify_all();
        }
        Ok(())
    }

    fn checkpoint_locked(&self, state: &mut State) {
        if let Err(error) = self.push(state, &Change::Checkpoint, &[]) {
            self.end_locked(state, error);
        }
        state.checkpoint = state.head;
        if state.stream.is_some() || (state.hold.is_some() && state.waiting.is_empty()) {
            state.waiting.push_back((state.head, Instant::now()));
        }
        self.syncer.request(state.head);
    }

    /// The position that an answer must wait for if it leaves now; `None` if it need not wait.
    pub fn pending(&self) -> Option<u64> {
        let mut state = self.state.lock();
        if state.changed <= state.released() {
            return None;
        }
        if state.checkpoint < state.changed {
            self.checkpoint_locked(&mut state);
        }
        Some(state.changed)
    }

    /// Returns whether that position was released in time.
    pub fn await_release(&self, position: u64, timeout: Duration) -> bool {
        let mut state = self.state.lock();
        self.progress.wait_while_for(&mut state, |state| state.released() < position, timeout);
        state.released() >= position
    }

    /// Waits until the replica has answered, and has all changes so far.
    pub fn confirm(&self, id: u64, timeout: Duration) -> io::Result<()> {
        let mut state = self.state.lock();
        state.stream(id)?;
        self.checkpoint_locked(&mut state);
        let position = state.head;
        self.progress.wait_while_for(&mut state, |state| state.safe < position && state.stream(id).is_ok(), timeout);
        state.stream(id)?;
        match state.safe >= position {
            true => Ok(()),
            false => Err(io::Error::other(format!("the replica has not answered within {} s", timeout.as_secs()))),
        }
    }

    /// Sends what background work has written, and ends a hold that has lasted too long. Is called regularly.
    pub fn tick(&self) {
        let mut state = self.state.lock();
        if (state.stream.is_some() || state.hold.is_none()) && state.checkpoint < state.head {
            self.checkpoint_locked(&mut state);
        }
        if let Some(hold) = state.hold.filter(|hold| !hold.is_strict && state.lag() > PATIENCE) {
            (state.given_up, state.hold) = (Some(hold.stream), None);
            self.end_locked(&mut state, "the replica has not answered in time");
            self.progress.notify_all();
        }
    }

    pub fn set_hold(&self, hold: Option<Hold>) {
        let mut state = self.state.lock();
        let hold = hold.filter(|hold| Some(hold.stream) != state.given_up);
        if hold.is_none() && state.is_held_for_stream() {
            self.end_locked(&mut state, "its answers no longer wait for the replica");
        }
        if state.stream.is_none() && state.hold != hold {
            state.waiting.clear();
            state.checkpoint = 0;
        }
        state.hold = hold;
        self.progress.notify_all();
    }

    /// For a folder whose earlier changes this process has not seen, and which may not be on the disk yet.
    pub fn add_folder(&self, root: &Arc<File>) -> io::Result<()> {
        self.syncer.note_all(root)?;
        self.append(|| Err(io::Error::other("the app has got other volumes")), &[]);
        Ok(())
    }

    pub fn begin(&self, id: u64) {
        let mut state = self.state.lock();
        let (start, buffer) = (state.head, VecDeque::new());
        let stream =
            Stream { id, start, on_replica: start, buffer, due: start, connection: 0, reported_at: Instant::now() };
        (state.stream, state.ended) = (Some(stream), None);
        state.waiting.clear();
        self.checkpoint_locked(&mut state);
    }

    /// Ends the stream, if it has this id or none is given.
    pub fn end(&self, id: Option<u64>, why: &str) {
        let mut state = self.state.lock();
        if id.is_none_or(|id| state.stream(id).is_ok()) {
            self.end_locked(&mut state, why);
        }
    }

    fn end_locked(&self, state: &mut State, why: impl ToString) {
        if state.stream.take().is_none() {
            return;
        }
        state.ended = Some(why.to_string());
        self.progress.notify_all();
        self.has_part.notify_all();
    }

    pub fn note_on_own_disk(&self, position: u64) {
        let mut state = self.state.lock();
        state.on_own_disk = position;
        self.advance(&mut state);
    }

    /// `reported` counts from the start of the stream.
    pub fn note_on_replica(&self, cursor: &Cursor, reported: u64) -> io::Result<()> {
        let mut state = self.state.lock();
        let stream = state.stream.as_mut().filter(|stream| stream.connection == cursor.connection);
        let stream = stream.ok_or(io::ErrorKind::ConnectionAborted)?;
        let position = stream.start.saturating_add(reported);
        if !(stream.on_replica..=stream.due).contains(&position) {
            return Err(io::Error::other("the replica has reported a position that it cannot have"));
        }
        stream.buffer.drain(..(position - stream.on_replica) as usize);
        (stream.on_replica, stream.reported_at) = (position, Instant::now());
        if stream.buffer.is_empty() {
            stream.buffer.shrink_to(PART_BYTES as usize);
        }
        self.advance(&mut state);
        Ok(())
    }

    fn advance(&self, state: &mut MutexGuard<'_, State>) {
        self.progress.notify_all();
        let Some(stream) = state.stream.as_ref().filter(|stream| stream.on_replica > stream.start) else { return };
        state.safe = state.safe.max(stream.on_replica.min(state.on_own_disk));
        let safe = state.safe;
        while state.waiting.pop_front_if(|(position, _)| *position <= safe).is_some() {}
    }

    /// Gives the stream to a new connection, whose replica has applied `from` bytes of it.
    pub fn connect(&self, id: u64, from: u64) -> io::Result<Cursor> {
        let mut state = self.state.lock();
        let stream = state.stream(id)?;
        let position = stream.start.saturating_add(from);
        if !(stream.on_replica..=stream.due).contains(&position) {
            self.end_locked(&mut state, "the replica has lost changes");
            return Err(io::Error::other("the replica has lost changes"));
        }
        state.connections += 1;
        let connection = state.connections;
        state.stream.iter_mut().for_each(|stream| stream.connection = connection);
        // The report of the last one may have been lost.
        self.checkpoint_locked(&mut state);
        Ok(Cursor { connection, position })
    }

    pub fn disconnect(&self, cursor: &Cursor) {
        let mut state = self.state.lock();
        let own = state.stream.iter_mut().filter(|stream| stream.connection == cursor.connection);
        own.for_each(|stream| stream.connection = 0);
        self.has_part.notify_all();
    }

    /// Passes the stream on as it grows. Returns once it has ended or has another connection.
    pub fn send(&self, cursor: &Cursor, to: &mut impl io::Write) -> io::Result<()> {
        let (mut position, mut part) = (cursor.position, Vec::new());
        loop {
            let mut state = self.state.lock();
            let is_own = |stream: &&Stream| stream.connection == cursor.connection;
            self.has_part.wait_while(&mut state, |state| {
                state.stream.as_ref().filter(is_own).is_some_and(|stream| stream.due == position)
            });
            let Some(stream) = state.stream.as_ref().filter(is_own) else { return Ok(()) };
            let skipped = position.checked_sub(stream.on_replica).ok_or(io::ErrorKind::InvalidData)? as usize;
            let (length, (front, back)) = ((stream.due - position).min(PART_BYTES) as usize, stream.buffer.as_slices());
            let rest = if skipped < front.len() { &front[skipped..] } else { &back[skipped - front.len()..] };
            part.clear();
            part.extend_from_slice(&rest[..length.min(rest.len())]);
            drop(state);
            to.write_all(&part)?;
            position += part.len() as u64;
        }
    }

    pub fn status(&self) -> MirrorStatus {
        let state = self.state.lock();
        let stream = state.stream.as_ref().map(|stream| StreamStatus {
            id: stream.id,
            has_changes: state.changed > stream.start,
            has_replica: stream.on_replica > stream.start,
            lag: state.lag(),
        });
        MirrorStatus { hold: state.hold, stream, ended: state.ended.clone(), ..MirrorStatus::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_app_that_goes_on_alone_still_waits_for_its_own_disk() {
        let log = Log::default();
        log.set_hold(None);
        log.note_on_own_disk(1);
        assert_eq!(log.pending(), None);

        log.append(|| Ok(None), b"an upload");
        let position = log.pending().expect("it is only in memory");
        assert!(!log.await_release(position, Duration::ZERO));
        let note = |synced| {
            log.note_on_own_disk(synced);
            log.syncer.stop();
        };
        log.syncer.run(note).unwrap();
        assert!(log.await_release(position, Duration::ZERO) && log.pending().is_none());
    }
}
