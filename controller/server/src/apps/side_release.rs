//! Side releases, which run beside the live one: canaries and previews.

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::apps::side_release::{Promote, SetSideRelease, SideRelease};
use pontoon_api::states::SideReleaseState;
use pontoon_core::state::host_names::host_of_beside;
use pontoon_core::{State, command};
use pontoon_model::{self as model, AppName, ProcessName, ReleaseNumber, SideReleaseOrigin};

use super::convert;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::params::{find_app, parse_id};
use crate::rest::{Api, Cluster};

pub(crate) async fn list(Path(app): Path<AppName>, Snapshot(state): Snapshot) -> ApiResult<Json<Vec<SideRelease>>> {
    let row = find_app(&state, &app)?;
    Ok(Json(state.edge().beside_of(&app).iter().map(|beside| to_response(&state, row, beside)).collect()))
}

pub(crate) async fn set(
    Context(api): Context<Api>,
    key: Key,
    Path((app, release)): Path<(AppName, String)>,
    Json(SetSideRelease { share, servos }): Json<SetSideRelease>,
) -> ApiResult<impl IntoResponse> {
    let release: ReleaseNumber = parse_id(&release)?;
    api.cluster.change(key, command::SetSideRelease { app, release, share, count: servos }).await
}

pub(crate) async fn promote(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, release)): Path<(AppName, String)>,
    body: Option<Json<Promote>>,
) -> ApiResult<impl IntoResponse> {
    let release = parse_id(&release)?;
    if let Some(version) = body.and_then(|Json(body)| body.version) {
        // Naming it twice does no harm, so this needs no key.
        cluster.propose(Key::none(), command::NameRelease { app: app.clone(), release, version }).await?;
    }
    cluster.change(key, command::EndSideRelease { app, release, promote: true }).await
}

pub(crate) async fn stop(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path((app, release)): Path<(AppName, String)>,
) -> ApiResult<impl IntoResponse> {
    cluster.change(key, command::EndSideRelease { app, release: parse_id(&release)?, promote: false }).await
}

fn to_response(state: &State, app: &model::App, beside: &model::SideRelease) -> SideRelease {
    let web = ProcessName::web();
    let build = match beside.what {
        SideReleaseOrigin::Build(build) => Some(build),
        SideReleaseOrigin::Release { .. } => None,
    };
    let deployment = beside.deployment();
    let side_state = match beside.what {
        SideReleaseOrigin::Build(_) => SideReleaseState::Building,
        SideReleaseOrigin::Release { .. } if app.deployment == deployment => SideReleaseState::Promoting,
        SideReleaseOrigin::Release { serving: true, .. } => SideReleaseState::Serving,
        SideReleaseOrigin::Release { .. } => SideReleaseState::Starting,
    };
    let is_ready = |servo: &&std::sync::Arc<model::Servo>| {
        Some(servo.deployment) == deployment && servo.process == web && state.is_ready(servo)
    };
    let host = beside.release().map(|release| host_of_beside(state, &app.name, release));
    SideRelease {
        release: beside.release(),
        build,
        deployment,
        state: side_state,
        share: beside.share,
        servos: beside.wanted(app.scale_of(&web).count.total()),
        ready: u32::try_from(state.servos_of(&app.name).filter(is_ready).count()).unwrap_or(u32::MAX),
        urls: host.map(|host| convert::urls(state, &host)).unwrap_or_default(),
        since: beside.since.0,
    }
}
