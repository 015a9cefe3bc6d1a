//! Clusters of controllers only: separate processes of the release binary on loopback, with mutual TLS between them.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pontoon_cli::dev::provision::{self, ClusterFiles, ControllerLayout, Layout};
use pontoon_testbed::process::Process;
use pontoon_testbed::until;
use serde_json::Value;
use tempfile::TempDir;

use crate::delay::Delays;
use crate::http::Connection;
use crate::ports;

/// Timeout for the election and the announcements on a busy machine.
const PATIENCE: Duration = Duration::from_secs(60);
const NAMES: [&str; 5] = ["north", "east", "west", "south", "centre"];

/// Configuration of a cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    /// At most five.
    pub(crate) controllers: usize,
    /// `lan` or `wan`.
    pub(crate) timing: &'static str,
    /// Added in each direction between any two controllers.
    pub(crate) delay: Option<Duration>,
}

impl Shape {
    /// Three controllers on a local network.
    pub(crate) const LAN: Self = Self { controllers: 3, timing: "lan", delay: None };
    /// Five controllers on a local network.
    pub(crate) const LAN_OF_FIVE: Self = Self { controllers: 5, ..Self::LAN };
}

/// A cluster, whose processes are ended when it is dropped.
pub(crate) struct Controllers {
    processes: Vec<Process>,
    rest: Vec<SocketAddr>,
    files: ClusterFiles,
    _delays: Option<Delays>,
    folder: TempDir,
}

impl Controllers {
    /// Starts a cluster and waits for its leader.
    pub(crate) fn start(shape: Shape) -> Result<Self> {
        Self::start_on(shape, |_| Ok(()))
    }

    /// Like [`Controllers::start`], but calls `prepare` with the configuration files first.
    pub(crate) fn start_on(shape: Shape, prepare: impl FnOnce(&ClusterFiles) -> Result<()>) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let ports = ports::free(3 * shape.controllers)?;
        let (rest, others) = ports.split_at(shape.controllers);
        let (listen, proxied) = others.split_at(shape.controllers);
        let known = if shape.delay.is_some() { proxied } else { listen };
        let files = provision::provision(&layout(folder.path(), rest, known)?)?;
        for (file, listen) in files.controllers.iter().zip(listen) {
            adjust(&file.config, *listen, shape.timing)?;
        }
        prepare(&files)?;
        let pairs = proxied.iter().copied().zip(listen.iter().copied()).collect();
        let delays = shape.delay.map(|delay| Delays::start(pairs, delay)).transpose()?;
        let mut cluster = Self { processes: Vec::new(), rest: rest.to_vec(), files, _delays: delays, folder };
        for at in 0..shape.controllers {
            cluster.processes.push(cluster.spawn(at)?);
        }
        cluster.until_whole().inspect_err(|_| {
            cluster.processes.iter().for_each(|process| eprintln!("{}\n{}", process.name(), process.log_tail()));
        })?;
        Ok(cluster)
    }

    fn spawn(&self, at: usize) -> Result<Process> {
        let file = &self.files.controllers[at];
        let config = file.config.to_str().context("a path that is not UTF-8")?;
        let log = file.config.with_file_name("log");
        Process::start(&file.name, &["controller", "--config", config], log)
    }

    /// Waits until every controller knows the leader and all have announced themselves.
    pub(crate) fn until_whole(&self) -> Result<()> {
        until("a leader that all controllers know", PATIENCE, || {
            for at in 0..self.rest.len() {
                let status = self.get(at, "/v1/status")?;
                ensure!(!status["leader"].is_null(), "{at}: {status}");
                let controllers = self.get(at, "/v1/controllers")?;
                let known = controllers.as_array().map_or(0, Vec::len);
                ensure!(known == self.rest.len(), "{at} knows {known} controllers");
            }
            Ok(())
        })
    }

    /// The index of the leader.
    pub(crate) fn leader(&self) -> Result<usize> {
        let position = |name: &str| self.files.controllers.iter().position(|file| file.name == name);
        until("a leader", PATIENCE, || {
            for at in 0..self.rest.len() {
                if let Some(name) = self.get(at, "/v1/status").ok().as_ref().and_then(|s| s["leader"].as_str()) {
                    return position(name).context("an unknown leader");
                }
            }
            anyhow::bail!("nobody knows one")
        })
    }

    /// The JSON body of a GET request to one controller.
    pub(crate) fn get(&self, at: usize, path: &str) -> Result<Value> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let call = async {
                let mut connection = Connection::open(self.rest[at], self.token()).await?;
                Ok(serde_json::from_slice(connection.ok("GET", path, "").await?)?)
            };
            tokio::time::timeout(Duration::from_secs(30), call).await?
        })
    }

    /// Addresses of the REST APIs.
    pub(crate) fn rest(&self) -> &[SocketAddr] {
        &self.rest
    }

    /// Data folders of the controllers.
    pub(crate) fn data_dirs(&self) -> impl Iterator<Item = &Path> {
        self.files.controllers.iter().map(|file| file.data_dir.as_path())
    }

    /// The folder that contains all files.
    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn token(&self) -> &str {
        &self.files.context.token
    }

    pub(crate) fn process(&mut self, at: usize) -> &mut Process {
        &mut self.processes[at]
    }

    /// Process ids of the running controllers.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().filter_map(Process::pid).collect()
    }
}

fn layout(folder: &Path, rest: &[SocketAddr], grpc: &[SocketAddr]) -> Result<Layout> {
    let controllers = NAMES.iter().zip(rest).zip(grpc).map(|((name, rest), grpc)| -> Result<ControllerLayout> {
        Ok(ControllerLayout { name: name.parse()?, site: format!("bench.{name}").parse()?, rest: *rest, grpc: *grpc })
    });
    ensure!(rest.len() <= NAMES.len(), "at most {} controllers", NAMES.len());
    Ok(Layout {
        data_dir: folder.to_owned(),
        cluster_prefix: "bench".into(),
        controllers: controllers.collect::<Result<_>>()?,
        agents: Vec::new(),
        balancers: Vec::new(),
        runtime: "process".into(),
        base_domain: "localhost".into(),
        stop_servos_on_exit: false,
        source_networks: Vec::new(),
    })
}

/// Sets the listen address, which may differ from the address that the others connect to, and the timing, which a
/// layout does not have.
fn adjust(config: &Path, listen: SocketAddr, timing: &str) -> Result<()> {
    let text = std::fs::read_to_string(config)?;
    let (before, after) = text.split_once("\ngrpc = ").context("no `grpc` in the configuration")?;
    let (_, after) = after.split_once('\n').context("`grpc` ends the configuration")?;
    std::fs::write(config, format!("timing = {timing:?}\n{before}\ngrpc = \"{listen}\"\n{after}"))?;
    Ok(())
}
