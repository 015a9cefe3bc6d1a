//! Environment variables of an app.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::apps::staged::{StagedEnv, StagedValue};
use pontoon_api::{ChangeEnv, Changed};
use pontoon_core::{Command, State, check_env_value, command};
use pontoon_model::{AppName, CollectMap, Secret, SecretPlace, ServiceSettings};

use crate::rest::Cluster;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;

pub(crate) async fn show(
    Context(cluster): Context<Cluster>,
    Path(app): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<BTreeMap<String, String>>> {
    opened(&cluster, &state, &app).map(Json)
}

pub(crate) async fn show_staged(
    Context(cluster): Context<Cluster>,
    Path(app): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<StagedEnv>> {
    let open = |name: &String, value: Option<&Secret>| {
        value.map(|value| cluster.sealing.open_one(&place(&app, name), value)).transpose()
    };
    let (row, mut all) = (find_app(&state, &app)?, StagedEnv::default());
    for name in state.staged_env(row).keys() {
        let live = state.awaited_release(row).and_then(|release| release.env.get(name));
        let value = StagedValue { live: open(name, live)?, staged: open(name, row.env.get(name))? };
        // A value has another sealed form after it was removed and set again.
        if value.live != value.staged {
            all.0.insert(name.clone(), value);
        }
    }
    Ok(Json(all))
}

/// The variables of an app, decrypted.
pub(crate) fn opened(cluster: &Cluster, state: &State, app: &AppName) -> ApiResult<BTreeMap<String, String>> {
    let open =
        |(name, value): (&String, &Secret)| Ok((name.clone(), cluster.sealing.open_one(&place(app, name), value)?));
    find_app(state, app)?.env.iter().map(open).try_collect_map()
}

pub(crate) async fn change(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<ChangeEnv>,
) -> ApiResult<impl IntoResponse> {
    if body.set.is_empty() && body.unset.is_empty() {
        return Err(ApiError::invalid("nothing to change: give names to set or unset"));
    }
    body.set.iter().try_for_each(|(name, value)| check_env_value(name, value))?;
    let change = |state: &State| {
        check_password_change(state, &app, &body)?;
        let (app, set, unset) = (app.clone(), sealed(&cluster, state, &app, &body.set)?, body.unset.clone());
        Ok::<Command, ApiError>(match body.stage {
            true => command::StageEnv { app, set, unset }.into(),
            false => command::ChangeEnv { app, set, unset }.into(),
        })
    };
    Ok(Applied::<Changed>::from(cluster.propose_sealed(key, change).await?))
}

/// A primary and its standby share their accounts, so they must have the same password. A rotation changes both.
fn check_password_change(state: &State, app: &AppName, change: &ChangeEnv) -> ApiResult<()> {
    let sets = |variable| change.set.contains_key(variable);
    let primary = state.primary_of(app).or(state.standby_of(app).map(|_| app));
    match primary.filter(|_| sets(ServiceSettings::PASSWORD) && !sets(ServiceSettings::PREVIOUS_PASSWORD)) {
        None => Ok(()),
        Some(primary) => Err(ApiError::conflict(format!(
            "{primary} and its standby must have the same password; change it with `pontoon db rotate-password {primary}`"
        ))),
    }
}

/// Encrypts values. One that the app or one of its releases already has keeps its sealed form, so that it compares
/// equal.
pub(crate) fn sealed(
    cluster: &Cluster,
    state: &State,
    app: &AppName,
    set: &BTreeMap<String, String>,
) -> ApiResult<BTreeMap<String, Secret>> {
    let row = find_app(state, app)?;
    let seal = |(name, value): (&String, &String)| {
        let known = state.releases(app).rev().map(|release| &release.env);
        let known = std::iter::once(&row.env).chain(known).filter_map(|env| env.get(name));
        Ok((name.clone(), cluster.sealing.seal_like(state.trust(), &place(app, name), value, known)?))
    };
    set.iter().map(seal).try_collect_map()
}

pub(crate) fn place(app: &AppName, name: &str) -> SecretPlace {
    SecretPlace::Env { app: app.clone(), name: name.to_owned() }
}
