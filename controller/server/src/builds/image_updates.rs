//! Shows which apps have a newer image, and updates them on request or in the maintenance window (docs/decisions/0058).

use std::collections::BTreeMap;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::builds::images::{AppImage, SetAutoUpdate};
use pontoon_api::problems::{Problem, ProblemKind, Severity};
use pontoon_api::query::AppQuery;
use pontoon_api::states::ImageState;
use pontoon_core::State;
use pontoon_core::command::SetImageUpdates;
use pontoon_core::operations::image_update;
use pontoon_kit::next_tick;
use pontoon_model::operations::{Author, Cause, Stop};
use pontoon_model::{App, AppName, DeploymentId};
use pontoon_proto::{ReportedUsage, TagCheck};

use crate::apps::maintenance::{CHECK_EVERY, window};
use crate::leader::{LeaderTask, Term};
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::ApiResult;
use crate::rest::extract::{Json, Key, Path, Query, Snapshot};
use crate::rest::operation::started_before;
use crate::rest::paging::{Paged, Paging};
use crate::rest::{Api, Cluster};

/// Of each deployment, the newest check that has succeeded, or else the newest.
pub(crate) type TagChecks = BTreeMap<DeploymentId, TagCheck>;

pub(crate) fn tag_checks(usage: &[ReportedUsage]) -> TagChecks {
    let (mut best, rank) = (TagChecks::new(), |check: &TagCheck| (check.digest.is_ok(), check.at));
    for check in usage.iter().flat_map(|report| &report.usage.tag_checks) {
        if best.get(&check.deployment).is_none_or(|known| rank(known) < rank(check)) {
            best.insert(check.deployment, check.clone());
        }
    }
    best
}

async fn gather(api: &Api) -> TagChecks {
    tag_checks(&api.usage.of_all(api.consensus.id(), &api.members.peers).await)
}

/// `None` unless the app runs a tag.
pub(crate) fn image(state: &State, app: &App, checks: &TagChecks) -> Option<AppImage> {
    let (tag, check) = (state.image_tag(&app.name)?, checks.get(&app.live?.deployment));
    let newest = check.and_then(|check| check.digest.clone().ok());
    Some(AppImage {
        app: app.name.clone(),
        project: app.project_name(),
        tag: tag.name.clone(),
        digest: tag.digest.clone(),
        state: match &newest {
            None => ImageState::Unchecked,
            Some(_) if newest == tag.digest => ImageState::Current,
            Some(digest) if state.has_tried_image(&app.name, digest) => ImageState::Rejected,
            Some(_) => ImageState::Outdated,
        },
        newest_digest: newest,
        checked_at: check.map(|check| check.at.0),
        error: check.and_then(|check| check.digest.clone().err()),
        auto_update: app.updates_image,
        update_order: image_update::position(state, &app.name),
    })
}

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<AppQuery>,
    paging: Paging<AppImage>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<AppImage>> {
    let (is_selected, checks) = (caller.selector(&query, &state)?, gather(&api).await);
    Ok(paging.page(state.apps().filter(|app| is_selected(&app.name)).filter_map(|app| image(&state, app, &checks))))
}

pub(crate) async fn update(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
) -> ApiResult<Applied<Changed>> {
    let state = cluster.state_to_seal_by().await?;
    if let Some(started) = started_before(&state, key)? {
        return Ok(started.into());
    }
    check_may_restore(&caller, &state, &app)?;
    Ok(cluster.start_operation(key, image_update::plan(&state, &app, caller.as_author())?, None).await?.into())
}

pub(crate) async fn set_auto_update(
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Path(app): Path<AppName>,
    Json(body): Json<SetAutoUpdate>,
) -> ApiResult<Applied<Changed>> {
    check_may_restore(&caller, &*cluster.newest_state().await?, &app)?;
    cluster.change(key, SetImageUpdates { app, is_automatic: body.auto_update }).await
}

/// The snapshot of a compose service has the volumes of its whole project.
fn check_may_restore(caller: &Caller, state: &State, app: &AppName) -> ApiResult<()> {
    state.group_of(app).map_or(Ok(()), |(project, _)| caller.check_project(state, &project.name))
}

pub(crate) struct ImageUpdater(pub(crate) Api);

impl LeaderTask for ImageUpdater {
    const NAME: &'static str = "updating images in the maintenance window";

    async fn lead(&mut self, _: &Term) {
        let cluster = &self.0.cluster;
        loop {
            next_tick(CHECK_EVERY).await;
            let (state, now) = (cluster.feed.snapshot(), cluster.feed.now());
            if !window(state.maintenance(), now).is_open || !state.apps().any(|app| app.updates_image) {
                continue;
            }
            let checks = gather(&self.0).await;
            let due = state.apps().filter(|app| {
                let newest = image(&state, app, &checks).and_then(|image| image.newest_digest);
                newest.is_some_and(|digest| state.is_image_update_due(app, &digest, now))
            });
            let mut due = Vec::from_iter(due);
            due.sort_by_key(|app| image_update::position(&state, &app.name));
            let mut plans =
                due.into_iter().filter_map(|app| image_update::plan(&state, &app.name, Author::Cluster).ok());
            if let Some(plan) = plans.next()
                && let Err(error) = cluster.start_operation(Key::none(), plan, None).await
            {
                tracing::debug!(error = error.into_detail().message, "could not start an image update");
            }
        }
    }
}

/// For an app that relies on automatic updates, and does not get them.
pub(crate) fn problem(state: &State, app: &App, checks: &TagChecks) -> Option<Problem> {
    let (name, image) = (&app.name, app.updates_image.then(|| image(state, app, checks))??);
    let last = state.last_image_update(name).filter(|_| image.state != ImageState::Current);
    let automatic = last.filter(|last| last.plan.author == Author::Cluster);
    let stopped = automatic.and_then(|last| Some((last, last.outcome.as_ref()?.stop.as_ref()?)));
    let (message, step) = match (stopped, image.error) {
        (Some((_, Stop::Failed { cause: Cause::Warning, reason, .. })), _) => (
            format!("its automatic update to the newest {} has stopped: {reason}", image.tag),
            format!("`pontoon image update --app {name}` updates it all the same"),
        ),
        (Some((last, Stop::Failed { .. })), _) => (
            format!("its automatic update to the newest {} has failed", image.tag),
            format!("`pontoon operation show {}` says why; `pontoon image update --app {name}` tries again", last.id),
        ),
        (_, Some(error)) => (
            format!("its host cannot check {} for updates: {error}", image.tag),
            "check the tag, and the app's `pontoon registry login`; the host tries again every hour".to_owned(),
        ),
        (_, None) => return None,
    };
    Some(Problem::of_app(Severity::Warning, ProblemKind::ImageUpdateFailed, name, message).next_step(step))
}
