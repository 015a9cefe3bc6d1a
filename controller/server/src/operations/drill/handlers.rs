//! Previews and starts drills.

use std::sync::Arc;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::operations::DrillPreview;
use pontoon_core::State;
use pontoon_core::operations::steps;
use pontoon_model::SiteName;
use pontoon_model::operations::drill::Drill;

use super::prepare;
use crate::observability::problems::ProblemTimes;
use crate::observability::{outages, status};
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::operation::started_before;

pub(crate) async fn preview(
    Context(api): Context<Api>,
    Context(times): Context<ProblemTimes>,
    Path(site): Path<SiteName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<DrillPreview>> {
    let (preview, _) = examine(&api, &times, &state, &site).await?;
    Ok(Json(preview))
}

pub(crate) async fn start(
    Context(api): Context<Api>,
    Context(times): Context<ProblemTimes>,
    caller: Caller,
    key: Key,
    Path(site): Path<SiteName>,
) -> ApiResult<Applied<Changed>> {
    let state = api.cluster.state_to_seal_by().await?;
    if let Some(started) = started_before(&state, key)? {
        return Ok(started.into());
    }
    let (DrillPreview { obstacles, .. }, drill) = examine(&api, &times, &state, &site).await?;
    if !obstacles.is_empty() {
        return Err(ApiError::conflict(format!("a drill of {site} is not safe now: {}", obstacles.join(". "))));
    }
    let plan = steps::drill(drill, caller.as_author());
    Ok(api.cluster.start_operation(key, plan, None).await?.into())
}

async fn examine(
    api: &Api,
    times: &ProblemTimes,
    state: &Arc<State>,
    site: &SiteName,
) -> ApiResult<(DrillPreview, Drill)> {
    let (examining, problems) =
        tokio::join!(outages::examiner(api.clone(), Arc::clone(state)), status::problems(api, times));
    let mut sites =
        pontoon_kit::spawn_blocking(examining).await.map_err(|error| ApiError::unavailable(error.to_string()))?.outages;
    sites.retain(|outage| outage.host.is_none());
    let Some(prediction) = sites.iter().find(|outage| outage.site == *site).cloned() else {
        let names = Vec::from_iter(sites.iter().map(|outage| outage.site.as_str()));
        return Err(ApiError::not_found(format!("there is no site {site}; the sites are {}", names.join(", "))));
    };
    let drill = prepare::drill(state, &prediction);
    let obstacles = prepare::obstacles(state, &prediction, &drill, &problems);
    Ok((DrillPreview { prediction, obstacles }, drill))
}
