//! Apps: list, create, show, destroy, scale.

use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use pontoon_api::apps::{Lock, Protection};
use pontoon_api::{App, CreateApp, SetScale};
use pontoon_core::{State, command};
use pontoon_model::AppName;

use super::convert;
use super::scale::set_scale;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot, state_at};
use crate::rest::large_response::json_on_worker;
use crate::rest::paging::Paging;
use crate::rest::params::find_app;
use crate::rest::state_copy::StateCopy;
use crate::rest::{Api, Cluster};

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    paging: Paging<App>,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    json_on_worker(move || {
        let waiting = api.wait_reasons.by_app(&state);
        let visible = state.apps().filter(|app| caller.can_read(&app.name));
        paging.page(visible.map(|app| convert::app(&state, app, &waiting)))
    })
    .await
}

pub(crate) async fn create(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Json(body): Json<CreateApp>,
) -> ApiResult<impl IntoResponse> {
    let name = body.name;
    let index = super::membership::create(&api.cluster, &caller, key, (&name, body.project)).await?;
    let state = state_at(&api.cluster.feed, index).await?;
    let body = convert::app(&state, find_app(&state, &name)?, &api.wait_reasons.by_app(&state));
    Ok(Applied { index, body })
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    Path(name): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<App>> {
    let mut shown = convert::app(&state, find_app(&state, &name)?, &api.wait_reasons.by_app(&state));
    // Not in lists of apps, where the domains would be searched for each; clients ask for all domains at once instead.
    shown.domains.extend(state.edge().domains_of(&name).map(|row| row.domain.to_string()));
    Ok(Json(shown))
}

pub(crate) async fn destroy(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(name): Path<AppName>,
) -> ApiResult<impl IntoResponse> {
    cluster.change(key, command::DestroyApp { name }).await
}

pub(crate) async fn check_removal(
    Context(cluster): Context<Cluster>,
    Path(name): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<()>> {
    let copy = StateCopy::of(State::clone(&state));
    cluster.around(&copy).propose(Key::none(), command::DestroyApp { name }).await?;
    Ok(Json(()))
}

pub(crate) async fn lock(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(Lock { locked }): Json<Lock>,
) -> ApiResult<impl IntoResponse> {
    cluster.change(key, command::ProtectApp { app, is_protected: locked }).await
}

pub(crate) async fn protect(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<Protection>,
) -> ApiResult<impl IntoResponse> {
    cluster.change(key, command::ProtectApp { app, is_protected: body.protected }).await
}

pub(crate) async fn scale(
    Context(api): Context<crate::rest::Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<SetScale>,
) -> ApiResult<impl IntoResponse> {
    if body.count.is_none() && body.sites.is_none() && body.memory.is_none() && body.cpu.is_none() {
        return Err(ApiError::invalid("nothing to change: give count, sites, memory or cpu"));
    }
    let total = body.count.into_iter().chain(body.sites.iter().flat_map(|sites| sites.values().copied()));
    if total.map(u64::from).sum::<u64>() > 1 {
        check_may_share(&api, key, &app).await?;
    }
    api.cluster.change(key, set_scale(&app, body)).await
}

/// Before an app gets a second servo. The core finds this out only in the adoption, and has to take the scale back.
pub(crate) async fn check_may_share(api: &Api, key: Key, app: &AppName) -> ApiResult<()> {
    let state = api.cluster.feed.snapshot();
    let may_adopt = state.adopts_automatically(app) && !key.is_answered(&state);
    let Some(row) = state.app(app).filter(|_| may_adopt) else { return Ok(()) };
    let written = super::host_files::of_live_servos(&api.tunnels, &state, row).await.unwrap_or_default();
    Ok(state.check_may_share(row, written.iter())?)
}
