//! Responses that may have as many rows as the cluster has servos.

use axum::response::{IntoResponse, Response};

use super::error::{ApiError, ApiResult};

/// Builds the rows and encodes them as JSON on a blocking thread: a million rows take a second, during which a thread
/// of the runtime could neither replicate nor answer other requests.
pub(crate) async fn json_on_worker<T: IntoResponse>(rows: impl FnOnce() -> T + Send + 'static) -> ApiResult<Response> {
    let response = pontoon_kit::spawn_blocking(move || rows().into_response()).await;
    response.map_err(|error| ApiError::internal(&error))
}
