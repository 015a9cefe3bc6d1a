//! Links between apps, and attaching services.

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::data::services::ChangeLinks;
use pontoon_core::{State, command};
use pontoon_model::CollectMap;
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, Link};

use super::services;
use crate::apps::env;
use crate::rest::Cluster;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::find_app;

pub(crate) async fn list(
    Path(app): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<BTreeMap<String, Link>>> {
    find_app(&state, &app)?;
    Ok(Json(state.links_of(&app).map(|(name, link)| (name.clone(), link.clone())).collect_map()))
}

pub(crate) async fn change(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<ChangeLinks>,
) -> ApiResult<Applied<Changed>> {
    Ok(cluster.propose_sealed(key, |state| command(&cluster, &caller, state, &app, &body)).await?.into())
}

/// The command that changes the links of `app`, with the variables of its new attachments.
pub(crate) fn command(
    cluster: &Cluster,
    caller: &Caller,
    state: &State,
    app: &AppName,
    change: &ChangeLinks,
) -> ApiResult<command::ChangeLinks> {
    caller.check_change(state, app)?;
    // A link bypasses the other app's password at the balancers, and an attachment reveals that of the service.
    change.set.values().try_for_each(|link| caller.check_app(&link.app, Role::Developer))?;
    if change.set.values().any(|link| link.standby) {
        return Err(ApiError::invalid("a link cannot make a standby; use `pontoon db standby`"));
    }
    Ok(command::ChangeLinks {
        app: app.clone(),
        set: change.set.clone(),
        unset: change.unset.clone(),
        env: env::sealed(cluster, state, app, &urls(cluster, state, app, change)?)?,
        stage: change.stage,
    })
}

/// The variables of the new attachments.
fn urls(cluster: &Cluster, state: &State, app: &AppName, body: &ChangeLinks) -> ApiResult<BTreeMap<String, String>> {
    let mut urls = BTreeMap::new();
    for (name, link) in &body.set {
        let old = state.links_of(app).find(|(known, _)| *known == name).map(|(_, old)| old);
        if let Some(Link { app: service, variable: Some(variable), .. }) =
            old.filter(|old| *old != link && !body.replace)
        {
            return Err(ApiError::conflict(format!(
                "the link {name} of {app} attaches {service} as {variable}; detach that first"
            )));
        }
        let Some(variable) = &link.variable else { continue };
        if state.is_former_primary(&link.app) {
            return Err(ApiError::conflict(format!(
                "{} was replaced by its standby and has old data; attach the new primary (see `pontoon db list`)",
                link.app
            )));
        }
        if find_app(state, app)?.env.contains_key(variable) && old != Some(link) && !body.replace {
            return Err(ApiError::conflict(format!(
                "{app} already has the variable {variable}; choose another name with --as NAME, or add --replace"
            )));
        }
        urls.insert(variable.clone(), services::url_of(cluster, state, name, link)?);
    }
    Ok(urls)
}
