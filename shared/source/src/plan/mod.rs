//! How a source is built. The scripts in `images/` get it as variables, and decide none of it again (decision 0063).

pub(crate) mod defaults;
mod front_end;
mod manager;
mod packages;
mod shipping;

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::builds::runtimes::Known;
use pontoon_api::manifest::Manifest;
use pontoon_model::Runtime;

use self::defaults::Defaults;
use self::front_end::Node;
use self::packages::Packages;
use self::shipping::Shipping;
use crate::error::SourceError;
use crate::history::History;
use crate::inspect::Inspection;
use crate::languages::installer::Installer;
use crate::languages::versions::Wanted;
use crate::languages::{dotnet, go, java, own_image};
use crate::note::{Note, listed};
use crate::procfile::Commands;

pub(crate) const LOAD_HTTPS_SCRIPT: &str = "export NODE_OPTIONS=\"-r /app/.pontoon/https.cjs $NODE_OPTIONS\" && ";

#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    pub(crate) defaults: Option<Defaults>,
    installer: Option<Installer>,
    node: Option<Node>,
    packages: Option<Packages>,
    compile: Option<Compile>,
    shipping: Shipping,
    /// As [`pontoon_model::ReleaseSettings::built_in`].
    pub built_in: BTreeSet<String>,
    has_script: bool,
}

#[derive(Debug, Clone, PartialEq)]
enum Compile {
    Command(String),
    GoPackages(Vec<String>),
}

/// What detection has found so far.
pub(crate) struct App<'a> {
    pub files: &'a Inspection,
    pub manifest: &'a Manifest,
    pub history: &'a History,
    pub runtime: Known,
    pub commands: &'a Commands,
    /// As in [`crate::languages::rules::Web`].
    pub is_site: bool,
    pub default_build: Option<&'a str>,
    /// The version of Node.js that a variable asks for.
    pub wanted_node: Option<Wanted>,
}

impl Plan {
    pub(crate) fn new(app: &App<'_>, notes: &mut Vec<Note>) -> Result<Self, SourceError> {
        let (node, packages) = front_end::of(app, notes)?;
        notes.extend(packages.iter().filter_map(|one| one.manager.unused_lock(app.files, &one.folder)));
        let defaults = Defaults::of(app, notes);
        let compile = match app.runtime.language {
            _ if app.manifest.build.command.is_some() => None,
            "go" => Some(Compile::GoPackages(go::packages(app.files))),
            "java" => java::compile(app.files)?.map(Compile::Command),
            "dotnet" => Some(Compile::Command(dotnet::compile(app.files)?)),
            _ => None,
        };
        let built_in = match app.runtime.language {
            _ if app.manifest.build.variables == Some(false) => BTreeSet::new(),
            "dockerfile" => own_image::arguments(app.files, app.manifest),
            // Nothing else reads the variables of a site.
            _ if app.is_site => ["*".to_owned()].into(),
            _ => defaults.iter().filter_map(|found| found.framework.built_in).map(str::to_owned).collect(),
        };
        let (shipping, has_script) = (Shipping::of(app, packages.as_ref()), has_plan(app.runtime.language));
        let installer = Installer::of(app.runtime.language, app.files);
        Ok(Self { defaults, installer, node, packages, compile, shipping, built_in, has_script })
    }

    /// The command that starts what ships.
    pub(crate) fn web(&self, detected: &str) -> String {
        let command = self.shipping.web().unwrap_or(detected);
        match self.has_https_script() {
            true => format!("{LOAD_HTTPS_SCRIPT}{command}"),
            false => command.to_owned(),
        }
    }

    fn has_https_script(&self) -> bool {
        self.defaults.as_ref().is_some_and(|defaults| defaults.has_https_script)
    }

    pub(crate) fn builds_front_end(&self) -> bool {
        self.packages.is_some()
    }

    /// The variable that is generated for the builds of the app.
    pub fn build_secret(&self) -> Option<&'static str> {
        self.defaults.as_ref()?.build_secret
    }

    /// For the build script; images/README.md lists them.
    pub fn variables(&self) -> BTreeMap<String, String> {
        if !self.has_script {
            return BTreeMap::new();
        }
        let mut all = vec![(Runtime::PLANNED, "1".to_owned())];
        all.extend(self.installer.map(|installer| (Installer::VARIABLE, installer.name())));
        all.extend(self.node.iter().flat_map(Node::variables));
        all.extend(self.packages.iter().flat_map(Packages::variables));
        all.extend(self.compile.iter().map(|compile| match compile {
            Compile::Command(command) => ("PONTOON_COMPILE", command.clone()),
            Compile::GoPackages(packages) => ("PONTOON_PROGRAMS", packages.join("\n")),
        }));
        all.extend(self.shipping.variables());
        all.extend(self.has_https_script().then(|| ("PONTOON_HTTPS", "1".to_owned())));
        all.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// For people.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::from_iter(self.defaults.iter().flat_map(Defaults::lines));
        let added = self.node.iter().filter(|node| node.is_added);
        lines.extend(added.map(|node| format!("front end: built with {}", node.runtime.label())));
        lines.extend(self.packages.iter().flat_map(Packages::lines));
        lines.extend(self.compile.iter().map(|compile| match compile {
            Compile::Command(command) => format!("compile: {command}"),
            Compile::GoPackages(packages) => format!("compile: go build -o bin/ {}", packages.join(" ")),
        }));
        lines.extend(self.shipping.describe().map(|what| format!("release: {what}")));
        if !self.built_in.is_empty() {
            let names = Vec::from_iter(self.built_in.iter().map(|name| if name == "*" { "all" } else { name }));
            lines.push(format!("variables that need a new build when they change: {}", listed(&names)));
        }
        lines
    }
}

pub(crate) fn has_plan(language: &str) -> bool {
    ["node", "python", "php", "ruby", "go", "java", "rust", "dotnet"].contains(&language)
}

#[cfg(test)]
mod tests;
