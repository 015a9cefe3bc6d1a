//! Runs the blocking part of a request on another thread.

use super::error::{ApiError, ApiResult};

pub(crate) async fn on_worker<T: Send + 'static>(work: impl FnOnce() -> ApiResult<T> + Send + 'static) -> ApiResult<T> {
    pontoon_kit::spawn_blocking(work).await.map_err(|error| ApiError::internal(&error))?
}
