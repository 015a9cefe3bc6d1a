//! From a source to a release and its deployment.

pub(crate) mod commands;
mod deploys;
mod image_updates;
pub(crate) mod plan;
mod present;
mod promote;
mod rebuilds;
mod side_builds;
pub mod storage;
mod stored_settings;
mod turns;
mod uploads;
