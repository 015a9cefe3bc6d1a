//! One service of a compose file as an app.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, anyhow, bail, ensure};
use pontoon_api::SetScale;
use pontoon_api::manifest::Manifest;
use pontoon_model::{AppName, Completion, Condition, HostAccess, MemoryBytes, Overrides, ProcessName, Runtime};
use serde_json::{Value, json};

use super::health::Health;
use super::image::Image;
use super::mounts::Volume;
use super::{Exposure, Node, Shared, Values, app_name, container, dialect, env_file, host, variable_part};

/// Processes and threads of a service that states no limit. Docker has none, but one service must not use up those of its host.
const TASKS: i64 = 4096;

pub struct Service {
    pub name: String,
    pub app: AppName,
    /// `release` for a job that others wait for.
    pub process: ProcessName,
    /// Only what the file says.
    pub scale: SetScale,
    pub image: Image,
    /// By name.
    pub volumes: BTreeMap<String, Volume>,
    pub manifest: String,
    /// The names at which the others find it.
    pub aliases: BTreeSet<String>,
    pub needs: BTreeMap<String, Need>,
    pub host: HostAccess,
    pub completion: Completion,
    /// `None` unless it gets an address.
    pub exposure: Option<Exposure>,
    /// Why it gets none, whatever the file says.
    pub withheld: Option<String>,
    /// It has none, but seems to serve HTTP.
    pub(super) may_be_public: bool,
    pub(super) env: Values,
    pub(super) overrides: Overrides,
    /// `[container]` of its manifest.
    pub(super) container: Value,
    /// `[files]` of its manifest.
    pub(super) files: BTreeMap<String, String>,
    /// `links`: further names for other services.
    pub(super) links: Vec<(String, String)>,
}

/// An item of `depends_on`.
#[derive(Debug, Clone, Copy)]
pub struct Need {
    pub condition: Condition,
    /// It is restarted whenever the other one is deployed.
    pub restarts: bool,
    pub(super) is_required: bool,
}

/// The services whose successful end this one waits for.
pub(super) fn awaited(service: &Node) -> impl Iterator<Item = String> {
    let all = service.value["depends_on"].as_object().into_iter().flatten();
    all.filter(|(_, how)| how["condition"] == "service_completed_successfully").map(|(name, _)| name.clone())
}

/// Leaves `links` in the node.
pub(super) fn needs(node: &mut Node) -> anyhow::Result<BTreeMap<String, Need>> {
    let started = Need { condition: Condition::Started, restarts: false, is_required: true };
    let mut needs: BTreeMap<_, _> = links(&mut node.clone())?.into_iter().map(|(name, _)| (name, started)).collect();
    for (name, mut how) in node.take("depends_on").entries()? {
        let condition = match how.take("condition").text()?.as_deref() {
            None | Some("service_started") => Condition::Started,
            Some("service_healthy" | "service_completed_successfully") => Condition::Ready,
            Some(other) => {
                bail!("{}: the condition {other} is unknown; use service_started or service_healthy", how.path)
            }
        };
        let (restarts, is_required) =
            (how.take("restart").parsed()? == Some(true), how.take("required").parsed()? != Some(false));
        needs.insert(name, Need { condition, restarts, is_required });
    }
    Ok(needs)
}

fn links(node: &mut Node) -> anyhow::Result<Vec<(String, String)>> {
    let pair = |text: String| {
        text.split_once(':').map_or((text.clone(), text.clone()), |(to, alias)| (to.into(), alias.into()))
    };
    Ok(node.take("links").texts()?.into_iter().map(pair).collect())
}

impl Service {
    /// What is reserved for a service that says nothing about its memory. All services of a group must fit on one host, which may be a Pi.
    pub const MEMORY: MemoryBytes = MemoryBytes::mib(128);

    pub(super) fn translate(
        name: &str,
        mut node: Node,
        shared: &Shared,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Self> {
        let mut service = Self {
            name: name.to_owned(),
            app: app_name(&shared.options.name, name)?,
            process: "server".parse()?,
            scale: SetScale::default(),
            image: Image::of(&mut node, shared, notes)?,
            volumes: BTreeMap::new(),
            manifest: String::new(),
            aliases: aliases(&mut node)?,
            needs: needs(&mut node)?,
            host: HostAccess { network: host::has_host_network(&mut node, notes)?, ..HostAccess::default() },
            completion: Completion::Never,
            exposure: shared.dialects.exposures.get(name).cloned(),
            withheld: shared.dialects.withheld.get(name).cloned(),
            may_be_public: shared.dialects.listeners.contains(name),
            env: Values::new(),
            overrides: Overrides::default(),
            container: json!({ "port_variable": false, "new_privileges": true }),
            files: BTreeMap::new(),
            links: links(&mut node)?,
        };
        dialect::take_labels(&mut node);
        service.add_ports(&mut node, shared, notes)?;
        service.add_environment(&mut node, shared)?;
        let order = service.add_scale(&mut node, notes)?;
        service.add_mounts(node.take("volumes"), shared, notes)?;
        service.add_secrets(&mut node, shared, notes)?;
        container::add_options(&mut node, &mut service.container, notes)?;
        service.add_host_access(&mut node)?;
        for (key, instruction) in [("working_dir", "WORKDIR "), ("user", "USER "), ("stop_signal", "STOPSIGNAL ")] {
            node.take(key).text()?.map_or(Ok(()), |value| service.image.set(instruction, &value))?;
        }
        (service.overrides.entrypoint, service.overrides.command) =
            (node.take("entrypoint").words(notes)?, node.take("command").words(notes)?);
        service.manifest = toml::to_string(&service.settings(&mut node, order.as_deref(), shared, notes)?)?;
        Manifest::parse(&service.manifest).map_err(|why| anyhow!("{}: the generated {why}", node.path))?;
        let may_spread = shared.options.is_group
            && service.scale.count > Some(1)
            && service.volumes.is_empty()
            && service.host.is_empty();
        notes.extend(may_spread.then(|| {
            format!("further servos of {name} may run on other hosts, where they get requests from balancers but not from other services")
        }));
        let misplaced = node.take("x-pontoon").is_set();
        notes.extend(misplaced.then(|| format!("x-pontoon is ignored in {name}; move it to the top level")));
        notes.extend(node.ignored());
        Ok(service)
    }

    pub fn is_web(&self) -> bool {
        self.process == ProcessName::web()
    }

    /// Otherwise its memory is only reserved.
    pub fn has_memory_limit(&self) -> bool {
        self.container["memory_limit"] == true
    }

    /// The variables of its app.
    pub fn variables(&self) -> &Values {
        &self.env
    }

    pub fn overrides(&self) -> &Overrides {
        &self.overrides
    }

    fn add_environment(&mut self, node: &mut Node, shared: &Shared) -> anyhow::Result<()> {
        let mut own = node.take("environment").values(&shared.variables)?;
        for (_, key) in shared.dialects.declarations.iter().filter(|(service, _)| *service == self.name) {
            own.extend(shared.variables.get(key).map(|address| (key.clone(), address)));
        }
        for (name, value) in env_file::merged(node.take("env_file"), own, shared)? {
            let is_reserved = name.starts_with("PONTOON_") || name == Overrides::VARIABLE;
            let is_name = !name.is_empty() && !name.contains(|c: char| c == '=' || c.is_control());
            ensure!(is_name && !is_reserved, "{}: {name:?} cannot be the name of a variable", node.path);
            let is_usual = name.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'_')
                && !name.starts_with(|c: char| c.is_ascii_digit())
                && name.len() <= 128;
            if is_usual && name != "PORT" { &mut self.env } else { &mut self.overrides.env }.insert(name, value);
        }
        Ok(())
    }

    /// Returns the `order` of its updates.
    fn add_scale(&mut self, node: &mut Node, notes: &mut Vec<String>) -> anyhow::Result<Option<String>> {
        let mut deploy = node.take("deploy");
        let (mut resources, mut update) = (deploy.take("resources"), deploy.take("update_config"));
        let (mut limits, mut reservations) = (resources.take("limits"), resources.take("reservations"));
        let mut memory = |of: &mut Node, key| -> anyhow::Result<_> {
            Ok(of.take("memory").parsed()?.or(node.take(key).parsed()?).filter(|bytes| *bytes != MemoryBytes(0)))
        };
        let (limit, reserved) = (memory(&mut limits, "mem_limit")?, memory(&mut reservations, "mem_reservation")?);
        self.scale = SetScale {
            count: deploy.take("replicas").parsed()?.or(node.take("scale").parsed()?),
            memory: limit.or(reserved),
            cpu: limits.take("cpus").parsed()?.or(node.take("cpus").parsed()?),
            ..SetScale::default()
        };
        (self.container["memory_limit"], self.container["cpu_limit"]) =
            (limit.is_some().into(), self.scale.cpu.is_some().into());
        for mut device in reservations.take("devices").items() {
            ensure!(
                device.take("capabilities").texts()?.iter().any(|kind| kind == "gpu"),
                "{} can only have GPUs",
                device.path
            );
            self.host.gpus = true;
            notes.extend(device.ignored().map(|note| format!("{note}; the service gets all GPUs")));
        }
        let order = update.take("order").text()?;
        notes.extend([deploy, resources, update, limits, reservations].iter().filter_map(Node::ignored));
        Ok(order)
    }

    /// Gives it a file in memory, from a variable whose name is made of `what`.
    pub(super) fn add_file(&mut self, path: &str, what: &str, content: String) -> anyhow::Result<()> {
        let variable = self.add_variable(what, content)?;
        self.files.insert(path.to_owned(), variable);
        Ok(())
    }

    fn add_variable(&mut self, what: &str, content: String) -> anyhow::Result<String> {
        let variable = format!("COMPOSE_{}", variable_part(what));
        let known = self.env.insert(variable.clone(), content.clone());
        ensure!(
            known.is_none_or(|known| known == content),
            "two secrets or files would be the variable {variable}; rename one"
        );
        Ok(variable)
    }

    fn add_secrets(&mut self, node: &mut Node, shared: &Shared, notes: &mut Vec<String>) -> anyhow::Result<()> {
        for (kind, all, folder) in [("secret", &shared.secrets, "/run/secrets"), ("config", &shared.configs, "")] {
            for mut item in node.take(&format!("{kind}s")).items() {
                let name = item.take_or_self("source").required()?;
                let target = item.take("target").text()?.unwrap_or_else(|| name.clone());
                let path = if target.starts_with('/') { target } else { format!("{folder}/{target}") };
                let mut definition = all.clone().take(&name);
                notes.extend(item.ignored());
                if kind == "config" && definition.value["file"].is_string() {
                    let file = definition.take("file");
                    let local = Some(shared.tree.resolve(&shared.folder.join(file.required()?)));
                    let local =
                        local.filter(|local| local.starts_with(&shared.root) && shared.tree.entry(local).is_some());
                    let local = local.with_context(|| {
                        format!("{}: {} does not exist in the project's folder", file.path, file.value)
                    })?;
                    self.mount_copy(shared, &local, &path, true)?;
                } else {
                    self.add_file(&path, &format!("{kind} {name}"), content(definition, shared)?)?;
                }
            }
        }
        Ok(())
    }

    /// The content of its `pontoon.toml`.
    fn settings(
        &mut self,
        node: &mut Node,
        order: Option<&str>,
        shared: &Shared,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Value> {
        let (health, is_awaited) = (Health::of(node.take("healthcheck"), notes)?, shared.awaited.contains(&self.name));
        let restart = node.take("restart").text()?.unwrap_or_default();
        if is_awaited {
            (self.process, self.scale.count) = (ProcessName::release(), Some(0));
        } else if !self.is_web() && !self.process.is_tcp() {
            self.completion = match restart.as_str() {
                "no" | "false" => Completion::Always,
                "always" | "unless-stopped" => Completion::Never,
                _ => Completion::Early,
            };
        } else if matches!(restart.as_str(), "no" | "false") {
            notes.push(format!("{}.restart is ignored: a service with a port is always restarted", node.path));
        }
        let mut secrets = BTreeMap::new();
        for (id, name) in self.image.secrets.clone() {
            secrets.insert(
                id,
                self.add_variable(&format!("secret {name}"), content(shared.secrets.clone().take(&name), shared)?)?,
            );
        }
        self.container["completion"] = json!(self.completion);
        self.container["image_volumes"] = (!is_awaited).into();
        self.container["image_health_check"] = health.is_of_image.into();
        self.container["host"] = json!(self.host);
        let volumes: BTreeMap<_, _> =
            self.volumes.iter().map(|(name, volume)| (name, json!({ "path": volume.path }))).collect();
        let mut settings = json!({
            // Otherwise an ARG or a secret mount would get the variable of its name from `environment`.
            "build": {
                "runtime": "dockerfile", "dockerfile": Runtime::COMPOSE_DOCKERFILE, "process": self.process, "variables": false,
                "secrets": secrets,
            },
            "health": { "type": "tcp", "timeout": health.timeout.as_secs() },
            "volumes": volumes,
            "files": self.files,
            "container": self.container,
        });
        if health.command.is_some() {
            // The words are part of the source, so others would deploy every such service again.
            settings["health"]["command"] = format!("(in {})", Overrides::VARIABLE).into();
        }
        self.overrides.health_command = health.command;
        let tasks = node.take("pids_limit").parsed::<i64>()?.filter(|tasks| *tasks > 0);
        settings["limits"]["tasks"] = tasks.unwrap_or(TASKS).into();
        // Docker's DNS names a container before it is ready, and programs such as nginx keep its address.
        let is_called = shared.options.is_group && (!self.is_web() || shared.needed.contains(&self.name));
        if order.map_or(is_called, |order| order == "stop-first") || !self.host.is_empty() {
            settings["deploy"]["strategy"] = "in-place".into();
        }
        Ok(settings)
    }
}

/// Of a secret or a config.
fn content(mut definition: Node, shared: &Shared) -> anyhow::Result<String> {
    if let Some(file) = definition.take("file").text()? {
        return shared.tree.read(&shared.folder.join(file));
    }
    let of_variable = definition.take("environment").text()?.and_then(|variable| shared.variables.get(&variable));
    let value = definition.take("content").text()?.or(of_variable);
    value.with_context(|| format!("{} needs a `file`, or an `environment` variable that is set", definition.path))
}

/// The other names at which Docker would let other services find it.
fn aliases(node: &mut Node) -> anyhow::Result<BTreeSet<String>> {
    let mut names = [node.take("container_name").texts()?, node.clone().take("hostname").texts()?].concat();
    for (_, mut network) in node.take("networks").entries()? {
        names.extend(network.take("aliases").texts()?);
    }
    Ok(names.iter().map(|name| name.to_ascii_lowercase()).collect())
}
