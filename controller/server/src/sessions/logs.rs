//! Streams output of servos and builds from the agent that has it to a client of any controller, through at most one
//! other controller.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt, stream};
use pontoon_model::{AppName, HostName, ServoId, Timestamp};
use pontoon_proto::{AgentDirective, LogChunk, LogLine, LogPushed, LogRequest, LogSource};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Request, Status, Streaming};

use super::AgentDirectory;
use pontoon_consensus::{Peers, StateFeed};

/// Queued chunks per reader, a few thousand lines. When the queue is full, the agent waits.
const BUFFER: usize = 64;
/// For the agent to begin its push.
const PUSH_TIMEOUT: Duration = Duration::from_secs(5);
/// For another controller to say whether the agent is connected to it.
const PEER_TIMEOUT: Duration = Duration::from_secs(3);
/// A reader that accepts no data for this long is gone.
const READER_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a log cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LogError {
    /// Its agent is connected to no controller.
    #[error("host {host} is not connected to any controller, so its output cannot be read until it is back")]
    NotConnected { host: HostName },
}

/// Opens logs, wherever their agents are connected. Clones share the open streams.
#[derive(Debug, Clone)]
pub struct Logs {
    directory: AgentDirectory,
    peers: Peers,
    streams: Streams,
}

#[derive(Debug, Clone, Default)]
struct Streams(Arc<Mutex<HashMap<u64, OpenStream>>>);

#[derive(Debug)]
struct OpenStream {
    host: HostName,
    /// Taken when the agent's push begins, so that readers see when the push ends.
    sender: Option<mpsc::Sender<LogChunk>>,
}

/// Chunks of a log; the last one has `end` set. When it is dropped, the agent stops sending.
#[derive(Debug)]
pub struct LogStream {
    chunks: mpsc::Receiver<LogChunk>,
    has_ended: bool,
    _guard: Option<StreamGuard>,
}

impl Stream for LogStream {
    type Item = LogChunk;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<LogChunk>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        // Its sender is dropped without a word when the connection of the push ends, or when this reader was too slow.
        let broken = || ended(0, "the stream from its host was interrupted, or was not read for too long");
        let chunk = ready!(self.chunks.poll_recv(context)).unwrap_or_else(broken);
        self.has_ended = chunk.end.is_some();
        Poll::Ready(Some(chunk))
    }
}

#[derive(Debug)]
struct StreamGuard {
    stream: u64,
    host: HostName,
    directory: AgentDirectory,
    streams: Streams,
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        self.streams.lock().remove(&self.stream);
        if let Some(outbox) = self.directory.outbox(&self.host) {
            // If the outbox is full, the agent learns of it when its push finds the stream closed.
            let _ = outbox.try_send(Ok(AgentDirective::LogUnwanted { stream: self.stream }));
        }
    }
}

impl Streams {
    fn lock(&self) -> MutexGuard<'_, HashMap<u64, OpenStream>> {
        // Plain data: a panic elsewhere leaves it usable.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn ended(stream: u64, why: impl Into<String>) -> LogChunk {
    LogChunk { stream, lines: Vec::new(), end: Some(why.into()) }
}

impl Logs {
    /// Uses the agents in `directory`, and `peers` for all others.
    pub fn new(directory: AgentDirectory, peers: Peers) -> Self {
        Self { directory, peers, streams: Streams::default() }
    }

    /// Opens a log, directly or through the controller that its agent is connected to.
    pub async fn open(&self, request: LogRequest) -> Result<LogStream, LogError> {
        if let Some(stream) = self.open_here(&request).await {
            return Ok(stream);
        }
        let mut requests: FuturesUnordered<_> = self
            .peers
            .others()
            .into_iter()
            .map(|peer| {
                let (mut client, request) = (peer.client(), request.clone());
                async move { timeout(PEER_TIMEOUT, client.open_log(Request::new(request))).await }
            })
            .collect();
        while let Some(answer) = requests.next().await {
            if let Ok(Ok(answer)) = answer {
                return Ok(forwarded(answer.into_inner()));
            }
        }
        Err(LogError::NotConnected { host: request.host })
    }

    /// The lines from `since` on that `host` has kept of an app's servos that are gone, each with its source, as in
    /// `web.s12`. None if the host cannot be reached.
    ///
    /// Hosts keep them by the app's name, so the lines of a destroyed app with that name are left out here.
    pub async fn kept(
        &self,
        feed: &StateFeed,
        host: HostName,
        app: &AppName,
        since: Timestamp,
    ) -> impl Stream<Item = (String, LogLine)> + Unpin + use<> {
        let (created_at, first_id) =
            feed.look(|state| (state.app(app).map(|app| app.created_at), state.first_id_of(app)));
        let opening = async {
            // Without a first id, only the time tells the two apps apart.
            let created_at = Timestamp(feed.to_local_time(created_at?));
            let since = if first_id.is_some() { since } else { since.max(created_at) };
            let source = LogSource::Kept { app: app.clone(), since };
            self.open(LogRequest { host, source, follow: false, tail: None }).await.ok()
        };
        let is_own = move |source: &str| {
            let servo = source.rsplit('.').next().and_then(|id| id.parse::<ServoId>().ok());
            first_id.is_none_or(|first| servo.is_some_and(|servo| servo.0 >= first))
        };
        let lines = stream::iter(opening.await).flatten().flat_map(|chunk| stream::iter(chunk.lines));
        lines.map(LogLine::split_source).filter(move |(source, _)| std::future::ready(is_own(source)))
    }

    /// Opens a log of an agent that is connected here.
    pub async fn open_here(&self, request: &LogRequest) -> Option<LogStream> {
        let outbox = self.directory.outbox(&request.host)?;
        let stream = rand::random();
        let (sender, chunks) = mpsc::channel(BUFFER);
        let opened = OpenStream { host: request.host.clone(), sender: Some(sender) };
        self.streams.lock().insert(stream, opened);
        let guard = StreamGuard {
            stream,
            host: request.host.clone(),
            directory: self.directory.clone(),
            streams: self.streams.clone(),
        };
        let directive = AgentDirective::LogWanted { stream, request: request.clone() };
        // `None` if the agent does not read its directives: it is as good as disconnected.
        outbox.send_timeout(Ok(directive), PUSH_TIMEOUT).await.ok()?;
        let streams = self.streams.clone();
        pontoon_kit::spawn(async move {
            tokio::time::sleep(PUSH_TIMEOUT).await;
            let silent = streams.lock().get_mut(&stream).and_then(|wanted| wanted.sender.take());
            if let Some(sender) = silent {
                let _ = sender
                    .try_send(ended(stream, format!("the host sent nothing within {} s", PUSH_TIMEOUT.as_secs())));
            }
        });
        Some(LogStream { chunks, has_ended: false, _guard: Some(guard) })
    }

    /// Forwards what the agent of `host` pushes, until the log ends or its reader is gone.
    pub(super) async fn accept(&self, host: &str, mut inbound: Streaming<LogChunk>) -> Result<LogPushed, Status> {
        let mut lines = 0;
        let Some(mut chunk) = timeout(PUSH_TIMEOUT, inbound.message()).await.map_err(|_| silent())?? else {
            return Ok(LogPushed { lines });
        };
        let stream = chunk.stream;
        let sender = self.claim(host, stream)?;
        loop {
            if chunk.stream != stream {
                return Err(Status::invalid_argument("one push carries one stream"));
            }
            lines += chunk.lines.len() as u64;
            let last = chunk.end.is_some();
            // The reader is gone, which is not an error for the agent.
            if sender.send_timeout(chunk, READER_TIMEOUT).await.is_err() || last {
                return Ok(LogPushed { lines });
            }
            let next = tokio::select! {
                next = inbound.message() => next,
                () = sender.closed() => return Ok(LogPushed { lines }),
            };
            chunk = match next {
                Ok(Some(next)) => next,
                broken => {
                    let why = broken
                        .err()
                        .map_or("the host closed the stream".to_owned(), |status| status.message().to_owned());
                    let _ = sender.try_send(ended(stream, why));
                    return Ok(LogPushed { lines });
                }
            };
        }
    }

    fn claim(&self, host: &str, stream: u64) -> Result<mpsc::Sender<LogChunk>, Status> {
        let mut streams = self.streams.lock();
        let wanted = streams.get_mut(&stream).ok_or_else(|| Status::not_found("this log has no reader any more"))?;
        if wanted.host.as_str() != host {
            return Err(Status::permission_denied("another host was asked for this log"));
        }
        wanted
            .sender
            .take()
            .ok_or_else(|| Status::already_exists("this log was already pushed, or its push came too late"))
    }
}

fn silent() -> Status {
    Status::deadline_exceeded("the push sent no chunk in time")
}

/// Forwards another controller's stream.
fn forwarded(mut inbound: Streaming<LogChunk>) -> LogStream {
    let (sender, chunks) = mpsc::channel(BUFFER);
    pontoon_kit::spawn(async move {
        loop {
            let next = tokio::select! {
                next = inbound.message() => next,
                () = sender.closed() => return,
            };
            let chunk = match next {
                Ok(Some(chunk)) => chunk,
                Ok(None) => return,
                Err(status) => ended(
                    0,
                    format!("the stream from the controller of its agent was interrupted: {}", status.message()),
                ),
            };
            let last = chunk.end.is_some();
            if sender.send_timeout(chunk, READER_TIMEOUT).await.is_err() || last {
                return;
            }
        }
    });
    LogStream { chunks, has_ended: false, _guard: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_log_whose_sender_is_dropped_ends_with_a_reason() {
        for (sent, is_broken) in [(None, true), (Some(String::new()), false)] {
            let (sender, chunks) = mpsc::channel(1);
            sender.try_send(LogChunk { stream: 1, lines: Vec::new(), end: sent }).unwrap();
            drop(sender);
            let log = LogStream { chunks, has_ended: false, _guard: None };
            let ends: Vec<String> = log.filter_map(async |chunk| chunk.end).collect().await;
            assert_eq!(ends.iter().map(|why| why.contains("was interrupted")).collect::<Vec<_>>(), [is_broken]);
        }
    }
}
