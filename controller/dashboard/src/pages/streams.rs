//! Server-sent events for the scripts of pages. The API ends them when a session does.

use std::convert::Infallible;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt as _};
use pontoon_api::query::EventQuery;

use crate::pages::prelude::*;

pub(super) fn routes() -> Routes {
    vec![("/events", get(changes))]
}

pub(super) fn respond(texts: impl Stream<Item = String> + Send + 'static) -> Response {
    Sse::new(texts.map(|text| Ok::<_, Infallible>(Event::default().data(text))))
        .keep_alive(KeepAlive::default())
        .into_response()
}

/// Says only that something has changed, in the cluster or in one app. The page then fetches itself.
async fn changes(api: Api) -> Answer<Response> {
    let name = visit::query().optional::<AppName>("app")?.map(|app| format!("\"{app}")).unwrap_or_default();
    let matters = move |line: &String| line == "event: start" || line.starts_with("data:") && line.contains(&name);
    let lines = api.lines(call::follow_events(&EventQuery::default()).into()).await?.ready_chunks(1_000);
    Ok(respond(
        lines
            .filter(move |lines| std::future::ready(lines.iter().flatten().any(&matters)))
            .map(|_| "changed".to_owned()),
    ))
}
