//! A cluster of separate processes on loopback: three controllers, two agents, two balancers.

use std::collections::BTreeSet;
use std::fs::DirEntry;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pontoon_cli::dev::provision::{
    self, AgentLayout, BalancerLayout, ClusterFiles, ControllerLayout, Layout, RoleFile,
};
use pontoon_model::MemoryBytes;
use serde_json::Value;
use tempfile::TempDir;

use crate::binary;
use crate::docker;
use crate::http;
use crate::ports::{self, Block, free_ports};
use crate::process::{self, Process};
use crate::until::until;

/// How long a cluster may take to elect a leader, register and settle: debug builds on two shared cores.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Configuration of a test's cluster.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// `docker` or `process`.
    pub runtime: &'static str,
    /// Memory of each host for servos and builds.
    pub memory: MemoryBytes,
}

impl Options {
    /// Hosts that run servos in Docker.
    pub fn docker() -> Self {
        Self { runtime: "docker", memory: MemoryBytes::mib(4096) }
    }

    /// Hosts that run servos as processes.
    pub fn process() -> Self {
        Self { runtime: "process", memory: MemoryBytes::mib(4096) }
    }
}

/// The cluster. When dropped, it ends its processes and removes its containers.
pub struct Cluster {
    /// In the order north, east, west.
    pub controllers: Vec<Process>,
    /// In the order east, west.
    pub agents: Vec<Process>,
    /// In the order east, west.
    pub balancers: Vec<Process>,
    /// HTTP addresses of the balancers.
    pub listen: Vec<SocketAddr>,
    /// HTTPS addresses of the balancers.
    pub listen_tls: Vec<SocketAddr>,
    pub(crate) files: ClusterFiles,
    runtime: &'static str,
    pub(crate) folder: TempDir,
    _servo_ports: [Block; 2],
}

/// Output and exit code of a `pontoon` command.
#[derive(Debug)]
pub struct Output {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Output {
    /// The standard output, or an error with all output if the command failed.
    pub fn ok(self) -> Result<String> {
        ensure!(self.code == 0, "exit code {}\nstdout: {}\nstderr: {}", self.code, self.stdout, self.stderr);
        Ok(self.stdout)
    }

    /// The standard error of a command that must have failed with `code`.
    pub fn failed(self, code: i32) -> Result<String> {
        ensure!(
            self.code == code,
            "exit code {} and not {code}\nstdout: {}\nstderr: {}",
            self.code,
            self.stdout,
            self.stderr
        );
        Ok(self.stderr)
    }
}

impl Cluster {
    /// As root on a controller does.
    pub fn empty_trash(&self) -> Result<()> {
        let config = self.files.controllers[self.leader()?].config.to_str().context("a path that is not UTF-8")?;
        while let Some(id) = self.json(&["trash", "list"])?.get(0).map(|first| first["id"].to_string()) {
            self.run(&["trash", "purge", id.trim_matches('"'), "--config", config, "--yes"])?.ok()?;
        }
        Ok(())
    }

    /// Starts a cluster and waits until it has a leader, two hosts and two balancers.
    pub fn start(options: Options) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let servo_ports = [ports::for_servos()?, ports::for_servos()?];
        let layout = layout(folder.path(), options, &servo_ports)?;
        let files = provision::provision(&layout)?;
        let start = |role: &str, file: &RoleFile| {
            let config = file.config.to_str().context("a path that is not UTF-8")?;
            let log = folder.path().join(format!("{role}-{}.log", file.name));
            Process::start(&format!("{role} {}", file.name), &[role, "--config", config], log)
        };
        let all =
            |role: &str, files: &[RoleFile]| files.iter().map(|file| start(role, file)).collect::<Result<Vec<_>>>();
        let mut cluster = Self {
            controllers: all("controller", &files.controllers)?,
            agents: all("agent", &files.agents)?,
            balancers: all("balancer", &files.balancers)?,
            listen: files.listen.clone(),
            listen_tls: layout.balancers.iter().filter_map(|balancer| balancer.listen_tls).collect(),
            runtime: options.runtime,
            files,
            folder,
            _servo_ports: servo_ports,
        };
        cluster.until_whole().and_then(|()| cluster.until_newest_level()).inspect_err(|_| cluster.print_logs())?;
        // These tests are about what their own commands do. Those of second copies need a lab.
        if options.runtime == "docker" && cluster.json(&["status"])?["feature_level"].as_u64() >= Some(8) {
            cluster.json(&["protect", "--cluster", "--off", "--yes"])?;
        }
        Ok(cluster)
    }

    /// A new cluster refuses volumes and services for a moment, until it has risen and its hosts have registered again.
    fn until_newest_level(&self) -> Result<()> {
        until("the newest feature level", PATIENCE, || {
            let (status, hosts) = (self.json(&["status"])?, self.json(&["host", "list"])?);
            let newest = match binary::chosen() {
                // It is an older one when a bench compares two.
                Some(_) => {
                    self.json(&["controller", "list"])?[0]["feature_level"].as_u64().context("no controller's level")?
                }
                None => pontoon_model::NEWEST_LEVEL.into(),
            };
            ensure!(status["feature_level"].as_u64() >= Some(newest), "{status}, of {newest}");
            ensure!(
                hosts.as_array().is_some_and(|all| all.iter().all(|host| host["architecture"].is_string())),
                "{hosts}"
            );
            Ok(())
        })
    }

    /// Waits for a leader, both hosts and both balancers.
    pub fn until_whole(&mut self) -> Result<()> {
        until("a leader, two hosts up and two balancers", PATIENCE, || {
            let status = self.json(&["status"])?;
            let whole = !status["leader"].is_null() && status["hosts_up"] == 2 && status["balancers"] == 2;
            ensure!(whole, "{status}");
            Ok(())
        })
    }

    /// Runs `pontoon ARGS` as a user of this cluster would, in `folder` if given.
    pub fn run_in(&self, folder: Option<&Path>, args: &[&str]) -> Result<Output> {
        output_of(self.command(args)?.current_dir(folder.unwrap_or(self.folder.path())))
    }

    /// Runs `BINARY ARGS`: the user's own Pontoon may have another version than the cluster.
    pub fn run_with(&self, binary: &Path, args: &[&str]) -> Result<Output> {
        output_of(self.command_of(binary, args).current_dir(self.folder.path()))
    }

    /// Runs `pontoon ARGS`.
    pub fn run(&self, args: &[&str]) -> Result<Output> {
        self.run_in(None, args)
    }

    /// The command itself, for tests that do something while it runs.
    pub fn command(&self, args: &[&str]) -> Result<Command> {
        Ok(self.command_of(&binary::pontoon()?, args))
    }

    fn command_of(&self, binary: &Path, args: &[&str]) -> Command {
        let mut command = Command::new(binary);
        command
            .args(args)
            .env("PONTOON_URL", self.files.context.url.join(","))
            .env("PONTOON_TOKEN", &self.files.context.token)
            .env("XDG_CONFIG_HOME", self.folder.path())
            .stdin(Stdio::null());
        command
    }

    /// Runs `pontoon ARGS -o json` and reads its output.
    pub fn json(&self, args: &[&str]) -> Result<Value> {
        let text = self.run(&[args, &["-o", "json"]].concat())?.ok()?;
        serde_json::from_str(&text).with_context(|| format!("not JSON: {text}"))
    }

    /// The name of a controller.
    pub fn controller_name(&self, controller: usize) -> &str {
        &self.files.controllers[controller].name
    }

    /// One controller's REST address, e.g. `http://127.0.0.1:7700`.
    pub fn rest(&self, controller: usize) -> &str {
        &self.files.context.url[controller]
    }

    /// All controllers' REST addresses.
    pub fn rest_of_all(&self) -> Vec<String> {
        self.files.context.url.clone()
    }

    pub fn token(&self) -> &str {
        &self.files.context.token
    }

    /// The cluster's name in Docker labels.
    pub fn name(&self) -> &str {
        &self.files.cluster
    }

    pub fn agent_config(&self, agent: usize) -> &Path {
        &self.files.agents[agent].config
    }

    /// The data folders of all agents.
    pub fn agent_data(&self) -> Vec<PathBuf> {
        self.files.agents.iter().map(|file| file.data_dir.clone()).collect()
    }

    /// Makes a balancer log its requests from now on, which restarts it; returns the path of the log.
    pub fn note_requests(&mut self, balancer: usize) -> Result<PathBuf> {
        let config = &self.files.balancers[balancer].config;
        let log = config.with_file_name("requests.json");
        let text = std::fs::read_to_string(config)?;
        std::fs::write(config, format!("{text}\n[access_log]\npath = {:?}\n", log.display().to_string()))?;
        self.balancers[balancer].stop()?;
        self.balancers[balancer].restart()?;
        Ok(log)
    }

    /// Adds a line to the controllers' configuration, and restarts them.
    pub fn configure_controllers(&mut self, line: &str) -> Result<()> {
        for (file, controller) in self.files.controllers.iter().zip(&mut self.controllers) {
            let text = std::fs::read_to_string(&file.config)?;
            std::fs::write(&file.config, format!("{line}\n{text}"))?;
            controller.stop()?;
            controller.restart()?;
        }
        self.until_whole()
    }

    /// A balancer's configuration file.
    pub fn balancer_config(&self, balancer: usize) -> &Path {
        &self.files.balancers[balancer].config
    }

    /// The index of the leader in `controllers`.
    pub fn leader(&self) -> Result<usize> {
        let leader = self.json(&["status"])?["leader"].as_str().context("no leader")?.to_owned();
        self.files.controllers.iter().position(|file| file.name == leader).context("an unknown leader")
    }

    /// GET `path` of an app through one balancer: status and body.
    pub fn get(&self, balancer: usize, host: &str, path: &str) -> Result<(u16, String)> {
        http::get(self.listen[balancer], host, path)
    }

    /// Names of the blobs and temporary files of each controller.
    pub fn blobs(&self) -> Vec<BTreeSet<String>> {
        let name = |entry: &DirEntry| entry.file_name().to_string_lossy().into_owned();
        self.blob_files().map(|files| files.iter().map(name).collect()).collect()
    }

    /// The files of all controllers' blobs.
    pub fn blob_paths(&self) -> Vec<PathBuf> {
        self.blob_files().flatten().map(|entry| entry.path()).collect()
    }

    /// What the blobs of the first controller take.
    pub fn blob_bytes(&self) -> u64 {
        self.blob_files().take(1).flatten().filter_map(|entry| entry.metadata().ok()).map(|file| file.len()).sum()
    }

    fn blob_files(&self) -> impl Iterator<Item = Vec<DirEntry>> {
        self.files.controllers.iter().map(|file| files_under(&file.data_dir.join("blobs")))
    }

    /// Waits until every controller has the bundle of every release of `app`.
    pub fn until_bundles_everywhere(&self, app: &str) -> Result<()> {
        let releases = self.json(&["release", "list", "--app", app])?;
        let digests = releases.as_array().into_iter().flatten().filter_map(|release| release["bundle"].as_str());
        let wanted: BTreeSet<String> = digests.map(str::to_owned).collect();
        ensure!(!wanted.is_empty(), "{app} has no release");
        until(&format!("the bundles of {app} on every controller"), PATIENCE, || {
            let missing = |blobs: &BTreeSet<String>| wanted.difference(blobs).cloned().collect::<Vec<_>>();
            let missing: Vec<_> = self.blobs().iter().map(missing).collect();
            ensure!(missing.iter().all(Vec::is_empty), "missing are {missing:?}");
            Ok(())
        })
    }

    /// Waits until an app answers 200 through every balancer with a body that has `part`.
    pub fn until_serves(&self, host: &str, part: &str) -> Result<()> {
        until(&format!("{host} to answer with {part:?} through every balancer"), PATIENCE, || {
            for balancer in 0..self.listen.len() {
                let (status, body) = self.get(balancer, host, "/")?;
                ensure!(status == 200 && body.contains(part), "balancer {balancer}: {status} {body:.200}");
            }
            Ok(())
        })
    }

    /// Waits until `pontoon status` reports a problem that contains `part`.
    pub fn until_problem(&self, part: &str) -> Result<()> {
        until(&format!("the problem {part:?}"), PATIENCE, || {
            let status = self.run(&["status"])?.stdout;
            ensure!(status.contains(part), "{status}");
            Ok(())
        })
    }

    /// Waits until `servos` of an app take traffic.
    pub fn until_routed(&self, app: &str, servos: usize) -> Result<()> {
        until(&format!("{servos} servos of {app} that take traffic"), PATIENCE, || {
            let ps = self.json(&["ps", "--app", app])?;
            let routed = ps.as_array().into_iter().flatten().filter(|servo| servo["routed"] == true).count();
            ensure!(routed == servos, "{ps}");
            Ok(())
        })
    }

    /// Waits until `servos` containers of the cluster run.
    pub fn until_running(&self, servos: usize) -> Result<()> {
        until(&format!("{servos} running containers"), PATIENCE, || {
            let running = docker::containers(self.name(), &["status=running"])?.len();
            ensure!(running == servos, "{running} run");
            Ok(())
        })
    }

    /// Waits until no build container and no servo besides `servos` is left.
    pub fn until_containers(&self, servos: usize) -> Result<()> {
        until(&format!("{servos} containers"), PATIENCE, || {
            let found = docker::containers(self.name(), &[])?.len();
            ensure!(found == servos, "there are {found}");
            Ok(())
        })
    }

    /// Prints the newest log lines of every process to stderr, for a failed test.
    pub fn print_logs(&self) {
        for process in self.controllers.iter().chain(&self.agents).chain(&self.balancers) {
            eprintln!("--- {}\n{}", process.name(), process.log_tail());
        }
    }
}

/// Runs a command to its end.
pub fn output_of(command: &mut Command) -> Result<Output> {
    let output = command.output()?;
    Ok(Output {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    })
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
        for agent in &mut self.agents {
            // Stopping an agent does not stop its servos; but once killed, it cannot start another while we remove
            // them.
            let _ = agent.kill();
        }
        match self.runtime {
            "docker" => {
                if let Err(error) = docker::clean(self.name()) {
                    eprintln!("containers of {} are left: {error:#}", self.name());
                }
            }
            _ => self.agent_data().iter().flat_map(|data| process::servos_below(data)).for_each(process::end),
        }
    }
}

fn layout(folder: &Path, options: Options, [servos_east, servos_west]: &[Block; 2]) -> Result<Layout> {
    let ports = free_ports(10)?;
    let [north, east, west, rest @ ..] = ports.as_slice() else { bail!("too few ports") };
    let [rest_north, rest_east, rest_west, http @ ..] = rest else { bail!("too few ports") };
    let [http_east, http_west, tls_east, tls_west] = http else { bail!("too few ports") };
    let controller = |name: &str, rest: &SocketAddr, grpc: &SocketAddr| -> Result<ControllerLayout> {
        let site = format!("test.{name}").parse()?;
        Ok(ControllerLayout { name: name.parse()?, site, rest: *rest, grpc: *grpc })
    };
    let agent = |site: &str, ports: &Block| -> Result<AgentLayout> {
        let (name, site) = (format!("host-{site}").parse()?, format!("test.{site}").parse()?);
        Ok(AgentLayout { name, site, ports: ports.to_string(), memory: Some(options.memory) })
    };
    let balancer = |site: &str, listen: &SocketAddr, tls: &SocketAddr| -> Result<BalancerLayout> {
        let (name, site) = (format!("balancer-{site}").parse()?, format!("test.{site}").parse()?);
        let peer_listen = Some(SocketAddr::from(([127, 0, 0, 1], 0)));
        Ok(BalancerLayout { name, site, listen: *listen, listen_tls: Some(*tls), peer_listen })
    };
    Ok(Layout {
        data_dir: folder.to_owned(),
        cluster_prefix: "test".into(),
        controllers: vec![
            controller("north", rest_north, north)?,
            controller("east", rest_east, east)?,
            controller("west", rest_west, west)?,
        ],
        agents: vec![agent("east", servos_east)?, agent("west", servos_west)?],
        balancers: vec![balancer("east", http_east, tls_east)?, balancer("west", http_west, tls_west)?],
        runtime: options.runtime.into(),
        base_domain: "localhost".into(),
        stop_servos_on_exit: false,
        source_networks: Vec::new(),
    })
}

fn files_under(folder: &Path) -> Vec<DirEntry> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries.flat_map(|entry| if entry.path().is_dir() { files_under(&entry.path()) } else { vec![entry] }).collect()
}
