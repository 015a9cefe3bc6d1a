//! What the module of each language provides, so that [`languages`](crate::languages) can choose among them.

use pontoon_api::manifest::Manifest;

use crate::error::SourceError;
use crate::evidence::Evidence;
use crate::inspect::Inspection;
use crate::languages::versions::Wanted;

/// How apps in one language are recognized and started.
pub(crate) struct Rules {
    /// As in `images/runtimes`.
    pub language: &'static str,
    /// Files that list an app's packages: one of them shows the language. `*.jar` stands for any such file of the top
    /// folder.
    pub manifests: &'static [&'static str],
    /// Files that show the language if there is no manifest of any.
    pub files: &'static [&'static str],
    /// The version that the source asks for.
    pub version: fn(&Inspection) -> Option<Wanted>,
    /// The process `web`, if neither pontoon.toml nor a Procfile defines it.
    pub web: fn(&Inspection, &Manifest) -> Result<Web, SourceError>,
}

/// How the process `web` starts.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Web {
    pub command: String,
    /// What it was derived from.
    pub because: Evidence,
    /// Whether the app is only built with its language, and then served as files.
    pub is_site: bool,
    /// Variables for the build, which begin with `PONTOON_`.
    pub build: Vec<(&'static str, String)>,
}
