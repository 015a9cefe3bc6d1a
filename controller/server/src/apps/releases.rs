//! Releases: list, roll back, restart.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::{Release, Rollback};
use pontoon_core::{Command, State, command};
use pontoon_model::{App, AppName, Process, ProcessName, ReleaseNumber};

use super::convert;
use super::release_changes::of_entries;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::find_app;

pub(crate) async fn list(
    Path(name): Path<AppName>,
    paging: Paging<Release>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Release>> {
    let app = find_app(&state, &name)?;
    Ok(paging.page(state.releases(&name).rev().map(|release| convert::release(&state, app, release))))
}

pub(crate) async fn rollback(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    body: Option<Json<Rollback>>,
) -> ApiResult<impl IntoResponse> {
    let Rollback { to, keep_env } = body.map(|Json(body)| body).unwrap_or_default();
    let state = cluster.feed.snapshot();
    if !keep_env {
        caller.check_variables(&state, &app)?;
    }
    if keep_env && to.is_none() && !key.is_answered(&state) {
        state.app(&app).map_or(Ok(()), |row| state.check_plain_rollback(row))?;
    }
    let target = to.or_else(|| state.app(&app)?.rolls_back_to()).and_then(|number| state.release(&app, number));
    if let Some(target) = target
        && let Some(way_out) = removes_web(&state, &app, &target.processes)
    {
        return Err(ApiError::conflict(format!(
            "{} has no web process, so {app} would stop serving requests; if that is intended, {way_out} first",
            target.number
        )));
    }
    let command: Command = match keep_env {
        true => command::RollbackFiles { app: app.clone(), to }.into(),
        false => command::Rollback { app: app.clone(), to }.into(),
    };
    let mut rolled_back = cluster.change(key, command).await;
    if let (Ok(applied), Some(target), Some(row)) = (&mut rolled_back, target, state.app(&app)) {
        applied.body.notes.extend(differing_variables(&state, row, target, keep_env));
    }
    rolled_back.map_err(|error| {
        let state = cluster.feed.snapshot();
        let was_made = |number: &ReleaseNumber| state.app(&app).is_some_and(|row| number.0 <= row.releases_made);
        match to.filter(|number| was_made(number) && state.release(&app, *number).is_none()) {
            Some(number) => ApiError::not_found(format!(
                "the controllers have deleted {number} of {app}, as they keep only some old releases: deploy it again from source. \
                 `pontoon release list` shows what is left"
            )),
            None => error,
        }
    })
}

/// Names the variables that `target` had otherwise than the app has them today.
fn differing_variables(state: &State, app: &App, target: &pontoon_model::Release, keep_env: bool) -> Option<String> {
    let (number, former) = (target.number, state.env_after_rollback(app, target));
    let changes = of_entries("variables", &former, &app.env).join("; ");
    let outcome = match keep_env {
        true => {
            format!("These stay as they are; `pontoon rollback {number} --with-env --app {}` undoes them", app.name)
        }
        false => "That is undone".to_owned(),
    };
    (!changes.is_empty()).then(|| format!("since {number}: {changes}. {outcome}"))
}

/// If a release with these processes would remove the `web` that the app runs: how the user can stop that explicitly.
pub(crate) fn removes_web(state: &State, app: &AppName, processes: &BTreeMap<ProcessName, Process>) -> Option<String> {
    let web = ProcessName::web();
    if processes.contains_key(&web) || !state.live_release(app)?.processes.contains_key(&web) {
        return None;
    }
    let scale = format!("`pontoon scale web=0 --app {app}`");
    // An app that autoscaling has scaled to zero still serves requests.
    if state.autoscale_of(app).is_some_and(|row| row.rules.contains_key(&web)) {
        return Some(format!("run `pontoon autoscale off --app {app}` and {scale}"));
    }
    (state.app(app)?.scale_of(&web).count.total() > 0).then(|| format!("run {scale}"))
}

pub(crate) async fn restart(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
) -> ApiResult<impl IntoResponse> {
    cluster.change(key, command::Restart { app }).await
}
