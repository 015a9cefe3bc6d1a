//! Sources of apps: received or downloaded, inspected, and only then stored.

use std::path::PathBuf;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State as Context;
use futures_util::StreamExt;
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
use pontoon_api::builds::source::{MAX_IMAGE_PACKED, MAX_PACKED};
use pontoon_api::observability::usage::UnkeptFiles;
use pontoon_api::query::{InspectQuery, UploadQuery};
use pontoon_api::{DownloadSource, ErrorCode, Source};
use pontoon_core::command::NoteUpload;
use pontoon_core::{State, level};
use pontoon_model::accounts::Role;
use pontoon_model::{AppName, ProcessName};
use pontoon_model::{CollectMap, Digest, Secret};
use pontoon_source::{Detected, History, Inspection, Prepared, proposal};
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use super::download::Downloads;
use crate::apps::env::place;
use crate::apps::unkept::unkept_files;
use crate::blobs::{BlobError, Incoming};
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::Key;
use crate::rest::extract::{Json, Path, Query};
use crate::rest::params::find_app;
use crate::rest::worker::on_worker;
use crate::rest::{Api, Cluster};

/// A client that sends nothing for this long is gone.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// After a refusal, the rest of the upload is read for at most this long, so that the client gets the response instead
/// of a connection error.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn upload(
    Context(api): Context<Api>,
    Path(app): Path<AppName>,
    Query(query): Query<UploadQuery>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult<Json<Source>> {
    let allowed = if query.dry_run { Ok(()) } else { find_app(&api.cluster.feed.snapshot(), &app).map(drop) };
    let (_permit, incoming) = receive(&api, allowed, &headers, body).await?;
    let source =
        accept_with(&api, history(&api.cluster, &api.cluster.feed.snapshot(), &app)?, &query, incoming).await?;
    if !query.dry_run {
        api.cluster.propose(Key::none(), NoteUpload { app, source: source.digest }).await?;
    }
    Ok(Json(source))
}

pub(crate) async fn inspect(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<InspectQuery>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult<Json<Source>> {
    let (_permit, incoming) = receive(&api, Ok(()), &headers, body).await?;
    for_new_app(&api, &caller, &query, incoming).await.map(Json)
}

/// Writes an upload to a file, if it is `allowed`.
pub(crate) async fn receive<'a>(
    api: &'a Api,
    allowed: ApiResult<()>,
    headers: &HeaderMap,
    body: Body,
) -> ApiResult<(SemaphorePermit<'a>, Incoming)> {
    let mut stream = body.into_data_stream();
    let receiving = async {
        allowed?;
        let announced = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
        if announced.is_some_and(|length| length > MAX_IMAGE_PACKED.0) {
            return Err(BlobError::TooLarge { limit: MAX_IMAGE_PACKED }.into());
        }
        let (permit, mut incoming) = (permit(api)?, api.store.begin(MAX_IMAGE_PACKED).await?);
        while let Some(bytes) = timeout(IDLE_TIMEOUT, stream.next()).await.map_err(|_| aborted("no data for 30 s"))? {
            incoming.write(&bytes.map_err(|error| aborted(&error.to_string()))?).await?;
        }
        Ok((permit, incoming))
    };
    let received = receiving.await;
    if received.is_err() {
        let _ = timeout(DRAIN_TIMEOUT, async { while let Some(Ok(_)) = stream.next().await {} }).await;
    }
    received
}

/// Downloads a source, which its user would otherwise upload.
pub(crate) async fn download(
    Context(api): Context<Api>,
    Context(downloads): Context<Downloads>,
    Path(app): Path<AppName>,
    Json(DownloadSource { url }): Json<DownloadSource>,
) -> ApiResult<Json<Source>> {
    find_app(&api.cluster.feed.snapshot(), &app)?;
    let _permit = permit(&api)?;
    let mut download = downloads.open(&url).await?;
    let mut incoming = api.store.begin(MAX_IMAGE_PACKED).await?;
    while let Some(bytes) = download.next().await? {
        incoming.write(&bytes).await?;
    }
    let source = accept(&api, &app, incoming).await?;
    api.cluster.propose(Key::none(), NoteUpload { app, source: source.digest }).await?;
    Ok(Json(source))
}

/// Checks that the caller has more than the digest of a source, which every viewer sees. An unknown one gets the same answer.
pub(super) async fn check_may_build(api: &Api, caller: &Caller, source: Digest) -> ApiResult<()> {
    let is_own = |state: &State| state.apps_with_source(source).any(|app| caller.check_change(state, app).is_ok());
    // It may have just been uploaded through another controller.
    if caller.is_admin() || api.cluster.feed.look(is_own) || is_own(&*api.cluster.newest_state().await?) {
        return Ok(());
    }
    Err(ApiError::not_found(format!("the source {source} was not uploaded for any of your apps; upload it again")))
}

pub(crate) fn permit(api: &Api) -> ApiResult<SemaphorePermit<'_>> {
    let permit = api.limits.uploads.try_acquire();
    permit.map_err(|_| ApiError::busy("this controller is receiving too many uploads; try again soon"))
}

/// Inspects a received source, and stores it.
pub(crate) async fn accept(api: &Api, app: &AppName, incoming: Incoming) -> ApiResult<Source> {
    let history = history(&api.cluster, &api.cluster.feed.snapshot(), app)?;
    accept_with(api, history, &UploadQuery::default(), incoming).await
}

/// Only inspects it.
pub(crate) async fn for_new_app(
    api: &Api,
    caller: &Caller,
    query: &InspectQuery,
    incoming: Incoming,
) -> ApiResult<Source> {
    let state = api.cluster.feed.snapshot();
    let mut known = history_of_new_app(&state);
    if let Some(app) = &query.app {
        caller.check_access(&state, app, Role::Developer)?;
        known = history(&api.cluster, &state, app)?;
    }
    known.stored.extend(query.settings());
    pontoon_model::check_stored_settings(&known.stored).map_err(ApiError::invalid)?;
    accept_with(api, known, &UploadQuery { dry_run: true, plan: true }, incoming).await
}

pub(crate) async fn accept_with(
    api: &Api,
    history: History,
    query: &UploadQuery,
    mut incoming: Incoming,
) -> ApiResult<Source> {
    let UploadQuery { dry_run, plan } = *query;
    let path = incoming.flushed().await?.to_owned();
    let state = api.cluster.feed.snapshot();
    let app = history.app.as_ref();
    let known = history.clone();
    let Prepared { inspection, detected, converted, top_folder } =
        on_worker(move || Ok(pontoon_source::prepare(&path, &known)?)).await?;
    if let Some(converted) = converted {
        incoming = api.store.copy(converted.path(), MAX_IMAGE_PACKED).await?;
    }
    if incoming.size() > MAX_PACKED && !detected.is_saved_image() {
        return Err(BlobError::TooLarge { limit: MAX_PACKED }.into());
    }
    let blob = match dry_run {
        true => incoming.blob(),
        false => incoming.keep(None).await?,
    };
    if !dry_run && !api.cluster.is_dry_run() {
        let copies = api.replicator.replicate(blob).await?;
        tracing::info!(app = app.map(AppName::as_str), digest = %blob.digest, size = %blob.size, copies, "a source was uploaded");
    }
    let mut notes = Vec::new();
    if let Some(app) = app.filter(|app| state.live_release(app).is_some()) {
        notes
            .extend(UnkeptFiles::warning(&unkept_files(api, &state).await, app).map(|text| format!("warning: {text}")));
    }
    notes.extend(app.and_then(|app| super::start::unused_scale(&state, app, &detected)));
    notes.extend(inspection.secret_warnings());
    let was_built = app.is_some_and(|app| state.releases(app).next().is_some() || state.newest_build(app).is_some());
    let proposal = (plan && !was_built).then(|| proposal::of(&inspection, &detected, &history));
    let files = inspection.files;
    let of_source = match &proposal {
        Some(proposal) if !proposal.secrets.is_empty() => {
            // No note should ask for a secret that the plan generates.
            let mut planned = history.clone();
            planned.variables.extend(proposal.secrets.keys().cloned());
            on_worker(move || Ok(pontoon_source::detect(&inspection, &planned)?.notes)).await?
        }
        _ => detected.notes.clone(),
    };
    notes.extend(of_source.iter().map(ToString::to_string));
    Ok(Source {
        proposal,
        missing_variables: super::variables::missing(
            &detected.manifest,
            app.and_then(|app| state.app(app)).map(AsRef::as_ref),
        ),
        name: detected.manifest.name.clone(),
        digest: blob.digest,
        size: blob.size.0,
        files,
        language: detected.language,
        runtime: detected.label(),
        plan: detected.plan_lines(),
        processes: detected.processes.into_iter().map(|(name, process)| (name, process.command)).collect_map(),
        because: detected.because,
        top_folder,
        notes,
    })
}

pub(crate) fn aborted(why: &str) -> ApiError {
    ApiError::new(ErrorCode::Invalid, format!("the upload was aborted: {why}"))
}

pub(crate) fn history(cluster: &Cluster, state: &State, app: &AppName) -> ApiResult<History> {
    let new = history_of_new_app(state);
    let own_size = state.app(app).and_then(|row| row.scale.get(&ProcessName::web()));
    let most = new.most_memory.into_iter().chain(state.memory_quota_of(app)).min();
    let live = state.live_release(app).map(|release| &release.settings);
    let kept_folders = live.iter().flat_map(|live| {
        live.data_folders.iter().flatten().filter(|path| live.volumes.values().any(|volume| volume.path == **path))
    });
    let for_builder =
        state.app(app).into_iter().flat_map(|row| &row.env).filter(|(name, _)| History::is_for_builder(name));
    let open = |(name, value): (&String, &Secret)| {
        ApiResult::Ok((name.clone(), cluster.sealing.open_one(&place(app, name), value)?))
    };
    Ok(History {
        ignores_declarations: new.ignores_declarations || live.is_some_and(|live| !live.follows_declarations),
        builder_variables: for_builder.map(open).try_collect_map()?,
        kept_folders: kept_folders.cloned().collect(),
        keeps_former_defaults: state.live_release(app).is_some_and(|release| !release.settings.has_framework_defaults),
        memory: own_size.map(|scale| scale.size.memory),
        most_memory: most,
        jobs: state.app(app).iter().flat_map(|row| row.jobs.values()).map(|(job, _)| job.command.clone()).collect(),
        app: Some(app.clone()),
        stored: state.app(app).map(|row| state.with_inherited_settings(row, &row.settings)).unwrap_or_default(),
        variables: state.app(app).iter().flat_map(|row| row.env.keys()).cloned().collect(),
        runtime: state.releases(app).next_back().map(|release| release.settings.builder_of(release.language)),
        live_has_web: state.live_release(app).map(|release| release.processes.contains_key(&ProcessName::web())),
        ignores_platform_files: state.live_release(app).is_some_and(|release| !release.settings.reads_platform_files),
        ..new
    })
}

fn history_of_new_app(state: &State) -> History {
    History {
        most_memory: state.hosts_that_belong().map(|host| host.capacity.memory).max(),
        now: Some(pontoon_kit::clock::unix_millis()),
        // Its release could not record it, and so the next one would differ.
        ignores_declarations: state.feature_level() < level::DECLARATIONS,
        ..History::default()
    }
}

/// Inspects a stored source.
pub(crate) async fn examine(path: PathBuf, history: History) -> ApiResult<(Inspection, Detected)> {
    on_worker(move || Ok(pontoon_source::examine(&path, &history)?)).await
}
