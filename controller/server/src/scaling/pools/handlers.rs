//! Pools of rented machines, and the program that these load.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use pontoon_api::Changed;
use pontoon_api::query::ProgramQuery;
use pontoon_api::scaling::pools::{Pool, PutPool, SavedPool};
use pontoon_core::{State, command};
use pontoon_model::{HostName, PoolRow, PoolSettings, Provider, Secret, SecretPlace};
use tokio_util::io::ReaderStream;

use super::{Machines, check};
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{CaughtUp, Json, Key, Path, Query, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::check_name;
use crate::rest::{Api, Cluster};
use crate::sealing::WithToken;

pub(crate) async fn list(paging: Paging<Pool>, Snapshot(state): Snapshot) -> Paged<Pool> {
    let to_response = |row: &Arc<PoolRow>| {
        let PoolRow { name, settings, machines, trouble, unreachable, events } = PoolRow::clone(row);
        let PoolSettings { template, min, max, account, dry_run, .. } = settings;
        let (error, events) = (unreachable.or(trouble.map(|trouble| trouble.error)), events.into());
        Pool { name, template, min, max, account, dry_run, machines, error, events }
    };
    paging.page(state.pools().map(to_response))
}

pub(crate) async fn put(
    Context(api): Context<Api>,
    key: Key,
    Path(name): Path<String>,
    Json(body): Json<PutPool>,
) -> ApiResult<Applied<SavedPool>> {
    check_name("pool", &name)?;
    if name.len() > PoolRow::LONGEST_NAME || HostName::new(&name).is_err() {
        return Err(ApiError::invalid(format!(
            "machines are named after their pool: use up to {} characters, with a letter or digit at both ends",
            PoolRow::LONGEST_NAME
        )));
    }
    let PutPool { template, min, max, account, secret, session_token, dry_run } = body;
    if template.provider == Provider::Ec2 && account.is_none() {
        return Err(ApiError::invalid("a pool at EC2 needs the access key in `account`"));
    }
    if session_token.is_some() && (template.provider != Provider::Ec2 || secret.is_none()) {
        return Err(ApiError::invalid(
            "`session_token` belongs to a temporary key of EC2; send it with that key in `secret`",
        ));
    }
    if let Some(endpoint) = template.endpoint.as_ref().filter(|endpoint| reqwest::Url::parse(endpoint).is_err()) {
        return Err(ApiError::invalid(format!(
            "the endpoint {endpoint:?} is not a valid URL; write it like https://api.example.org"
        )));
    }
    template.check().map_err(ApiError::invalid)?;
    let secret = secret.map(|secret| WithToken { secret, token: session_token }.to_text());
    let place = SecretPlace::Pool { name: name.clone() };
    let settings = |secret| PoolSettings {
        template: template.clone(),
        min,
        max,
        account: account.clone(),
        secret,
        version: 0,
        dry_run,
    };
    let warnings = check(&api, &name, settings(Secret::from("")), secret.clone()).await?;
    let put = |state: &State| {
        let known = state.pool(&name).map(|row| row.settings.secret.clone());
        let secret = match (&secret, known) {
            (Some(secret), _) => api.cluster.sealing.seal(state.trust(), &place, secret)?,
            (None, Some(known)) => known,
            (None, None) => return Err(ApiError::invalid("a new pool needs the provider's secret")),
        };
        Ok(command::PutPool { name: name.clone(), settings: settings(secret) })
    };
    let Applied { index, body: changed } = api.cluster.propose_sealed(key, put).await?.into();
    Ok(Applied { index, body: SavedPool { changed, warnings } })
}

/// Returns warnings. A pool can be resized while its provider is down.
async fn check(api: &Api, name: &str, settings: PoolSettings, secret: Option<String>) -> ApiResult<Vec<String>> {
    let state = api.cluster.state_to_seal_by().await?;
    let secret = match (secret, state.pool(name)) {
        (Some(secret), _) => secret,
        (None, Some(known)) if known.settings.template != settings.template => {
            api.cluster.sealing.open_one(&SecretPlace::Pool { name: name.to_owned() }, &known.settings.secret)?
        }
        (None, _) => return Ok(Vec::new()),
    };
    let (WithToken { secret, token }, mut warnings) =
        (WithToken::from_text(secret), check::warnings(&state, &settings.template));
    let (machines, trouble, unreachable, events) = Default::default();
    let pool = &PoolRow { name: name.to_owned(), settings, machines, trouble, unreachable, events };
    let client = super::client().map_err(ApiError::conflict)?;
    let machines = Machines { pool, cluster: "", secret: &secret, session_token: token.as_deref(), client };
    warnings.extend(check::with_provider(&machines).await?);
    Ok(warnings)
}

pub(crate) async fn remove(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(name): Path<String>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::RemovePool { name }).await
}

/// This program itself, for a new machine.
pub(crate) async fn program(Query(ProgramQuery { machine }): Query<ProgramQuery>, _: CaughtUp) -> ApiResult<Response> {
    if machine != std::env::consts::ARCH {
        return Err(ApiError::not_found(format!(
            "this controller has the program for {} only; machines of pools need the same architecture",
            std::env::consts::ARCH
        )));
    }
    // The running one, also if its file was replaced meanwhile.
    let file = tokio::fs::File::open("/proc/self/exe").await.map_err(|error| ApiError::internal(&error))?;
    let length = file.metadata().await.map_err(|error| ApiError::internal(&error))?.len();
    let headers = [(CONTENT_TYPE, "application/octet-stream".to_owned()), (CONTENT_LENGTH, length.to_string())];
    Ok((headers, Body::from_stream(ReaderStream::new(file))).into_response())
}
