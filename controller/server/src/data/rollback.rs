//! Rolls an app back together with its databases.

use axum::extract::State as Context;
use pontoon_api::apps::releases::{self as api, RollBackWithData};
use pontoon_core::operations::data_rollback::{Choice, DataRollback};
use pontoon_model::{AppName, Timestamp};

use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path};
use crate::rest::operation::started_before;

pub(crate) async fn with_data(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(RollBackWithData { to, keep_env, before, restore_point, live }): Json<RollBackWithData>,
) -> ApiResult<Applied<api::DataRollback>> {
    let state = cluster.state_to_seal_by().await?;
    let choice = match (before, restore_point) {
        (Some(deployment), _) => Choice::Before(deployment),
        (None, Some(time)) => Choice::At(Timestamp(time)),
        (None, None) => Choice::Only,
    };
    let rollback = DataRollback::chosen(&state, &app, to, choice)?;
    let (point, plan) = (rollback.point, rollback.plan(&state, keep_env, caller.as_author()));
    rollback.databases.iter().try_for_each(|(service, _)| caller.check_change(&state, service))?;
    let mut body = api::DataRollback {
        to: rollback.to,
        restore_point: point.at.0,
        databases: rollback.databases.iter().map(|(service, _)| service.clone()).collect(),
        unchanged: rollback.unchanged.clone(),
        out_of_reach: rollback.out_of_reach.clone(),
        downgrades: rollback.downgrades(&state),
        shared_with: rollback.shared_with.len(),
        operation: None,
        undoes: Some(api::Migration {
            deployment: point.deployment,
            release: point.release,
            build: point.build,
            title: point.to_string(),
            age_secs: cluster.feed.now().since(point.at).as_secs(),
        }),
        live: state.live_release(&app).map(|live| live.number),
    };
    if let Some(started) = started_before(&state, key)? {
        body.operation = Some(started.body.id);
        return Ok(Applied { index: started.index, body });
    }
    // The core checks this only from feature level 7 on.
    state.check_data_is_free(&plan)?;
    let Some(confirmed) = restore_point else { return Ok(Applied { index: state.index(), body }) };
    if confirmed != point.at.0 || live.is_some_and(|seen| Some(seen) != body.live) {
        return Err(ApiError::conflict(format!(
            "{app} has another release or restore point by now; nothing was changed, try again"
        )));
    }
    let started = cluster.start_operation(key, plan, None).await?;
    body.operation = Some(started.body.id);
    Ok(Applied { index: started.index, body })
}
