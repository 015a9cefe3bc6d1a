//! One service of a compose file as an app.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, anyhow, bail, ensure};
use pontoon_api::SetScale;
use pontoon_api::manifest::Manifest;
use pontoon_model::{AppName, MemoryBytes, ProcessName, Runtime};
use serde_json::{Value, json};

use super::image::Image;
use super::mounts::{Volume, resolved};
use super::{Node, Shared, container, env_file, ports, read, slug};
use crate::pack::{self, PackError, Packed};
use crate::shell::quoted;

const DOCKERFILE: &str = Runtime::COMPOSE_DOCKERFILE;
/// Keys that ask for what servos do anyway.
const IMPLIED: [&str; 2] = ["restart", "expose"];

pub(crate) struct Service {
    pub(crate) name: String,
    pub(crate) app: AppName,
    pub(crate) process: ProcessName,
    /// Only what the file says.
    pub(crate) scale: SetScale,
    pub(crate) env: BTreeMap<String, String>,
    pub(crate) image: Image,
    /// By name.
    pub(crate) volumes: BTreeMap<String, Volume>,
    pub(crate) manifest: String,
    pub(crate) has_memory_limit: bool,
    /// `[container]` of its manifest.
    pub(super) container: Value,
    pub(super) aliases: Vec<String>,
    pub(super) needs: Vec<String>,
}

/// The services whose successful end this one waits for.
pub(super) fn awaited(service: &Node) -> impl Iterator<Item = String> {
    let all = service.value["depends_on"].as_object().into_iter().flatten();
    all.filter(|(_, how)| how["condition"] == "service_completed_successfully").map(|(name, _)| name.clone())
}

impl Service {
    /// What is reserved for a service that says nothing about its memory.
    pub(crate) const MEMORY: MemoryBytes = MemoryBytes::mib(512);

    pub(super) fn translate(
        name: &str,
        mut node: Node,
        shared: &Shared,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Self> {
        node.refuse("extends", "write the merged file with `docker compose config`, and deploy that")?;
        node.refuse("volumes_from", "give each service its own volumes")?;
        node.refuse("network_mode", "remove it, and list the port to publish under `ports`")?;
        let app = match slug(name) {
            same if same == shared.project.as_str() => shared.project.clone(),
            other => format!("{}-{other}", shared.project)
                .parse()
                .with_context(|| format!("{name} needs a shorter name, or the project does (--app NAME)"))?,
        };
        let mut image = Image::of(&mut node, shared, notes)?;
        let public = ports::public(node.take("ports"), &app, notes)?;
        let mut env = environment(&mut node, shared, &mut image, notes)?;
        if let Some((_, port)) = &public {
            image.set("LABEL pontoon.port=", &port.to_string())?;
        }
        // No app can have a variable of this name.
        env.remove("PORT").map_or(Ok(()), |port| image.set("ENV PORT=", &port))?;
        let (scale, has_memory_limit) = scale(&mut node, notes)?;
        let process = public.map_or_else(|| "server".parse(), |(process, _)| Ok(process))?;
        let required = node.take("depends_on").entries()?.into_iter().filter(|(_, how)| how.value["required"] != false);
        let mut service = Self {
            name: name.to_owned(),
            app,
            scale: SetScale { process: Some(process.clone()), ..scale },
            process,
            env,
            image,
            volumes: BTreeMap::new(),
            manifest: String::new(),
            has_memory_limit,
            container: json!({ "port_variable": false, "memory_limit": has_memory_limit }),
            aliases: aliases(&mut node)?,
            needs: required.map(|(name, _)| name).collect(),
        };
        service.add_mounts(node.take("volumes"), shared, notes)?;
        container::add_options(&mut node, &mut service.container)?;
        let command = service.override_program(&mut node, shared.one_shots.contains(name))?;
        service.manifest = toml::to_string(&service.settings(&mut node, command, shared, notes)?)?;
        Manifest::parse(&service.manifest).map_err(|why| anyhow!("{}: the generated {why}", node.path))?;
        IMPLIED.iter().for_each(|key| drop(node.take(key)));
        notes.extend(node.ignored());
        Ok(service)
    }

    pub(crate) fn is_web(&self) -> bool {
        self.process == ProcessName::web()
    }

    pub(crate) fn pack(&self) -> Result<Packed, PackError> {
        // The empty Procfile replaces that of the folder, whose commands would replace those of the image.
        let texts = [(DOCKERFILE, &*self.image.dockerfile), (crate::manifest::FILE, &self.manifest), ("Procfile", "")];
        pack::pack_generated(self.image.context.as_deref(), &texts, &self.image.copies)
    }

    /// Returns its `command`. For one that `runs_once`, that begins with its `entrypoint`.
    fn override_program(&mut self, node: &mut Node, runs_once: bool) -> anyhow::Result<Option<Vec<String>>> {
        for (key, instruction) in [("working_dir", "WORKDIR "), ("user", "USER "), ("stop_signal", "STOPSIGNAL ")] {
            node.take(key).text()?.map_or(Ok(()), |value| self.image.set(instruction, &value))?;
        }
        let (mut entrypoint, mut command) = (node.take("entrypoint").words()?, node.take("command").words()?);
        if let Some(words) = entrypoint.as_mut().filter(|words| runs_once && !words.is_empty()) {
            command = Some([std::mem::take(words), command.unwrap_or_default()].concat());
        }
        if let Some(words) = &entrypoint {
            self.image.set_words("ENTRYPOINT", words);
        }
        // Another entrypoint also drops the command of the image.
        if entrypoint.is_some() || command.is_some() {
            self.image.set_words("CMD", command.as_deref().unwrap_or_default());
        }
        Ok(command)
    }

    /// The content of its `pontoon.toml`.
    fn settings(
        &mut self,
        node: &mut Node,
        command: Option<Vec<String>>,
        shared: &Shared,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Value> {
        let volumes: BTreeMap<_, _> =
            self.volumes.iter().map(|(name, volume)| (name, json!({ "path": volume.path }))).collect();
        let mut settings = json!({
            // Otherwise an ARG or a secret mount would get the variable of its name from `environment`.
            "build": { "runtime": "dockerfile", "dockerfile": DOCKERFILE, "process": self.process, "variables": false },
            // Many images install themselves at their first start.
            "health": { "type": "tcp", "timeout": "5m" },
            "volumes": volumes,
        });
        let mut check = node.take("healthcheck");
        if let Some(command) = health_command(&mut check)? {
            settings["health"]["command"] = command.into();
        }
        notes.extend(check.ignored());
        if shared.one_shots.contains(&self.name) {
            let command = command.with_context(|| {
                format!("other services wait for {} to complete, so it needs a `command` or an `entrypoint`", node.path)
            })?;
            (settings["deploy"]["release"], self.scale.count) = (shell_line(&command).into(), Some(0));
        }
        for (kind, all, folder) in [("secret", &shared.secrets, "/run/secrets"), ("config", &shared.configs, "")] {
            for mut item in node.take(&format!("{kind}s")).items() {
                let name = item.take_or_self("source").required()?;
                let target = item.take("target").text()?.unwrap_or_else(|| name.clone());
                let path = if target.starts_with('/') { target } else { format!("{folder}/{target}") };
                let mut definition = all.clone().take(&name);
                notes.extend(item.ignored());
                if kind == "config" && definition.value["file"].is_string() {
                    self.mount_copy(&config_file(&definition.take("file"), shared)?, &path, true);
                    continue;
                }
                let variable = format!("compose_{kind}_{}", slug(&name).replace('-', "_")).to_ascii_uppercase();
                self.env.insert(variable.clone(), content(definition, shared)?);
                settings["files"][path] = variable.into();
            }
        }
        settings["container"] = self.container.take();
        Ok(settings)
    }
}

fn environment(
    node: &mut Node,
    shared: &Shared,
    image: &mut Image,
    notes: &mut Vec<String>,
) -> anyhow::Result<BTreeMap<String, String>> {
    let own = node.take("environment").values(&shared.variables)?;
    let mut env = env_file::merged(node.take("env_file"), own, shared)?;
    for name in env.keys() {
        let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-:".contains(c));
        ensure!(is_name && !name.starts_with("PONTOON_"), "{}: {name:?} cannot be the name of a variable", node.path);
    }
    // The variables of apps have the names that shells allow. Others, such as `discovery.type`, go into the image.
    for (name, value) in
        env.extract_if(.., |name, _| name.contains(['.', '-', ':']) || name.starts_with(|c: char| c.is_ascii_digit()))
    {
        image.set(&format!("ENV {name}="), &value)?;
        notes.push(format!(
            "{}: because of its name, {name} becomes part of the image, which is not encrypted",
            node.path
        ));
    }
    Ok(env)
}

fn config_file(file: &Node, shared: &Shared) -> anyhow::Result<PathBuf> {
    let (name, folder) = (file.required()?, &shared.folder);
    let found = Some(resolved(&folder.join(&name))).filter(|path| path.starts_with(folder) && path.exists());
    found.with_context(|| format!("{}: {name} does not exist in the project's folder", file.path))
}

/// Of a secret or a config.
fn content(mut definition: Node, shared: &Shared) -> anyhow::Result<String> {
    if let Some(file) = definition.take("file").text()? {
        return read(&shared.folder.join(file));
    }
    let of_variable = definition.take("environment").text()?.and_then(|variable| shared.variables.get(&variable));
    let value = definition.take("content").text()?.or(of_variable);
    value.with_context(|| format!("{} needs a `file`, or an `environment` variable that is set", definition.path))
}

/// Also returns whether its memory is limited, and not only reserved.
fn scale(node: &mut Node, notes: &mut Vec<String>) -> anyhow::Result<(SetScale, bool)> {
    let mut deploy = node.take("deploy");
    let mut resources = deploy.take("resources");
    let (mut limits, mut reservations) = (resources.take("limits"), resources.take("reservations"));
    let mut memory = |of: &mut Node, key| -> anyhow::Result<_> {
        Ok(of.take("memory").parsed()?.or(node.take(key).parsed()?).filter(|bytes| *bytes != MemoryBytes(0)))
    };
    let (limit, reserved) = (memory(&mut limits, "mem_limit")?, memory(&mut reservations, "mem_reservation")?);
    let scale = SetScale {
        count: deploy.take("replicas").parsed()?.or(node.take("scale").parsed()?),
        memory: limit.or(reserved),
        cpu: limits.take("cpus").parsed()?.or(node.take("cpus").parsed()?),
        ..SetScale::default()
    };
    notes.extend([deploy, resources, limits, reservations].iter().filter_map(Node::ignored));
    Ok((scale, limit.is_some()))
}

/// The other names at which Docker would let other services find it.
fn aliases(node: &mut Node) -> anyhow::Result<Vec<String>> {
    let mut names = [node.take("container_name").texts()?, node.clone().take("hostname").texts()?].concat();
    for (_, mut network) in node.take("networks").entries()? {
        names.extend(network.take("aliases").texts()?);
    }
    Ok(names)
}

fn health_command(check: &mut Node) -> anyhow::Result<Option<String>> {
    let (test, is_disabled) = (check.take("test"), check.take("disable").parsed()?.unwrap_or(false));
    let in_shell = |line: &str| Some(format!("/bin/sh -c {}", quoted(line)));
    let is_line = test.value.is_string();
    Ok(match test.texts()?.split_first().filter(|_| !is_disabled).map(|(kind, words)| (kind.as_str(), words)) {
        None | Some(("NONE", _)) => None,
        Some((line, _)) if is_line => in_shell(line),
        Some(("CMD-SHELL", [line, ..])) => in_shell(line),
        Some(("CMD", words)) => Some(shell_line(words)),
        Some(_) => bail!("{}.test must begin with CMD, CMD-SHELL or NONE", check.path),
    })
}

fn shell_line(words: &[String]) -> String {
    words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
}
