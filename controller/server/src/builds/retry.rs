//! Repeats a failed first deploy without another upload.
//!
//! It is built again, since variables reach the build, and only a build applies the manifest's `[scale]`.

use axum::extract::State as Context;
use pontoon_api::StartBuild;
use pontoon_core::State;
use pontoon_model::{AppName, Build, BuildState};

use super::convert;
use super::start::Builder;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, Path};
use crate::rest::params::{find_build, parse_id};

pub(super) fn is_possible(state: &State, build: &Build) -> bool {
    state.first_deploy(&build.app).is_some_and(|first| first.id == build.id)
        && state.app(&build.app).is_some_and(|app| app.deployment.is_none())
        && state.builds().all(|other| other.app != build.app || matches!(other.state, BuildState::Ended { .. }))
}

pub(crate) async fn start(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path((app, id)): Path<(AppName, String)>,
) -> ApiResult<Applied<pontoon_api::Build>> {
    let state = api.cluster.newest_state().await?;
    let build = find_build(&state, &app, parse_id(&id)?)?;
    if !is_possible(&state, build) && !key.is_answered(&state) {
        return Err(ApiError::conflict(format!(
            "{} cannot be retried, as it is not the latest try of a failed first deploy; deploy {app} anew",
            build.id
        )));
    }
    let body = StartBuild { commit: build.settings.commit.clone(), ..StartBuild::of(build.source.digest) };
    let started = Builder::of(&api).start(&caller, key, &app, body).await?;
    convert::started(&api.cluster, &api.wait_reasons, &app, started).await
}
