//! An app's stored settings. A change plans a kept source again, as a deploy of it would (docs/decisions/0067).

use axum::extract::State as Context;
use pontoon_api::StartBuild;
use pontoon_api::builds::settings::{AppSettings, ChangeSettings, DeployedCode, SettingsChanged};
use pontoon_core::command::{BuildSource, StoreSettings};
use pontoon_core::{Reply, State};
use pontoon_model::{App, AppName, Build, StoredSettings, check_stored_settings};
use pontoon_source::History;

use super::convert;
use super::source::history;
use super::start::Builder;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot, state_at};
use crate::rest::params::find_app;

pub(crate) async fn show(Path(name): Path<AppName>, Snapshot(state): Snapshot) -> ApiResult<Json<AppSettings>> {
    let app = find_app(&state, &name)?;
    Ok(Json(AppSettings {
        stored: app.settings.clone(),
        live: state.live_release(&name).map(|live| live.settings.effective.clone()).unwrap_or_default(),
        failed: state.failed_deploy(&name).map(|build| build.settings.effective.clone()),
        unavailable: state.check_takes_settings(app).err().map(|refusal| refusal.message),
    }))
}

pub(crate) async fn change(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path(name): Path<AppName>,
    Json(body): Json<ChangeSettings>,
) -> ApiResult<Applied<SettingsChanged>> {
    let state = api.cluster.newest_state().await?;
    let app = find_app(&state, &name)?;
    caller.check_change(&state, &name)?;
    state.check_takes_settings(app)?;
    let settings = changed(&app.settings, &body)?;
    let unfinished = state.unfinished_deploy(&name).map(|build| &**build);
    let repeated = if body.deploy == DeployedCode::Latest { unfinished } else { None };
    let mut deploy = None;
    if body.deploy != DeployedCode::Nothing && (repeated.is_some() || app.live.is_some()) {
        deploy = Some(Box::new(plan(&api, &state, app, &settings, repeated).await?));
    }
    let both = deploy.as_ref().zip(state.live_release(&name));
    let is_same = both.is_some_and(|(new, live)| new.settings.effective == live.settings.effective);
    let is_live = is_same && unfinished.is_none();
    let deploy = if is_live { None } else { deploy };
    let command = StoreSettings { app: name.clone(), previous: app.settings.clone(), settings, deploy };
    let (reply, index) = api.cluster.propose(key, command).await?;
    let Reply::Build(id) = reply else {
        // The upload that follows is planned with what this controller has applied.
        state_at(&api.cluster.feed, index).await?;
        return Ok(Applied { index, body: SettingsChanged { build: None, repeats: None, is_live } });
    };
    let build = convert::started(&api.cluster, &api.wait_reasons, &name, Applied { index, body: id }).await?.body;
    let repeats = repeated.map(|build| build.id);
    Ok(Applied { index, body: SettingsChanged { build: Some(build), repeats, is_live: false } })
}

fn changed(previous: &StoredSettings, ChangeSettings { set, unset, .. }: &ChangeSettings) -> ApiResult<StoredSettings> {
    if set.is_empty() && unset.is_empty() {
        return Err(ApiError::invalid("nothing to change: give settings to set or unset"));
    }
    if let Some(key) = unset.iter().find(|key| set.contains_key(key)) {
        return Err(ApiError::invalid(format!("{key} is both set and unset; choose one")));
    }
    let kept = previous.clone().into_iter().filter(|(key, _)| !unset.contains(key));
    let settings = kept.chain(set.clone()).collect();
    check_stored_settings(&settings).map_err(ApiError::invalid)?;
    Ok(settings)
}

/// The deploy of the `repeated` build's source, or else of the live one.
async fn plan(
    api: &Api,
    state: &State,
    app: &App,
    settings: &StoredSettings,
    repeated: Option<&Build>,
) -> ApiResult<BuildSource> {
    let name = &app.name;
    let (source, commit) = match repeated {
        Some(build) => (Some(build.source), build.settings.commit.clone()),
        None => (state.live_source(name), state.live_release(name).and_then(|live| live.settings.commit.clone())),
    };
    let gone = || {
        ApiError::conflict(format!(
            "no controller that answers has the source of {name}, so nothing was changed. Save the settings for the \
             next deploy, and deploy the app again"
        ))
    };
    let source = source.ok_or_else(gone)?.digest;
    api.fetcher.ensure(&source).await.map_err(|_| gone())?;
    let history =
        History { stored: state.with_inherited_settings(app, settings), ..history(&api.cluster, state, name)? };
    let wanted = StartBuild { commit, ..StartBuild::of(source) };
    let mut deploy = Builder::of(api).command_with(state, name, &wanted, history).await?;
    if repeated.is_none() {
        // Somebody may have changed the rules since this source was deployed.
        deploy.settings.autoscale.clear();
    }
    for (key, value) in settings.iter().filter(|(key, value)| app.settings.get(key) != Some(value)) {
        if deploy.settings.effective.get(key).is_none_or(|used| used.value != *value) {
            return Err(ApiError::conflict(format!(
                "{key} would have no effect, because the pontoon.toml of {name} sets that; change it there, and deploy \
                 again. Nothing was changed"
            )));
        }
    }
    Ok(deploy)
}
