//! Checks the source of an app: inspects its archive, then detects the language and the start commands. Controllers do
//! this for every upload, and the CLI for `pontoon deploy --dry-run`.
//!
//! Start with [`prepare()`]. What depends on an app's earlier releases comes in as a [`History`]. [`compose`] makes
//! such a source for each service of a compose file, [`templates`] make compose files, and [`platforms`] translates the
//! files of Heroku, Fly and others.

mod archive;
pub mod commit;
pub mod compose;
mod data_folders;
mod database;
mod detect;
mod error;
mod evidence;
mod history;
pub mod ignore_rules;
mod inspect;
mod languages;
mod misnamed;
mod mounts;
mod note;
pub mod pack;
mod pack_scope;
pub mod packed;
mod path;
mod pitfalls;
mod plan;
pub mod platforms;
mod prepare;
mod procfile;
pub mod proposal;
pub mod secrets;
mod steps;
mod stored;
pub mod templates;
mod web;
mod xml;

pub use detect::{Detected, detect};
pub use error::SourceError;
pub use history::History;
pub use inspect::{Inspection, inspect, inspect_file};
pub use languages::migrations;
pub use languages::own_image::fitting;
pub use note::{Note, listed};
pub use plan::Plan;
pub use prepare::{Prepared, complete_plan, examine, prepare};
