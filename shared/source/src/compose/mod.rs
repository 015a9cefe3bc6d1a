//! Translates a compose file into apps: one for each service, with a generated Dockerfile and `pontoon.toml`, and linked to all others
//! under their service names. Nothing here talks to the cluster, so a file is refused before anything has changed.

mod container;
mod env_file;
mod files;
mod image;
mod interpolate;
mod merge;
mod mounts;
mod node;
mod ports;
mod service;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use pontoon_api::source::MAX_TEXT;
use pontoon_model::{AppName, Link};

use crate::small_file;
use interpolate::{Values, Variables};
use node::Node;
pub(crate) use service::Service;

/// The names that Docker Compose looks for.
const FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];

pub(crate) struct Project {
    pub(crate) name: AppName,
    /// In the order in which they start.
    pub(crate) services: Vec<Service>,
    /// The links that each of them gets.
    pub(crate) links: BTreeMap<String, Link>,
    /// What is ignored, or works differently than in Docker Compose.
    pub(crate) notes: Vec<String>,
}

/// What services may refer to.
struct Shared {
    project: AppName,
    folder: PathBuf,
    variables: Variables,
    secrets: Node,
    configs: Node,
    /// Services whose end others wait for.
    one_shots: BTreeSet<String>,
}

pub(crate) fn is_compose_file(path: &Path) -> bool {
    !path.is_dir()
        && path.extension().is_some_and(|end| end.eq_ignore_ascii_case("yaml") || end.eq_ignore_ascii_case("yml"))
}

pub(crate) fn find_in(folder: &Path) -> Option<PathBuf> {
    FILES.iter().map(|name| folder.join(name)).find(|path| path.is_file())
}

/// `name` overrides the name of the project, and `environment` the variables of `.env`.
pub(crate) fn load(
    path: &Path,
    name: Option<AppName>,
    environment: BTreeMap<String, String>,
) -> anyhow::Result<Project> {
    let folder = std::path::absolute(path)?.parent().context("it is not a file")?.canonicalize();
    let folder = folder.with_context(|| format!("cannot read {}", path.display()))?;
    let mut variables = Variables::new(environment);
    if folder.join(".env").is_file() {
        variables = variables.with_defaults(env_file::expanded(&folder.join(".env"), &variables, Values::new())?);
    }
    let mut reader = files::Reader::new(&folder);
    let (mut top, mut notes) = (reader.project(path, &variables)?, reader.notes);
    let own_name = variables.get("COMPOSE_PROJECT_NAME").or(top.take("name").text()?);
    let own_name = own_name.unwrap_or_else(|| folder.file_name().unwrap_or_default().to_string_lossy().into_owned());
    // Systems encode accents in different ways, which would give other apps, with empty volumes.
    ensure!(
        name.is_some() || own_name.is_ascii(),
        "the project's name {own_name:?} is not ASCII; choose another with --app NAME"
    );
    let project =
        name.map_or_else(|| slug(&own_name).parse(), Ok).context("choose a name for the project with --app NAME")?;
    let mut nodes = top.take("services").entries()?;
    share_builds(&mut nodes);
    let nodes = active(nodes, &variables, &mut notes)?;
    ensure!(!nodes.is_empty(), "it has no services; list them under `services:`");
    ensure!(nodes.len() <= Link::MOST, "it has {} services, and the limit is {}; split it", nodes.len(), Link::MOST);
    let one_shots = nodes.iter().flat_map(|(_, node)| service::awaited(node)).collect();
    let (secrets, configs) = (top.take("secrets"), top.take("configs"));
    let shared = Shared { project, folder, variables, secrets, configs, one_shots };
    let (mut services, mut errors) = (Vec::new(), Vec::new());
    for (name, node) in nodes {
        match Service::translate(&name, node, &shared, &mut notes) {
            Ok(service) => services.push(service),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    mounts::check_unshared(&services)?;
    notes.extend(other_notes(top, &shared.variables)?);
    if !services.iter().any(Service::is_web) {
        notes.push("no service gets an address; list an HTTP port under `ports` to give it one".into());
    }
    Ok(Project { name: shared.project, links: links(&services)?, services: ordered(services)?, notes })
}

/// The services without profiles, and those with one of `COMPOSE_PROFILES`.
fn active(
    all: Vec<(String, Node)>,
    variables: &Variables,
    notes: &mut Vec<String>,
) -> anyhow::Result<Vec<(String, Node)>> {
    let (chosen, mut active) = (variables.get("COMPOSE_PROFILES").unwrap_or_default(), Vec::new());
    let is_chosen = |profile: &String| chosen.split(',').map(str::trim).any(|one| one == profile || one == "*");
    let mut left_out = Vec::new();
    for (name, mut node) in all {
        match node.take("profiles").texts()? {
            profiles if profiles.is_empty() || profiles.iter().any(is_chosen) => active.push((name, node)),
            profiles => left_out.push(format!("{name} is left out; set COMPOSE_PROFILES={} to deploy it", profiles[0])),
        }
    }
    ensure!(!active.is_empty() || left_out.is_empty(), "{}", left_out.join("\n"));
    notes.extend(left_out);
    Ok(active)
}

/// A service that names the image of another one gets its build. Otherwise its host would pull that name from a registry.
fn share_builds(services: &mut [(String, Node)]) {
    let image = |service: &Node| Some(service.value["image"].as_str()?.trim_end_matches(":latest").to_owned());
    let built = services.iter().map(|(_, service)| service).filter(|service| !service.value["build"].is_null());
    let builds: BTreeMap<_, _> =
        built.filter_map(|service| Some((image(service)?, service.value["build"].clone()))).collect();
    for (_, service) in services.iter_mut().filter(|(_, service)| service.value["build"].is_null()) {
        if let Some(build) = image(service).and_then(|name| builds.get(&name)) {
            service.value["build"] = build.clone();
        }
    }
}

fn other_notes(mut top: Node, variables: &Variables) -> anyhow::Result<Vec<String>> {
    let mut notes: Vec<String> =
        variables.missing().iter().map(|name| format!("the variable {name} is not set, so it is empty")).collect();
    for (_, volume) in top.take("volumes").entries()? {
        notes.extend(volume.ignored().map(|note| format!("{note}; it is a new volume on the app's host")));
    }
    if top.take("networks").is_set() {
        notes.push("networks are ignored: all services of this file reach each other".into());
    }
    top.take("version");
    notes.extend(top.ignored());
    Ok(notes)
}

fn links(services: &[Service]) -> anyhow::Result<BTreeMap<String, Link>> {
    let mut links: BTreeMap<String, Link> = BTreeMap::new();
    for service in services {
        ensure!(
            links.values().all(|link| link.app != service.app),
            "two services would be the app {}; rename one",
            service.app
        );
        links.insert(service.name.to_ascii_lowercase(), Link::to(service.app.clone()));
    }
    for (alias, service) in
        services.iter().flat_map(|service| service.aliases.iter().map(move |alias| (alias, service)))
    {
        links.entry(alias.to_ascii_lowercase()).or_insert_with(|| Link::to(service.app.clone()));
    }
    links.keys().try_for_each(|name| Link::check_name(name)).map_err(|why| anyhow!(why))?;
    ensure!(
        links.len() <= Link::MOST,
        "its services have more than {} names; remove some container_name keys",
        Link::MOST
    );
    Ok(links)
}

/// By `depends_on`. Where that says nothing, web servers come last: they usually need the others.
fn ordered(mut waiting: Vec<Service>) -> anyhow::Result<Vec<Service>> {
    waiting.sort_by_key(Service::is_web);
    let mut done: Vec<Service> = Vec::new();
    while let Some(first) = waiting.first() {
        let unmet = |service: &Service| {
            service.needs.iter().find(|need| done.iter().all(|other| other.name != **need)).cloned()
        };
        let Some(next) = waiting.iter().position(|service| unmet(service).is_none()) else {
            let need = unmet(first).unwrap_or_default();
            bail!("{} depends on {need}, which is missing or part of a cycle; correct depends_on", first.name);
        };
        done.push(waiting.remove(next));
    }
    Ok(done)
}

fn read(path: &Path) -> anyhow::Result<String> {
    let text = small_file::read(path, MAX_TEXT.0).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Lowercase letters and digits, with a hyphen for everything else.
pub(crate) fn slug(text: &str) -> String {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-").to_ascii_lowercase()
}
