//! `volumes` of a service. A servo cannot mount files of its host or of the machine that deploys it, so these are copied or refused.

use std::collections::BTreeMap;

use anyhow::{Context, bail, ensure};

use super::{Node, Service, Shared, slug};

/// Many files mount these only to get the time zone.
const TIME_ZONE: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

pub(crate) struct Volume {
    /// In the container.
    pub(crate) path: String,
    /// Its name or folder in the compose file; `None` if it is anonymous.
    source: Option<String>,
}

struct Mount {
    source: Option<String>,
    target: String,
    is_bind: bool,
    read_only: bool,
}

impl Mount {
    /// `None` for a tmpfs.
    fn parse(item: &mut Node) -> anyhow::Result<Option<Self>> {
        if item.value.is_object() {
            let kind = item.take("type").text()?.unwrap_or_default();
            let (source, target) = (item.take("source").text()?, item.take("target").required()?);
            let read_only = item.take("read_only").parsed()?.unwrap_or(false);
            return Ok((kind != "tmpfs").then(|| Self { source, target, is_bind: kind == "bind", read_only }));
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
        Ok(Some(Self {
            source: source.map(str::to_owned),
            target: target.to_owned(),
            is_bind,
            read_only: mode.split(',').any(|word| word == "ro"),
        }))
    }
}

impl Service {
    pub(super) fn add_mounts(&mut self, mounts: Node, shared: &Shared, notes: &mut Vec<String>) -> anyhow::Result<()> {
        for mut item in mounts.items() {
            let note = match Mount::parse(&mut item)? {
                Some(mount) => self.add_mount(&mount, shared).with_context(|| item.path.clone())?,
                None => Some("a tmpfs is ignored".into()),
            };
            notes.extend(note.map(|note| format!("{}: {note}", item.path)).into_iter().chain(item.ignored()));
        }
        Ok(())
    }

    /// Returns a note if the mount works differently than in Docker Compose.
    fn add_mount(&mut self, mount: &Mount, shared: &Shared) -> anyhow::Result<Option<String>> {
        let target = &mount.target;
        let source = match &mount.source {
            _ if target.trim_end_matches('/').ends_with("/node_modules") => {
                return Ok(Some(format!("{target} is ignored, so that each release has its own packages")));
            }
            Some(source) if mount.is_bind => source,
            _ => return self.add_volume(mount).map(|()| None),
        };
        if TIME_ZONE.contains(&source.as_str()) {
            return Ok(Some(format!("{source} is ignored; set the variable TZ instead")));
        }
        ensure!(
            !source.ends_with("/docker.sock"),
            "apps cannot control the Docker engine of their host; remove this mount or service"
        );
        let local = shared.folder.join(source);
        let local = local.canonicalize().unwrap_or(local);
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
            self.image.copy(&local, target);
            return Ok((!mount.read_only)
                .then(|| format!("{source} is copied into the image; changes that the app makes to it are not kept")));
        }
        self.add_volume(mount)?;
        if !local.exists() || local.read_dir().with_context(|| format!("cannot read {source}"))?.next().is_none() {
            return Ok(Some(format!("{source} becomes a volume on the app's host")));
        }
        self.image.copy(&local, target);
        Ok(Some(format!(
            "{source} becomes a volume that gets these files once; add :ro if each deploy should update them"
        )))
    }

    fn add_volume(&mut self, Mount { source, target, .. }: &Mount) -> anyhow::Result<()> {
        let name = source.as_deref().map(slug).filter(|name| !name.is_empty()).unwrap_or_else(|| slug(target));
        // The end of a long path says the most.
        let name = name[name.len().saturating_sub(40)..].to_owned();
        let source = source.as_ref().map(|source| source.trim_end_matches('/').to_owned());
        let known = self.volumes.insert(name.clone(), Volume { path: target.trim_end_matches('/').to_owned(), source });
        ensure!(known.is_none(), "two mounts would be the volume {name}; mount it once, or rename one");
        Ok(())
    }
}

pub(super) fn check_unshared(services: &[Service]) -> anyhow::Result<()> {
    let mut users = BTreeMap::new();
    for service in services {
        for source in service.volumes.values().filter_map(|volume| volume.source.as_ref()) {
            if let Some(other) = users.insert(source, &service.name) {
                bail!(
                    "{other} and {} share the volume {source}, but a volume belongs to one app; give each its own, or deploy both as \
                     [processes] of one app",
                    service.name
                );
            }
        }
    }
    Ok(())
}
