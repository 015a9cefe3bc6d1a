//! `volumes` of a service. A servo cannot mount files of its host or of the machine that deploys it, so it gets copies or they are refused.

use std::path::{Component, Path, PathBuf};

use anyhow::{Context, bail, ensure};
use pontoon_model::{MemoryBytes, VolumeSettings};
use serde_json::json;

use super::{Node, Service, Shared, slug};

/// Many files mount these only to get the time zone.
const TIME_ZONE: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

pub(crate) struct Volume {
    /// In the container.
    pub(crate) path: String,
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

    pub(super) fn mount_copy(&mut self, local: &Path, target: &str, read_only: bool) {
        let source = self.image.add_mount_source(local);
        self.container["mounts"][target.trim_end_matches('/')] = json!({ "source": source, "read_only": read_only });
    }

    /// Returns a note if the mount works differently than in Docker Compose.
    fn add_mount(&mut self, mount: &Mount, shared: &Shared) -> anyhow::Result<Option<String>> {
        let target = &mount.target;
        let source = match &mount.source {
            _ if target.trim_end_matches('/').ends_with("/node_modules") => {
                return Ok(Some(format!("{target} is ignored, so that each release has its own packages")));
            }
            Some(source) if mount.is_bind => source,
            name => return self.add_volume(name.as_deref().map(PathBuf::from), target).map(|()| None),
        };
        if TIME_ZONE.contains(&source.as_str()) {
            return Ok(Some(format!("{source} is ignored; set the variable TZ instead")));
        }
        ensure!(
            !source.ends_with("/docker.sock"),
            "apps cannot control the Docker engine of their host; remove this mount or service"
        );
        let local = resolved(&shared.folder.join(source));
        if Some(&local) == self.image.context.as_ref() {
            return Ok(Some(format!(
                "{source} is not mounted, because the image is built from it; what the app writes to {target} is not kept"
            )));
        }
        ensure!(
            local.starts_with(&shared.folder) && !source.starts_with('~') && !source.contains(':'),
            "{source} is outside the project's folder, and apps cannot mount files of their host; use a named volume, as in \"data:{target}\""
        );
        if local.is_file() || mount.read_only {
            ensure!(local.exists(), "{source} does not exist; create it, or remove the mount");
            self.mount_copy(&local, target, mount.read_only);
            return Ok((!mount.read_only).then(|| {
                format!("each servo gets a copy of {source}; changes that the app makes to it are not kept")
            }));
        }
        // Docker would make a folder of it, too, which is never what was meant.
        let is_missing_file = !local.exists()
            && local.extension().is_some_and(|end| end != "d" && Path::new(target).extension() == Some(end));
        ensure!(!is_missing_file, "{source} does not exist; create it as a file or a folder, or remove the mount");
        ensure!(
            !VolumeSettings::RESERVED.contains(&target.trim_end_matches('/')),
            "{target} cannot be a volume; add :ro to mount a copy of {source} with each deploy"
        );
        // The same in every checkout of the project.
        self.add_volume(Some(Path::new(".").join(local.strip_prefix(&shared.folder)?)), target)?;
        if !local.exists() || local.read_dir().with_context(|| format!("cannot read {source}"))?.next().is_none() {
            return Ok(Some(format!("{source} becomes a volume on the app's host")));
        }
        self.image.copy(&local, target);
        Ok(Some(format!(
            "{source} becomes a volume that gets these files once; add :ro if each deploy should update them"
        )))
    }

    fn add_volume(&mut self, source: Option<PathBuf>, target: &str) -> anyhow::Result<()> {
        let name = source.as_ref().map(|source| slug(&source.to_string_lossy()));
        let name = name.filter(|name| !name.is_empty()).unwrap_or_else(|| slug(target));
        // The end of a long path says the most.
        let name = name[name.len().saturating_sub(40)..].to_owned();
        let known = self.volumes.insert(name.clone(), Volume { path: target.trim_end_matches('/').to_owned(), source });
        ensure!(known.is_none(), "two mounts would be the volume {name}; mount it once, or rename one");
        Ok(())
    }
}

/// Without links and `..`, also if its last parts do not exist.
pub(super) fn resolved(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut done, part| {
        match part {
            Component::ParentDir => drop(done.pop()),
            part => done.push(part),
        }
        if done.has_root() { done.canonicalize().unwrap_or(done) } else { done }
    })
}

pub(super) fn check_unshared(services: &[Service]) -> anyhow::Result<()> {
    let mut all: Vec<(&PathBuf, &String)> = Vec::new();
    for service in services {
        all.extend(service.volumes.values().filter_map(|volume| Some((volume.source.as_ref()?, &service.name))));
    }
    // The folders in a folder come right after it.
    all.sort();
    for (at, (source, service)) in all.iter().enumerate() {
        let mut inside = all[at + 1..].iter().take_while(|(other, _)| other.starts_with(source));
        if let Some((_, other)) = inside.find(|(_, other)| other != service) {
            bail!(
                "{service} and {other} share the volume {}, but a volume belongs to one app; give each its own, or deploy both as \
                 [processes] of one app",
                source.display()
            );
        }
    }
    Ok(())
}
