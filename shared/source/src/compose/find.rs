//! Finds the compose files at the top of a folder, and says whether one of them is the way to deploy it.

use std::path::Path;

use serde_json::Value;

use super::{FILES, Node, Tree, mounts};

/// The files with which other platforms deploy a folder as one app.
const OF_ONE_APP: [&str; 8] =
    ["Procfile", "app.json", "fly.toml", "heroku.yml", "nixpacks.toml", "railway.json", "railway.toml", "render.yaml"];
/// Words in the names of files that are not for a server.
const NOT_FOR_SERVERS: [&str; 9] = ["override", "dev", "development", "local", "test", "tests", "ci", "e2e", "debug"];

/// What the name of a compose file says that it is for. The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    /// Coolify or Dokploy.
    Platform,
    Production,
    /// What `docker compose` takes.
    Usual,
    Other,
}

impl Purpose {
    /// `None` if it is no compose file for a server.
    pub(super) fn of(file: &str) -> Option<Self> {
        let stem = file.strip_suffix(".yml").or(file.strip_suffix(".yaml"))?;
        let rest = stem.strip_prefix("docker-").unwrap_or(stem).strip_prefix("compose")?;
        let qualifier = if rest.is_empty() { rest } else { rest.strip_prefix(['.', '-', '_'])? };
        let is_for_servers = !qualifier.split(['.', '-', '_']).any(|word| NOT_FOR_SERVERS.contains(&word));
        is_for_servers.then_some(match qualifier {
            "coolify" | "dokploy" => Self::Platform,
            "prod" | "production" => Self::Production,
            "" => Self::Usual,
            _ => Self::Other,
        })
    }
}

pub fn is_compose_name(file: &str) -> bool {
    Purpose::of(file).is_some()
}

#[derive(Debug, Default)]
pub struct Found {
    /// The most likely one comes first.
    pub files: Vec<String>,
    /// The name of another one suits as well as that of the first.
    pub is_ambiguous: bool,
    /// The first one is how the folder is meant to be deployed, rather than as one app.
    pub is_preferred: bool,
}

impl Found {
    /// `names` are the files in `folder`.
    pub fn among(tree: &dyn Tree, folder: &Path, names: &[String]) -> Self {
        let usual_order = |name: &str| FILES.iter().position(|usual| *usual == name);
        let mut ranked =
            Vec::from_iter(names.iter().filter_map(|name| Some((Purpose::of(name)?, usual_order(name), name))));
        ranked.sort();
        let Some((purpose, _, best)) = ranked.first().copied() else { return Self::default() };
        let has = |name: &str| names.iter().any(|other| other == name);
        let is_one_app = purpose != Purpose::Platform && OF_ONE_APP.into_iter().any(has);
        let is_meant = || match purpose {
            Purpose::Platform => true,
            Purpose::Production | Purpose::Usual => runs_this_folder(tree, &folder.join(best), names),
            Purpose::Other => false,
        };
        Self {
            is_ambiguous: purpose != Purpose::Usual && ranked.get(1).is_some_and(|(next, ..)| *next == purpose),
            is_preferred: !has("pontoon.toml") && !is_one_app && is_meant(),
            files: ranked.into_iter().map(|(.., name)| name.clone()).collect(),
        }
    }

    /// The one that `docker compose` would take.
    pub fn usual(&self) -> Option<&String> {
        self.files.iter().find(|name| Purpose::of(name) == Some(Purpose::Usual))
    }

    /// Fails if somebody has to choose. `how` says by what means.
    pub fn best(&self, how: &str) -> anyhow::Result<Option<&String>> {
        anyhow::ensure!(!self.is_ambiguous, "it has several compose files: {}; {how}", self.files.join(", "));
        Ok(self.files.first())
    }
}

/// A file for development mounts the code into its container, or only starts what the app needs, such as a database.
fn runs_this_folder(tree: &dyn Tree, file: &Path, names: &[String]) -> bool {
    let top = tree.read(file).and_then(|text| Node::parse_plain(&text));
    let services = top.and_then(|mut top| top.take("services").entries()).unwrap_or_default();
    let built = Vec::from_iter(services.iter().filter(|(_, service)| service.value["build"] != Value::Null));
    if built.is_empty() {
        return !names.iter().any(|name| may_be_code(name));
    }
    !built.iter().any(|(_, service)| mounts::mounts_its_context(service))
}

fn may_be_code(name: &str) -> bool {
    match name.rsplit_once('.') {
        _ if name.starts_with('.') => false,
        Some((_, end)) => !["yml", "yaml", "md", "env", "example", "conf", "sh"].contains(&end),
        None => !["LICENSE", "README", "Makefile", "Caddyfile"].contains(&name),
    }
}
