//! `GET /v1/backup`: the whole state, including keys and token hashes, and optionally the bundles. It needs the scope
//! `admin` and is recorded in the audit log, although it changes nothing.

use std::time::Duration;

use axum::extract::State as Context;
use axum::response::{IntoResponse, Response};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Method, StatusCode, Uri};
use pontoon_api::Endpoint;
use pontoon_api::query::BackupQuery;

use super::{Source, SourceError, stream};
use crate::audit::ChangeRequest;
use crate::rest::Api;
use crate::rest::caller::Caller;
use crate::rest::error::{ApiError, ApiResult};
use crate::rest::extract::{CaughtUp, Query, state_at};
use crate::rest::index_header::INDEX_HEADER;

/// How long a client may read nothing.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn make(
    Context(api): Context<Api>,
    caller: Caller,
    Query(query): Query<BackupQuery>,
    uri: Uri,
    _: CaughtUp,
) -> ApiResult<Response> {
    let permit = api.limits.backups.clone().try_acquire_owned();
    let permit = permit.map_err(|_| {
        ApiError::busy("this controller is already sending a backup; try again later, or use another controller")
    })?;
    // Includes every change that was acknowledged before the request.
    let index = api.consensus.reads().index().await?.max(api.consensus.recovered_at());
    let state = state_at(&api.cluster.feed, index).await?;
    let index = HeaderValue::from(state.index());
    let bundles = query.bundles.then(|| (api.store.clone(), api.fetcher.clone()));
    let source = Source::new(state, &api.cluster.sealing, bundles, CLIENT_TIMEOUT)?;
    api.audit.record(ChangeRequest {
        from: caller.from(),
        token: caller.token().clone(),
        action: Endpoint::Backup.name(),
        deed: None,
        method: Method::GET,
        uri,
        status: StatusCode::OK.as_u16(),
        error: None,
        index: Some(index.clone()),
    });
    let body = api.while_allowed(&caller, stream(source, permit, api.shutdown.clone()));
    let headers = [(CONTENT_TYPE, HeaderValue::from_static("application/x-tar")), (INDEX_HEADER, index)];
    Ok((headers, body).into_response())
}

impl From<SourceError> for ApiError {
    fn from(error: SourceError) -> Self {
        match error {
            SourceError::NoAuthority => Self::conflict(error.to_string()),
            SourceError::Keys(error) => error.into(),
        }
    }
}
