//! Hosts: list, label, drain.

use std::sync::Arc;

use axum::extract::State as Context;
use axum::response::Response;
use pontoon_api::query::BalanceQuery;
use pontoon_api::{ChangeLabels, Changed, DrainCheck, Host, NextToBalance};
use pontoon_core::command::{DrainHost, LabelHost};
use pontoon_core::placement::balance::{self, Bounds};
use pontoon_model::{App, HostName, Release};

use super::convert;
use crate::rest::Cluster;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot};
use crate::rest::large_response::json_on_worker;
use crate::rest::paging::Paging;

pub(crate) async fn list(paging: Paging<Host>, Snapshot(state): Snapshot) -> ApiResult<Response> {
    json_on_worker(move || {
        // A revoked host is listed until its servos are gone.
        let shown =
            |host: &&Arc<pontoon_model::Host>| !host.is_shut_out() || state.servos_on(&host.name).next().is_some();
        paging.page(state.hosts().filter(shown).map(|host| convert::host(&state, host)))
    })
    .await
}

pub(crate) async fn next_to_balance(
    Snapshot(state): Snapshot,
    Query(BalanceQuery { except }): Query<BalanceQuery>,
) -> ApiResult<Response> {
    json_on_worker(move || {
        let may_move = |app: &App, _: &Release| !except.split(',').any(|name| name == app.name.as_str());
        Json(NextToBalance { app: balance::next(&state, &Bounds { may_move: &may_move, may_fill: &|_| true }) })
    })
    .await
}

pub(crate) async fn check_drain(
    Context(cluster): Context<Cluster>,
    Path(host): Path<HostName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    if state.host(&host).is_none() {
        return Err(ApiError::not_found(format!("there is no host {host}; `pontoon host list` lists them")));
    }
    let now = cluster.feed.now();
    json_on_worker(move || Json(DrainCheck { obstacles: pontoon_core::what_if::drain::obstacles(&state, &host, now) }))
        .await
}

pub(crate) async fn drain(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(host): Path<HostName>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, DrainHost { host, drain: true }).await
}

pub(crate) async fn label(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(host): Path<HostName>,
    Json(body): Json<ChangeLabels>,
) -> ApiResult<Applied<Changed>> {
    let ChangeLabels { set, unset } = body;
    if set.is_empty() && unset.is_empty() {
        return Err(ApiError::invalid("nothing to change: give labels to set or unset"));
    }
    cluster.change(key, LabelHost { host, set, unset }).await
}

pub(crate) async fn undrain(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(host): Path<HostName>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, DrainHost { host, drain: false }).await
}
