//! Builds and the deployments they lead to.

use axum::extract::State as Context;
use pontoon_api::apps::side_release::SetSideRelease;
use pontoon_api::query::AppQuery;
use pontoon_api::{Build, Changed, Deployment, StartBuild};
use pontoon_core::{Reply, State, command, level};
use pontoon_model::{self as model, AppName, BlobRef, DeploymentId};
use pontoon_source::fitting;

use super::source::{examine, history};
use super::start::{
    add_scaling, build_command, check_no_own_steps, check_something_runs, check_web, checked, preview_plan,
};
use super::{convert, variables};
use crate::apps;
use crate::blobs::BlobError;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::{find_app, find_build, parse_id};
use crate::rest::{Api, Cluster};

pub(crate) async fn start(
    Context(api): Context<Api>,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<StartBuild>,
) -> ApiResult<Applied<Build>> {
    find_app(&api.cluster.feed.snapshot(), &app)?;
    api.fetcher.ensure(&body.source).await?;
    let size = api.store.size(&body.source).await.ok_or(BlobError::Missing { digest: body.source })?;
    let source = BlobRef { digest: body.source, size };
    let history = history(&api.cluster.feed.snapshot(), &app);
    let reads_platform_files = !history.ignores_platform_files;
    let (files, mut detected) = examine(api.store.path(&source.digest), history).await?;
    detected.settings.reads_platform_files = reads_platform_files;
    let commit = body.commit.map(|commit| model::Commit::new(&commit.id, &commit.author, &commit.subject));
    detected.settings.commit = commit.transpose().map_err(ApiError::invalid)?;
    if api.cluster.feed.look(|state| state.feature_level() < level::PLATFORM_FILES) {
        // Only for people to read, so a push works during an upgrade.
        detected.settings.commit = None;
        check_no_own_steps(&detected)?;
    } else {
        detected.settings.required_env = variables::required(&detected.manifest);
    }
    if api.cluster.feed.look(|state| state.feature_level() >= level::DATA_FOLDERS) {
        detected.settings.data_folders = detected.data_folders.take();
    }
    detected.settings.version = body.version;
    detected.settings.canary = body.canary.map(checked).transpose()?;
    variables::check(&api.cluster.feed.snapshot(), &app, &detected.manifest, body.preview.as_ref())?;
    if body.beside.is_none() {
        check_web(&api.cluster.feed.snapshot(), &app, &files, &detected)?;
        check_something_runs(&api.cluster.feed.snapshot(), &app, &detected)?;
    }
    if let Some(service) = &mut detected.settings.service
        && api.cluster.feed.look(|state| state.feature_level() < level::SERVICE_CAPABILITIES)
    {
        // It runs all the same. Commands that need one say that it must be updated first.
        service.supports.clear();
    }
    let image_for = detected.settings.architecture.take();
    if api.cluster.feed.look(|state| state.feature_level() >= level::FACTS) {
        detected.settings.build_memory = Some(detected.build_memory());
        if let Some(wanted) = image_for {
            let state = api.cluster.feed.snapshot();
            let hosts = state.hosts_that_belong().map(|host| host.facts.architecture.as_ref());
            detected.settings.architecture = fitting(wanted, hosts)?;
        }
    }
    // Replicated again after the upload, because a controller may have deleted the source since.
    api.replicator.replicate(source).await?;
    add_scaling(&api.cluster, &app, &mut detected, body.beside.is_some()).await?;
    let beside = body.beside.map(|SetSideRelease { share, servos: count }| command::RunSideRelease { share, count });
    if body.preview.is_some() && beside.is_none_or(|beside| beside.share > 0) {
        return Err(ApiError::invalid("only a preview can have variables and processes of its own"));
    }
    let (reply, index) = if body.preview.is_some() || variables::generates(&detected.manifest) {
        let build = |state: &State| {
            let mut detected = detected.clone();
            detected.settings.preview =
                body.preview.as_ref().map(|own| preview_plan(&api.cluster, state, &app, own)).transpose()?;
            detected.settings.generated_env = variables::generate(&api.cluster, state, &app, &detected.manifest)?;
            Ok(build_command(app.clone(), source, detected, beside))
        };
        api.cluster.propose_sealed(key, build).await?
    } else {
        api.cluster.propose(key, build_command(app.clone(), source, detected, beside)).await?
    };
    let Reply::Build(build) = reply else {
        return Err(ApiError::invalid("this Idempotency-Key was used for another request"));
    };
    let state = state_at(&api.cluster.feed, index).await?;
    let body = convert::build(&state, find_build(&state, &app, build)?, &api.wait_reasons.by_app(&state));
    Ok(Applied { index, body })
}

/// The builds of all apps, or of one, newest first.
pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<AppQuery>,
    paging: Paging<Build>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Build>> {
    let is_selected = caller.selector(&query, &state)?;
    let waiting = api.wait_reasons.by_app(&state);
    let mut builds: Vec<Build> =
        state.builds().filter(|row| is_selected(&row.app)).map(|row| convert::build(&state, row, &waiting)).collect();
    builds.reverse();
    Ok(paging.page(builds))
}

pub(crate) async fn cancel(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, build)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::CancelBuild { app, build: parse_id(&build)? }).await
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    Path((app, build)): Path<(AppName, String)>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Build>> {
    let build = find_build(&state, &app, parse_id(&build)?)?;
    Ok(Json(convert::build(&state, build, &api.wait_reasons.by_app(&state))))
}

/// An app's deployments, newest first.
pub(crate) async fn deployments(
    Context(api): Context<Api>,
    Path(app): Path<AppName>,
    paging: Paging<Deployment>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<Deployment>> {
    let (row, waiting) = (find_app(&state, &app)?, api.wait_reasons.by_app(&state));
    let of_app = state.deployments().rev().filter(|deployment| deployment.app == app);
    Ok(paging.page(of_app.map(|deployment| apps::convert::deployment(&state, row, deployment, &waiting))))
}

pub(crate) async fn cancel_deployment(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, deployment)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::CancelDeployment { app, deployment: parse_id(&deployment)? }).await
}

pub(crate) async fn deployment(
    Context(api): Context<Api>,
    Path((app, deployment)): Path<(AppName, String)>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Deployment>> {
    let row = find_app(&state, &app)?;
    let id: DeploymentId = parse_id(&deployment)?;
    let deployment = state
        .deployment(id)
        .filter(|deployment| deployment.app == app)
        .ok_or_else(|| ApiError::not_found(format!("app {app} has no deployment {id}; old ones are deleted")))?;
    Ok(Json(apps::convert::deployment(&state, row, deployment, &api.wait_reasons.by_app(&state))))
}
