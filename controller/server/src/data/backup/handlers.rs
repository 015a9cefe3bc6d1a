//! The cluster's own backups: where they go, how they went, and those that are there.

use std::time::Duration;

use axum::extract::State as Context;
use axum::response::IntoResponse;
use pontoon_api::Changed;
use pontoon_api::data::backups::{Backups, BackupsSet, SetBackups, TakeOver, is_same_url};
use pontoon_core::data::{readiness, restorable};
use pontoon_core::{State, command};
use pontoon_model::{BackupTarget, BackupsRow, SecretPlace, StoredBackup};

use super::writers::SILENCE;
use super::{Access, Deleted, Target, TargetError, probe, problems};
use crate::data::volumes::problems::snapshot_missing;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Snapshot, state_at};
use crate::rest::paging::{Paged, Paging};
use crate::rest::{Api, Cluster};
use crate::sealing::WithToken;

/// For the test of a new target. Shorter than the 15 s after which the CLI takes the controller for dead.
const CHECK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(12);

/// Bounds of the time from one backup to the next.
const EVERY: std::ops::RangeInclusive<Duration> = Duration::from_secs(900)..=Duration::from_secs(31 * 24 * 3600);

pub(crate) async fn show(Context(api): Context<Api>, Snapshot(state): Snapshot) -> Json<Option<Backups>> {
    let usage = api.usage.of_all(api.consensus.id(), &api.members.peers).await;
    let written = crate::apps::unkept::written_paths(&state, &usage);
    let to_response = |row: &std::sync::Arc<BackupsRow>| {
        let BackupsRow { target, progress, latest_error, check, kit_saved_at, .. } = BackupsRow::clone(row);
        let of_apps = state.copies().filter_map(|row| snapshot_missing(&state, &row.app));
        let went_back = crate::data::volumes::older::problems::of_state(&state);
        let findings = went_back.into_iter().chain(problems::of_check(&state, row)).chain(of_apps);
        Backups {
            url: target.url,
            endpoint: target.endpoint,
            region: target.region,
            access_key: target.access_key,
            host_key: target.host_key,
            every_s: target.every_s,
            bundles: target.bundles,
            asked: progress.asked.map(|at| at.0),
            last: progress.last,
            failed_at: progress.trouble.as_ref().map(|trouble| trouble.at.0),
            error: progress.trouble.map(|trouble| trouble.error),
            latest_error,
            folder: state.backup_writer().folder.clone(),
            protects_predecessor: state.backup_writer().protects_predecessor(),
            kit_saved_at: kit_saved_at.map(|at| at.0),
            check_asked: check.asked.map(|at| at.0),
            checked_at: check.files_at.map(|at| at.0),
            findings: findings.map(|problem| problem.message).collect(),
            rescue: readiness::parts(&state, &written, api.cluster.feed.now()),
            only_here: restorable::only_in_target(&state),
        }
    };
    Json(state.backups().map(to_response))
}

pub(crate) async fn set(
    Context(api): Context<Api>,
    key: Key,
    Json(body): Json<SetBackups>,
) -> ApiResult<impl IntoResponse> {
    if !EVERY.contains(&Duration::from_secs(body.every_s)) {
        return Err(ApiError::invalid("the backup interval must be from 15 minutes to 31 days"));
    }
    let SetBackups { url, endpoint, region, access_key, secret_key, host_key, session_token, every_s, bundles } = body;
    let before = api.cluster.feed.snapshot();
    if before.is_rehearsal() {
        before.check_target_is_open()?;
    }
    let known = before.backups().filter(|row| is_same_url(&row.target.url, &url));
    // Snapshots belong to the URL as it is spelled.
    let url = known.map_or(url, |row| row.target.url.clone());
    let host_key = host_key.or_else(|| known?.target.host_key.clone());
    let bundles = bundles.unwrap_or(known.is_none_or(|row| row.target.bundles));
    let mut access = Access { endpoint, region, access_key, secret_key, session_token, host_key };
    let target = Target::open(&url, &access).map_err(|error| ApiError::invalid(error.to_string()))?;
    access.host_key = in_time(&url, target.host_key()).await?;
    let token = access.session_token.clone();
    let secret_key = access.secret_key.clone().map(|secret| WithToken { secret, token }.to_text());
    let checking = async {
        let deleted = target.check().await?;
        let errors = probe::ask(api.consensus.id(), &api.consensus.peers().others(), &url, &access).await?;
        match probe::describe(&errors) {
            Some(why) => Err(TargetError::Refused(why)),
            None => Ok(deleted),
        }
    };
    let deleted = in_time(&url, checking).await?;
    // One passphrase for all backups, so that people need to keep only one.
    let known = api.cluster.feed.look(|state| state.backups().map(|row| row.target.passphrase.clone()));
    let passphrase = match known {
        Some(known) => api.cluster.sealing.open_one(&SecretPlace::Backups, &known)?,
        None => format!("{:032x}", rand::random::<u128>()),
    };
    let state = api.cluster.feed.snapshot();
    if let Some(founding) = state.trust().founding() {
        let checking = target.check_place_is_free(&founding.cluster, state.backup_writer(), passphrase.clone().into());
        in_time(&url, checking).await?;
    }
    let set = |state: &State| {
        let seal = |value: &str| api.cluster.sealing.seal(state.trust(), &SecretPlace::Backups, value);
        let target = BackupTarget {
            url: url.clone(),
            endpoint: access.endpoint.clone(),
            region: access.region.clone(),
            access_key: access.access_key.clone(),
            secret_key: secret_key.as_deref().map(seal).transpose()?,
            passphrase: seal(&passphrase)?,
            every_s,
            bundles,
            host_key: access.host_key.clone(),
        };
        Ok(command::SetBackups { target: Some(target) })
    };
    let (_, index) = api.cluster.propose_sealed(key, set).await?;
    // A retry gets the passphrase that its first attempt has stored.
    let state = state_at(&api.cluster.feed, index).await?;
    let row =
        state.backups().ok_or_else(|| ApiError::conflict("backups were turned on, but turned off again since"))?;
    let passphrase = api.cluster.sealing.open_one(&SecretPlace::Backups, &row.target.passphrase)?;
    Ok(Applied { index, body: BackupsSet { passphrase, versioned: deleted == Deleted::Hidden } })
}

/// Not 503 if it is unavailable: a client would take that for trouble of this controller, and try the others.
impl From<TargetError> for ApiError {
    fn from(error: TargetError) -> Self {
        Self::conflict(error.to_string())
    }
}

/// Waits for a check of the target that comes before a change.
async fn in_time<T>(url: &str, check: impl Future<Output = Result<T, TargetError>>) -> ApiResult<T> {
    let silent = format!("{url} did not respond within {} s; check the endpoint", CHECK_TIMEOUT.as_secs());
    let checked = tokio::time::timeout(CHECK_TIMEOUT, check).await.unwrap_or(Err(TargetError::Unavailable(silent)));
    checked.map_err(|error| {
        ApiError::conflict(format!("{}. Nothing was changed", error.to_string().trim_end_matches('.')))
    })
}

pub(crate) async fn take_over(
    Context(api): Context<Api>,
    key: Key,
    Snapshot(state): Snapshot,
    Json(TakeOver { force }): Json<TakeOver>,
) -> ApiResult<Applied<Changed>> {
    let (Some(row), Some(founding)) = (state.backups(), state.trust().founding()) else {
        return Err(ApiError::conflict("scheduled backups are off, so there is nothing to take over"));
    };
    let target = Target::of(&row.target, &api.cluster.sealing)??;
    let now = api.cluster.feed.now();
    let others = in_time(&row.target.url, target.recent_writers(&founding.cluster, state.backup_writer(), now)).await?;
    if !force && let Some(other) = others.iter().max_by_key(|other| other.wrote_at) {
        return Err(ApiError::conflict(format!(
            "another cluster ({}) wrote to the backup target {} s ago, and may still run. Try again when it has been silent for {} \
             minutes, or add --force if you know that it is gone. Nothing was changed",
            other.name(),
            now.since(other.wrote_at).as_secs(),
            SILENCE.as_secs() / 60
        )));
    }
    let applied = api.cluster.change(key, command::TakeOverBackups {}).await?;
    let state = state_at(&api.cluster.feed, applied.index).await?;
    let marking = target.mark(&founding.cluster, state.backup_writer(), api.cluster.feed.now());
    let marked = tokio::time::timeout(CHECK_TIMEOUT, marking)
        .await
        .unwrap_or_else(|_| Err(TargetError::Unavailable("it did not respond".into())));
    marked.map_err(|why| {
        ApiError::conflict(format!(
            "the cluster has taken over, but could not note that in the target, and tries again: {why}"
        ))
    })?;
    Ok(applied)
}

pub(crate) async fn end(Context(cluster): Context<Cluster>, key: Key) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::SetBackups { target: None }).await
}

/// Asks the leader for a backup at once. `GET /v1/backups` tells how it went.
pub(crate) async fn make(Context(cluster): Context<Cluster>, key: Key) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::AskBackup {}).await
}

/// Asks the leader to check the target at once. `GET /v1/backups` tells what it has found.
pub(crate) async fn check(Context(cluster): Context<Cluster>, key: Key) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::AskTargetCheck {}).await
}

/// The backups that are there, oldest first.
pub(crate) async fn stored(
    Context(cluster): Context<Cluster>,
    paging: Paging<StoredBackup>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<StoredBackup>> {
    let (Some(row), Some(founding)) = (state.backups(), state.trust().founding()) else {
        return Ok(paging.page(Vec::new()));
    };
    let target = Target::of(&row.target, &cluster.sealing)??;
    let target = target.place_of(&state.backup_writer().folder);
    Ok(paging.page(target.list(Some(&founding.cluster)).await?))
}
