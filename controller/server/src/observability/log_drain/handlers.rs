//! Log drains: list, add, remove.

use axum::extract::State as Context;
use pontoon_api::Changed;
use pontoon_api::observability::log_drains::{LogDrain, PutLogDrain};
use pontoon_core::{State, command};
use pontoon_model::{self as model, SecretPlace, Timestamp};

use super::{check, origin};
use crate::rest::Cluster;
use crate::rest::change::Applied;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{Json, Key, Path, Snapshot};
use crate::rest::paging::{Paged, Paging};
use crate::rest::params::check_name;
use crate::sealing::WithToken;

pub(crate) async fn list(
    Context(cluster): Context<Cluster>,
    paging: Paging<LogDrain>,
    Snapshot(state): Snapshot,
) -> ApiResult<Paged<LogDrain>> {
    let Some(row) = state.log_drains() else { return Ok(paging.page(Vec::new())) };
    let to_response = |(name, drain): (&String, &model::LogDrain)| {
        Ok(LogDrain {
            name: name.clone(),
            url: origin(&WithToken::from_text(cluster.sealing.open_one(&place(name), &drain.url)?).secret),
            app: drain.app.clone(),
            requests: drain.requests,
            upto: drain.upto.0,
            dropped: drain.dropped,
            error: drain.trouble.as_ref().map(|trouble| trouble.error.clone()),
        })
    };
    Ok(paging.page(row.drains.iter().map(to_response).collect::<ApiResult<Vec<_>>>()?))
}

pub(crate) async fn put(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(name): Path<String>,
    Json(body): Json<PutLogDrain>,
) -> ApiResult<Applied<Changed>> {
    check_name("log drain", &name)?;
    let destination = check(&body).map_err(ApiError::invalid)?;
    let destination = destination.to_text();
    let add = |state: &State| {
        let drain = model::LogDrain {
            url: cluster.sealing.seal(state.trust(), &place(&name), &destination)?,
            app: body.app.clone(),
            requests: body.requests,
            upto: Timestamp(0),
            dropped: 0,
            trouble: None,
        };
        Ok(command::PutLogDrain { name: name.clone(), drain })
    };
    Ok(cluster.propose_sealed(key, add).await?.into())
}

pub(crate) async fn remove(
    Context(cluster): Context<Cluster>,
    key: Key,
    Path(name): Path<String>,
) -> ApiResult<Applied<Changed>> {
    cluster.change(key, command::RemoveLogDrain { name }).await
}

fn place(name: &str) -> SecretPlace {
    SecretPlace::LogDrain { name: name.to_owned() }
}
