//! Projects: a compose file or a template is translated here, compared with what runs, and proposed as one command. The leader's planner
//! does the rest, so a deploy needs neither this controller nor its client any longer.

mod catalogues;
mod convert;
mod deploy;
pub(crate) mod handlers;
mod plan;
pub(crate) mod templates;
pub(crate) mod upload;

#[cfg(test)]
mod tests;

use std::fmt::Display;

use pontoon_api::ErrorCode;

use crate::rest::error::{ApiError, ApiResult};

fn refused(why: impl Display) -> ApiError {
    ApiError::new(ErrorCode::BadSource, format!("{why:#}"))
}

async fn on_worker<T: Send + 'static>(work: impl FnOnce() -> ApiResult<T> + Send + 'static) -> ApiResult<T> {
    tokio::task::spawn_blocking(work).await.map_err(|error| ApiError::internal(&error))?
}
