//! Follows a log across Docker's rotation of its two files. Docker silently skips the files that it has deleted before a slow reader got
//! to them. And if it rotates the log while a reader is still being sent older lines, that reader gets nothing after the end of its file.

use std::time::Duration;

use bollard::errors::Error as EngineError;
use futures_util::stream::{self, BoxStream, ReadyChunks, StreamExt};
use pontoon_kit::clock;
use pontoon_model::Timestamp;
use pontoon_proto::LogLine;
use tokio::time::timeout;

/// Docker takes longer to fill a log file, so none can be missing between two lines that are closer in time.
const SHORTEST_GAP: Duration = Duration::from_millis(10);
/// Lines that are checked with one request to Docker.
const BATCH: usize = 1000;
/// Docker passes a new line on sooner than this, unless the reader is behind.
const DELAY: Duration = Duration::from_secs(1);

type Line = Result<LogLine, EngineError>;
type Lines = BoxStream<'static, Line>;

/// Where to begin a further read of the log.
#[derive(Clone, Copy)]
pub(in crate::runtime::docker) enum Read {
    NewestLine,
    FollowFromOldest,
}

type Open = Box<dyn Fn(Read) -> Lines + Send + Sync>;

/// Passes `lines` on. Where Docker has deleted output that was not read yet, inserts a line that says so, and continues with the oldest
/// line that is left.
pub(in crate::runtime::docker) fn marked(lines: Lines, open: Open) -> Lines {
    let follower = Follower { open, batches: lines.ready_chunks(BATCH), last: None, may_stall: true };
    stream::unfold(follower, async |mut follower| Some((stream::iter(follower.next().await?), follower)))
        .flatten()
        .boxed()
}

struct Follower {
    open: Open,
    batches: ReadyChunks<Lines>,
    last: Option<Last>,
    /// The reader is new or was behind, and has not been seen at the end of the log since.
    may_stall: bool,
}

/// The last line that was passed on.
struct Last {
    written: Timestamp,
    read: Timestamp,
    text: String,
    /// How many lines of that millisecond were passed on.
    count: usize,
}

impl Follower {
    async fn next(&mut self) -> Option<Vec<Line>> {
        let mut batch = self.next_batch().await?;
        let Some((index, from)) = self.pass(&batch) else { return Some(batch) };
        let mut kept = (self.open)(Read::FollowFromOldest);
        if let Some(Ok(oldest)) = kept.next().await
            && let Some(to) = oldest.at.filter(|to| *to > from)
        {
            batch.truncate(index);
            batch.extend([Ok(LogLine::gap(from, to)), Ok(oldest)]);
            (self.batches, self.last, self.may_stall) = (kept.ready_chunks(BATCH), None, true);
            self.pass(&batch[index + 1..]);
        }
        Some(batch)
    }

    /// Records that `lines` are passed on. Returns the first one before which a file may be missing, and the time of its predecessor.
    fn pass(&mut self, lines: &[Line]) -> Option<(usize, Timestamp)> {
        let now = Timestamp(clock::unix_millis());
        let mut pause = None;
        for (index, line) in lines.iter().enumerate() {
            let Ok(LogLine { at: Some(at), text, .. }) = line else { continue };
            let last = self.last.as_ref();
            // A reader that had to wait for a line was not behind.
            let before = last.filter(|last| at.since(last.written) >= SHORTEST_GAP && *at <= last.read);
            pause = pause.or(before.map(|last| (index, last.written)));
            let count = last.filter(|last| last.written == *at).map_or(1, |last| last.count + 1);
            self.last = Some(Last { written: *at, read: now, text: text.clone(), count });
            self.may_stall |= now.since(*at) > DELAY;
        }
        pause
    }

    async fn next_batch(&mut self) -> Option<Vec<Line>> {
        if self.may_stall {
            if let Ok(batch) = timeout(DELAY, self.batches.next()).await {
                return batch;
            }
            self.may_stall = self.has_newer_line().await;
        }
        if self.may_stall {
            // The line may have been written just now.
            match timeout(DELAY, self.batches.next()).await {
                Ok(batch) => return batch,
                Err(_) => self.reopen(),
            }
        }
        self.batches.next().await
    }

    async fn has_newer_line(&mut self) -> bool {
        let Some(last) = &self.last else { return false };
        let newest = (self.open)(Read::NewestLine).next().await;
        matches!(newest, Some(Ok(line)) if line.at >= Some(last.written) && (line.at, &line.text) != (Some(last.written), &last.text))
    }

    /// Goes on after the last line, with a new reader.
    fn reopen(&mut self) {
        let Some(last) = &mut self.last else { return };
        // The lines that follow were there to be read, so a pause before them may be a gap.
        last.read = Timestamp(clock::unix_millis());
        let (written, mut count) = (Some(last.written), last.count);
        let rest = (self.open)(Read::FollowFromOldest).skip_while(move |line| {
            let at = line.as_ref().map(|line| line.at);
            let was_passed = at.is_ok_and(|at| at < written || (at == written && count > 0));
            count -= usize::from(was_passed && at.is_ok_and(|at| at == written));
            std::future::ready(was_passed)
        });
        self.batches = rest.boxed().ready_chunks(BATCH);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines 1 to 9; three are written in each second.
    fn lines(numbers: std::ops::RangeInclusive<u64>) -> Lines {
        let line =
            |n: u64| Ok(LogLine { at: Some(Timestamp(n.div_ceil(3) * 1000)), stderr: false, text: n.to_string() });
        stream::iter(numbers.map(line)).chain(stream::pending()).boxed()
    }

    /// What is read if the first reader gets lines 1 to `sent`, and Docker has `oldest` to 9.
    async fn followed(sent: u64, oldest: u64) -> String {
        let open = move |read| match read {
            Read::NewestLine => lines(9..=9),
            Read::FollowFromOldest => lines(oldest..=9),
        };
        let read = marked(lines(1..=sent), Box::new(open)).take_until(tokio::time::sleep(Duration::from_secs(60)));
        let text = |line: Line| line.map(|line| if line.stderr { "…".to_owned() } else { line.text }).unwrap();
        read.map(text).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_docker_has_left_at_the_end_of_a_rotated_file_gets_each_later_line_once() {
        for sent in 1..=9 {
            assert_eq!(followed(sent, 1).await, "123456789", "after {sent} lines");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn such_a_reader_is_told_of_what_was_deleted_meanwhile() {
        assert_eq!(followed(2, 7).await, "12…789");
    }
}
