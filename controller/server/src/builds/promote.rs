//! Deploys the build of one app as another.

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::apps::side_release::PromoteFrom;
use pontoon_core::apps::built_in::is_built_in;
use pontoon_core::command::PromoteRelease;
use pontoon_model::accounts::Role;
use pontoon_model::{App, AppName, Release, Secret};

use crate::apps::env::place;
use crate::apps::releases::removes_web;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path};
use crate::rest::params::find_app;

pub(crate) async fn from(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(PromoteFrom { from, release, version, force }): Json<PromoteFrom>,
) -> ApiResult<Applied<Changed>> {
    // A build may contain its app's secrets.
    caller.check_app(&from, Role::Developer)?;
    // A controller that lags would promote the release before the one that was just tested.
    let state = api.cluster.newest_state().await?;
    let live = find_app(&state, &from)?.live.map(|live| live.release);
    let release =
        release.or(live).ok_or_else(|| ApiError::conflict(format!("{from} has no live release; deploy it first")))?;
    // A database is refused for a better reason.
    let original = state.release(&from, release).filter(|row| row.settings.service.is_none());
    if let Some(way_out) = original.and_then(|row| removes_web(&state, &app, &row.processes)) {
        return Err(ApiError::conflict(format!(
            "{release} of {from} has no web process, so {app} would stop serving requests. To remove web on purpose, {way_out} first"
        )));
    }
    if let Some(original) = original.filter(|_| !force) {
        check_built_in(&api, find_app(&state, &app)?, original)?;
    }
    api.cluster.change(key, PromoteRelease { app, from, release, version }).await
}

/// Visitors of production must not get the API or the keys of staging.
fn check_built_in(api: &Api, app: &App, original: &Release) -> ApiResult<()> {
    let (from, to) = (&original.app, &app.name);
    for name in original.env.keys().chain(app.env.keys()).filter(|name| is_built_in(original, name)) {
        let open = |app, value: Option<&Secret>| {
            value.map(|value| api.cluster.sealing.open_one(&place(app, name), value)).transpose()
        };
        if open(from, original.env.get(name))? != open(to, app.env.get(name))? {
            return Err(ApiError::conflict(format!(
                "{name} is built into {} of {from}, and differs in {to}. Deploy the source to {to} instead, or add \
                 --force if its visitors may get the value of {from}",
                original.number
            )));
        }
    }
    Ok(())
}
