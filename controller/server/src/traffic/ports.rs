//! TCP ports on balancers, for processes that do not speak HTTP.

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::query::AppQuery;
use pontoon_api::traffic::ports::{AddPort, Port, PortAt};
use pontoon_core::{State, command};
use pontoon_model::{AppName, PortRow, PortSettings, ProcessName};

use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::{Api, Cluster};

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<AppQuery>,
    paging: Paging<Port>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Port>> {
    let is_selected = caller.selector(&query, &state)?;
    let mut ports: Vec<Port> =
        state.edge().ports().filter(|row| is_selected(&row.app)).map(|row| to_response(&api, &state, row)).collect();
    ports.sort_by_key(|row| row.port);
    Ok(paging.page(ports))
}

pub(crate) async fn add(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<AddPort>,
) -> ApiResult<impl IntoResponse> {
    let (range, process) = (api.tcp_ports, body.process.unwrap_or_else(ProcessName::tcp));
    let outside = body.port.filter(|port| !(range.0..=range.1).contains(port));
    // Other ports of the balancers' machines need an admin.
    if let Some(port) = outside {
        caller.check_admin(&format!(
            ", since port {port} is outside {}-{}, which are open to every app",
            range.0, range.1
        ))?;
    }
    let state = api.cluster.newest_state().await?;
    if let Some(taken) = state.edge().ports().find(|row| Some(row.port) == body.port && !caller.can_read(&row.app)) {
        return Err(ApiError::conflict(format!("port {} is taken; choose another, or leave it out", taken.port)));
    }
    let defaults = PortSettings::default();
    let settings = PortSettings {
        proxy_protocol: body.proxy_protocol,
        idle_ms: body.idle_ms,
        connections: body.connections.unwrap_or(defaults.connections),
    };
    let command = command::AddPort { app: app.clone(), process: process.clone(), port: body.port, range, settings };
    let (_, index) = api.cluster.propose(key, command).await?;
    let state = state_at(&api.cluster.feed, index).await?;
    let row = state.edge().port_of(&app, &process);
    let row = row.ok_or_else(|| ApiError::unavailable("the port was removed again just now"))?;
    Ok(Applied { index, body: to_response(&api, &state, row) })
}

pub(crate) async fn remove(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, port)): Path<(AppName, String)>,
) -> ApiResult<impl IntoResponse> {
    let port =
        port.parse().map_err(|_| ApiError::invalid(format!("{port:?} is not a port: use a number up to 65535")))?;
    cluster.change(key, command::RemovePort { app, port }).await
}

fn to_response(api: &Api, state: &State, row: &PortRow) -> Port {
    let reported = state.balancers().filter_map(|balancer| {
        let problem = api.heartbeats.port_status(&balancer.name, row.port)?;
        Some(PortAt { balancer: balancer.name.clone(), listening: problem.is_none(), problem })
    });
    Port {
        port: row.port,
        app: row.app.clone(),
        process: row.process.clone(),
        proxy_protocol: row.settings.proxy_protocol,
        idle_ms: row.settings.idle_ms,
        connections: row.settings.connections,
        added_at: row.added_at.0,
        balancers: reported.collect(),
    }
}
