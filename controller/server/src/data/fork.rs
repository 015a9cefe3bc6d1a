//! Copies of databases, for previews and for clones of projects.

use std::time::Duration;

use pontoon_api::data::services::ChangeLinks;
use pontoon_api::states::ServiceState;
use pontoon_core::State;
use pontoon_core::command::StartVolumeTask;
use pontoon_model::{AppName, Link, RecoveryTarget, VolumeAction};

use crate::data::{links, services};
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Key, state_at};
use crate::rest::{Api, Cluster};

/// For each step. The app's other previews wait meanwhile.
const STEP_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Makes `copy` a fork of `service`, and attaches it to `preview` as that is to `app`. It is attached last, so a new leader repeats
/// what was not finished.
pub(crate) async fn attach(
    api: &Api,
    (app, service): (&AppName, &AppName),
    (preview, copy): (&AppName, &AppName),
) -> ApiResult<()> {
    let state = api.cluster.feed.snapshot();
    if state.attachments(preview, copy).is_ok() {
        return Ok(());
    }
    let attached = state.attachments(app, service)?;
    if services::state_of(&state, copy) == ServiceState::Failed {
        state_at(&api.cluster.feed, services::set_up_like(api, copy, service).await?).await?;
    }
    copy_data(&api.cluster, service, copy).await?;
    let set =
        attached.into_iter().map(|(name, link)| (name, Link { app: copy.clone(), read: false, ..link })).collect();
    let change = ChangeLinks { set, unset: Vec::new(), replace: true, stage: true };
    let caller = Caller::for_apps([preview, copy]);
    let command = |state: &State| links::command(&api.cluster, &caller, state, preview, &change);
    let (_, index) = api.cluster.propose_sealed(Key::none(), command).await?;
    state_at(&api.cluster.feed, index).await.map(drop)
}

/// Replaces the data of `copy` with that of `service`.
pub(crate) async fn copy_data(cluster: &Cluster, service: &AppName, copy: &AppName) -> ApiResult<()> {
    until_ready(cluster, copy).await?;
    let copies = || cluster.feed.look(|state| state.copies_of(service).cloned().unwrap_or_default());
    let archived = copies().restorable().filter(|range| range.is_open).map(|range| range.snapshot).max();
    if archived.is_none() {
        run_task(cluster, service, VolumeAction::Snapshot).await?;
    }
    let snapshot = archived.or(copies().snapshots.last().map(|snapshot| snapshot.number));
    let snapshot = snapshot.ok_or_else(|| ApiError::conflict("it has no backup"))?;
    let until = archived.map(|_| RecoveryTarget::Now);
    run_task(cluster, copy, VolumeAction::Restore { snapshot, to: None, until, from: Some(service.clone()) }).await?;
    until_ready(cluster, copy).await
}

pub(crate) async fn until_ready(cluster: &Cluster, service: &AppName) -> ApiResult<()> {
    let ended = |state: &State| {
        Some(services::state_of(state, service))
            .filter(|found| matches!(found, ServiceState::Ready | ServiceState::Failed) || state.app(service).is_none())
    };
    match cluster.until(STEP_TIMEOUT, ended).await {
        Some(ServiceState::Ready) => Ok(()),
        _ => Err(ApiError::conflict(format!("{service} has not started; see `pontoon deployments --app {service}`"))),
    }
}

async fn run_task(cluster: &Cluster, app: &AppName, action: VolumeAction) -> ApiResult<()> {
    let late =
        || ApiError::conflict(format!("a task of {app} takes over an hour; see `pontoon volume show --app {app}`"));
    let last = |state: &State| state.copies_of(app).and_then(|copies| copies.ended.iter().map(|task| task.id).max());
    let before = cluster
        .until(STEP_TIMEOUT, |state| state.volume_task(app).is_none().then(|| last(state)))
        .await
        .ok_or_else(late)?;
    let kind = std::mem::discriminant(&action);
    cluster.propose(Key::none(), StartVolumeTask::new(app.clone(), action)).await?;
    let ended = |state: &State| {
        if state.app(app).is_none() {
            return Some(Some(format!("{app} was destroyed")));
        }
        let mut ended = state.copies_of(app)?.ended.iter();
        ended
            .find(|task| Some(task.id) > before && std::mem::discriminant(&task.action) == kind)
            .map(|task| task.error.clone())
    };
    cluster.until(STEP_TIMEOUT, ended).await.ok_or_else(late)?.map_or(Ok(()), |why| Err(ApiError::conflict(why)))
}
