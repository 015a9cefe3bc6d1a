//! Streams the logs of servos and builds to a controller.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use pontoon_model::{AppName, BuildId, ServoId, ServoStatus, Timestamp};
use pontoon_proto::{LogChunk, LogLine, LogRequest, LogSource};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::kept_logs::{self, KeptLogs};
use crate::board::BoardFeed;
use crate::builds::build_log;
use crate::controllers::Client;
use crate::runtime::{Runtime, RuntimeError};

/// Maximum of lines in one chunk (the limit of `LogChunk`).
const LINES_PER_CHUNK: usize = 200;
/// How long a line waits for others. Docker hands them over one by one, and HTTP/2 closes a connection on which a slow reader leaves a
/// few hundred small frames unread.
const GATHER: Duration = Duration::from_millis(50);
/// Chunks that are not sent yet. When the queue is full, reading the log waits, but the servo does not.
const QUEUE: usize = 4;
/// Interval between two tries to read new lines.
const POLL: Duration = Duration::from_millis(100);
/// How long to wait for an unknown servo or build: its assignment may be on its way.
const UNKNOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Reads logs for sessions.
#[derive(Clone)]
pub(crate) struct LogReader {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) board: BoardFeed,
    pub(crate) builds: PathBuf,
    pub(crate) kept: KeptLogs,
}

type Sink = mpsc::Sender<LogChunk>;

impl LogReader {
    /// Sends the requested log to the controller, under the id `stream`, until the log ends.
    pub(crate) async fn push(self, mut client: Client, stream: u64, request: LogRequest) {
        let (sink, receiver) = mpsc::channel(QUEUE);
        let reading = async move {
            // An empty chunk opens the call at once: the first line may take minutes, e.g. while a build loads its
            // image.
            let _ = sink.send(LogChunk { stream, lines: Vec::new(), end: None }).await;
            let end = match &request.source {
                LogSource::Servo(servo) => self.servo(stream, *servo, &request, &sink).await,
                LogSource::Build(build) => self.build(stream, *build, &request, &sink).await,
                LogSource::Kept { app, since } => self.kept(stream, app, *since, &sink).await,
            };
            let end = Some(end.err().unwrap_or_default());
            // Fails only if the reader has gone.
            let _ = sink.send(LogChunk { stream, lines: Vec::new(), end }).await;
        };
        let pushing = client.push_log(ReceiverStream::new(receiver));
        if let (Err(status), ()) = tokio::join!(pushing, reading) {
            tracing::debug!(why = status.message(), "the reader of a log has disconnected");
        }
    }

    async fn servo(&self, stream: u64, servo: ServoId, request: &LogRequest, sink: &Sink) -> Result<(), String> {
        self.until_known(servo).await?;
        let (mut tail, mut since) = (request.tail, None);
        let mut any = false;
        loop {
            let lines = self.runtime.logs(servo, tail, since, request.follow);
            let mut chunks = std::pin::pin!(tokio_stream::StreamExt::chunks_timeout(lines, LINES_PER_CHUNK, GATHER));
            let mut failed = None;
            while let Some(chunk) = chunks.next().await {
                let mut lines = Vec::with_capacity(chunk.len());
                for line in chunk {
                    match line {
                        Ok(line) => lines.push(line),
                        Err(error) => failed = Some(error),
                    }
                }
                since = lines.iter().filter_map(|line: &LogLine| line.at).max().or(since);
                any |= !lines.is_empty();
                if !lines.is_empty() && sink.send(LogChunk { stream, lines, end: None }).await.is_err() {
                    return Ok(());
                }
            }
            let is_complete = any && failed.is_none() && self.board.borrow().one_offs.contains(&servo);
            if !request.follow || is_complete || !self.may_log_more(servo) {
                return match failed {
                    // The container is gone, or does not exist yet.
                    Some(RuntimeError::NoLog(_)) if any || !self.is_ready(servo) => Ok(()),
                    Some(error) => Err(error.to_string()),
                    None => Ok(()),
                };
            }
            // The servo is not created yet, or it has ended and will be restarted.
            tail = None;
            since = since.or(Some(Timestamp(0)));
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until the servo is on the board.
    async fn until_known(&self, servo: ServoId) -> Result<(), String> {
        let mut board = self.board.clone();
        let known = board.wait_for(|board| board.servos.contains_key(&servo));
        match tokio::time::timeout(UNKNOWN_TIMEOUT, known).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(format!("servo {servo} is not on this host any more")),
        }
    }

    fn may_log_more(&self, servo: ServoId) -> bool {
        let board = self.board.borrow();
        match board.servos.get(&servo).map(|report| &report.status) {
            None | Some(ServoStatus::Gone) => false,
            Some(ServoStatus::Exited(_)) => !board.one_offs.contains(&servo),
            Some(_) => true,
        }
    }

    fn is_ready(&self, servo: ServoId) -> bool {
        self.board.borrow().servos.get(&servo).is_some_and(|report| report.status == ServoStatus::Ready)
    }

    async fn build(&self, stream: u64, build: BuildId, request: &LogRequest, sink: &Sink) -> Result<(), String> {
        let mut reader = build_log::Reader::new(&build_log::path(&self.builds, build));
        let mut skip_to = request.tail;
        let mut unknown_since = None;
        loop {
            // Check this before reading, so that nothing written before the end is missed.
            let ended = self.build_ended(build);
            let mut lines =
                reader.read().await.map_err(|error| format!("cannot read the log of build {build}: {error}"))?;
            if let Some(tail) = skip_to.take_if(|_| !lines.is_empty() || ended.is_some()) {
                lines.drain(..lines.len().saturating_sub(tail as usize));
            }
            for part in lines.chunks(LINES_PER_CHUNK) {
                if sink.send(LogChunk { stream, lines: part.to_vec(), end: None }).await.is_err() {
                    return Ok(());
                }
            }
            match ended {
                Some(true) => return Ok(()),
                Some(false) if !request.follow => return Ok(()),
                Some(false) => unknown_since = None,
                // Not assigned: finished long ago, or not assigned yet.
                None if reader.exists() => return Ok(()),
                None => {
                    let since = *unknown_since.get_or_insert_with(tokio::time::Instant::now);
                    if !request.follow || since.elapsed() >= UNKNOWN_TIMEOUT {
                        return Err(format!("the log of build {build} is not on this host any more"));
                    }
                }
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn kept(&self, stream: u64, app: &AppName, since: Timestamp, sink: &Sink) -> Result<(), String> {
        let (kept, app, sink) = (self.kept.clone(), app.clone(), sink.clone());
        let reading = pontoon_kit::spawn_blocking(move || {
            for (source, path) in kept.of(&app, since)? {
                kept_logs::read(&path, since, LINES_PER_CHUNK, |mut lines| {
                    lines.iter_mut().for_each(|line| line.text.insert_str(0, &format!("{source} ")));
                    sink.blocking_send(LogChunk { stream, lines, end: None }).is_ok()
                })?;
            }
            Ok::<_, std::io::Error>(())
        });
        let read = reading.await.map_err(|error| error.to_string())?;
        read.map_err(|error| format!("the output of removed servos cannot be read: {error}"))
    }

    fn build_ended(&self, build: BuildId) -> Option<bool> {
        self.board.borrow().builds.get(&build).map(Option::is_some)
    }
}

/// Removes all but the newest files of builds.
pub(crate) fn collect_garbage(folder: &Path) -> std::io::Result<()> {
    /// Two for each build, with a few MiB at most.
    const KEPT: usize = 60;
    let mut logs: Vec<(std::time::SystemTime, PathBuf)> = std::fs::read_dir(folder)?
        .map(|entry| entry.and_then(|entry| Ok((entry.metadata()?.modified()?, entry.path()))))
        .collect::<Result<_, _>>()?;
    logs.sort_by(|one, other| other.cmp(one));
    logs.into_iter().skip(KEPT).try_for_each(|(_, path)| std::fs::remove_file(path))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::board::Board;
    use crate::runtime::Launch;
    use crate::runtime::fake::FakeRuntime;
    use crate::testing::spec;
    use pontoon_model::{Exit, HostName, ServoReport};
    use tokio::sync::watch;

    /// Reads the log of servo 1, which has the given status. Returns its lines, and how the log ended.
    async fn log(runtime: FakeRuntime, status: ServoStatus, follow: bool) -> (Vec<String>, Result<(), String>) {
        let servo = ServoId(1);
        let report = ServoReport {
            servo,
            status,
            address: None,
            restarts: 0,
            limits_enforced: true,
            waits_for: None,
            other_ports: 0,
        };
        let board =
            Board { servos: [(servo, Arc::new(report))].into(), one_offs: [servo].into(), ..Default::default() };
        let (_board, feed) = watch::channel(Arc::new(board));
        let reader = LogReader {
            runtime: Arc::new(runtime),
            board: feed,
            builds: PathBuf::new(),
            kept: KeptLogs::new(PathBuf::new()),
        };
        let host = HostName::new("h1").unwrap();
        let request = LogRequest { host, source: LogSource::Servo(servo), follow, tail: None };
        let (sink, mut chunks) = mpsc::channel(QUEUE);
        let end = reader.servo(1, servo, &request, &sink).await;
        drop(sink);
        let mut lines = Vec::new();
        while let Some(chunk) = chunks.recv().await {
            lines.extend(chunk.lines.into_iter().map(|line| line.text));
        }
        (lines, end)
    }

    fn engine() -> FakeRuntime {
        FakeRuntime::new([127, 0, 0, 1].into())
    }

    #[tokio::test]
    async fn the_log_of_a_removed_servo_is_empty_and_no_error() {
        let exit = Exit { code: 0, reason: "exited".into(), last_lines: Vec::new() };
        for status in [ServoStatus::exited(exit), ServoStatus::Gone, ServoStatus::Starting] {
            assert_eq!(log(engine(), status, false).await, (vec![], Ok(())));
        }
    }

    #[tokio::test]
    async fn a_running_servo_without_a_log_is_an_error() {
        let (lines, end) = log(engine(), ServoStatus::Ready, false).await;
        assert!(lines.is_empty() && end.as_ref().is_err_and(|why| why.contains("s1 has no log")), "{end:?}");
    }

    #[tokio::test]
    async fn a_one_offs_log_is_followed_once_even_if_its_exit_is_not_known_yet() {
        let engine = engine();
        let launch = Launch { spec: spec(1), bundle: PathBuf::new(), port: None, blobs: None };
        engine.start(launch).await.unwrap();
        assert_eq!(log(engine, ServoStatus::Ready, true).await, (vec!["output of s1".to_owned()], Ok(())));
    }
}
