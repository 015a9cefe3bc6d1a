//! Extractors for handlers. Their errors are JSON.

mod key;

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::{FromRef, FromRequest, FromRequestParts, OptionalFromRequest, Request};
use axum::extract::{Path as AxumPath, Query as AxumQuery};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use pontoon_api::ErrorCode;
use pontoon_api::query::{Consistency, ConsistencyQuery, Parameters};
use pontoon_core::State;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use super::Api;
use super::error::{ApiError, ApiResult};
use super::index_header::ReadIndex;
use pontoon_consensus::StateFeed;

pub(crate) use key::{Key, fingerprint};

/// For reaching the log index that a read requires; longer than an election.
const INDEX_TIMEOUT: Duration = Duration::from_secs(5);

/// Largest JSON body in bytes: an environment of 128 KiB with every character escaped.
const MAX_JSON: usize = 1024 * 1024;

/// Largest rest of an unused body that is read and discarded; covers every JSON body.
const MAX_DISCARDED: u64 = MAX_JSON as u64;
/// Time limit for reading it.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(1);

/// A JSON body, or a JSON answer.
#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        // Not with axum's writer: the serializers that write to a `Vec` are compiled already.
        json_response(serde_json::to_vec(&self.0))
    }
}

fn json_response(body: serde_json::Result<Vec<u8>>) -> Response {
    match body {
        Ok(body) => ([(CONTENT_TYPE, HeaderValue::from_static("application/json"))], body).into_response(),
        Err(error) => ApiError::internal(&error).into_response(),
    }
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> ApiResult<Self> {
        // axum's parser names the field that is wrong.
        match axum::Json::from_bytes(&read_json(request).await?) {
            Ok(axum::Json(value)) => Ok(Self(value)),
            Err(rejection) => Err(unusable(ErrorCode::Invalid, &rejection.body_text())),
        }
    }
}

impl<T: DeserializeOwned, S: Send + Sync> OptionalFromRequest<S> for Json<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, state: &S) -> Result<Option<Self>, ApiError> {
        if request.headers().contains_key(CONTENT_TYPE) {
            <Self as FromRequest<S>>::from_request(request, state).await.map(Some)
        } else {
            Ok(None)
        }
    }
}

fn unusable(code: ErrorCode, why: &str) -> ApiError {
    ApiError::new(code, format!("the request's body cannot be used: {why}"))
}

/// `application/json` or `application/SOMETHING+json`, with or without parameters.
fn is_json(headers: &HeaderMap) -> bool {
    let Some(value) = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()) else { return false };
    let Some((kind, subtype)) = value.split(';').next().and_then(|kind| kind.trim().split_once('/')) else {
        return false;
    };
    let suffix = subtype.rsplit('+').next().unwrap_or_default();
    kind.eq_ignore_ascii_case("application") && suffix.eq_ignore_ascii_case("json")
}

async fn read_json(request: Request) -> ApiResult<Bytes> {
    if !is_json(request.headers()) {
        return Err(unusable(ErrorCode::Invalid, "expected a request with `Content-Type: application/json`"));
    }
    read_all(request.into_body()).await
}

pub(super) async fn read_all(body: Body) -> ApiResult<Bytes> {
    let collected = Limited::new(body, MAX_JSON).collect().await;
    collected.map(|collected| collected.to_bytes()).map_err(|error| match error.is::<LengthLimitError>() {
        true => unusable(ErrorCode::TooLarge, &format!("it is over {MAX_JSON} bytes")),
        false => unusable(ErrorCode::Invalid, &error.to_string()),
    })
}

/// Reads and discards the body of a refused request. Otherwise a client that is still sending would be stopped, over
/// HTTP/2 with a reset, which some clients report instead of the response.
pub(crate) async fn discard_body(mut body: Body) {
    if body.size_hint().lower() > MAX_DISCARDED {
        return;
    }
    let mut left = MAX_DISCARDED;
    let discard = async {
        while let Some(Ok(frame)) = body.frame().await {
            let Some(rest) = left.checked_sub(frame.data_ref().map_or(0, |data| data.len() as u64)) else { return };
            left = rest;
        }
    };
    // After the timeout, respond anyway.
    let _ = timeout(DISCARD_TIMEOUT, discard).await;
}

/// Parameters in the path.
#[derive(Debug)]
pub(crate) struct Path<T>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> ApiResult<Self> {
        let AxumPath(value) = AxumPath::from_request_parts(parts, state)
            .await
            .map_err(|rejection| ApiError::invalid(rejection.body_text()))?;
        Ok(Self(value))
    }
}

/// Parameters in the query. `T` must be in the endpoint's row; `router/tests.rs` checks that.
#[derive(Debug)]
pub(crate) struct Query<T>(pub(crate) T);

impl<T: Parameters, S: Send + Sync> FromRequestParts<S> for Query<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> ApiResult<Self> {
        let AxumQuery(value) = AxumQuery::from_request_parts(parts, state).await.map_err(|rejection| {
            let text = rejection.body_text();
            let why = text.strip_prefix("Failed to deserialize query string: ").unwrap_or(&text);
            ApiError::invalid(format!(
                "the query is not valid ({why}); give each parameter once, with the type that /v1/openapi.json lists"
            ))
        })?;
        Ok(Self(value))
    }
}

/// The state, as recent as `?consistency=` and `?at_index=N` of a read require.
pub(crate) struct Snapshot(pub(crate) Arc<State>);

impl<S: Send + Sync> FromRequestParts<S> for Snapshot
where
    Api: FromRef<S>,
{
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, shared: &S) -> ApiResult<Self> {
        let ConsistencyQuery { at_index, consistency } = match parts.method {
            Method::GET | Method::HEAD => Query::from_request_parts(parts, shared).await?.0,
            _ => ConsistencyQuery::default(),
        };
        let api = Api::from_ref(shared);
        // At least what was committed when this controller started.
        let mut index = at_index.unwrap_or_default().max(api.consensus.recovered_at());
        if consistency == Some(Consistency::Linearizable) {
            index = index.max(api.consensus.reads().index().await?);
        }
        let state = state_at(&api.cluster.feed, index).await?;
        if let Some(read_index) = parts.extensions.get::<ReadIndex>() {
            read_index.note(state.index());
        }
        Ok(Self(state))
    }
}

/// Waits as [`Snapshot`] does, but only if the request asks for it. For handlers that do not read the state, and so also
/// work on a controller that has not recovered it yet.
pub(crate) struct CaughtUp;

impl<S: Send + Sync> FromRequestParts<S> for CaughtUp
where
    Api: FromRef<S>,
{
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, shared: &S) -> ApiResult<Self> {
        let Query(ConsistencyQuery { at_index, consistency }) = Query::from_request_parts(parts, shared).await?;
        if at_index.is_some() || consistency == Some(Consistency::Linearizable) {
            Snapshot::from_request_parts(parts, shared).await?;
        }
        Ok(Self)
    }
}

/// Waits until the state has reached `index`.
pub(crate) async fn state_at(feed: &StateFeed, index: u64) -> ApiResult<Arc<State>> {
    match tokio::time::timeout(INDEX_TIMEOUT, feed.at(index)).await {
        Ok(state) => Ok(state),
        Err(_) => Err(ApiError::unavailable(format!(
            "this controller is at index {} and did not reach {index} in {} s; ask another controller",
            feed.snapshot().index(),
            INDEX_TIMEOUT.as_secs()
        ))),
    }
}
