//! Reads a compose file with its variables into one document.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::ensure;
use pontoon_model::Link;

use super::find::Purpose;
use super::inline::Inline;
use super::{Node, Options, Tree, Values, Variables, files, folder_of, mounts, variables_of};

/// A compose file, and what it is deployed with.
pub(super) struct Source<'a> {
    pub(super) tree: &'a dyn Tree,
    pub(super) path: &'a Path,
    pub(super) folder: PathBuf,
    pub(super) options: &'a Options,
}

pub(super) struct Document {
    /// Without the services.
    pub(super) top: Node,
    /// Those that its profiles choose.
    pub(super) services: Vec<(String, Node)>,
    pub(super) inline: Inline,
    pub(super) notes: Vec<String>,
}

impl<'a> Source<'a> {
    pub(super) fn new(tree: &'a dyn Tree, path: &'a Path, options: &'a Options) -> anyhow::Result<Self> {
        Ok(Self { tree, path, folder: folder_of(tree, path)?, options })
    }

    /// Whether its name says that it is for Coolify or Dokploy.
    pub(super) fn is_for_platform(&self) -> bool {
        self.path.file_name().and_then(|name| Purpose::of(name.to_str()?)) == Some(Purpose::Platform)
    }

    /// From `filled`, the shell, the project and `.env`, in this order.
    pub(super) fn variables(&self, filled: &Values) -> anyhow::Result<Variables> {
        let Options { name, stored, variables, .. } = self.options;
        // An empty variable of the shell would hide a secret that was generated in its place.
        let shell = variables.iter().filter(|(name, value)| !value.is_empty() || !stored.contains_key(*name));
        let all = stored.iter().chain(shell).chain(filled).map(|(name, value)| (name.clone(), value.clone()));
        let named = Values::from([("COMPOSE_PROJECT_NAME".into(), name.to_string())]);
        Ok(variables_of(self.tree, &self.folder, all.collect())?.with_defaults(named))
    }

    pub(super) fn read(&self, variables: &Variables) -> anyhow::Result<Document> {
        let mut document = self.document(files::Reader::new(self.tree, &self.folder), variables)?;
        mounts::copy_volumes_from(&mut document.services)?;
        self.keep_active(document, variables)
    }

    /// Leaves the variables in the text, but counts them as used.
    pub(super) fn read_as_written(&self, variables: &Variables) -> anyhow::Result<Document> {
        let reader = files::Reader::new(self.tree, &self.folder).keeping_variables();
        self.keep_active(self.document(reader, variables)?, variables)
    }

    fn document(&self, mut reader: files::Reader, variables: &Variables) -> anyhow::Result<Document> {
        let mut top = reader.project(self.path, variables)?;
        let mut services = top.take("services").entries()?;
        share_builds(&mut services);
        Ok(Document { top, services, inline: reader.inline, notes: reader.notes })
    }

    fn keep_active(&self, mut document: Document, variables: &Variables) -> anyhow::Result<Document> {
        document.services = active(document.services, variables, &mut document.notes)?;
        let count = document.services.len();
        ensure!(count > 0, "it has no services; list them under `services:`");
        ensure!(count <= Link::MOST, "it has {count} services, and the limit is {}; split it", Link::MOST);
        Ok(document)
    }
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

/// A service that names the image of another one gets its build. Otherwise its host would try to pull that name.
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
