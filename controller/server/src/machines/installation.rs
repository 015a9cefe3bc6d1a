//! Passes the steps of an upgrade to the agent of a machine, which need not be reachable from outside.

use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State as Context;
use futures_util::TryStreamExt;
use pontoon_api::query::UpgradeQuery;
use pontoon_model::{HostName, Installation, UpgradeStep};
use pontoon_proto::Purpose;
use pontoon_proto::blobs::PART_BYTES;
use tokio_stream::StreamExt;
use tokio_util::io::{ReaderStream, StreamReader};

use crate::rest::Api;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{CaughtUp, Json, Path, Query};
use crate::sessions::send_to_host;

/// How long a client may send nothing.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const MOST_SECONDS: u32 = 24 * 3600;

pub(crate) async fn show(
    Context(api): Context<Api>,
    Path(host): Path<HostName>,
    _: CaughtUp,
) -> ApiResult<Json<Installation>> {
    ask(&api, &host, UpgradeStep::Show, Body::empty()).await
}

pub(crate) async fn upgrade(
    Context(api): Context<Api>,
    Path(host): Path<HostName>,
    Query(UpgradeQuery { previous, seconds }): Query<UpgradeQuery>,
    body: Body,
) -> ApiResult<Json<Installation>> {
    if !(1..=MOST_SECONDS).contains(&seconds) {
        return Err(ApiError::invalid("the time that the machine waits must be from 1 second to 24 hours"));
    }
    ask(&api, &host, UpgradeStep::Try { previous, seconds }, body).await
}

pub(crate) async fn keep(Context(api): Context<Api>, Path(host): Path<HostName>) -> ApiResult<Json<Installation>> {
    ask(&api, &host, UpgradeStep::Keep, Body::empty()).await
}

async fn ask(api: &Api, host: &HostName, step: UpgradeStep, body: Body) -> ApiResult<Json<Installation>> {
    let row = api.cluster.feed.look(|state| state.host(host).cloned());
    let row = row.ok_or_else(|| ApiError::not_found(format!("there is no host {host}; see `pontoon host list`")))?;
    if !row.facts.privileged {
        return Err(ApiError::conflict(format!(
            "{host} can only be upgraded over SSH: its agent does not run as root, or has no Docker"
        )));
    }
    let parts =
        ReaderStream::with_capacity(StreamReader::new(body.into_data_stream().map_err(io::Error::other)), PART_BYTES);
    let parts = Box::pin(parts.timeout(IDLE_TIMEOUT).map(|part| part?));
    let asking = async { send_to_host(parts, api.tunnels.open_for(host, Purpose::Upgrade(step)).await?).await };
    let answer = asking.await.map_err(|error| ApiError::conflict(format!("cannot upgrade {host}: {error}")))?;
    serde_json::from_slice(&answer.unwrap_or_default()).map(Json).map_err(|error| ApiError::internal(&error))
}
