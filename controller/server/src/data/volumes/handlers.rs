//! Volumes of apps, their snapshots, and the tasks that copy them.

use std::collections::BTreeSet;

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::data::volumes::{AppData, Prune, RunningTask, Volume};
use pontoon_core::State;
use pontoon_core::command::{self, TaskStep};
use pontoon_core::data::volume_replica;
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, Copies, Takeover, Timestamp, VolumeAction, VolumeTask, VolumesRow};
use pontoon_proto::ReportedUsage;

use super::owner::Owner;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::find_app;
use crate::rest::{Api, Cluster};
use crate::sessions::usage::volume_size;

pub(crate) async fn list(
    Context(api): Context<Api>,
    caller: Caller,
    paging: Paging<Volume>,
    Snapshot(state): Snapshot,
) -> Paged<Volume> {
    paging.page(all(&api, &state).await.into_iter().filter(|volume| caller.can_read(&volume.app)))
}

/// The volumes of all apps.
pub(crate) async fn all(api: &Api, state: &State) -> Vec<Volume> {
    if state.volumes().next().is_none() {
        return Vec::new();
    }
    let usage = api.usage.of_all(api.consensus.id(), &api.members.peers).await;
    state.volumes().flat_map(|row| volumes(state, row, &usage)).collect()
}

fn volumes(state: &State, row: &VolumesRow, usage: &[ReportedUsage]) -> Vec<Volume> {
    let volume = |(name, volume): (&String, &pontoon_model::Volume)| {
        let settings = state.releases_with_volumes(&row.app).find_map(|release| release.settings.volumes.get(name));
        Volume {
            app: row.app.clone(),
            name: name.clone(),
            host: row.host.clone(),
            created_at: volume.created_at,
            folder: format!("volumes/{}", row.folder(name).unwrap_or_default()),
            in_use: settings.is_some(),
            used: volume_size(usage, row, name),
            size: settings.and_then(|settings| settings.size()),
            last_snapshot: last_snapshot(state, &row.app),
        }
    };
    row.volumes.iter().map(volume).collect()
}

pub(crate) fn last_snapshot(state: &State, app: &AppName) -> Option<Timestamp> {
    Some(state.copies_of(app)?.snapshots.last()?.at)
}

fn data(state: &State, app: &AppName, volumes: &[Volume]) -> AppData {
    let copies = state.copies_of(app).cloned().unwrap_or_default();
    // Times are given in whole seconds. Without the WAL after it, a base backup can only be restored as it is.
    let has_loss = |number| copies.snapshot(number).is_some_and(|snapshot| snapshot.loss.is_some());
    let restorable =
        copies.restorable().filter(|range| !has_loss(range.snapshot) || range.until.0 >= range.from.0 + 1000).collect();
    let Copies { snapshots, leftovers, task, ended, archive, .. } = copies;
    let task =
        task.map(|VolumeTask { id, action, started_at, halted, .. }| RunningTask { id, action, started_at, halted });
    let volumes = volumes.iter().filter(|volume| volume.app == *app).cloned().collect();
    AppData {
        app: app.clone(),
        volumes,
        snapshots,
        leftovers,
        task,
        ended,
        restorable,
        archive_error: archive.error,
        replica: super::replica::describe(state, app),
        architecture: pontoon_core::data::volumes::data_architecture(state, app).cloned(),
    }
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
    Context(cluster): Context<Cluster>,
    caller: Caller,
    key: Key,
    Owner(app): Owner,
    Snapshot(state): Snapshot,
    Json(mut action): Json<VolumeAction>,
) -> ApiResult<Applied<Changed>> {
    if matches!(action, VolumeAction::Destroy | VolumeAction::Failover { .. }) {
        caller.check_app(&app, Role::Admin)?;
    }
    if matches!(action, VolumeAction::Import { .. } | VolumeAction::UseReplica { how: Takeover::Automatic, .. }) {
        return Err(ApiError::invalid("only the cluster starts this task"));
    }
    if let VolumeAction::UseReplica { how, .. } = action {
        // Controllers of an earlier version could not read the command. They have no replicas.
        volume_replica::usable(&state, &app, how, cluster.feed.now())?;
    }
    if let VolumeAction::Restore { from: Some(source), .. } = &mut action {
        *source = Owner::of(&state, &caller, source)?.0;
    }
    cluster.change(key, command::StartVolumeTask::new(app, action)).await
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
    let step = TaskStep::Fail("it was cancelled".into());
    cluster.change(key, command::AdvanceVolumeTask { app, attempt: task.attempt, step }).await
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
