//! Replicated PostgreSQL services: what people ask of them, and what they are shown. All decisions are the planner's.

pub(crate) mod describe;
pub(crate) mod problems;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::replication::{ForceFailover, ReplicasSet, SetReplicas};
use pontoon_api::services::UpdateService;
use pontoon_core::command;
use pontoon_model::{AppName, Capability, ReplicationRow};

use super::services;
use crate::rest::Api;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;

/// Whether this number of replicas means a replicated service.
pub(super) fn is_replicated(replicas: u32) -> ApiResult<bool> {
    match replicas as usize {
        1 => Ok(false),
        ReplicationRow::REPLICAS => Ok(true),
        _ => Err(ApiError::invalid(format!(
            "a service has 1 or 3 replicas, not {replicas}; with two, `pontoon service standby` gives a standby that you promote yourself"
        ))),
    }
}

pub(crate) async fn set_replicas(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Snapshot(state): Snapshot,
    Json(body): Json<SetReplicas>,
) -> ApiResult<Applied<ReplicasSet>> {
    find_app(&state, &app)?;
    let replicated = is_replicated(body.replicas)?;
    let service = state.live_release(&app).and_then(|release| release.settings.service.as_ref());
    let service = service
        .ok_or_else(|| ApiError::conflict(format!("{app} is not a running service; see `pontoon service list`")))?;
    let (_, index) = api.propose(key, command::SetReplicated { app: app.clone(), replicated }).await?;
    if !replicated || service.supports.contains(&Capability::Replicas) {
        return Ok(Applied { index, body: ReplicasSet { build: None } });
    }
    // Its server becomes the first member as it is, and the others start with the new release.
    match services::update_recipe(&api, Key::none(), &app, &UpdateService::default()).await {
        Ok(Applied { index, body }) => Ok(Applied { index, body: ReplicasSet { build: Some(body.id) } }),
        Err(error) => {
            api.propose(Key::none(), command::SetReplicated { app, replicated: false }).await?;
            Err(error)
        }
    }
}

pub(crate) async fn force(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<ForceFailover>,
) -> ApiResult<Applied<Changed>> {
    api.change(key, command::ForcePrimary { app, member: body.member }).await
}
