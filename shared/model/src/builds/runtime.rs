//! Runtimes: what an app is built with and runs in.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Digest, Language};

/// A runtime of `images/runtimes`, with extra Debian packages if the app needs some: `python-3.13` or `python-3.13,ffmpeg`.
/// It determines the images of builds and servos. Apps that are an image have the runtime `dockerfile` or `image`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Runtime(String);

impl Runtime {
    /// The build variable under which a release stores the path of its Dockerfile.
    pub const DOCKERFILE: &str = "PONTOON_DOCKERFILE";
    /// The build variable with `[build] command`.
    pub const COMMAND: &str = "PONTOON_COMMAND";
    /// Set for a build that runs `bin/pre_compile` and `bin/post_compile`.
    pub const HOOKS: &str = "PONTOON_HOOKS";
    /// The build variable with the version of Node.js that an app in another language is built with.
    pub const NODE: &str = "PONTOON_NODE";
    /// Set for the build of a Python app whose `package.json` is built.
    pub const ASSETS: &str = "PONTOON_ASSETS";
    /// Set for a build whose variables have its plan (images/README.md).
    pub const PLANNED: &str = "PONTOON_PLANNED";
    /// The build variable with the folder of the `package.json` whose packages are installed.
    pub const PACKAGES: &str = "PONTOON_PACKAGES";
    /// The path of the Dockerfile that is generated for a service of a compose file.
    pub const COMPOSE_DOCKERFILE: &str = "pontoon.Dockerfile";

    /// Whether a build with these variables has steps of the app's own, which agents and images of released versions would skip.
    pub fn has_own_steps(build_env: &std::collections::BTreeMap<String, String>) -> bool {
        [Self::COMMAND, Self::HOOKS, Self::NODE].iter().any(|name| build_env.contains_key(*name))
    }

    pub fn new(name: &str, packages: &[String]) -> Self {
        Self([&[name.to_owned()], packages].concat().join(","))
    }

    /// Other images with the same packages, which hosts therefore install anew: `python-3.13,ffmpeg,@2026-12-24`.
    pub fn refreshed(self, label: Option<&str>) -> Self {
        match label {
            Some(label) => Self(format!("{},@{label}", self.0)),
            None => self,
        }
    }

    /// With Node.js in its build image: `go-1.26,+node-24`. Only agents use this form.
    pub fn with_node(&self, version: &str) -> Self {
        Self(format!("{},+node-{version}", self.0))
    }

    /// The label of [`Self::refreshed`].
    pub fn refresh(&self) -> Option<&str> {
        self.0.split_once(",@").map(|(_, label)| label)
    }

    pub fn packages(&self) -> impl Iterator<Item = &str> {
        self.0.split(',').skip(1).filter(|part| !part.starts_with(['@', '+']))
    }

    /// The name without packages.
    pub fn name(&self) -> &str {
        self.0.split(',').next().unwrap_or_default()
    }

    /// Whether the bundle is an image, as `docker save` writes it, and not a folder of files.
    pub fn is_image(&self) -> bool {
        matches!(self.name(), "dockerfile" | "image")
    }

    /// What the first release of Pontoon, which knew four languages, calls it.
    pub fn language(&self) -> Language {
        match self.name().split('-').next() {
            Some("python") => Language::Python,
            Some("node") => Language::Node,
            Some("static") => Language::Static,
            _ => Language::Procfile,
        }
    }

    pub fn build_image(&self) -> String {
        self.image("build")
    }

    pub fn run_image(&self) -> String {
        self.image("run")
    }

    fn image(&self, kind: &str) -> String {
        let name = match self.name().strip_prefix("procfile") {
            Some(version) => format!("base{version}"),
            None => self.name().to_owned(),
        };
        match self.0.contains(',') {
            // Package names may have characters that names of images may not have.
            true => format!("pontoon/{kind}-{name}-{}:1", Digest::of(self.0.as_bytes()).short()),
            false => format!("pontoon/{kind}-{name}:1"),
        }
    }
}

impl From<Language> for Runtime {
    fn from(language: Language) -> Self {
        Self(language.to_string())
    }
}

impl From<String> for Runtime {
    fn from(name: String) -> Self {
        Self(name)
    }
}

impl fmt::Display for Runtime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_named_after_the_runtime_and_its_packages() {
        assert_eq!(Runtime::from(Language::Procfile).run_image(), "pontoon/run-base:1");
        assert_eq!(Runtime::from(Language::Python).build_image(), "pontoon/build-python:1");
        assert_eq!(Runtime::new("procfile-13", &[]).build_image(), "pontoon/build-base-13:1");
        let with_packages = Runtime::new("python-3.13", &["ffmpeg".into(), "libstdc++6".into()]);
        // As `printf python-3.13,ffmpeg,libstdc++6 | sha256sum` says, which images/build.sh uses.
        assert_eq!(with_packages.run_image(), "pontoon/run-python-3.13-af5eb8c77940:1");
        assert_eq!(with_packages.language(), Language::Python);
        let refreshed = with_packages.clone().refreshed(Some("2026-12-24"));
        assert_ne!(refreshed.run_image(), with_packages.run_image());
        assert!(refreshed.packages().eq(["ffmpeg", "libstdc++6"]) && refreshed.refresh() == Some("2026-12-24"));
    }

    #[test]
    fn a_spec_without_a_runtime_has_that_of_its_language() {
        let blob = crate::BlobRef { digest: Digest([1; 32]), size: crate::MemoryBytes(1) };
        let spec = crate::ServoSpec::new(crate::ServoId(1), "shop".parse().unwrap(), blob, "serve");
        let php = crate::ServoSpec { runtime: Some(Runtime::new("php-8.4", &[])), ..spec.clone() };
        assert_eq!(php.runtime().run_image(), "pontoon/run-php-8.4:1");
        assert_eq!(crate::ServoSpec { language: Language::Node, ..spec }.runtime().run_image(), "pontoon/run-node:1");
    }
}
