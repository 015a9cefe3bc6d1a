//! Access settings of an app: the redirect to or from `www`, the login, and what it may take of the cluster.

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::traffic::edge::{Access, ChangeAccess};
use pontoon_core::command::SetAccess;
use pontoon_kit::password;
use pontoon_model::{self as model, AppLimits, AppName, Login};

use crate::rest::Cluster;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;

/// Largest length of user and password together, in bytes.
const MAX_LOGIN: usize = 256;

pub(crate) async fn show(Path(app): Path<AppName>, Snapshot(state): Snapshot) -> ApiResult<Json<Access>> {
    find_app(&state, &app)?;
    let (access, version) = state.edge().access_of(&app);
    let model::Access { www, members, login, allow_from, paths, .. } = access;
    Ok(Json(Access { version, www, members, user: login.map(|login| login.user), allow_from, paths }))
}

pub(crate) async fn change(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(change): Json<ChangeAccess>,
) -> ApiResult<impl IntoResponse> {
    let ChangeAccess { version, www, login, members, allow_from } = change;
    if www.is_none() && login.is_none() && members.is_none() && allow_from.is_none() {
        return Err(ApiError::invalid("nothing to change: give www, login, members or allow_from"));
    }
    if let Some(list) = &allow_from {
        crate::rest::allowlist::check_new(list)?;
    }
    let login = match login {
        Some(Some(login)) => Some(Some(hashed(&login)?)),
        Some(None) => Some(None),
        None => None,
    };
    // At least as new as any change that was acknowledged before.
    let state = cluster.newest_state().await?;
    find_app(&state, &app)?;
    let (mut access, seen): (model::Access, u64) = state.edge().access_of(&app);
    access.members = members.unwrap_or(access.members);
    access.allow_from = allow_from.unwrap_or(access.allow_from);
    access.www = www.unwrap_or(access.www);
    access.login = login.unwrap_or(access.login);
    cluster.change(key, SetAccess { app, access, after: Some(version.unwrap_or(seen)) }).await
}

pub(crate) async fn limits(Path(app): Path<AppName>, Snapshot(state): Snapshot) -> ApiResult<Json<AppLimits>> {
    find_app(&state, &app)?;
    Ok(Json(state.edge().access_of(&app).0.limits.unwrap_or_default()))
}

pub(crate) async fn set_limits(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(app): Path<AppName>,
    Json(limits): Json<AppLimits>,
) -> ApiResult<impl IntoResponse> {
    let state = cluster.newest_state().await?;
    find_app(&state, &app)?;
    let (access, seen): (model::Access, u64) = state.edge().access_of(&app);
    let limits = Some(limits).filter(|limits| *limits != AppLimits::default());
    cluster.change(key, SetAccess { app, access: model::Access { limits, ..access }, after: Some(seen) }).await
}

/// Parses `USER:PASSWORD` and hashes the password. The error does not quote the input.
pub(crate) fn hashed(given: &str) -> ApiResult<Login> {
    match given.split_once(':') {
        Some((user, password)) if !user.is_empty() && !password.is_empty() && given.len() <= MAX_LOGIN => {
            Ok(Login::new(user, password::hash(password)))
        }
        _ => Err(ApiError::invalid(format!(
            "login must be USER:PASSWORD, neither part empty, at most {MAX_LOGIN} bytes"
        ))),
    }
}
