//! Repeats a failed deploy without another upload.
//!
//! It is built again, since variables reach the build, and only a build applies the manifest's `[scale]`.

use axum::extract::State as Context;
use pontoon_api::apps::side_release::SetSideRelease;
use pontoon_api::query::RetryQuery;
use pontoon_api::{PreviewSettings, StartBuild};
use pontoon_model::{AppName, Build, BuildPurpose};

use super::convert;
use super::start::Builder;
use crate::apps::env::place;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, Path, Query};
use crate::rest::params::{find_build, parse_id};

pub(crate) async fn start(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Path((app, id)): Path<(AppName, String)>,
    Query(RetryQuery { force }): Query<RetryQuery>,
) -> ApiResult<Applied<pontoon_api::Build>> {
    let state = api.cluster.newest_state().await?;
    let build = find_build(&state, &app, parse_id(&id)?)?;
    if !state.can_retry(build) && !key.is_answered(&state) {
        return Err(ApiError::conflict(format!(
            "{} cannot be retried, as it is not the latest deploy of {app}, or has not failed; deploy anew",
            build.id
        )));
    }
    let body = StartBuild { force, ..request_of(&api, build)? };
    let started = Builder::of(&api).start(&caller, key, &app, body).await?;
    convert::started(&api.cluster, &api.wait_reasons, &app, started).await
}

/// A preview or canary is retried as one.
fn request_of(api: &Api, Build { app, source, settings, .. }: &Build) -> ApiResult<StartBuild> {
    let mut request = StartBuild { commit: settings.commit.clone(), ..StartBuild::of(source.digest) };
    let Some(BuildPurpose::Side { share, count }) = settings.purpose else { return Ok(request) };
    request.beside = Some(SetSideRelease { share, servos: count });
    request.canary.clone_from(&settings.canary);
    if let Some(plan) = &settings.preview {
        let mut own = PreviewSettings { processes: plan.processes.clone(), migrate: plan.migrates, env: [].into() };
        for (name, value) in &plan.env {
            own.env.insert(name.clone(), api.cluster.sealing.open_one(&place(app, name), value)?);
        }
        request.preview = Some(own);
    }
    Ok(request)
}
