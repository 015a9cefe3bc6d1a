//! Volumes of apps, their snapshots, and the tasks that copy them.

use std::collections::BTreeSet;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::data::volumes::{AppData, Prune, Volume};
use pontoon_core::command::{self, TaskStep};
use pontoon_core::data::volume_replica;
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, Takeover, TaskError, VolumeAction};

use super::describe::{all, data};
use super::owner::Owner;
use super::task;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    paging: Paging<Volume>,
    Snapshot(state): Snapshot,
) -> Paged<Volume> {
    paging.page(all(&api, &state).await.into_iter().filter(|volume| caller.can_read(&volume.app)))
}

pub(crate) async fn list_data(
    Context(api): Context<Api>,
    caller: Caller,
    paging: Paging<AppData>,
    Snapshot(state): Snapshot,
) -> Paged<AppData> {
    let volumes = all(&api, &state).await;
    let apps: BTreeSet<&AppName> =
        volumes.iter().map(|volume| &volume.app).chain(state.copies().map(|row| &row.app)).collect();
    paging.page(apps.into_iter().filter(|app| caller.can_read(app)).map(|app| data(&state, app, &volumes)))
}

pub(crate) async fn show(
    Context(api): Context<Api>,
    Path(app): Path<AppName>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<AppData>> {
    let owner = state.data_owner(&app);
    if state.volumes_of(owner).is_none() && state.copies_of(owner).is_none() && state.group_named(owner).is_none() {
        find_app(&state, &app)?;
    }
    Ok(Json(data(&state, owner, &all(&api, &state).await)))
}

pub(crate) async fn start(
    Context(api): Context<Api>,
    caller: Caller,
    key: Key,
    Owner(app): Owner,
    Snapshot(state): Snapshot,
    Json(mut action): Json<VolumeAction>,
) -> ApiResult<Applied<Changed>> {
    if matches!(action, VolumeAction::Destroy | VolumeAction::Failover { .. }) {
        caller.check_app(&app, Role::Admin)?;
    }
    if matches!(
        action,
        VolumeAction::Import { .. }
            | VolumeAction::Upgrade { .. }
            | VolumeAction::Adopt(_)
            | VolumeAction::Mirror
            | VolumeAction::UseReplica { how: Takeover::Automatic, .. }
    ) {
        return Err(ApiError::invalid("only the cluster starts this task"));
    }
    if let VolumeAction::UseReplica { how, .. } = action {
        // Controllers of an earlier version could not read the command. They have no replicas.
        volume_replica::usable(&state, &app, how, api.cluster.feed.now())?;
    }
    if let VolumeAction::Restore { from: Some(source), .. } = &mut action {
        *source = Owner::of(&state, &caller, source)?.0;
    }
    if matches!(action, VolumeAction::Restore { .. }) {
        super::adoption::guards::check_may_restore(&api, &state, &app).await?;
    }
    task::start(&api.cluster, &caller, key, app, action).await
}

pub(crate) async fn cancel(
    Context(cluster): Context<Cluster>,
    key: Key,
    Owner(app): Owner,
    Snapshot(state): Snapshot,
) -> ApiResult<Applied<Changed>> {
    let task = state.volume_task(&app).ok_or_else(|| ApiError::conflict(format!("{app} has no task to cancel")))?;
    if matches!(task.action, VolumeAction::Failover { .. }) && task.halted {
        return Err(ApiError::conflict("the standby may already be promoted; wait for the failover to finish"));
    }
    let step = TaskStep::Fail(TaskError::Cancelled.into());
    cluster.change(key, command::AdvanceVolumeTask { app, attempt: task.attempt, step }).await
}

pub(crate) async fn keep(
    Context(cluster): Context<Cluster>,
    key: Key,
    Owner(app): Owner,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::KeepOlderVolumes { app }).await
}

pub(crate) async fn prune(
    Context(api): Context<Api>,
    key: Key,
    Owner(app): Owner,
    Json(Prune { snapshots }): Json<Prune>,
) -> ApiResult<Applied<Changed>> {
    api.cluster.change(key, command::PruneVolumes { app, snapshots }).await
}

pub(crate) async fn remove(
    Context(cluster): Context<Cluster>,
    key: Key,
    Owner(app): Owner,
    Path((_, volume)): Path<(AppName, String)>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::RemoveVolume { app, volume }).await
}
