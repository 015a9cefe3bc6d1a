//! Reads what a drain wants: the output of servos, also of those that have ended meanwhile, and the requests of apps.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, join_all, pending};
use futures_util::stream::FuturesUnordered;
use pontoon_consensus::StateFeed;
use pontoon_model::{AppName, HostState, LogDrain, RuntimeKind, Servo, ServoId, Timestamp};
use pontoon_proto::{LogEnd, LogLine, LogRequest, LogSource, RequestLine, TailRequest};
use tokio::time::{sleep, timeout};

use super::Line;
use super::queue::Queue;
use crate::sessions::{Logs, Tails};

/// How often new servos and apps are looked for. Their output is read from its beginning, so nothing is lost.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(2);
/// Lines of several servos do not come in the order of their times, so a new leader reads some again.
const OVERLAP: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Follower {
    pub(crate) feed: StateFeed,
    pub(crate) logs: Logs,
    pub(crate) tails: Tails,
}

impl Follower {
    /// Never returns.
    pub(super) async fn follow(&self, drain: &LogDrain, queue: &Queue) {
        let since = Timestamp(drain.upto.0.saturating_sub(OVERLAP.as_millis() as u64));
        let wants = |app: &AppName| drain.app.as_ref().is_none_or(|only| only == app);
        let (mut servos, mut apps): (BTreeSet<ServoId>, BTreeSet<AppName>) = Default::default();
        let mut readers: FuturesUnordered<BoxFuture<'_, ()>> = FuturesUnordered::new();
        loop {
            let state = self.feed.snapshot();
            let wanted: BTreeSet<AppName> = state.apps().map(|app| app.name.clone()).filter(wants).collect();
            for app in wanted.difference(&apps) {
                readers.push(Box::pin(self.read_kept(app.clone(), since, queue)));
                if drain.requests {
                    readers.push(Box::pin(self.follow_requests(app.clone(), queue)));
                }
            }
            let there = wanted.iter().flat_map(|app| state.servos_of(app));
            let there: Vec<Arc<Servo>> = there.cloned().collect();
            for servo in there.iter().filter(|servo| !servos.contains(&servo.id)) {
                readers.push(Box::pin(self.follow_servo(servo.clone(), since, queue)));
            }
            servos = there.iter().map(|servo| servo.id).collect();
            apps = wanted;
            // Reads until it is time to look again, also when there is nothing to read.
            let reading = async {
                while readers.next().await.is_some() {}
                pending::<()>().await;
            };
            let _ = timeout(LOOK_EVERY, reading).await;
        }
    }

    /// The output of a servo until it is gone.
    async fn follow_servo(&self, servo: Arc<Servo>, mut since: Timestamp, queue: &Queue) {
        // Lines without Docker have no time, so those from before cannot be told from new ones.
        let is_plain =
            self.feed.look(|state| state.host(&servo.host).map(|host| host.runtime)) == Some(RuntimeKind::Process);
        let mut is_new = servo.created_at >= since;
        let source = format!("{}.{}", servo.process, servo.id);
        let mut has_read = false;
        while self.feed.look(|state| state.servo(servo.id).is_some()) {
            let request = LogRequest {
                host: servo.host.clone(),
                source: LogSource::Servo(servo.id),
                follow: true,
                tail: (is_plain && !is_new).then_some(0),
            };
            let (from, mut resumes) = (since, has_read);
            if let Ok(mut log) = self.logs.open(request).await {
                while let Some(chunk) = log.next().await {
                    is_new = false;
                    // The last line from before a break comes again, unless the host has deleted it meanwhile.
                    if let Some(first) = chunk.lines.first()
                        && std::mem::take(&mut resumes)
                        && let Some(to) = first.at.filter(|at| *at > from)
                    {
                        queue.push(self.line(&servo.app, servo.host.as_str(), &source, LogLine::gap(from, to)));
                    }
                    let is_complete = chunk.ending() == Some(LogEnd::Complete);
                    has_read |= !chunk.lines.is_empty();
                    for line in chunk.lines.into_iter().filter(|line| line.at.is_none_or(|at| at >= from)) {
                        // After a break it goes on here, so that a line may come twice but none is missing.
                        since = since.max(line.at.unwrap_or(since));
                        queue.push(self.line(&servo.app, servo.host.as_str(), &source, line));
                    }
                    if is_complete {
                        return;
                    }
                }
            }
            sleep(RETRY).await;
        }
    }

    /// The output of servos that have ended since `since`, which hosts keep.
    async fn read_kept(&self, app: AppName, since: Timestamp, queue: &Queue) {
        let hosts = self.feed.look(|state| {
            let up = state.hosts().filter(|host| host.state == HostState::Up);
            up.map(|host| host.name.clone()).collect::<Vec<_>>()
        });
        join_all(hosts.into_iter().map(async |host| {
            let mut lines = self.logs.kept(&self.feed, host.clone(), &app, since).await;
            while let Some((source, line)) = lines.next().await {
                queue.push(self.line(&app, host.as_str(), &source, line));
            }
        }))
        .await;
    }

    /// The requests of an app until it is destroyed.
    async fn follow_requests(&self, app: AppName, queue: &Queue) {
        let mut chunks = self.tails.open(TailRequest { app: app.clone(), status_from: 0, status_to: u16::MAX });
        while self.feed.look(|state| state.app(&app).is_some()) {
            // Wakes up now and then to see whether the app is still there.
            let Ok(Some(chunk)) = timeout(RETRY, chunks.next()).await else { continue };
            let balancer = chunk.balancer.map(|name| name.to_string()).unwrap_or_default();
            queue.count_dropped(chunk.left_out);
            let missing =
                (chunk.left_out > 0).then(|| format!("[pontoon] {} requests are missing here", chunk.left_out));
            let missing = missing.map(|text| LogLine { at: None, stderr: true, text });
            let requests =
                chunk.lines.iter().map(|request| LogLine { at: Some(request.at), stderr: false, text: words(request) });
            for line in requests.chain(missing) {
                queue.push(self.line(&app, &balancer, "balancer", line));
            }
        }
    }

    fn line(&self, app: &AppName, host: &str, source: &str, line: LogLine) -> Line {
        let LogLine { at, stderr, text } = line;
        let (host, source) = (host.to_owned(), source.to_owned());
        Line { at: at.unwrap_or_else(|| self.feed.now()), host, app: app.clone(), source, stderr, text }
    }
}

/// A request as names and values, which log servers can search.
fn words(request: &RequestLine) -> String {
    let RequestLine { client, method, host, path, protocol, status, bytes, micros, .. } = request;
    let mut text = format!(
        "method={method} host={host} path={path:?} status={status} bytes={bytes} ms={}.{} client={client} protocol={protocol}",
        micros / 1000,
        micros % 1000 / 100
    );
    for (name, value) in [("servo", request.servo.map(|id| id.to_string())), ("request_id", request.request_id.clone())]
    {
        if let Some(value) = value {
            text.extend([" ", name, "=", &value]);
        }
    }
    text
}
