//! Apps: their settings, releases and servos.

mod base_images;
pub mod built_in;
pub(crate) mod commands;
pub mod data_folders;
pub(crate) mod findings;
mod hooks;
mod in_place;
mod jobs;
mod labels;
pub(crate) mod lifecycle;
mod limits;
mod one_offs;
pub mod plan;
mod protection;
mod servos;
pub(crate) mod side_release;
pub(crate) mod undo;
mod version_names;
