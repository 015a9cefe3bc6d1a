//! `volumes` of a service: volumes, copies of the project's files, and folders of the host.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use pontoon_model::{HostMount, MemoryBytes, VolumeSettings};
use serde_json::{Value, json};

use super::{Kind, Node, Selection, Service, Shared, merge, upload};

/// Many files mount these only to get the time zone.
const TIME_ZONE: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

pub struct Volume {
    /// In the container.
    pub path: String,
    /// Its name in the compose file, or `./` and its folder in the project; `None` if it is anonymous.
    source: Option<PathBuf>,
}

struct Mount {
    source: Option<String>,
    target: String,
    is_bind: bool,
    read_only: bool,
}

impl Mount {
    fn parse(item: &mut Node) -> anyhow::Result<Self> {
        if item.value.is_object() {
            let kind = item.take("type").text()?.unwrap_or_default();
            let (source, target) = (item.take("source").text()?, item.take("target").required()?);
            let read_only = item.take("read_only").parsed()?.unwrap_or(false);
            ensure!(matches!(&*kind, "" | "bind" | "volume"), "{}: the type {kind} is not supported", item.path);
            return Ok(Self { source, target, is_bind: kind == "bind", read_only });
        }
        let text = item.required()?;
        // From the right, because a path of Windows has a colon, too.
        let (paths, mode) = text.rsplit_once(':').filter(|(_, mode)| !mode.starts_with('/')).unwrap_or((&text, ""));
        let (source, target) = paths.rsplit_once(':').map_or((None, paths), |(source, target)| (Some(source), target));
        ensure!(
            target.starts_with('/') && source != Some(""),
            "{}: {text:?} is not a mount; write it as in \"data:/data\"",
            item.path
        );
        let is_bind = source.is_some_and(|source| source.starts_with(['.', '~']) || source.contains(['/', '\\']));
        Ok(Self {
            source: source.map(str::to_owned),
            target: target.to_owned(),
            is_bind,
            read_only: mode.split(',').any(|word| word == "ro"),
        })
    }
}

impl Service {
    pub(super) fn add_mounts(&mut self, mounts: Node, shared: &Shared, notes: &mut Vec<String>) -> anyhow::Result<()> {
        for mut item in mounts.items() {
            let note = match item.value["type"] == "tmpfs" {
                true => self.add_tmpfs(&mut item)?,
                false => self.add_mount(&Mount::parse(&mut item)?, shared).with_context(|| item.path.clone())?,
            };
            ensure!(
                item.value["volume"]["subpath"].is_null(),
                "{}: subpath is not supported; mount the whole volume",
                item.path
            );
            notes.extend(note.map(|note| format!("{}: {note}", item.path)).into_iter().chain(item.ignored()));
        }
        Ok(())
    }

    fn add_tmpfs(&mut self, item: &mut Node) -> anyhow::Result<Option<String>> {
        let (_, target, mut options) = (item.take("type"), item.take("target").required()?, item.take("tmpfs"));
        let size = options.take("size").parsed()?.map(|MemoryBytes(bytes)| format!("size={bytes}"));
        self.container["tmpfs"][target.trim_end_matches('/')] = size.unwrap_or_default().into();
        Ok(options.ignored())
    }

    pub(super) fn mount_copy(
        &mut self,
        shared: &Shared,
        local: &Path,
        target: &str,
        read_only: bool,
    ) -> anyhow::Result<()> {
        if !self.add_secret_files(shared, local, target)? {
            let source = self.image.add_mount_source(shared.tree, local);
            self.container["mounts"][target.trim_end_matches('/')] =
                json!({ "source": source, "read_only": read_only });
        }
        Ok(())
    }

    /// Mounts the files at `local` that must not be in an image. Returns whether it is one itself.
    fn add_secret_files(&mut self, shared: &Shared, local: &Path, target: &str) -> anyhow::Result<bool> {
        let (tree, target) = (shared.tree, target.trim_end_matches('/'));
        let is_secret = |path: &Path| tree.entry(path).is_some_and(|entry| entry.is_secret);
        for path in
            [local.to_owned()].into_iter().chain(tree.below(local, Selection::All)?).filter(|path| is_secret(path))
        {
            let inside = format!("{target}/{}", path.strip_prefix(local)?.display());
            let inside = inside.trim_end_matches('/');
            self.add_file(inside, &format!("file {inside}"), tree.read(&path)?)?;
        }
        Ok(is_secret(local))
    }

    /// Returns a note if the mount works differently than in Docker Compose.
    fn add_mount(&mut self, mount: &Mount, shared: &Shared) -> anyhow::Result<Option<String>> {
        let target = &mount.target;
        let source = match &mount.source {
            _ if target.trim_end_matches('/').ends_with("/node_modules") => {
                return Ok(Some(format!("{target} is ignored, so that each release has its own packages")));
            }
            Some(source) if mount.is_bind => source,
            name => return self.add_volume(name.as_deref().map(PathBuf::from), mount, shared).map(|()| None),
        };
        if TIME_ZONE.contains(&source.as_str()) {
            return Ok(Some(format!("{source} is ignored; set the variable TZ instead")));
        }
        // The usual default for a file that the app can do without.
        if source == "/dev/null" && mount.read_only {
            return self.add_file(target, &format!("file {target}"), String::new()).map(|()| None);
        }
        let local = in_project(source, shared);
        if local.is_some() && local == self.image.context {
            return Ok(Some(format!(
                "{source} is not mounted, because the image is built from it; what the app writes to {target} is not kept"
            )));
        }
        let is_near = |local: &PathBuf| local.starts_with(&shared.root) || is_beside_project(local, shared);
        match local.filter(is_near) {
            Some(local) => self.mount_of_project(source, &local, mount, shared),
            None if source.starts_with('/') => {
                let plain =
                    |path: &str| Path::new(path).components().collect::<PathBuf>().to_string_lossy().replace('\\', "/");
                self.host.mounts.insert(plain(target), HostMount { source: plain(source), read_only: mount.read_only });
                Ok(None)
            }
            None => bail!(
                "{source} is outside the project's folder; use a named volume, as in \"data:{target}\", or the absolute path of a folder on \
                 the host"
            ),
        }
    }

    fn mount_of_project(
        &mut self,
        source: &str,
        local: &Path,
        mount: &Mount,
        shared: &Shared,
    ) -> anyhow::Result<Option<String>> {
        let (target, entry) = (&mount.target, shared.tree.entry(local));
        let is_written = !mount.read_only
            || shared.written.iter().any(|folder| local.starts_with(folder) || folder.starts_with(local));
        if let Some(entry) = entry.as_ref().filter(|entry| entry.kind == Kind::File || !is_written) {
            self.mount_copy(shared, local, target, mount.read_only)?;
            return Ok((!mount.read_only).then(|| match entry.is_secret {
                true => format!("{source} is read-only, because it has a password and is kept in memory"),
                false => format!("each servo gets a copy of {source}; changes that the app makes to it are not kept"),
            }));
        }
        // Docker would make a folder of it, too, which is never what was meant.
        let is_named_like_file =
            |end: &OsStr| end != "d" && (mount.read_only || Path::new(target).extension() == Some(end));
        let is_missing_file = entry.is_none() && local.extension().is_some_and(is_named_like_file);
        ensure!(!is_missing_file, "{source} does not exist; create it as a file or a folder, or remove the mount");
        ensure!(
            !VolumeSettings::RESERVED.contains(&target.trim_end_matches('/')),
            "{target} cannot be a volume; add :ro to mount a copy of {source} with each deploy"
        );
        // The same in every checkout of the project.
        self.add_volume(Some(Path::new(".").join(relative(local, &shared.root))), mount, shared)?;
        if entry.is_none() || shared.tree.below(local, Selection::All)?.is_empty() {
            return Ok(Some(format!("{source} becomes a volume")));
        }
        self.add_secret_files(shared, local, target)?;
        self.image.copy(shared.tree, local, target);
        let advice = if mount.read_only {
            ", because another service writes to it"
        } else {
            "; add :ro if each deploy should update them"
        };
        Ok(Some(format!("{source} becomes a volume that gets these files once{advice}")))
    }

    fn add_volume(&mut self, source: Option<PathBuf>, mount: &Mount, shared: &Shared) -> anyhow::Result<()> {
        let path = mount.target.trim_end_matches('/').to_owned();
        // The volumes of a group's services have one list of names.
        let name = match (&source, shared.options.is_group) {
            (Some(folder), true) if mount.is_bind => VolumeSettings::name_for(&format!("folder {}", folder.display())),
            (Some(source), _) => VolumeSettings::name_for(&source.display().to_string()),
            (None, true) => VolumeSettings::anonymous_name(&self.name, &path),
            (None, false) => String::new(),
        };
        let name = if name.is_empty() { VolumeSettings::name_for(&path) } else { name };
        let known = self.volumes.get(&name);
        ensure!(known.is_none_or(|known| known.source == source), "two mounts would be the volume {name}; rename one");
        if known.is_some() || mount.read_only {
            self.container["volume_mounts"][&path] = json!({ "volume": name, "read_only": mount.read_only });
        }
        self.volumes.entry(name).or_insert(Volume { path, source });
        Ok(())
    }
}

/// What the source of a bind mount would be among the user's files; `None` if it cannot be one of them.
fn in_project(source: &str, shared: &Shared) -> Option<PathBuf> {
    let is_near =
        !source.starts_with(['/', '~']) && !source.contains(':') || Path::new(source).starts_with(&shared.root);
    is_near.then(|| shared.tree.resolve(&shared.folder.join(source)))
}

/// Whether a path outside the project's folder can be mounted all the same: one in the same repository, or a missing
/// one beside that folder, such as Dokploy's `../files`.
fn is_beside_project(local: &Path, shared: &Shared) -> bool {
    let is_top =
        |folder: &&Path| *folder == Path::new(upload::FOLDER) || shared.tree.entry(&folder.join(".git")).is_some();
    let is_in_repository = shared.root.ancestors().find(is_top).is_some_and(|top| local.starts_with(top));
    let is_sibling = shared.root.parent().is_some_and(|parent| local.starts_with(parent));
    is_in_repository || is_sibling && shared.tree.entry(local).is_none()
}

/// With `..` for each step up.
fn relative(path: &Path, from: &Path) -> PathBuf {
    let inside = from.ancestors().enumerate().find_map(|(steps, top)| Some((steps, path.strip_prefix(top).ok()?)));
    inside.map_or(path.to_owned(), |(steps, rest)| PathBuf::from("../".repeat(steps)).join(rest))
}

/// Whether a service mounts the folder that it is built from, or its `src`, as for development.
pub(super) fn mounts_its_context(service: &Node) -> bool {
    let plain = |path: &str| PathBuf::from_iter(Path::new(path).components().filter(|part| part.as_os_str() != "."));
    let context =
        plain(&service.clone().take("build").take_or_self("context").text().ok().flatten().unwrap_or_default());
    let mounts =
        service.clone().take("volumes").items().into_iter().filter_map(|mut item| Mount::parse(&mut item).ok());
    let mut sources = mounts.filter(|mount| mount.is_bind).filter_map(|mount| Some(plain(&mount.source?)));
    sources.any(|source| source == context || source == context.join("src"))
}

/// A service of a group that only reads one of these must see what the others write.
pub(super) fn written_folders(services: &[(String, Node)], shared: &Shared) -> BTreeSet<PathBuf> {
    let is_context = |service: &Node, folder: &PathBuf| {
        let context = service.clone().take("build").take_or_self("context").text().ok().flatten();
        !service.value["build"].is_null() && in_project(&context.unwrap_or_default(), shared).as_ref() == Some(folder)
    };
    let mut written = BTreeSet::new();
    for (_, service) in services.iter().filter(|_| shared.options.is_group) {
        let mounts =
            service.clone().take("volumes").items().into_iter().filter_map(|mut item| Mount::parse(&mut item).ok());
        let folders = mounts
            .filter(|mount| mount.is_bind && !mount.read_only)
            .filter_map(|mount| in_project(&mount.source?, shared));
        written.extend(folders.filter(|folder| !shared.tree.is_file(folder) && !is_context(service, folder)));
    }
    written
}

/// Replaces `volumes_from` with the mounts that it stands for.
pub(super) fn copy_volumes_from(services: &mut [(String, Node)]) -> anyhow::Result<()> {
    let all = services.to_vec();
    for (_, service) in services {
        for named in service.take("volumes_from").texts()? {
            let (name, mode) = named.split_once(':').unwrap_or((&named, ""));
            let other = all.iter().find(|(other, node)| other == name && node.value["volumes_from"].is_null());
            let (_, other) = other
                .with_context(|| format!("{}.volumes_from must name a service that lists its volumes", service.path))?;
            let long = |mut item: Node| {
                let Mount { source, target, is_bind, read_only } = Mount::parse(&mut item)?;
                let source = source.unwrap_or_else(|| VolumeSettings::anonymous_name(name, &target));
                let kind = if is_bind { "bind" } else { "volume" };
                Ok(json!({ "type": kind, "source": source, "target": target, "read_only": read_only || mode == "ro" }))
            };
            let mounts =
                other.clone().take("volumes").items().into_iter().map(long).collect::<anyhow::Result<Value>>()?;
            let own = std::mem::replace(&mut service.value, json!({ "volumes": mounts }));
            merge::service(&mut service.value, own);
        }
    }
    Ok(())
}

/// Names the volumes that are missing among those that the file declares, as they may be misspelled. Templates declare none.
pub(super) fn undeclared(services: &[Service], declared: &Value) -> Vec<String> {
    let Some(declared) = declared.as_object().filter(|declared| !declared.is_empty()) else { return Vec::new() };
    let sources =
        services.iter().flat_map(|service| service.volumes.values()).filter_map(|volume| volume.source.as_ref());
    // `volumes_from` gives those a name.
    let is_anonymous = |name: &str| {
        services.iter().filter_map(|service| service.volumes.get(name)).any(|volume| volume.source.is_none())
    };
    let names = sources.filter(|source| !source.starts_with(".")).filter_map(|source| source.to_str());
    let missing = names.filter(|name| !declared.contains_key(*name) && !is_anonymous(name));
    missing
        .map(|name| format!("the volume {name} is not listed under `volumes`; if it is new, it starts empty"))
        .collect()
}

pub(super) fn check_sharing(services: &[Service], is_group: bool) -> anyhow::Result<()> {
    let mut all: Vec<(&PathBuf, &String, &String)> = Vec::new();
    for service in services {
        all.extend(
            service.volumes.iter().filter_map(|(name, volume)| Some((volume.source.as_ref()?, &service.name, name))),
        );
    }
    for (source, service, name) in &all {
        for (other_source, other, other_name) in all.iter().filter(|(_, other, _)| other != service) {
            let (is_inside, [outer, inner]) =
                (other_source.starts_with(source), [source, other_source].map(|path| path.display()));
            ensure!(
                is_group || !is_inside,
                "{service} and {other} share the volume {outer}, but each service of this project has volumes of its own, since an earlier \
                 version of Pontoon has deployed it. Deploy the file under another name, and copy the data with `pontoon volume export` \
                 and `import`"
            );
            ensure!(
                !is_inside || source == other_source,
                "{service} mounts {outer} and {other} mounts {inner}, but services can only share a whole folder; mount the same one in both"
            );
            ensure!(
                !is_group || name != other_name || source == other_source,
                "{outer} and {inner} would both be the volume {name}; rename one"
            );
        }
    }
    Ok(())
}
