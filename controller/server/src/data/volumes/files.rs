//! Files in and out: imports into volumes, and the content of snapshots.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use http::header::CONTENT_TYPE;
use pontoon_api::Changed;
use pontoon_api::data::volumes::Repository;
use pontoon_api::query::{ImportQuery, SnapshotQuery};
use pontoon_core::{State, command};
use pontoon_model::{AppName, Digest, HostState, Location, Place, SnapshotFile, VolumeAction, VolumesRow};
use pontoon_proto::Transfer;
use pontoon_proto::blobs::PART_BYTES;
use pontoon_proto::volumes::RepositoryJob;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::{ReaderStream, StreamReader};
use tokio_util::task::AbortOnDropHandle;

use super::adoption::guards::check_may_restore;
use super::owner::Owner;
use super::streams::Data;
use super::{Copier, task};
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Query, Snapshot, state_at};
use crate::sessions::send_to_host;

/// How long a client may send nothing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// A client that is still sending when the connection closes may not get the response.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// In bytes; enough for the longest list that an agent sends.
const MAX_LIST: usize = 32 << 20;

pub(crate) async fn import(
    Context(api): Context<Api>,
    caller: Caller,
    Owner(app): Owner,
    Path((_, volume)): Path<(AppName, String)>,
    Query(ImportQuery { outside_links }): Query<ImportQuery>,
    body: Body,
) -> ApiResult<Applied<Changed>> {
    let parts = StreamReader::new(body.into_data_stream().map_err(io::Error::other));
    let (mut parts, (sender, receiver)) = (ReaderStream::with_capacity(parts, PART_BYTES).fuse(), mpsc::channel(1));
    let passing = async {
        let sender = sender;
        while let Some(part) = timeout(IDLE_TIMEOUT, parts.next()).await.unwrap_or_else(|late| Some(Err(late.into()))) {
            if sender.send(part).await.is_err() {
                let _ = timeout(DRAIN_TIMEOUT, async { while let Some(Ok(_)) = parts.next().await {} }).await;
                return;
            }
        }
    };
    let data = ReceiverStream::new(receiver).boxed();
    tokio::join!(passing, receive(&api, &caller, &app, volume, outside_links, data)).1
}

async fn receive(
    api: &Api,
    caller: &Caller,
    app: &AppName,
    volume: String,
    outside_links: bool,
    data: Data,
) -> ApiResult<Applied<Changed>> {
    let (cluster, tunnels) = (&api.cluster, &api.tunnels);
    let state = cluster.feed.snapshot();
    if state.releases_with_volumes(app).any(|release| release.settings.loose_volume() == Some(&volume)) {
        check_may_restore(api, &state, app).await?;
    }
    let (_, generation) =
        cluster.propose(Key::none(), command::BeginImport { app: app.clone(), volume: volume.clone() }).await?;
    let state = state_at(&cluster.feed, generation).await?;
    let row = state.volumes_of(app).ok_or_else(|| ApiError::conflict(format!("the volumes of {app} are gone")))?;
    let folder = VolumesRow::folder_of(app, &volume, generation);
    let runtime = state.releases_with_volumes(app).find_map(|release| release.settings.runtime.as_ref());
    let to_servo_user = !runtime.is_some_and(|runtime| runtime.is_image());
    let import = Transfer::Import { folder: folder.clone(), to_servo_user, outside_links };
    if let Err(error) = async { send_to_host(data, tunnels.open(&row.host, import).await?).await }.await {
        // The host keeps nothing of an archive that it refuses. Otherwise it is not known how far it has come.
        if error.kind() == io::ErrorKind::Other {
            let location = Location::on(&row.host, folder);
            cluster.propose(Key::none(), command::ForgetLeftover { app: app.clone(), location }).await?;
        }
        return Err(ApiError::invalid(format!("cannot import the archive: {error}. The volume is unchanged")));
    }
    let action = VolumeAction::Import { volume, generation };
    task::start(cluster, caller, Key::none(), app.clone(), action).await
}

pub(crate) async fn list(
    Context(api): Context<Api>,
    Owner(app): Owner,
    Query(SnapshotQuery { snapshot, path }): Query<SnapshotQuery>,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Vec<SnapshotFile>>> {
    let data = read(&api, &state, &app, snapshot, |snapshot| RepositoryJob::List { snapshot, path }).await?;
    let bytes = axum::body::to_bytes(Body::from_stream(data), MAX_LIST)
        .await
        .map_err(|error| ApiError::conflict(error.to_string()))?;
    Ok(Json(serde_json::from_slice(&bytes).map_err(|error| ApiError::internal(&error))?))
}

pub(crate) async fn export(
    Context(api): Context<Api>,
    caller: Caller,
    Owner(app): Owner,
    Query(SnapshotQuery { snapshot, path }): Query<SnapshotQuery>,
    Snapshot(state): Snapshot,
) -> ApiResult<Response> {
    let data = read(&api, &state, &app, snapshot, |snapshot| RepositoryJob::Export { snapshot, path }).await?;
    let data = data.inspect_err(move |error| tracing::warn!(%app, %error, "the export of a snapshot has failed"));
    Ok(([(CONTENT_TYPE, "application/octet-stream")], api.while_allowed(&caller, data)).into_response())
}

/// What a job puts out. Returns once it has begun to, so that an early failure is the response.
async fn read(
    api: &Api,
    state: &State,
    app: &AppName,
    number: u32,
    job: impl FnOnce(Digest) -> RepositoryJob,
) -> ApiResult<Data> {
    let snapshot = state.copies_of(app).and_then(|copies| copies.snapshot(number));
    let snapshot = snapshot
        .ok_or_else(|| ApiError::not_found(format!("{app} has no snapshot {number}; see `pontoon volume show`")))?;
    if snapshot.added.is_none() {
        return Err(ApiError::conflict(format!(
            "snapshot {number} is a dump or was taken by an older Pontoon, so it can only be restored as a whole; for a database, \
             use `pontoon db export`"
        )));
    }
    let stores = |host: &&_| snapshot.location.place == Place::Host(pontoon_model::HostName::clone(host));
    let able = state
        .hosts_that_belong()
        .filter(|host| host.state == HostState::Up && host.facts.privileged)
        .map(|host| &host.name);
    // That host has had the key before.
    let own = |host: &&_| state.volumes_of(app).is_some_and(|row| row.host == **host);
    let host = able.max_by_key(|host| (own(host), stores(host)));
    let host = host
        .ok_or_else(|| ApiError::conflict("no host that can read snapshots is up; see `pontoon host list`"))?
        .clone();

    let (copier, app, location, job) = (Copier::of(api), app.clone(), snapshot.location.clone(), job(snapshot.digest));
    let (sender, parts) = mpsc::channel(1);
    let working =
        pontoon_kit::spawn(async move { copier.use_repository(&app, &location, &host, job, Some(sender)).await });
    let working = AbortOnDropHandle::new(working);
    let end = stream::once(async { working.await?.map(|_| Bytes::new()) });
    let mut data = ReceiverStream::new(parts).map(Ok).chain(end).boxed();
    let first =
        data.try_next().await.map_err(|error| ApiError::conflict(format!("cannot read snapshot {number}: {error}")))?;
    Ok(stream::iter(first.map(Ok)).chain(data).boxed())
}

pub(crate) async fn repositories(
    Context(api): Context<Api>,
    Owner(app): Owner,
    Snapshot(state): Snapshot,
) -> ApiResult<Json<Vec<Repository>>> {
    let (copier, all) = (Copier::of(&api), state.copies_of(&app).into_iter().flat_map(|copies| &copies.repositories));
    let opened =
        all.map(|one| Ok(Repository { location: one.location.clone(), password: copier.password(&app, one)? }));
    Ok(Json(opened.collect::<io::Result<_>>().map_err(|error| ApiError::internal(&error))?))
}
