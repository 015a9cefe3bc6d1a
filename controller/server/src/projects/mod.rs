//! Projects: a compose file or a template is translated here, compared with what runs, and proposed as one command. The leader's planner
//! does the rest, so a deploy needs neither this controller nor its client any longer.

mod catalogues;
pub(crate) mod clone;
mod convert;
mod deploy;
mod difference;
pub(crate) mod disk;
pub(crate) mod handlers;
pub(crate) mod members;
pub(crate) mod network;
mod options;
mod plan;
pub(crate) mod templates;
#[cfg(test)]
mod tests;
pub(crate) mod upload;
pub(crate) mod variables;

use std::fmt::Display;

use pontoon_api::ErrorCode;

use crate::rest::error::ApiError;

fn refused(why: impl Display) -> ApiError {
    ApiError::new(ErrorCode::BadSource, format!("{why:#}"))
}
