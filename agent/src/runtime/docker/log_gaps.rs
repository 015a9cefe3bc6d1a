//! Marks gaps in a followed log. Docker keeps two files of output, and silently skips those that it has deleted before a slow reader
//! got to them.

use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error as EngineError;
use futures_util::stream::{self, BoxStream, ReadyChunks, StreamExt};
use pontoon_kit::clock;
use pontoon_model::Timestamp;
use pontoon_proto::LogLine;

use super::logs;

/// Docker takes longer to fill a log file, so none can be missing between two lines that are closer in time.
const SHORTEST_GAP: Duration = Duration::from_millis(10);
/// Lines that are checked with one request to Docker.
const BATCH: usize = 1000;

type Lines = BoxStream<'static, Result<LogLine, EngineError>>;

/// Passes `lines` on. Where Docker has deleted output that was not read yet, inserts a line that says so, and continues with the oldest
/// line that is left.
pub(super) fn marked(engine: Docker, container: String, lines: Lines) -> Lines {
    let follower = Follower { engine, container, batches: lines.ready_chunks(BATCH), last: None };
    stream::unfold(follower, async |mut follower| Some((stream::iter(follower.next().await?), follower)))
        .flatten()
        .boxed()
}

struct Follower {
    engine: Docker,
    container: String,
    batches: ReadyChunks<Lines>,
    /// When the last line was written, and when it was read.
    last: Option<(Timestamp, Timestamp)>,
}

impl Follower {
    async fn next(&mut self) -> Option<Vec<Result<LogLine, EngineError>>> {
        let mut batch = self.batches.next().await?;
        let now = Timestamp(clock::unix_millis());
        let mut pause = None;
        for (index, line) in batch.iter().enumerate() {
            let Ok(LogLine { at: Some(at), .. }) = *line else { continue };
            // A reader that had to wait for a line was not behind.
            let before = self.last.filter(|(written, read)| at.since(*written) >= SHORTEST_GAP && at <= *read);
            pause = pause.or(before.map(|(written, _)| (index, written)));
            self.last = Some((at, now));
        }
        let Some((index, from)) = pause else { return Some(batch) };
        let mut kept = logs::read(&self.engine, &self.container, None, None, true);
        if let Some(Ok(oldest)) = kept.next().await
            && let Some(to) = oldest.at.filter(|to| *to > from)
        {
            batch.truncate(index);
            batch.extend([Ok(LogLine::gap(from, to)), Ok(oldest)]);
            (self.batches, self.last) = (kept.ready_chunks(BATCH), None);
        }
        Some(batch)
    }
}
