//! Translates a compose file into apps: one for each service, with a generated Dockerfile and `pontoon.toml`. It changes nothing, so a file
//! is refused before anything has changed. Controllers deploy the result; the CLI shows it, and learns which files to upload.
//!
//! Errors are only ever shown to people, so they are `anyhow`'s, whose contexts give the place in the file.

mod choices;
mod container;
pub(crate) mod dialect;
mod document;
mod env_file;
mod files;
mod find;
mod health;
mod host;
mod image;
mod inline;
mod interpolate;
mod merge;
mod mounts;
mod node;
mod options;
mod outline;
mod pack;
mod ports;
mod postgres;
pub(crate) mod references;
mod service;
mod tags;
#[cfg(test)]
mod tests;
mod tree;
pub(crate) mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};
use pontoon_api::manifest::Manifest;
use pontoon_api::projects::PlannedValue;
use pontoon_model::{AddressChoices, CopySettings, Failover, Link, Privilege, ProjectName, slug};
use serde_json::json;

pub use choices::check_choices;
pub use dialect::{Address, Exposure, HostNames};
pub use files::{LIST as FILE_LIST, SEPARATOR as FILE_SEPARATOR};
pub use find::{Found, is_compose_name};
pub use image::{Repository, is_image_name};
pub use interpolate::Values;
pub(crate) use interpolate::{Variables, closing_brace};
pub(crate) use node::Node;
pub use options::Options;
pub(crate) use options::Template;
pub use postgres::Postgres;
pub use service::Service;
pub use tree::{Entry, Kind, Selection, Tree};
pub use upload::{Settings, Upload};

/// The names that Docker Compose looks for.
pub const FILES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];

pub struct Project {
    pub name: ProjectName,
    /// Each after those that it depends on.
    pub services: Vec<Service>,
    pub copies: CopySettings,
    /// What is ignored, or works differently than in Docker Compose.
    pub notes: Vec<String>,
    /// The names of the variables that it has asked for, each with whether it had a value.
    pub used_variables: BTreeMap<String, bool>,
    /// Where the variables without a value get one from.
    pub values: Vec<PlannedValue>,
    /// To be kept for later deploys.
    pub generated: Values,
    /// Likewise.
    pub addresses: AddressChoices,
    inline: inline::Inline,
}

/// What services may refer to.
struct Shared<'a> {
    tree: &'a dyn Tree,
    options: &'a Options,
    folder: PathBuf,
    root: PathBuf,
    variables: Variables,
    dialects: &'a dialect::Reading,
    secrets: Node,
    configs: Node,
    /// Services whose end others wait for.
    awaited: BTreeSet<String>,
    /// Services that others depend on.
    needed: BTreeSet<String>,
    /// The folders of the project that a service of the group writes to.
    written: BTreeSet<PathBuf>,
}

/// The name that Docker Compose would give the project, and whether that is only the name of its folder.
pub fn name_of(tree: &dyn Tree, path: &Path, environment: Values) -> anyhow::Result<(ProjectName, bool)> {
    let folder = folder_of(tree, path)?;
    let (variables, mut name) = (variables_of(tree, &folder, environment)?, None);
    for path in files::of_project(tree, path, &variables) {
        name = Node::parse_plain(&tree.read(&path)?).ok().and_then(|mut top| top.take("name").text().ok()?).or(name);
    }
    let name = name.map(|name| variables.expand(&name, &Values::new())).transpose()?;
    let name = variables.get("COMPOSE_PROJECT_NAME").or(name);
    let is_of_folder = name.is_none();
    let name = name.unwrap_or_else(|| folder.file_name().unwrap_or_default().to_string_lossy().into_owned());
    // Systems encode accents in different ways, which would give other apps, with empty volumes.
    ensure!(name.is_ascii(), "the project's name {name:?} is not ASCII; choose another with --app NAME");
    Ok((slug(&name).parse().context("choose a name for the project with --app NAME")?, is_of_folder))
}

fn folder_of(tree: &dyn Tree, path: &Path) -> anyhow::Result<PathBuf> {
    Ok(tree.resolve(path.parent().context("it is not a file")?))
}

fn variables_of(tree: &dyn Tree, folder: &Path, environment: Values) -> anyhow::Result<Variables> {
    let (variables, file) = (Variables::new(environment), folder.join(".env"));
    Ok(match tree.is_file(&file) {
        true => variables.with_defaults(env_file::expanded(tree, &file, &variables, Values::new())?),
        false => variables,
    })
}

/// `path` is absolute. Before the project is deployed, [`Project::check_values`] must pass.
pub fn load(tree: &dyn Tree, path: &Path, options: &Options) -> anyhow::Result<Project> {
    let source = document::Source::new(tree, path, options)?;
    let dialects = dialect::read(&source)?;
    translate(&source, &dialects).map_err(|error| match outline::check_values(&options.name, &dialects.values) {
        // The error may only be about what stands in for these.
        Err(missing) => anyhow!("{missing}\nWithout them: {error:#}"),
        Ok(()) => error,
    })
}

fn translate(source: &document::Source, dialects: &dialect::Reading) -> anyhow::Result<Project> {
    let (options, folder, variables) = (source.options, source.folder.clone(), source.variables(&dialects.filled)?);
    let document::Document { mut top, services: nodes, inline, mut notes } = source.read(&variables)?;
    let (secrets, configs, root) =
        (top.take("secrets"), top.take("configs"), options.root.clone().unwrap_or(folder.clone()));
    let awaited = nodes.iter().flat_map(|(_, node)| service::awaited(node)).collect();
    let needed =
        nodes.iter().flat_map(|(_, node)| service::needs(&mut node.clone()).unwrap_or_default().into_keys()).collect();
    let (overlay, written) = (inline.over(source.tree), BTreeSet::new());
    let tree = &overlay;
    let mut shared =
        Shared { tree, options, folder, root, variables, dialects, secrets, configs, awaited, needed, written };
    shared.written = mounts::written_folders(&nodes, &shared);
    let mut services = translate_all(nodes, &shared, &mut notes)?;
    mounts::check_sharing(&services, options.is_group)?;
    check_names(&mut services)?;
    add_container_names(&mut services, options);
    let copies = copy_settings(top.take("x-pontoon"), &services).context("x-pontoon")?;
    notes.extend(mounts::undeclared(&services, &top.value["volumes"]));
    notes.extend(other_notes(top, &shared)?);
    notes.extend(dialects.notes.iter().cloned());
    if !services.iter().any(|service| service.is_web() || service.withheld.is_some()) {
        notes.push("no service gets an address; list an HTTP port under `ports` to give it one".into());
    }
    let mut seen = BTreeSet::new();
    notes.retain(|note| seen.insert(note.clone()));
    let mut used_variables = shared.variables.used();
    // A value of ours is none that a later deploy could lack.
    used_variables.extend(dialects.used.iter().map(|(name, has_value)| (name.clone(), *has_value)));
    drop(shared);
    drop(overlay);
    Ok(Project {
        name: options.name.clone(),
        services: ordered(services)?,
        copies,
        notes,
        used_variables,
        values: dialects.values.clone(),
        generated: dialects.generated.clone(),
        addresses: dialects.addresses.clone(),
        inline,
    })
}

/// Reports the errors of all services together.
fn translate_all(nodes: Vec<(String, Node)>, shared: &Shared, notes: &mut Vec<String>) -> anyhow::Result<Vec<Service>> {
    let (mut services, mut errors) = (Vec::new(), Vec::new());
    for (name, node) in nodes {
        match Service::translate(&name, node, shared, notes) {
            Ok(service) => services.push(service),
            Err(error) => errors.push(format!("{error:#}")),
        }
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(services)
}

/// `x-pontoon` has `replicas`, `failover` and `snapshots`, as `pontoon.toml` does.
fn copy_settings(mut node: Node, services: &[Service]) -> anyhow::Result<CopySettings> {
    let mut manifest = json!({ "volumes": { "all": { "path": "/data" } } });
    for (key, value) in node.clone().entries()? {
        match key.as_str() {
            "replicas" | "failover" => manifest["volumes"][&key] = value.value,
            "snapshots" => manifest[&key] = node.take(&key).value,
            _ => bail!("{key} is unknown; it can have replicas, failover and snapshots"),
        }
    }
    let parsed = Manifest::parse_unnamed(&toml::to_string(&manifest)?);
    let settings = parsed.map_err(|why| anyhow!(why.replace("[volumes] ", "")))?.settings();
    let is_pid_1 = |service: &&Service| !service.volumes.is_empty() && service.container["init"] == false;
    if let Some(service) = services.iter().find(is_pid_1).filter(|_| settings.replica == Some(Failover::Auto)) {
        bail!("automatic failover needs Pontoon's init to stop {}; remove `init: false`", service.name);
    }
    let pontoon_model::ReleaseSettings { replica, snapshots, declines_replica, .. } = settings;
    Ok(CopySettings { replica, snapshots, declines_replica })
}

fn other_notes(mut top: Node, shared: &Shared) -> anyhow::Result<Vec<String>> {
    let mut missing = shared.variables.missing();
    missing.retain(|name| shared.dialects.values.iter().all(|value| value.name != *name));
    let mut notes =
        Vec::from_iter(missing.iter().map(|name| format!("the variable {name} is not set, so it is empty")));
    for (_, mut volume) in top.take("volumes").entries()? {
        if volume.value["driver"] == "local" {
            volume.take("driver");
        }
        notes.extend(volume.ignored().map(|note| format!("{note}; it is a new volume of this project")));
    }
    // Balancers reach a service without the network of a platform's proxy.
    let is_of_proxy = |(name, network): &(String, Node)| {
        let name = network.value["name"].as_str().unwrap_or(name);
        ["dokploy-network", "coolify"].contains(&name)
    };
    if !top.take("networks").entries()?.iter().all(is_of_proxy) {
        notes.push("networks are ignored: all services of this file reach each other and the internet".into());
    }
    for key in ["name", "version"] {
        top.take(key);
    }
    notes.extend(top.ignored());
    Ok(notes)
}

/// Also gives the services the names that others have for them under `links`.
fn check_names(services: &mut [Service]) -> anyhow::Result<()> {
    let names: BTreeSet<String> = services.iter().map(|service| service.name.to_ascii_lowercase()).collect();
    let (linked, mut apps): (Vec<_>, _) =
        (services.iter().flat_map(|service| service.links.clone()).collect(), BTreeSet::new());
    for service in &mut *services {
        let own = service.name.to_ascii_lowercase();
        Link::check_name(&own).map_err(|why| anyhow!(why))?;
        ensure!(apps.insert(service.app.clone()), "two services would be the app {}; rename one", service.app);
        service
            .aliases
            .extend(linked.iter().filter(|(to, _)| *to == service.name).map(|(_, alias)| alias.to_ascii_lowercase()));
        service.aliases.retain(|alias| !names.contains(alias) && Link::check_name(alias).is_ok());
        service.aliases.insert(own);
    }
    let all: BTreeSet<_> = services.iter().flat_map(|service| &service.aliases).collect();
    ensure!(
        all.len() <= Link::MOST,
        "its services have more than {} names; remove some container_name keys",
        Link::MOST
    );
    Ok(())
}

/// Adds the name that Docker Compose gives the first container of each service, as long as that leaves room for other links.
fn add_container_names(services: &mut [Service], options: &Options) {
    let taken: BTreeSet<_> = services.iter().flat_map(|service| service.aliases.clone()).collect();
    for service in services.iter_mut().filter(|_| options.is_group).take((Link::MOST - taken.len()) / 2) {
        let name = format!("{}-{}-1", options.name, service.name.to_ascii_lowercase());
        service.aliases.extend(Some(name).filter(|name| !taken.contains(name) && Link::check_name(name).is_ok()));
    }
}

/// By `depends_on`. Where that says nothing, web servers come last.
fn ordered(mut waiting: Vec<Service>) -> anyhow::Result<Vec<Service>> {
    let names: BTreeSet<String> = waiting.iter().map(|service| service.name.clone()).collect();
    for service in &mut waiting {
        service.needs.retain(|name, need| need.is_required || names.contains(name));
        if let Some(need) = service.needs.keys().find(|need| !names.contains(*need)) {
            bail!("{} depends on {need}, which is not among the services; correct depends_on", service.name);
        }
    }
    waiting.sort_by_key(Service::is_web);
    let mut done: Vec<Service> = Vec::new();
    while !waiting.is_empty() {
        let is_free = |service: &Service| service.needs.keys().all(|need| done.iter().any(|other| other.name == *need));
        let Some(next) = waiting.iter().position(is_free) else {
            let names: Vec<_> = waiting.iter().map(|service| service.name.as_str()).collect();
            bail!("these services are part of a cycle, or wait for one: {}; correct depends_on", names.join(", "));
        };
        done.push(waiting.remove(next));
    }
    Ok(done)
}

/// What an admin runs to give a service these privileges.
pub fn grant_command(project: &ProjectName, service: &str, host: &str, privileges: &BTreeSet<Privilege>) -> String {
    let words = [project.as_str(), service, "--host", host].map(str::to_owned).into_iter();
    let words: Vec<_> = words.chain(privileges.iter().map(Privilege::to_string)).collect();
    let warning = if privileges.iter().any(Privilege::is_root) { "    # amounts to root on that host" } else { "" };
    format!("pontoon project grant {}{warning}", pontoon_kit::shell::line(&words))
}

/// A path as its user knows it.
fn shown(path: &Path) -> String {
    path.strip_prefix(upload::FOLDER).unwrap_or(path).display().to_string()
}

/// As a name is written in a variable.
pub(crate) fn variable_part(name: &str) -> String {
    slug(name).replace('-', "_").to_ascii_uppercase()
}

/// `PROJECT-SERVICE`, or `PROJECT` if both are the same. One that would be too long ends with a hash.
pub fn app_name(project: &ProjectName, service: &str) -> anyhow::Result<pontoon_model::AppName> {
    let name = Some(slug(service))
        .filter(|own| own != project.as_str())
        .map_or(project.to_string(), |own| format!("{project}-{own}"));
    let shortened =
        || format!("{}-{}", name[..33].trim_end_matches('-'), &pontoon_model::Digest::of(name.as_bytes()).short()[..6]);
    let name = if name.len() > pontoon_model::AppName::MAX_LEN { shortened() } else { name.clone() };
    name.parse().with_context(|| format!("{service:?} needs a name with letters or digits"))
}
