//! The lines that wait for a drain.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

use super::Line;

/// What may wait, in bytes. Agents keep more, but only for as long as a controller reads it.
const MAX_BYTES: usize = 16 * 1024 * 1024;
/// What a line takes besides its text.
const OVERHEAD: usize = 128;
/// Lines that are sent at once.
const BATCH: usize = 1_000;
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
}

impl Waiting {
    fn note_of_missing(&mut self) -> Option<Line> {
        let (count, last) = self.missing.take()?;
        let text = format!("[pontoon] {count} lines are missing here: the log drain was too slow");
        Some(Line { text, source: "pontoon".to_owned(), stderr: true, ..last })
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

    /// The next lines, at least one.
    pub(super) async fn next(&self) -> Vec<Line> {
        while self.lock().lines.is_empty() {
            self.filled.notified().await;
        }
        if self.lock().lines.len() < BATCH {
            tokio::time::sleep(GATHER).await;
        }
        let mut waiting = self.lock();
        let count = waiting.lines.len().min(BATCH);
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

    #[tokio::test(start_paused = true)]
    async fn what_does_not_fit_is_counted_and_told_in_its_place() {
        let queue = Queue::default();
        let long = "x".repeat(MAX_BYTES / 4);
        for _ in 0..5 {
            queue.push(line(long.clone()));
        }
        assert_eq!((queue.take_dropped(), queue.take_dropped()), (2, 0));
        let note = "[pontoon] 2 lines are missing here: the log drain was too slow";
        assert_eq!(queue.next().await[3].text, note, "although no line follows");

        for text in [&long, &long, &long, &long, &long, "later"] {
            queue.push(line(text.to_owned()));
        }
        let texts: Vec<String> = queue.next().await.into_iter().skip(3).map(|line| line.text).collect();
        assert_eq!(texts, [note, "later"]);
    }
}
