//! The lines that wait for a drain.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use super::Line;

/// What may wait, in bytes. Agents keep more, but only for as long as a controller reads it.
const MAX_BYTES: usize = 16 * 1024 * 1024;
/// What a line takes besides its text.
const OVERHEAD: usize = 128;
/// Lines that are sent at once.
const BATCH: usize = 1_000;
/// Their size. As JSON, it usually stays below the 1 MiB that nginx accepts by default.
const BATCH_BYTES: usize = 512 * 1024;
/// How long dropped lines are reported as an error.
const LOSS_REPORTED_FOR: Duration = Duration::from_secs(10 * 60);
const TOO_SLOW: &str = "the log drain was too slow";
/// How long a line may wait for others to be sent with it.
const GATHER: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Queue {
    waiting: Mutex<Waiting>,
    filled: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    lines: VecDeque<Line>,
    bytes: usize,
    /// How many lines did not fit since there was room last, and the last of them.
    missing: Option<(u64, Line)>,
    /// How many did not since the last report.
    dropped: u64,
    /// When a line was last dropped here, and why.
    loss: Option<(Instant, Cow<'static, str>)>,
    /// When lines that were sent may last have been lost, and why.
    suspected: Option<(Instant, &'static str)>,
}

impl Waiting {
    fn has_full_batch(&self) -> bool {
        self.lines.len() >= BATCH || self.bytes >= BATCH_BYTES
    }

    fn note_of_missing(&mut self) -> Option<Line> {
        let (count, last) = self.missing.take()?;
        Some(last.replaced_by_notice(&format!("{count} lines are missing here: {TOO_SLOW}")))
    }
}

fn size(line: &Line) -> usize {
    line.text.len() + OVERHEAD
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        // Plain data: a panic elsewhere leaves it usable.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a line, or counts it if there is no room.
    pub(super) fn push(&self, line: Line) {
        let mut waiting = self.lock();
        if waiting.bytes + size(&line) > MAX_BYTES {
            let count = waiting.missing.take().map_or(0, |(count, _)| count);
            waiting.missing = Some((count + 1, line));
            waiting.dropped += 1;
            waiting.loss = Some((Instant::now(), TOO_SLOW.into()));
            return;
        }
        if let Some(note) = waiting.note_of_missing() {
            waiting.bytes += size(&note);
            waiting.lines.push_back(note);
        }
        waiting.bytes += size(&line);
        waiting.lines.push_back(line);
        drop(waiting);
        self.filled.notify_one();
    }

    /// Counts lines that never came here.
    pub(super) fn count_dropped(&self, lines: u64) {
        self.lock().dropped += lines;
    }

    /// Counts a line that was taken from here but not delivered.
    pub(super) fn count_lost(&self, why: String) {
        let mut waiting = self.lock();
        waiting.dropped += 1;
        waiting.loss = Some((Instant::now(), why.into()));
    }

    /// Notes that an unknown number of lines that were sent may not have arrived.
    pub(super) fn suspect_loss(&self, why: &'static str) {
        self.lock().suspected = Some((Instant::now(), why));
    }

    /// Why lines were dropped, if that has happened lately.
    pub(super) fn recent_loss(&self) -> Option<String> {
        let waiting = self.lock();
        let is_recent = |at: &Instant| at.elapsed() < LOSS_REPORTED_FOR;
        let dropped = waiting.loss.as_ref().filter(|(at, _)| is_recent(at));
        let suspected = waiting.suspected.filter(|(at, _)| is_recent(at));
        let dropped = dropped.map(|(_, why)| format!("lines were dropped because {why}"));
        dropped.or_else(|| suspected.map(|(_, why)| format!("lines may have been lost because {why}")))
    }

    /// The next lines, at least one.
    pub(super) async fn next(&self) -> Vec<Line> {
        while self.lock().lines.is_empty() {
            self.filled.notified().await;
        }
        if !self.lock().has_full_batch() {
            tokio::time::sleep(GATHER).await;
        }
        let mut waiting = self.lock();
        let mut bytes = 0;
        let fitting = waiting.lines.iter().take(BATCH).take_while(|line| {
            bytes += size(line);
            bytes <= BATCH_BYTES
        });
        let count = fitting.count().max(1);
        let mut batch: Vec<Line> = waiting.lines.drain(..count).collect();
        waiting.bytes -= batch.iter().map(size).sum::<usize>();
        if waiting.lines.is_empty() {
            // No later line may ever come.
            batch.extend(waiting.note_of_missing());
        }
        batch
    }

    /// The number of lines that were dropped since the last call.
    pub(super) fn take_dropped(&self) -> u64 {
        std::mem::take(&mut self.lock().dropped)
    }
}

#[cfg(test)]
mod tests {
    use pontoon_model::Timestamp;

    use super::*;

    fn line(text: String) -> Line {
        let app = "shop".parse().unwrap();
        Line { at: Timestamp(1), host: "h".into(), app, source: "web.s1".into(), stderr: false, text }
    }

    /// The texts of all batches until the queue is empty.
    async fn texts(queue: &Queue) -> Vec<String> {
        let mut texts = Vec::new();
        while !queue.lock().lines.is_empty() {
            texts.extend(queue.next().await.into_iter().map(|line| line.text));
        }
        texts
    }

    #[tokio::test(start_paused = true)]
    async fn what_does_not_fit_is_counted_and_told_in_its_place() {
        let queue = Queue::default();
        let long = "x".repeat(MAX_BYTES / 4);
        for _ in 0..5 {
            queue.push(line(long.clone()));
        }
        assert_eq!((queue.take_dropped(), queue.take_dropped()), (2, 0));
        let note = "[pontoon] 2 lines are missing here: the log drain was too slow";
        assert_eq!(texts(&queue).await[3], note, "although no line follows");

        for text in [&long, &long, &long, &long, &long, "later"] {
            queue.push(line(text.to_owned()));
        }
        assert_eq!(texts(&queue).await[3..], [note, "later"]);
        assert_eq!(queue.recent_loss().unwrap(), "lines were dropped because the log drain was too slow");
        tokio::time::advance(LOSS_REPORTED_FOR).await;
        assert_eq!(queue.recent_loss(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_is_limited_in_bytes_and_a_full_one_does_not_wait() {
        let (queue, start) = (Queue::default(), Instant::now());
        for _ in 0..40 {
            queue.push(line("x".repeat(16 * 1024 - OVERHEAD)));
        }
        assert_eq!((queue.next().await.len(), start.elapsed()), (32, Duration::ZERO));
        assert_eq!((queue.next().await.len(), start.elapsed()), (8, GATHER));
    }
}
