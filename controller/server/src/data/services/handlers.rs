//! The endpoints of services.

use axum::extract::State as Context;
use pontoon_api::data::services::{
    CreateService, CreatedService, EnableExtension, ImportService, RotatePassword, Service, ServiceUrl, UpdateService,
    UpgradeService,
};
use pontoon_api::{Build, Changed};
use pontoon_core::data::volume_replica;
use pontoon_core::operations::steps;
use pontoon_model::{AppName, Engine, Link};

use super::{create, extensions, import, password, service, update, url_of};
use crate::builds::convert;
use crate::builds::start::Builder;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::operation::started_before;
use crate::rest::paging::{Paged, Paging};
use crate::rest::{Api, Cluster};

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    paging: Paging<Service>,
    Snapshot(state): Snapshot,
) -> Paged<Service> {
    let usage = match state.replications().next() {
        Some(_) => api.usage.of_all(api.consensus.id(), &api.members.peers).await,
        None => Vec::new(),
    };
    let shown = |name: &AppName| {
        let mut service = service(&state, name, &usage)?;
        service.attached.retain(|user| !caller.is_of_projects() || caller.can_read(&user.app));
        Some(service)
    };
    paging.page(state.apps().filter(|app| caller.can_read(&app.name)).filter_map(|app| shown(&app.name)))
}

pub(crate) async fn url(
    Context(cluster): Context<Cluster>,
    Path(name): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<ServiceUrl>> {
    let attached =
        state.links_to(&name).filter(|(_, _, link)| link.variable.is_some()).min_by_key(|(_, _, link)| link.read);
    let host = attached.map_or(name.as_str(), |(_, link, _)| link);
    let url = |read, read_only| url_of(&cluster, &state, host, &Link { read, read_only, ..Link::to(name.clone()) });
    let has_readers = state.replication_of(&name).is_some() && state.engine_of(&name) == Engine::Postgres;
    let read_url = has_readers.then(|| url(true, false)).transpose()?;
    Ok(Json(ServiceUrl { url: url(false, false)?, read_url, read_only_url: url(false, true).ok() }))
}

pub(crate) async fn create(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Json(body): Json<CreateService>,
) -> ApiResult<Applied<CreatedService>> {
    let Applied { index, body: operation } = create::start(&Builder::of(&api), &caller, key, &body).await?;
    let build = operation.begun.first().and_then(|begun| begun.build);
    Ok(Applied { index, body: CreatedService { build, operation: Some(operation.id) } })
}

pub(crate) async fn update(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(name): Path<AppName>,
    Json(body): Json<UpdateService>,
) -> ApiResult<Applied<Build>> {
    let replica = api.cluster.feed.look(|state| volume_replica::declared(state, &name));
    let update = update::Update { service: &name, how: &body, replica, first: Vec::new(), then: None };
    let Applied { index, body: operation } = update::start(&Builder::of(&api), &caller, key, update).await?;
    let build = operation.begun.first().and_then(|begun| begun.build);
    let build = build.ok_or_else(|| ApiError::invalid("this Idempotency-Key was used for another request"))?;
    let mut started = convert::started(&api.cluster, &api.wait_reasons, &name, Applied { index, body: build }).await?;
    started.body.operation = Some(operation.id);
    Ok(started)
}

pub(crate) async fn upgrade(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(name): Path<AppName>,
    Json(UpgradeService { version, check }): Json<UpgradeService>,
) -> ApiResult<Applied<Changed>> {
    let state = cluster.state_to_seal_by().await?;
    if let Some(started) = started_before(&state, key)? {
        return Ok(started.into());
    }
    caller.check_change(&state, &name)?;
    super::settings_of(&state, &name)?;
    let plan = steps::upgrade_service(&state, &name, version, check, caller.as_author())?;
    Ok(cluster.start_operation(key, plan, None).await?.into())
}

pub(crate) async fn enable_extension(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(name): Path<AppName>,
    Json(body): Json<EnableExtension>,
) -> ApiResult<Applied<Changed>> {
    Ok(extensions::start(&cluster, &caller, key, &name, body).await?.into())
}

pub(crate) async fn rotate_password(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(name): Path<AppName>,
    Json(RotatePassword { keep_old }): Json<RotatePassword>,
) -> ApiResult<Applied<Changed>> {
    Ok(password::start(&cluster, &caller, key, &name, keep_old).await?.into())
}

pub(crate) async fn import(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(name): Path<AppName>,
    Json(body): Json<ImportService>,
) -> ApiResult<Applied<Changed>> {
    Ok(import::start(&cluster, &caller, key, &name, body).await?.into())
}
