//! `GET /v1/events`: the changes of each log entry, as server-sent events.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue};
use pontoon_api::ErrorCode;
use pontoon_api::query::EventQuery;
use pontoon_core::{Change, Row, State};
use pontoon_model::CollectMap;
use pontoon_model::accounts::Role;
use pontoon_model::{App, AppName, ProjectName};
use serde_json::{Value, json};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::timeout;

use super::event_rows;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Query, Snapshot};
use pontoon_consensus::{EventLog, EventRead, HeldEvent};

/// Interval of comments while there are no events, so that proxies and clients keep the connection open.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Largest number of log entries that are encoded at once, which limits the memory for a slow client.
const MAX_BATCH: usize = 256;
/// The oldest index from which a client can continue that has fallen behind too far.
const OLDEST_HEADER: HeaderName = HeaderName::from_static("pontoon-oldest");

pub(crate) async fn follow(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<EventQuery>,
    headers: HeaderMap,
    // Also waits until this controller has recovered its state.
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    let from = match headers.get("last-event-id") {
        Some(id) => Some(
            id.to_str()
                .ok()
                .and_then(|id| id.trim().parse().ok())
                .ok_or_else(|| ApiError::invalid("Last-Event-ID must be the index of an event, a number"))?,
        ),
        None => query.from,
    };
    let permit = api.limits.streams.clone().try_acquire_owned();
    let permit =
        permit.map_err(|_| ApiError::busy("this controller has too many event streams; connect to another"))?;
    let log = api.consensus.events();
    let mut newest = log.newest();
    let (start, cursor) = match from {
        Some(from) => {
            if let EventRead::Compacted { oldest } = log.after(from, 1) {
                return Ok(compacted(from, oldest));
            }
            (None, from)
        }
        None => {
            let now = *newest.borrow_and_update();
            (Some(text(Some(now), "start", &json!({ "index": now }))), now)
        }
    };
    let valid = api.until_revoked(&caller);
    let reader = Reader { log, newest, filter: Filter::new(caller, &state), cursor, ended: false, _permit: permit };
    let parts = stream::iter(start).chain(reader.parts());
    let parts = parts
        .take_until(api.shutdown.clone().cancelled_owned())
        .take_until(Box::pin(valid))
        .map(Ok::<_, std::convert::Infallible>);
    let headers = [(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-store")];
    Ok((headers, Body::from_stream(parts)).into_response())
}

fn compacted(from: u64, oldest: u64) -> Response {
    let message = format!(
        "the events after index {from} are no longer available; read the state again and continue from its index, which must be at least \
         {oldest}"
    );
    let mut answer = ApiError::new(ErrorCode::Compacted, message).into_response();
    answer.headers_mut().insert(OLDEST_HEADER, HeaderValue::from(oldest));
    answer
}

/// The event stream of one client.
struct Reader {
    log: EventLog,
    newest: watch::Receiver<u64>,
    filter: Filter,
    /// Everything up to this index was sent.
    cursor: u64,
    ended: bool,
    _permit: OwnedSemaphorePermit,
}

impl Reader {
    fn parts(self) -> impl Stream<Item = Bytes> {
        stream::unfold(self, |mut reader| async move { reader.next().await.map(|part| (part, reader)) })
    }

    /// Waits for the next part to send.
    async fn next(&mut self) -> Option<Bytes> {
        if self.ended {
            return None;
        }
        loop {
            // Marked as seen before the log is read, so that no event is missed in between.
            self.newest.borrow_and_update();
            match self.log.after(self.cursor, MAX_BATCH) {
                EventRead::Compacted { oldest } => {
                    self.ended = true;
                    return Some(text(None, "compacted", &json!({ "oldest": oldest })));
                }
                EventRead::Events(events) if !events.is_empty() => {
                    self.cursor = events.last().map_or(self.cursor, |event| event.index);
                    let part = encode(&events, &mut self.filter);
                    if !part.is_empty() {
                        return Some(part);
                    }
                }
                EventRead::Events(_) => match timeout(KEEP_ALIVE, self.newest.changed()).await {
                    Ok(Ok(())) => {}
                    // Consensus has ended.
                    Ok(Err(_)) => return None,
                    Err(_) => return Some(Bytes::from_static(b":\n\n")),
                },
            }
        }
    }
}

/// Decides which changes a stream includes. A token for one app sees neither an earlier nor a later app of that name.
struct Filter {
    caller: Caller,
    /// `None` if the token may read everything.
    apps: Option<BTreeMap<AppName, Arc<App>>>,
    /// [`pontoon_model::Project::has_name_since`], by project.
    projects: BTreeMap<ProjectName, u64>,
}

impl Filter {
    fn new(caller: Caller, state: &State) -> Self {
        let own = state.apps().filter(|app| caller.can_read(&app.name)).map(|app| (app.name.clone(), app.clone()));
        let apps = (!caller.can_read_all()).then(|| own.collect_map());
        let projects = state.projects().map(|row| (row.name.clone(), row.has_name_since)).collect();
        Self { caller, apps, projects }
    }

    /// Call it for all changes, in their order.
    fn show(&mut self, change: &Change, event: &HeldEvent) -> Option<Value> {
        if let Some(apps) = &mut self.apps {
            let name = change.app()?;
            // A member also sees apps that are added later, but not what an app does while it is in another project.
            if let Some(Row::App(app)) = change.row.as_ref().filter(|_| self.caller.is_of_projects()) {
                if self.caller.check_role(&app.project_name(), Role::Viewer).is_ok() {
                    apps.insert(name.clone(), app.clone());
                } else if !self.caller.token().scopes.iter().any(|scope| scope.app() == Some(name)) {
                    apps.remove(name);
                }
            }
            let own = apps.get(name).filter(|own| own.created_at <= event.time)?;
            let is_before_project = self.projects.get(&own.project_name()).is_some_and(|since| event.index < *since);
            if is_before_project && self.caller.is_of_projects() {
                return None;
            }
            if matches!(&change.row, Some(Row::App(app)) if !app.is_same_as(own)) {
                apps.remove(name);
                return None;
            }
        }
        Some(event_rows::change(change, &self.caller))
    }
}

fn encode(events: &[Arc<HeldEvent>], filter: &mut Filter) -> Bytes {
    let mut all = Vec::new();
    for event in events {
        let changes: Vec<Value> = event.changes.iter().filter_map(|change| filter.show(change, event)).collect();
        if changes.is_empty() {
            continue;
        }
        let data = json!({ "index": event.index, "time": event.time, "changes": changes });
        all.extend(text(Some(event.index), "change", &data));
    }
    all.into()
}

/// Encodes one event. Compact JSON has no line breaks, so the data is one line.
fn text(id: Option<u64>, event: &str, data: &Value) -> Bytes {
    let mut text = String::new();
    if let Some(id) = id {
        let _ = writeln!(text, "id: {id}");
    }
    let _ = write!(text, "event: {event}\ndata: {data}\n\n");
    text.into()
}
