//! Streams output as NDJSON: one line of JSON per line of output.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::future::ready;
use std::io::Read as _;
use std::pin::pin;

use axum::body::{Body, Bytes};
use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use futures_util::{Stream, StreamExt, stream};
use http::header::CONTENT_TYPE;
use pontoon_api::LogLine;
use pontoon_api::observability::logs::LogFilter;
use pontoon_api::query::{LogQuery, OutputQuery};
use pontoon_core::State;
use pontoon_kit::SpawnBoxed;
use pontoon_model::{AppName, BuildId, BuildState, Digest, HostName, HostState, Phase, Servo, ServoId, Timestamp};
use pontoon_proto::{LogChunk, LogEnd, LogLine as ProtoLine, LogRequest, LogSource};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::secrets::Secrets;
use crate::apps::servos::find_servo;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Path, Query, Snapshot};
use crate::rest::params::{find_app, find_build, parse_id};
use crate::rest::{Api, Cluster};

/// Queued lines per reader, for all servos of an app together.
const BUFFER: usize = 256;

/// Longer than any log that an agent stores.
const MAX_LOG: u64 = 16 * 1024 * 1024;

fn check(filter: &LogFilter, follow: bool) -> ApiResult<()> {
    if filter.since.zip(filter.until).is_some_and(|(since, until)| since > until) {
        return Err(ApiError::invalid("`since` is later than `until`, so no line could match; swap them"));
    }
    match follow && filter.until.is_some() {
        true => Err(ApiError::invalid("`follow` waits for new lines, which `until` would hide; leave out one of them")),
        false => Ok(()),
    }
}

fn request(query: OutputQuery, host: HostName, source: LogSource) -> LogRequest {
    LogRequest { host, source, follow: query.follow, tail: query.tail }
}

pub(crate) async fn build(
    Context(api): Context<Api>,
    caller: Caller,
    Path((app, build)): Path<(AppName, String)>,
    Query(query): Query<OutputQuery>,
    Query(filter): Query<LogFilter>,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    check(&filter, query.follow)?;
    let secrets = Secrets::hidden_from(&caller, &api.cluster, &state, &app);
    let id: BuildId = parse_id(&build)?;
    let name = format!("build.{id}");
    let row = find_build(&state, &app, id)?;
    if let Some(blob) = row.settings.build_log {
        let lines = stored_log(&api, blob.digest, query.tail).await?;
        return Ok(ndjson(filter, secrets, stream::iter(lines).map(move |line| log_line(&name, line))));
    }
    if let Some(host) = &row.host {
        let log = api.logs.open(request(query, host.clone(), LogSource::Build(id))).await?;
        return Ok(ndjson(
            filter,
            secrets,
            until_stopped(&api, &caller, log.flat_map(move |chunk| lines(&name, chunk))),
        ));
    }
    if !query.follow {
        return Ok(ndjson(filter, secrets, stream::empty()));
    }
    // The build has not started: respond now, and send lines once it has.
    let pending = api.clone();
    let lines = stream::once(async move {
        let Some(host) = wait_for_host(&pending.cluster, id).await else { return stream::empty().left_stream() };
        match pending.logs.open(request(query, host, LogSource::Build(id))).await {
            Ok(log) => log.flat_map(move |chunk| lines(&name, chunk)).left_stream().right_stream(),
            Err(error) => stream::iter([note(&name, error.to_string())]).right_stream().right_stream(),
        }
    });
    Ok(ndjson(filter, secrets, until_stopped(&api, &caller, lines.flatten())))
}

/// The log of a build that has ended, as its agent has stored it.
async fn stored_log(api: &Api, digest: Digest, tail: Option<u32>) -> ApiResult<Vec<ProtoLine>> {
    api.fetcher.ensure(&digest).await?;
    let path = api.store.path(&digest);
    let reading = pontoon_kit::spawn_blocking(move || {
        let mut text = String::new();
        zstd::Decoder::new(File::open(path)?)?.take(MAX_LOG).read_to_string(&mut text)?;
        let lines = text.lines().collect::<Vec<_>>();
        let skipped = tail.map_or(0, |tail| lines.len().saturating_sub(tail as usize));
        Ok::<_, std::io::Error>(lines[skipped..].iter().map(|line| ProtoLine::from_text(line)).collect())
    });
    reading.await.map_err(|error| ApiError::internal(&error))?.map_err(|error| ApiError::internal(&error))
}

/// Waits until a build has a host; `None` if it ends or is removed before.
async fn wait_for_host(cluster: &Cluster, build: BuildId) -> Option<HostName> {
    let mut feed = cluster.feed.clone();
    let mut state = feed.snapshot();
    loop {
        let row = state.build(build)?;
        if row.host.is_some() {
            return row.host.clone();
        }
        if matches!(row.state, BuildState::Ended { .. }) {
            return None;
        }
        state = feed.changed().await;
    }
}

pub(crate) async fn servo(
    Context(api): Context<Api>,
    caller: Caller,
    Path((app, servo)): Path<(AppName, String)>,
    Query(query): Query<OutputQuery>,
    Query(filter): Query<LogFilter>,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    check(&filter, query.follow)?;
    let secrets = Secrets::hidden_from(&caller, &api.cluster, &state, &app);
    let servo = find_servo(&state, &app, parse_id(&servo)?)?;
    let log = api.logs.open(request(query, servo.host.clone(), LogSource::Servo(servo.id))).await?;
    let name = source_name(servo);
    Ok(ndjson(filter, secrets, until_stopped(&api, &caller, log.flat_map(move |chunk| lines(&name, chunk)))))
}

/// The output of all servos of an app; with `follow`, also of those that start later.
pub(crate) async fn app(
    Context(api): Context<Api>,
    caller: Caller,
    Path(app): Path<AppName>,
    Query(query): Query<LogQuery>,
    Query(filter): Query<LogFilter>,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    check(&filter, query.follow)?;
    let secrets = Secrets::hidden_from(&caller, &api.cluster, &state, &app);
    find_app(&state, &app)?;
    let (sender, receiver) = mpsc::channel(BUFFER);
    let reading = read_all(api.clone(), app, query, filter.since, state, sender.clone());
    pontoon_kit::spawn(async move {
        tokio::select! {
            () = reading => {}
            () = sender.closed() => {}
        }
    });
    Ok(ndjson(filter, secrets, until_stopped(&api, &caller, ReceiverStream::new(receiver))))
}

async fn read_all(
    api: Api,
    app: AppName,
    query: LogQuery,
    since: Option<u64>,
    mut state: std::sync::Arc<State>,
    sender: mpsc::Sender<LogLine>,
) {
    for line in failed_deployment(&state, &app) {
        if sender.send(line).await.is_err() {
            return;
        }
    }
    if query.past {
        read_kept(&api, &app, &state, since, query.tail, &sender).await;
    }
    let (mut feed, mut read) = (api.cluster.feed.clone(), BTreeSet::new());
    let mut query = OutputQuery { follow: query.follow, tail: query.tail };
    let mut readers = tokio::task::JoinSet::new();
    loop {
        let there: BTreeSet<ServoId> = state.servos_of(&app).map(|servo| servo.id).collect();
        for servo in state.servos_of(&app).filter(|servo| !read.contains(&servo.id)) {
            readers.spawn_boxed(read_one(api.clone(), Servo::clone(servo), query, sender.clone()));
        }
        read = there;
        if !query.follow {
            break;
        }
        let created_at = state.app(&app).map(|app| app.created_at);
        state = feed.changed().await;
        // Later servos are read from the beginning.
        query.tail = None;
        // It may have been destroyed and created again between two states.
        if state.app(&app).map(|app| app.created_at) != created_at {
            break;
        }
        while readers.try_join_next().is_some() {}
    }
    readers.join_all().await;
}

/// The output of servos that are gone, from all hosts.
async fn read_kept(
    api: &Api,
    app: &AppName,
    state: &State,
    since: Option<u64>,
    tail: Option<u32>,
    sender: &mpsc::Sender<LogLine>,
) {
    let since = Timestamp(since.unwrap_or_default());
    let hosts = state.hosts().filter(|host| host.state == HostState::Up).map(|host| host.name.clone());
    join_all(hosts.map(async |host| {
        // What an unreachable host has kept is missing, as its running servos are.
        let lines =
            api.logs.kept(&api.cluster.feed, host, app, since).await.map(|(source, line)| log_line(&source, line));
        send_tails(lines, tail, sender).await
    }))
    .await;
}

/// Sends all lines, or the last `tail` of each source. A host sends one source after the other. `None` if the reader is gone.
async fn send_tails(
    lines: impl Stream<Item = LogLine>,
    tail: Option<u32>,
    sender: &mpsc::Sender<LogLine>,
) -> Option<()> {
    let (mut lines, mut newest) = (pin!(lines), VecDeque::<LogLine>::new());
    loop {
        let next = lines.next().await;
        if tail.is_none() || newest.back().map(|line| &line.source) != next.as_ref().map(|line| &line.source) {
            for line in newest.drain(..) {
                sender.send(line).await.ok()?;
            }
        }
        let Some(next) = next else { return Some(()) };
        newest.push_back(next);
        if tail.is_some_and(|tail| newest.len() > tail as usize) {
            newest.pop_front();
        }
    }
}

/// The last lines of an app's newest deployment, if it failed: its servos are gone, and their own output with them.
fn failed_deployment(state: &State, app: &AppName) -> Vec<LogLine> {
    let Some(deployment) = state.newest_over(app) else { return Vec::new() };
    let Phase::Failed { reason, last_lines, .. } = &deployment.phase else { return Vec::new() };
    let source = deployment.release.to_string();
    let line = |text: &String| LogLine { at: None, source: source.clone(), stderr: true, text: text.clone() };
    let mut lines: Vec<_> = last_lines.iter().map(line).collect();
    lines.push(note(&source, format!("its deployment failed: {reason}")));
    lines
}

async fn read_one(api: Api, servo: Servo, query: OutputQuery, sender: mpsc::Sender<LogLine>) {
    let name = source_name(&servo);
    let opened = api.logs.open(request(query, servo.host.clone(), LogSource::Servo(servo.id))).await;
    let mut log = match opened {
        Ok(log) => log,
        Err(error) => {
            // Fails only if the reader is gone.
            let _ = sender.send(note(&name, error.to_string())).await;
            return;
        }
    };
    while let Some(chunk) = log.next().await {
        for line in chunk_lines(&name, chunk) {
            if sender.send(line).await.is_err() {
                return;
            }
        }
    }
}

fn source_name(servo: &Servo) -> String {
    format!("{}.{}", servo.process, servo.id)
}

fn lines(name: &str, chunk: LogChunk) -> impl Stream<Item = LogLine> + use<> {
    stream::iter(chunk_lines(name, chunk))
}

fn chunk_lines(name: &str, chunk: LogChunk) -> Vec<LogLine> {
    let last = match chunk.ending() {
        Some(LogEnd::Unreadable(why)) => Some(note(name, format!("log ends: {why}"))),
        Some(LogEnd::Complete) | None => None,
    };
    chunk.lines.into_iter().map(|line| log_line(name, line)).chain(last).collect()
}

/// A line of Pontoon's own among the app's.
fn note(name: &str, text: String) -> LogLine {
    LogLine { at: None, source: name.to_owned(), stderr: true, text: format!("[pontoon] {text}") }
}

/// Ends a stream when the controller stops, or when the caller's token is no longer valid.
fn until_stopped<S: Stream>(api: &Api, caller: &Caller, lines: S) -> impl Stream<Item = S::Item> + use<S> {
    lines.take_until(api.shutdown.clone().cancelled_owned()).take_until(Box::pin(api.until_revoked(caller)))
}

fn ndjson(
    filter: LogFilter,
    mut secrets: Option<Secrets>,
    lines: impl Stream<Item = LogLine> + Send + 'static,
) -> Response {
    // Before the filter, with which a secret could be guessed letter by letter.
    let lines = lines.map(move |mut line| {
        secrets.iter_mut().for_each(|secrets| secrets.hide(&mut line.text));
        line
    });
    let encoded = lines.filter(move |line| ready(filter.matches(line))).map(|line| {
        let mut bytes = serde_json::to_vec(&line)?;
        bytes.push(b'\n');
        Ok::<_, serde_json::Error>(Bytes::from(bytes))
    });
    ([(CONTENT_TYPE, "application/x-ndjson")], Body::from_stream(encoded)).into_response()
}

fn log_line(source: &str, line: ProtoLine) -> LogLine {
    LogLine { at: line.at.map(|at| at.0), source: source.to_owned(), stderr: line.stderr, text: line.text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tail_counts_the_lines_of_each_servo_that_is_gone() {
        let line = |(source, text): (&str, &str)| LogLine {
            at: None,
            source: source.into(),
            stderr: false,
            text: text.into(),
        };
        let all = [("web.s1", "a"), ("web.s1", "b"), ("web.s1", "c"), ("web.s2", "d")];
        for (tail, expected) in [(None, "abcd"), (Some(2), "bcd"), (Some(0), "")] {
            let (sender, receiver) = mpsc::channel(BUFFER);
            send_tails(stream::iter(all.map(line)), tail, &sender).await.unwrap();
            drop(sender);
            assert_eq!(ReceiverStream::new(receiver).map(|line| line.text).collect::<String>().await, expected);
        }
    }

    #[test]
    fn a_time_span_that_ends_before_it_begins_is_refused() {
        let span = |since, until| LogFilter { since: Some(since), until: Some(until), ..LogFilter::default() };
        assert!(check(&span(5, 5), false).is_ok() && check(&span(5, 1), false).is_err());
    }
}
