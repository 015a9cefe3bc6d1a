//! Checks the source of an app: inspects its archive, then detects the language and the start commands. Controllers do
//! this for every upload, and the CLI for `pontoon deploy --dry-run`.
//!
//! Start with [`prepare`]. What depends on an app's earlier releases comes in as a [`History`]. [`compose`] makes such a source
//! for each service of a compose file, [`templates`] make compose files, and [`platforms`] translates the files of Heroku, Fly and others.

mod archive;
pub mod commit;
pub mod compose;
mod database;
mod detect;
pub mod domain;
pub mod dotenv;
mod dotnet;
mod evidence;
mod go;
pub mod ignore_rules;
mod inspect;
mod java;
mod languages;
mod locks;
pub mod migrations;
mod misnamed;
mod node;
mod note;
mod own_image;
pub mod pack;
pub mod packed;
mod path;
mod php;
mod pitfalls;
mod plan;
pub mod platforms;
mod procfile;
mod program;
pub mod proposal;
mod python;
mod python_packages;
mod python_wheels;
mod ruby;
mod rust;
mod schedule;
mod site;
mod steps;
mod stored;
pub mod templates;
mod versions;
mod web;
mod xml;

pub use archive::{Prepared, prepare};
pub use detect::{Detected, History, detect};
pub use inspect::{Inspection, inspect};
pub use note::{Note, listed};
pub use own_image::fitting;
pub use plan::{Plan, complete_plan};
pub use schedule::Schedule;

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use pontoon_api::ErrorCode;

/// Why an uploaded source is refused; the message is for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    #[error("{0}")]
    TooLarge(String),
    /// The upload is not an archive, is unsafe to unpack, or holds no app that can be started.
    #[error("{0}")]
    Bad(String),
}

impl SourceError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::TooLarge(_) => ErrorCode::TooLarge,
            Self::Bad(_) => ErrorCode::BadSource,
        }
    }
}

/// Inspects the archive at `path`.
pub fn inspect_file(path: &Path) -> Result<Inspection, SourceError> {
    let unreadable = |error| SourceError::Bad(format!("the uploaded archive cannot be read: {error}"));
    inspect(BufReader::new(File::open(path).map_err(unreadable)?))
}

/// Inspects the archive at `path` and detects how its app is built and starts.
pub fn examine(path: &Path, history: &History) -> Result<(Inspection, Detected), SourceError> {
    let inspection = inspect_file(path)?;
    let detected = detect(&inspection, history)?;
    Ok((inspection, detected))
}
