//! Labels of one app, or of many at once.

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::{ChangeLabels, ItemChanged, LabelItem};
use pontoon_core::{Command, command};
use pontoon_model::AppName;
use pontoon_model::accounts::Role;
use pontoon_model::labels::{InvalidLabel, Labels, check_change};

use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;

/// Largest number of items in a request: they are applied as one log entry, which holds 1,024 commands.
const MAX_ITEMS: usize = 1_000;

pub(crate) async fn show(Path(app): Path<AppName>, Snapshot(state): Snapshot) -> ApiResult<Json<Labels>> {
    Ok(Json(find_app(&state, &app)?.labels.clone()))
}

pub(crate) async fn change(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<ChangeLabels>,
) -> ApiResult<impl IntoResponse> {
    let ChangeLabels { set, unset } = body;
    cluster.change(key, checked(LabelItem { app, set, unset })?).await
}

pub(crate) async fn change_many(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Json(items): Json<Vec<LabelItem>>,
) -> ApiResult<impl IntoResponse> {
    if items.is_empty() || items.len() > MAX_ITEMS {
        return Err(ApiError::invalid(format!("give 1 to {MAX_ITEMS} items, not {}", items.len())));
    }
    for (at, item) in items.iter().enumerate() {
        caller.check_app(&item.app, Role::Developer).map_err(|error| error.within(&format!("item {at}")))?;
    }
    let one = |(at, item): (usize, LabelItem)| {
        checked(item).map(Command::from).map_err(|error| error.within(&format!("item {at}")))
    };
    // All are checked before any is proposed, so that an invalid item changes nothing.
    let commands = items.into_iter().enumerate().map(one).collect::<ApiResult<Vec<_>>>()?;
    let (outcomes, index) = cluster.propose_all(key, commands).await?;
    let item = |outcome: pontoon_core::Outcome| {
        let error = outcome.err().map(|rejected| ApiError::from(rejected).into_detail());
        ItemChanged { index, error }
    };
    Ok(Applied { index, body: outcomes.into_iter().map(item).collect::<Vec<_>>() })
}

fn checked(item: LabelItem) -> ApiResult<command::ChangeLabels> {
    let LabelItem { app, set, unset } = item;
    if set.is_empty() && unset.is_empty() {
        return Err(ApiError::invalid(format!("nothing to change of {app}: give labels to set or unset")));
    }
    check_change(&set, &unset).map_err(|error: InvalidLabel| ApiError::invalid(error.to_string()))?;
    Ok(command::ChangeLabels { app, set, unset })
}
