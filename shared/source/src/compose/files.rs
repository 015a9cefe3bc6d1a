//! Makes one document of a compose file, its override file, and the files that it includes or extends.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use super::find::Purpose;
use super::inline::Inline;
use super::{FILES, Node, Tree, Values, Variables, env_file, merge, shown, tags};

/// The variables of Docker Compose that list the files of a project.
pub const LIST: &str = "COMPOSE_FILE";
pub const SEPARATOR: &str = "COMPOSE_PATH_SEPARATOR";
/// Of all files that are read. It also ends a cycle of `include`.
const MOST_FILES: usize = 50;
/// Of services that extend each other.
const MOST_EXTENDED: usize = 16;
/// What an included file adds to the project.
const RESOURCES: [&str; 5] = ["services", "volumes", "networks", "secrets", "configs"];

/// The files of the project, as `docker compose up` finds them: those of `COMPOSE_FILE`, or `path` and its override file. Neither applies to a
/// file with an unusual name, unless the variable begins with it.
pub(super) fn of_project(tree: &dyn Tree, path: &Path, variables: &Variables) -> Vec<PathBuf> {
    let is_usual = FILES.iter().any(|name| path.file_name() == Some(name.as_ref()));
    if let Some(list) = variables.get(LIST) {
        let separator = variables.get(SEPARATOR).filter(|one| !one.is_empty()).unwrap_or(":".into());
        let folder = path.parent().unwrap_or(path);
        let named =
            Vec::from_iter(list.split(&separator).filter(|name| !name.is_empty()).map(|name| folder.join(name)));
        if named.first().is_some_and(|first| is_usual || tree.resolve(first) == tree.resolve(path)) {
            return named;
        }
    }
    if let Some(base) = base_of(tree, path).filter(|_| !is_usual) {
        return vec![base, path.to_owned()];
    }
    let overrides = ["override.yml", "override.yaml"].map(|end| path.with_extension(end));
    [path.to_owned()].into_iter().chain(overrides.into_iter().find(|path| is_usual && tree.is_file(path))).collect()
}

/// A file such as `docker-compose.dokploy.yml` may only add to the services of another one beside it.
fn base_of(tree: &dyn Tree, path: &Path) -> Option<PathBuf> {
    Purpose::of(path.file_name()?.to_str()?)?;
    let services = |path: &Path| Some(Node::parse_plain(&tree.read(path).ok()?).ok()?.take("services").value);
    let is_whole = |service: &Value| ["image", "build", "extends"].iter().any(|key| !service[key].is_null());
    let own = services(path)?;
    let partial = Vec::from_iter(own.as_object()?.iter().filter(|(_, service)| !is_whole(service)));
    let for_production = ["docker-compose.prod.yml", "docker-compose.production.yml", "compose.prod.yaml"];
    let mut others = for_production.iter().chain(&FILES).map(|name| path.with_file_name(name));
    let completes =
        |other: &PathBuf| services(other).is_some_and(|all| partial.iter().all(|one| is_whole(&all[one.0])));
    others.find(|other| !partial.is_empty() && completes(other))
}

pub(super) struct Reader<'a> {
    tree: &'a dyn Tree,
    /// That of the project.
    folder: &'a Path,
    files_read: usize,
    keeps_variables: bool,
    pub(super) inline: Inline,
    pub(super) notes: Vec<String>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(tree: &'a dyn Tree, folder: &'a Path) -> Self {
        Self { tree, folder, files_read: 0, keeps_variables: false, inline: Inline::default(), notes: Vec::new() }
    }

    /// Only expands those that say which files and services are read.
    pub(super) fn keeping_variables(self) -> Self {
        Self { keeps_variables: true, ..self }
    }

    pub(super) fn project(&mut self, path: &Path, variables: &Variables) -> anyhow::Result<Node> {
        let all = of_project(self.tree, path, variables);
        let (first, others) = all.split_first().context("it has no file")?;
        let is_addition = first != path && variables.peek(LIST).is_none();
        if is_addition {
            self.notes.push(format!("it is merged into {}, which has the images of its services", shown(first)));
        } else {
            self.notes.extend((first != path).then(|| format!("{} is read, as {LIST} says", shown(first))));
            self.notes.extend(others.iter().map(|path| format!("{} is merged into it", shown(path))));
        }
        let folder = self.tree.resolve(first.parent().unwrap_or(self.folder));
        let first = self.whole(first, &folder, variables)?;
        let mut value = self.merged(first, others, &folder, variables)?;
        tags::forget(&mut value);
        Ok(Node { path: String::new(), value })
    }

    /// Relative paths in all of them begin at `folder`.
    fn merged(
        &mut self,
        mut all: Value,
        paths: &[PathBuf],
        folder: &Path,
        variables: &Variables,
    ) -> anyhow::Result<Value> {
        for path in paths {
            merge::files(&mut all, self.whole(path, folder, variables).with_context(|| shown(path))?);
        }
        Ok(all)
    }

    fn whole(&mut self, path: &Path, folder: &Path, variables: &Variables) -> anyhow::Result<Value> {
        let mut top = self.parsed(path, folder, variables)?;
        for include in top.take("include").items() {
            self.include(&mut top.value, include, folder, variables)?;
        }
        let mut known = BTreeMap::from([(path.to_owned(), top.value["services"].clone())]);
        for (name, service) in top.value.get_mut("services").and_then(Value::as_object_mut).into_iter().flatten() {
            let extended = self.extended(service.take(), path, &mut known, variables);
            *service = extended.with_context(|| format!("services.{name}.extends"))?;
        }
        Ok(top.value)
    }

    fn parsed(&mut self, path: &Path, folder: &Path, variables: &Variables) -> anyhow::Result<Node> {
        self.files_read += 1;
        ensure!(self.files_read <= MOST_FILES, "it needs more than {MOST_FILES} files; do they include each other?");
        let text = self.tree.read(path)?;
        let mut top = Node::parse_plain(&text)?;
        for service in members(&mut top.value, "services").filter(|service| service.is_object()) {
            self.inline.take_from(service, self.tree, folder);
            // Coolify's mark for jobs and some workers. Without `restart`, a job that ends well is not restarted here.
            service.as_object_mut().map(|keys| keys.remove("exclude_from_hc"));
        }
        let written = self.keeps_variables.then(|| top.value.clone());
        // The dialects ask for all required variables at once.
        top.expand(&variables.lenient())?;
        if let Some(written) = written {
            top.value = with_choices_of(written, top.value);
        }
        tags::mark(&mut top.value, &text)?;
        // An override file may have only comments.
        ensure!(top.value.is_object() || !top.is_set(), "it has no services; list them under `services:`");
        if folder != self.folder {
            rebase(&mut top.value, folder);
        }
        Ok(top)
    }

    /// An included file has a folder and an `.env` of its own.
    fn include(&mut self, top: &mut Value, mut item: Node, folder: &Path, outer: &Variables) -> anyhow::Result<()> {
        let in_folder = |node: Node| node.texts().map(|names| names.iter().map(|name| folder.join(name)).collect());
        let paths: Vec<PathBuf> = in_folder(item.take_or_self("path"))?;
        let first = paths.first().context("include needs a path")?;
        let own = item.take("project_directory").text()?.map(|name| folder.join(name));
        let own = own.unwrap_or_else(|| first.parent().unwrap_or(folder).to_owned());
        let mut env_files: Vec<PathBuf> = in_folder(item.take("env_file"))?;
        env_files.extend(Some(own.join(".env")).filter(|path| env_files.is_empty() && self.tree.is_file(path)));
        let defaults =
            env_files.iter().try_fold(Values::new(), |all, path| env_file::expanded(self.tree, path, outer, all))?;
        let mut included = self.merged(Value::Null, &paths, &own, &outer.with_defaults(defaults))?;
        tags::forget(&mut included);
        for kind in RESOURCES {
            let Value::Object(resources) = included[kind].take() else { continue };
            for (name, definition) in resources {
                ensure!(top[kind].is_null() || top[kind].is_object(), "{kind} must be a mapping");
                if top[kind].get(&name).is_some_and(|known| *known != definition) {
                    bail!("{kind}.{name} is also defined in {}; rename one of them", shown(first));
                }
                top[kind][name] = definition;
            }
        }
        Ok(())
    }

    /// `known` has the services of the files that have been read for this.
    fn extended(
        &mut self,
        mut service: Value,
        path: &Path,
        known: &mut BTreeMap<PathBuf, Value>,
        variables: &Variables,
    ) -> anyhow::Result<Value> {
        let mut path = path.to_owned();
        for _ in 0..MOST_EXTENDED {
            let Some(value) = service.as_object_mut().and_then(|keys| keys.remove("extends")) else {
                return Ok(service);
            };
            let mut extends = Node { path: "it".into(), value };
            let name = extends.take_or_self("service").required()?;
            if let Some(file) = extends.take("file").text()? {
                path = path.with_file_name(file);
            }
            if !known.contains_key(&path) {
                let folder = path.parent().context("it is not a file")?.to_owned();
                let services = self.parsed(&path, &folder, variables)?.take("services").value;
                known.insert(path.clone(), services);
            }
            let base = known[&path].get(&name).filter(|base| base.is_object());
            let mut base = base.with_context(|| format!("{} has no service {name}", shown(&path)))?.clone();
            merge::service(&mut base, service);
            service = base;
        }
        bail!("it is part of a cycle, or of a chain of more than {MOST_EXTENDED} services")
    }
}

/// `written`, with the values of `expanded` for the keys that say which files and services are read.
fn with_choices_of(mut written: Value, mut expanded: Value) -> Value {
    let replace = |to: &mut Value, from: &mut Value, key: &str| {
        if let Some((to, from)) = to.get_mut(key).zip(from.get_mut(key)) {
            *to = from.take();
        }
    };
    replace(&mut written, &mut expanded, "include");
    for (to, from) in members(&mut written, "services").zip(members(&mut expanded, "services")) {
        ["extends", "profiles", "env_file"].into_iter().for_each(|key| replace(to, from, key));
    }
    written
}

/// Makes the relative paths of a file begin at `folder`.
fn rebase(top: &mut Value, folder: &Path) {
    let rebased = |value: Option<&mut Value>| {
        if let Some(Value::String(path)) = value.filter(|path| !path.as_str().is_some_and(super::image::is_url)) {
            *path = folder.join(&*path).to_string_lossy().into_owned();
        }
    };
    let or_key = |value: &mut Value, key| rebased(if value.is_object() { value.get_mut(key) } else { Some(value) });
    for kind in ["secrets", "configs"] {
        members(top, kind).for_each(|definition| rebased(definition.get_mut("file")));
    }
    for service in members(top, "services") {
        if let Some(build) = service.get_mut("build") {
            build.as_object_mut().map(|keys| keys.entry("context").or_insert(".".into()));
            or_key(build, "context");
        }
        rebased(service.get_mut("env_file"));
        members(service, "env_file").for_each(|file| or_key(file, "path"));
        let is_bind =
            |mount: &&mut Value| mount["type"] == "bind" || mount.as_str().is_some_and(|text| text.starts_with('.'));
        members(service, "volumes").filter(is_bind).for_each(|mount| or_key(mount, "source"));
    }
}

/// The values of the mapping or list at `key`.
fn members<'a>(value: &'a mut Value, key: &str) -> impl Iterator<Item = &'a mut Value> {
    let all: Vec<_> = match value.get_mut(key) {
        Some(Value::Object(entries)) => entries.values_mut().collect(),
        Some(Value::Array(items)) => items.iter_mut().collect(),
        _ => Vec::new(),
    };
    all.into_iter()
}
