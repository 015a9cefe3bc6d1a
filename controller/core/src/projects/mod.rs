//! Projects: their settings, their apps, and deploys of compose files.

mod addresses;
mod apps;
pub(crate) mod commands;
mod deploys;
mod left_data;
mod moves;
mod network;
pub(crate) mod plan;
mod quota;
mod settings;
