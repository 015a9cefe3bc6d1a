//! The past of apps and hosts.

use std::time::Duration;

use axum::extract::State as Context;
use pontoon_api::observability::history::{AppPoint, History, HostPoint};
use pontoon_api::query::HistoryQuery;
use pontoon_model::{AppName, HostName};

use crate::history;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Path, Query, Snapshot};
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};

/// The time that is shown unless the request says otherwise.
const DAY: Duration = Duration::from_secs(24 * 3600);
const MOST_POINTS: u64 = 1_500;

fn to_query(wanted: &HistoryQuery, cluster: &Cluster) -> ApiResult<history::Query> {
    let now = cluster.feed.to_local_time(cluster.feed.now());
    let until = wanted.until.unwrap_or(now).min(now);
    let since = wanted.since.unwrap_or(until.saturating_sub(DAY.as_millis() as u64));
    if since > until {
        return Err(ApiError::invalid("the time range is empty: since is later than until, or in the future"));
    }
    let points = wanted.points.unwrap_or(MOST_POINTS);
    if !(1..=MOST_POINTS).contains(&points) {
        return Err(ApiError::invalid(format!("points must be from 1 to {MOST_POINTS}")));
    }
    let ahead = cluster.feed.ahead().as_millis() as u64;
    Ok(history::Query { span: since + ahead..=until + ahead, points })
}

fn unreadable(error: std::io::Error) -> ApiError {
    ApiError::internal(&error)
}

pub(crate) async fn of_app(
    Context(api): Context<Api>,
    Path(app): Path<AppName>,
    Query(query): Query<HistoryQuery>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<History<AppPoint>>> {
    let found =
        api.history.of_app(find_app(&state, &app)?, to_query(&query, &api.cluster)?).await.map_err(unreadable)?;
    let (step, ahead) = (found.step_ms, api.cluster.feed.ahead().as_millis() as u64);
    let points =
        found.points.into_iter().map(|(at, point)| point.to_response(at.saturating_sub(ahead), step)).collect();
    Ok(Json(History { step_seconds: step / 1000, points }))
}

pub(crate) async fn of_host(
    Context(api): Context<Api>,
    Path(host): Path<HostName>,
    Query(query): Query<HistoryQuery>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<History<HostPoint>>> {
    if state.host(&host).is_none() {
        return Err(ApiError::not_found(format!("there is no host {host}; `pontoon host list` lists the hosts")));
    }
    let found = api.history.of_host(host, to_query(&query, &api.cluster)?).await.map_err(unreadable)?;
    let ahead = api.cluster.feed.ahead().as_millis() as u64;
    let points = found.points.into_iter().map(|(at, point)| point.to_response(at.saturating_sub(ahead))).collect();
    Ok(Json(History { step_seconds: found.step_ms / 1000, points }))
}
