//! Reads package.json.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::error::SourceError;
use crate::inspect::Inspection;

/// How many scripts may call each other in a row; more is a loop.
const MAX_CALLS: u8 = 5;

pub(crate) struct Package(Value);

impl Package {
    /// That of the source; an empty one if it has none.
    pub(crate) fn of(files: &Inspection) -> Result<Self, SourceError> {
        Self::at(files, "package.json")
    }

    pub(crate) fn at(files: &Inspection, path: &str) -> Result<Self, SourceError> {
        let mut package: serde_json::Value = serde_json::from_str(files.text(path).unwrap_or("{}"))
            .map_err(|error| SourceError::Bad(format!("{path} is not valid: {error}")))?;
        // People write `"node": 20`, too.
        let engines = package.get_mut("engines").and_then(|engines| engines.as_object_mut());
        for (_, version) in engines.into_iter().flatten().filter(|(_, version)| version.is_number()) {
            *version = version.to_string().into();
        }
        Ok(Self(package))
    }

    pub(crate) fn scripts(&self) -> BTreeMap<String, String> {
        let all = self.0["scripts"].as_object().into_iter().flatten();
        all.filter_map(|(name, line)| Some((name.clone(), line.as_str()?.to_owned()))).collect()
    }

    pub(crate) fn main(&self) -> Option<&str> {
        self.0["main"].as_str()
    }

    /// The versions of Node.js or of a package manager that it works with.
    pub(crate) fn engine(&self, name: &str) -> Option<&str> {
        self.0["engines"][name].as_str()
    }

    /// The versions of Node.js that `devEngines` allows. npm refuses to install with any other.
    pub(crate) fn development_runtime(&self) -> Option<&str> {
        let named = &self.0["devEngines"]["runtime"];
        let all = named.as_array().map_or(std::slice::from_ref(named), Vec::as_slice);
        let is_required = |one: &&Value| one["onFail"] != "warn" && one["onFail"] != "ignore";
        all.iter().filter(is_required).find(|one| one["name"] == "node")?["version"].as_str()
    }

    /// The package manager that it names, perhaps with a version.
    pub(crate) fn manager(&self) -> Option<(&str, Option<&str>)> {
        if let Some(named) = self.0["packageManager"].as_str().filter(|named| !named.is_empty()) {
            // npm checks what it downloads, so the checksum behind the version is not needed.
            let named = named.split('+').next()?;
            return Some(named.split_once('@').map_or((named, None), |(name, version)| (name, Some(version))));
        }
        let named = &self.0["devEngines"]["packageManager"];
        let first = named.get(0).unwrap_or(named);
        Some((first["name"].as_str()?, first["version"].as_str()))
    }

    /// Of all kinds, each with its version or its place.
    pub(crate) fn dependencies(&self) -> impl Iterator<Item = (&str, &str)> {
        let kinds = ["dependencies", "devDependencies", "optionalDependencies"];
        let all = kinds.into_iter().filter_map(|kind| self.0[kind].as_object()).flatten();
        all.map(|(name, from)| (name.as_str(), from.as_str().unwrap_or_default()))
    }

    /// Its name, its version and the plain values of its `config`, as npm passes them to scripts.
    pub(crate) fn variables(&self) -> Vec<(String, String)> {
        let config = self.0["config"].as_object().into_iter().flatten();
        let config = config.map(|(key, value)| (format!("config_{key}"), value));
        let variable = |(key, value): (String, &Value)| {
            let text = value.as_str().map(str::to_owned).or(value.as_number().map(ToString::to_string))?;
            let is_plain = key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') && !text.contains('\0');
            is_plain.then(|| (format!("npm_package_{key}"), text))
        };
        ["name", "version"]
            .map(|key| (key.to_owned(), &self.0[key]))
            .into_iter()
            .chain(config)
            .filter_map(variable)
            .collect()
    }

    /// Whether the project uses a package, at run time or to develop.
    pub(crate) fn has(&self, package: &str) -> bool {
        ["dependencies", "devDependencies"].iter().any(|kind| self.0[kind].get(package).is_some())
    }

    pub(crate) fn has_workspaces(&self) -> bool {
        let workspaces = &self.0["workspaces"];
        workspaces.as_array().is_some_and(|folders| !folders.is_empty()) || workspaces.is_object()
    }

    pub(crate) fn script(&self, name: &str) -> Option<&str> {
        self.0["scripts"][name].as_str().map(str::trim).filter(|line| !line.is_empty())
    }

    /// The first script whose name begins with `prefix`.
    pub(crate) fn script_like(&self, prefix: &str) -> Option<&str> {
        let names = self.0["scripts"].as_object()?.keys();
        names.filter(|name| name.starts_with(prefix)).find_map(|name| self.script(name))
    }

    /// Whether a script builds the project.
    pub(crate) fn builds(&self) -> bool {
        ["heroku-postbuild", "build"].iter().any(|name| self.script(name).is_some())
    }

    /// What `npm start` runs, without npm. npm would stay, with a shell between it and the app: it passes SIGTERM to the shell,
    /// which ends and tells the app nothing.
    pub(crate) fn start(&self) -> Option<String> {
        let line = self.line("start", MAX_CALLS)?;
        if self.script("heroku-postbuild").is_some() {
            return Some(line);
        }
        // The build has run its script already. A servo may lack the memory for it, and the packages.
        let is_build = |step: &str| called_script(step) == Some("build") || self.script("build") == Some(step);
        let steps: Vec<&str> = line.split("&&").map(str::trim).collect();
        let (last, before) = steps.split_last()?;
        let cleans = |step: &str| {
            let command = called_script(step).and_then(|name| self.script(name)).unwrap_or(step);
            called_script(step) == Some("clean")
                || command.split_whitespace().any(|word| ["rm", "rimraf", "del-cli"].contains(&word))
        };
        let (until_built, after) =
            before.split_at(before.iter().rposition(|step| is_build(step)).map_or(0, |at| at + 1));
        let mut needed = Vec::from_iter(until_built.iter().copied().filter(|step| !is_build(step) && !cleans(step)));
        needed.extend(after);
        needed.push(last);
        Some(if needed.len() < steps.len() { needed.join(" && ") } else { line })
    }

    /// A script, after the one that npm runs before it. If it only calls another script, that one's line.
    fn line(&self, name: &str, calls: u8) -> Option<String> {
        let own = self.script(name)?;
        let called = called_script(own).filter(|_| calls > 0).and_then(|called| self.line(called, calls - 1));
        let line = called.unwrap_or_else(|| own.to_owned());
        Some(match self.script(&format!("pre{name}")) {
            Some(before) => format!("{before} && {line}"),
            None => line,
        })
    }
}

/// The script that a command runs and passes nothing to, as in `npm run serve`.
fn called_script(command: &str) -> Option<&str> {
    match command.split_whitespace().collect::<Vec<_>>()[..] {
        ["npm" | "yarn" | "pnpm" | "bun", "run", name] | ["yarn" | "pnpm", name] => Some(name),
        _ => None,
    }
}
