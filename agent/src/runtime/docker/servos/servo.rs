//! The containers of servos.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bollard::errors::Error as EngineError;
use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, ContainerState, ContainerSummaryStateEnum, EndpointSettings,
    HostConfig, Mount, NetworkingConfig, PortBinding, PortSummary, PortSummaryTypeEnum, RestartPolicy,
    RestartPolicyNameEnum,
};
use bollard::query_parameters::{
    InspectContainerOptions, ListContainersOptionsBuilder, RemoveContainerOptionsBuilder, StopContainerOptionsBuilder,
};
use futures_util::TryFutureExt;
use pontoon_model::{GroupSpec, ServoId, ServoSpec};
use pontoon_terminal::{AWAIT, awaited_command};

use super::keeping::is_retired;
use super::options::{OOM_SCORE_OF_ONE_OFF, init_options, with_options};
use super::volumes::lease_option;
use crate::host::internal_addresses::AddressBlock;
use crate::runtime::docker::containers::admission::{self, Allowance};
use crate::runtime::docker::containers::host_access::{self, HOST_NETWORK};
use crate::runtime::docker::containers::labels;
use crate::runtime::docker::containers::limits::{LOG_FILE, limits, log_config};
use crate::runtime::docker::containers::program::Program;
use crate::runtime::docker::engine::{describe, status, unreachable};
use crate::runtime::docker::network::bridge;
use crate::runtime::docker::storage::files;
use crate::runtime::docker::{DockerRuntime, INSIDE_PORT, USER};
use crate::runtime::{Endpoint, Found, FoundState, Launch, OwnNetwork, RuntimeError, listeners, shell};

/// Where `pontoon-init` is mounted in the container of a servo.
pub(super) const INIT_INSIDE: &str = "/.pontoon/init";
/// How long Docker may take to kill a container and answer after the grace period.
const STOP_MARGIN: Duration = Duration::from_secs(30);
/// The log size of one-offs: users expect the complete output, even if it is read more slowly than it is written.
const ONE_OFF_LOG_FILE: &str = "100m";

impl DockerRuntime {
    pub(in crate::runtime::docker) fn servo_name(&self, servo: ServoId) -> String {
        self.names.of(servo)
    }

    pub(in crate::runtime::docker) async fn list_servos(&self) -> Result<Vec<Found>, RuntimeError> {
        let options = ListContainersOptionsBuilder::default().all(true).filters(&self.servo_filter()).build();
        let containers = self.engine.list_containers(Some(options)).await.map_err(unreachable)?;
        let (mut found, mut endpoints) = (Vec::with_capacity(containers.len()), Vec::new());
        for container in containers.into_iter().filter(|container| !is_retired(container)) {
            let labels = container.labels.clone().unwrap_or_default();
            let Some(servo) = labels::servo(&labels) else { continue };
            if let Some(name) = container.names.iter().flatten().next() {
                self.names.found(servo, name);
            }
            if self.is_abandoned(servo) {
                self.remove_servo(servo).await?;
                continue;
            }
            if container.state == Some(ContainerSummaryStateEnum::PAUSED) && !self.is_paused_on_purpose(servo) {
                self.resume_found(servo).await;
            }
            let is_tcp = |port: &&PortSummary| port.public_port.is_some() && port.typ != Some(PortSummaryTypeEnum::UDP);
            let ports = container.ports.iter().flatten().filter(is_tcp);
            let ports = BTreeMap::from_iter(ports.map(|port| (port.public_port, port)));
            // Its other ports follow the main one.
            let (port, other_ports) = (ports.values().next().copied(), ports.len().saturating_sub(1) as u8);
            let inside = port.map_or(INSIDE_PORT, |port| port.private_port);
            let state = match container.state {
                Some(ContainerSummaryStateEnum::REMOVING) => continue,
                Some(
                    ContainerSummaryStateEnum::RUNNING
                    | ContainerSummaryStateEnum::PAUSED
                    | ContainerSummaryStateEnum::RESTARTING
                    | ContainerSummaryStateEnum::STOPPING,
                ) if !self.just_ended.contains(servo) => FoundState::Running,
                _ => match self.ended(servo).await? {
                    Some(state) => state,
                    None => continue,
                },
            };
            let origin = labels::origin(&labels);
            let probe = address(container.network_settings.and_then(|settings| settings.networks), inside);
            if let (Some(origin), Some(probe), FoundState::Running) = (&origin, probe, state)
                && !probe.ip().is_loopback()
            {
                endpoints.push(Endpoint {
                    servo,
                    app: origin.app.clone(),
                    ip: probe.ip(),
                    names: labels::names(&labels),
                    own_network: labels.get(labels::GROUP).cloned(),
                });
            }
            let published = port.and_then(|port| published(port, self.settings.listen_ip));
            if !self.is_gate_closed(servo) {
                let limits_enforced = self.limits.memory;
                found.push(Found { servo, origin, state, published, other_ports, probe, limits_enforced });
            }
        }
        if **self.endpoints.borrow() != *endpoints {
            self.endpoints.send_replace(endpoints.into());
        }
        Ok(found)
    }

    pub(in crate::runtime::docker) async fn namespace_of(&self, servo: ServoId) -> Option<(PathBuf, IpAddr)> {
        let settings = self.inspect(servo).await.ok()??.network_settings?;
        Some((settings.sandbox_key?.into(), address(settings.networks, INSIDE_PORT)?.ip()))
    }

    pub(in crate::runtime::docker) async fn listeners_of(&self, servo: ServoId) -> Option<Vec<SocketAddr>> {
        let container = self.inspect(servo).await.ok()??;
        let has_host_network = container.host_config?.network_mode.as_deref() == Some("host");
        let (id, pid) = (container.id?, container.state?.pid?.try_into().ok()?);
        let reading = move || listeners::of_container(&id, pid, has_host_network);
        pontoon_kit::spawn_blocking(reading).await.ok()?
    }

    /// The state of a servo that is probably not running; `None` if its container does not exist any more.
    async fn ended(&self, servo: ServoId) -> Result<Option<FoundState>, RuntimeError> {
        let Some(container) = self.inspect(servo).await? else { return Ok(None) };
        let state = container.state.unwrap_or_default();
        if state.running == Some(true) {
            return Ok(Some(FoundState::Running));
        }
        Ok(Some(ended(&state)))
    }

    pub(in crate::runtime::docker) async fn inspect(
        &self,
        servo: ServoId,
    ) -> Result<Option<ContainerInspectResponse>, RuntimeError> {
        match self.engine.inspect_container(&self.servo_name(servo), None::<InspectContainerOptions>).await {
            Ok(container) => Ok(Some(container)),
            Err(error) if status(&error) == Some(404) => Ok(None),
            Err(error) => Err(unreachable(error)),
        }
    }

    pub(in crate::runtime::docker) async fn start_servo(&self, launch: Launch) -> Result<Found, RuntimeError> {
        let servo = launch.spec.id;
        let failed = |error: EngineError| RuntimeError::Start { servo, why: describe(&error) };
        if let Some(found) = self.open_gate(&launch).await? {
            return Ok(found);
        }
        match self.create(&launch).await? {
            Ok(()) => {}
            // Left over from an interrupted start: the name is reserved for this servo, which was never reported.
            Err(error) if status(&error) == Some(409) => {
                self.remove_servo(servo).await?;
                self.create(&launch).await?.map_err(failed)?;
            }
            // Somebody has removed the image or the network.
            Err(error) if status(&error) == Some(404) => {
                self.images.forget(launch.spec.bundle.digest);
                self.renew_network().await?;
                self.create(&launch).await?.map_err(failed)?;
            }
            Err(error) => return Err(failed(error)),
        }
        let mut started = self.run(&launch).await;
        if matches!(started, Err(RuntimeError::NetworkGone { .. })) {
            // Somebody has removed the network, which Docker only notices at the start.
            self.remove_servo(servo).await?;
            self.renew_network().await?;
            self.create(&launch).await?.map_err(failed)?;
            started = self.run(&launch).await;
        }
        if started.is_err() {
            // The next attempt may need another port or network, and these cannot be changed in a container.
            self.remove_servo(servo).await?;
        }
        started
    }

    pub(in crate::runtime::docker) async fn restart_servo(&self, launch: Launch) -> Result<Found, RuntimeError> {
        let started = self.run(&launch).await;
        if started.is_err() {
            self.remove_servo(launch.spec.id).await?;
        }
        started
    }

    /// The image of a servo, made if it is missing, and what runs in it.
    pub(in crate::runtime::docker) async fn program(&self, launch: &Launch) -> Result<(String, Program), RuntimeError> {
        let spec = &launch.spec;
        if spec.runtime().is_image() {
            return self.own_program(launch).await;
        }
        // As on Heroku, whose Procfiles say `source` and `[[`.
        let words = ["/bin/bash", "-c", &shell::script(&spec.command)].map(String::from).to_vec();
        let image = self.bundle_image(launch).await?;
        Ok((
            image,
            Program {
                words,
                port: spec.container.port.unwrap_or(INSIDE_PORT),
                own_image: false,
                has_own_port: spec.container.leaves_port,
            },
        ))
    }

    pub(in crate::runtime::docker) async fn create(
        &self,
        launch: &Launch,
    ) -> Result<Result<(), EngineError>, RuntimeError> {
        let spec = &launch.spec;
        let (image, program) = self.program(launch).await?;
        let program = match awaited_command(&spec.command) {
            // The entrypoint of an own image is for the command itself.
            Some(command) => {
                Program { words: AWAIT.split(' ').chain([&command[..]]).map(String::from).collect(), ..program }
            }
            None => program,
        };
        let name = self.names.choose(spec);
        // A mirror that has died would hide them.
        drop(self.prepare_mirror(spec.data_owner()).await);
        let volumes = self.provide_volumes(spec, &image, program.own_image).await?;
        let of_image = self.provide_mounts(spec, &image).await?;
        let mounts = [self.provide_files(spec)?, self.provide_lease(spec)?, volumes, of_image].concat();
        let mut body = self.body(launch, image, program);
        body.host_config.get_or_insert_default().mounts = Some(mounts);
        self.add_gate(spec.id, &mut body);
        self.add_mirror_gate(spec, &mut body)
            .map_err(|error| RuntimeError::Start { servo: spec.id, why: error.to_string() })?;
        let mut _network = None;
        if let Some(own) = OwnNetwork::of(spec) {
            _network = Some(self.own_networks.lock().await);
            join(&mut body, self.ensure_own_network(&own).await?, spec.group.as_ref());
        }
        host_access::add(&mut body, &spec.container.host).map_err(|why| RuntimeError::Start { servo: spec.id, why })?;
        let allowance = Allowance::of_servo(&self.settings, &spec.container.host);
        let created = admission::create(&self.engine, &name, body, &allowance).await;
        if created.is_err() {
            return Ok(created);
        }
        self.containers.known().remove(&spec.id);
        self.containers.never_up().extend((!spec.one_off).then_some(spec.id));
        if let Err(error) = self.provide_parents(spec, &name).await {
            // As when one of them is a link.
            tracing::info!(%error, "the folders above a volume keep their owner");
        }
        self.provide_loose_files(spec, &name).await.map_err(|error| RuntimeError::Start {
            servo: spec.id,
            why: format!("the files that it keeps among its code cannot be put there: {error}"),
        })?;
        Ok(created)
    }

    fn provide_files(&self, spec: &ServoSpec) -> Result<Vec<Mount>, RuntimeError> {
        let own_image = spec.runtime().is_image();
        files::provide(&self.settings, spec.id, &spec.files, own_image).map_err(|error| RuntimeError::Start {
            servo: spec.id,
            why: format!("the files under [files] of pontoon.toml cannot be written into memory: {error}"),
        })
    }

    pub(in crate::runtime::docker) async fn run(&self, launch: &Launch) -> Result<Found, RuntimeError> {
        let servo = launch.spec.id;
        // After a restart of the machine they are gone.
        self.provide_files(&launch.spec)?;
        self.provide_lease(&launch.spec)?;
        self.enclose_servo(&launch.spec).await?;
        if !self.is_gate_closed(servo) {
            self.provide_written(&launch.spec).await?;
        }
        let name = self.servo_name(servo);
        let starting = bridge::start(&self.engine, &self.settings, &name).map_err(|error| {
            let why = describe(&error);
            let taken = why.contains("already allocated") || why.contains("address already in use");
            match launch.port {
                Some(port) if taken => RuntimeError::PortTaken(port),
                _ if why.contains("network") && why.contains("not found") => RuntimeError::NetworkGone { servo, why },
                _ => RuntimeError::Start { servo, why },
            }
        });
        self.start_mirrored(&launch.spec, starting).await?;
        // It may have the address of a servo that has just ended.
        self.endpoints.send_replace(Arc::default());
        let is_checked = launch.port.is_some() || launch.spec.health_command.is_some();
        let container = if is_checked { self.inspect(servo).await? } else { None };
        Ok(self.found(launch, container))
    }

    pub(super) fn found(&self, launch: &Launch, container: Option<ContainerInspectResponse>) -> Found {
        // If the servo has exited immediately, it has no address any more, and must be reported as exited.
        let state = match container.as_ref().and_then(|container| container.state.clone()) {
            Some(state) if state.running == Some(false) => ended(&state),
            _ => FoundState::Running,
        };
        let bindings = container.as_ref().and_then(|container| container.host_config.as_ref()?.port_bindings.as_ref());
        let inside = bindings.into_iter().flat_map(HashMap::keys);
        let inside = inside.filter_map(|port| port.strip_suffix("/tcp")?.parse::<u16>().ok());
        let inside = inside.min_by_key(|port| launch.spec.container.other_ports.contains(port));
        let networks = container.and_then(|container| container.network_settings?.networks);
        Found {
            servo: launch.spec.id,
            origin: Some(crate::runtime::origin::Origin::of(&launch.spec)),
            state,
            published: launch.port.map(|port| SocketAddr::new(self.settings.listen_ip, port)),
            other_ports: launch.spec.container.other_port_count(),
            probe: address(networks, inside.unwrap_or(INSIDE_PORT)),
            limits_enforced: self.limits.memory,
        }
    }

    fn body(&self, launch: &Launch, image: String, program: Program) -> ContainerCreateBody {
        let spec = &launch.spec;
        let inside = std::iter::once(&program.port).chain(&spec.container.other_ports);
        let inside = Vec::from_iter(inside.map(|port| format!("{port}/tcp")));
        let bindings = launch.port.map(|first| {
            let mut bindings = HashMap::<_, Option<Vec<_>>>::new();
            for (inside, port) in inside.iter().zip(first..=u16::MAX) {
                let (host_ip, host_port) = (Some(self.settings.listen_ip.to_string()), Some(port.to_string()));
                let all = bindings.entry(inside.clone()).or_default().get_or_insert_default();
                all.push(PortBinding { host_ip, host_port });
            }
            bindings
        });
        let limits = with_options(limits(spec.size, self.limits), &spec.container);
        let labels = labels::of_servo(&self.settings, spec);
        let container = &spec.container;
        let mut hosts = AddressBlock::of(&self.settings.host).hosts(&labels::names(&labels));
        // Docker gives the host name the container's own address.
        let own = container.hostname.as_deref().unwrap_or_default();
        // `/etc/hosts` would come before its DNS.
        let is_dockers = |name: &str| {
            name.eq_ignore_ascii_case(own) || spec.group.as_ref().is_some_and(|group| group.local_names.contains(name))
        };
        hosts.retain(|entry| !entry.split(':').next().is_some_and(is_dockers) && !container.host.network);
        // An app that outlives its shell or package manager has as much time as any other.
        let grace = vec!["--grace".to_owned(), spec.grace.as_secs().to_string()];
        ContainerCreateBody {
            hostname: container.hostname.clone(),
            image: Some(image),
            user: (!program.own_image).then(|| USER.into()),
            env: Some(environment(spec, &program)),
            working_dir: (!program.own_image).then(|| "/app".into()),
            entrypoint: Some(vec![INIT_INSIDE.into()]),
            cmd: Some([grace, lease_option(spec), init_options(container, program.own_image), program.words].concat()),
            labels: Some(labels),
            exposed_ports: launch.port.map(|_| inside),
            open_stdin: Some(container.keeps_stdin_open),
            stop_signal: spec.stop_signal.clone(),
            stop_timeout: Some(spec.grace.as_secs() as i64),
            host_config: Some(HostConfig {
                binds: Some(vec![format!("{}:{INIT_INSIDE}:ro", self.settings.init.display())]),
                port_bindings: bindings,
                extra_hosts: Some([container.extra_hosts.clone(), hosts].concat()),
                network_mode: Some(self.network()),
                log_config: Some(log_config(if spec.one_off { ONE_OFF_LOG_FILE } else { LOG_FILE })),
                // The agent itself restarts servos, with increasing delays.
                restart_policy: Some(RestartPolicy { name: Some(RestartPolicyNameEnum::NO), ..Default::default() }),
                // Programs of other people's images often begin as root, and change their user themselves.
                cap_drop: limits
                    .cap_drop
                    .clone()
                    .filter(|_| !program.own_image)
                    .or(Some(container.cap_drop.iter().cloned().collect())),
                oom_score_adj: spec.one_off.then_some(OOM_SCORE_OF_ONE_OFF).or(limits.oom_score_adj),
                pids_limit: spec.max_tasks.map(i64::from).or(limits.pids_limit),
                ..limits
            }),
            ..Default::default()
        }
    }

    pub(in crate::runtime::docker) async fn stop_servo(
        &self,
        servo: ServoId,
        grace: Duration,
    ) -> Result<(), RuntimeError> {
        let grace = if self.is_gate_closed(servo) { Duration::ZERO } else { grace };
        let engine = self.engine.clone().with_timeout(grace + STOP_MARGIN);
        let options = StopContainerOptionsBuilder::default().t(grace.as_secs() as i32).build();
        match engine.stop_container(&self.servo_name(servo), Some(options)).await {
            Ok(_) => Ok(()),
            Err(error) if status(&error) == Some(404) => Ok(()),
            Err(error) => Err(RuntimeError::Stop { servo, why: describe(&error) }),
        }
    }

    pub(in crate::runtime::docker) async fn remove_servo(&self, servo: ServoId) -> Result<(), RuntimeError> {
        if !self.retire_with_data(servo).await? {
            let removed = self.remove_container(&self.servo_name(servo)).await;
            removed.map_err(|error| RuntimeError::Stop { servo, why: describe(&error) })?;
        }
        files::remove(&self.settings, servo);
        self.remove_gate(servo);
        self.remove_mirror_gate(servo);
        self.remove_mounts(servo).await;
        self.names.forget(servo);
        Ok(())
    }

    /// Removes a container with its anonymous volumes, even if it is running. Succeeds if it does not exist.
    pub(in crate::runtime::docker) async fn remove_container(&self, name: &str) -> Result<(), EngineError> {
        let options = RemoveContainerOptionsBuilder::default().force(true).v(true).build();
        match self.engine.remove_container(name, Some(options)).await {
            Ok(()) => Ok(()),
            // It does not exist or is already being removed.
            Err(error) if matches!(status(&error), Some(404 | 409)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn join(body: &mut ContainerCreateBody, network: String, group: Option<&GroupSpec>) {
    let endpoint =
        EndpointSettings { aliases: group.map(|group| group.aliases.iter().cloned().collect()), ..Default::default() };
    body.networking_config = Some(NetworkingConfig { endpoints_config: Some([(network.clone(), endpoint)].into()) });
    body.host_config.get_or_insert_default().network_mode = Some(network);
}

/// The exit code and reason of a container that is not running.
fn ended(state: &ContainerState) -> FoundState {
    let never_started = state.started_at.as_deref().is_none_or(|at| at.starts_with("0001-"));
    let code = state.exit_code.filter(|_| !never_started).and_then(|code| i32::try_from(code).ok());
    FoundState::Ended { code, out_of_memory: state.oom_killed == Some(true) }
}

/// Names the runtime in a container, which terminal sessions need even if the servo is no longer assigned.
pub(super) const RUNTIME_VARIABLE: &str = "PONTOON_RUNTIME";

fn environment(spec: &ServoSpec, program: &Program) -> Vec<String> {
    let mut env: BTreeMap<&str, &str> = spec.env.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let runtime = spec.runtime.as_ref().map(ToString::to_string);
    env.extend(runtime.as_deref().map(|runtime| (RUNTIME_VARIABLE, runtime)));
    let inside = program.port.to_string();
    env.extend((!program.has_own_port).then_some(("PORT", &*inside)));
    if !program.own_image {
        env.entry("HOME").or_insert("/app");
    }
    // Only balancers reach a servo, so gunicorn and uvicorn may believe what they say of the client and of HTTPS.
    env.entry("FORWARDED_ALLOW_IPS").or_insert("*");
    env.into_iter().map(|(name, value)| format!("{name}={value}")).collect()
}

/// Where a port is published. Docker always names the address; if not, it is `listen_ip`.
fn published(port: &PortSummary, listen_ip: IpAddr) -> Option<SocketAddr> {
    let ip = port.ip.as_deref().and_then(|ip| ip.parse().ok()).unwrap_or(listen_ip);
    Some(SocketAddr::new(ip, port.public_port?))
}

fn address(networks: Option<HashMap<String, EndpointSettings>>, port: u16) -> Option<SocketAddr> {
    let of = |(name, endpoint): (String, EndpointSettings)| match name.as_str() {
        HOST_NETWORK => Some(Ipv4Addr::LOCALHOST.into()),
        _ => endpoint.ip_address?.parse::<IpAddr>().ok(),
    };
    let ip = networks?.into_iter().find_map(of)?;
    Some(SocketAddr::new(ip, port))
}
