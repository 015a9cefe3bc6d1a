//! Builds and the deployments they lead to.

use axum::extract::State as Context;
use pontoon_api::query::AppQuery;
use pontoon_api::{Build, Changed, Deployment, StartBuild};
use pontoon_core::command;
use pontoon_model::{AppName, DeploymentId};

use super::convert;
use super::start::Builder;
use crate::apps;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::{find_app, find_build, parse_id};
use crate::rest::{Api, Cluster};

pub(crate) async fn start(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<StartBuild>,
) -> ApiResult<Applied<Build>> {
    super::source::check_may_build(&api, &caller, body.source).await?;
    let started = Builder::of(&api).start(&caller, key, &app, body).await?;
    convert::started(&api.cluster, &api.wait_reasons, &app, started).await
}

/// The builds of all apps, or of one, newest first.
pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<AppQuery>,
    paging: Paging<Build>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Build>> {
    let is_selected = caller.selector(&query, &state)?;
    let waiting = api.wait_reasons.by_app(&state);
    let mut builds: Vec<Build> = state
        .builds()
        .filter(|row| is_selected(&row.app))
        .map(|row| convert::build_for(&caller, &state, row, &waiting))
        .collect();
    builds.reverse();
    Ok(paging.page(builds))
}

pub(crate) async fn cancel(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, build)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::CancelBuild { app, build: parse_id(&build)? }).await
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    caller: Caller,
    Path((app, build)): Path<(AppName, String)>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Build>> {
    let build = find_build(&state, &app, parse_id(&build)?)?;
    Ok(Json(convert::build_for(&caller, &state, build, &api.wait_reasons.by_app(&state))))
}

/// An app's deployments, newest first.
pub(crate) async fn deployments(
    Context(api): Context<Api>,
    Path(app): Path<AppName>,
    paging: Paging<Deployment>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Deployment>> {
    let (row, waiting) = (find_app(&state, &app)?, api.wait_reasons.by_app(&state));
    let of_app = state.deployments().rev().filter(|deployment| deployment.app == app);
    Ok(paging.page(of_app.map(|deployment| apps::convert::deployment(&state, row, deployment, &waiting))))
}

pub(crate) async fn cancel_deployment(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, deployment)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::CancelDeployment { app, deployment: parse_id(&deployment)? }).await
}

pub(crate) async fn deployment(
    Context(api): Context<Api>,
    Path((app, deployment)): Path<(AppName, String)>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Deployment>> {
    let row = find_app(&state, &app)?;
    let id: DeploymentId = parse_id(&deployment)?;
    let deployment = state
        .deployment(id)
        .filter(|deployment| deployment.app == app)
        .ok_or_else(|| ApiError::not_found(format!("app {app} has no deployment {id}; old ones are deleted")))?;
    Ok(Json(apps::convert::deployment(&state, row, deployment, &api.wait_reasons.by_app(&state))))
}
