//! `GET /v1/openapi.json`: the API, described for programs.

use crate::rest::extract::CaughtUp;

use std::sync::LazyLock;

use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::header::CONTENT_TYPE;

pub(crate) async fn show(_: CaughtUp) -> Response {
    static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| pontoon_api::endpoint::openapi::document().to_string().into());
    ([(CONTENT_TYPE, "application/json")], DOCUMENT.clone()).into_response()
}
