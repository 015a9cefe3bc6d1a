//! The runtimes that run servos: Docker, plain processes, and a fake one for tests.

pub mod docker;
pub(crate) mod exec;
pub mod fake;
mod last_lines;
pub(crate) mod lease;
pub(crate) mod listeners;
pub(crate) mod mirrors;
pub mod origin;
mod own_network;
pub mod process;
pub(crate) mod set_aside;
mod shell;
pub mod written;

pub(crate) use last_lines::last_lines;
pub use own_network::{Openings, OwnNetwork};

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use origin::Origin;
use pontoon_model::{
    AppName, BlobRef, BuildSpec, Digest, ImageFacts, ImageTag, MemoryBytes, RuntimeKind, ServoId, ServoSpec, Timestamp,
};
use pontoon_proto::{BaseImageAge, ClientTerminal, LogLine};
use tokio::io::AsyncWrite;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::bundles::blobs::Blobs;
pub use crate::host::disk::DiskSpace;

/// Each with the registry logins of an app that uses it, if one has any.
pub type RuntimesInUse = BTreeMap<pontoon_model::Runtime, Option<String>>;

/// The registry logins among an app's variables.
pub(crate) fn logins_in(env: &BTreeMap<String, String>) -> Option<&str> {
    env.get(BuildSpec::REGISTRY_LOGINS).map(String::as_str)
}

/// A servo that a runtime has found on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    pub servo: ServoId,
    /// What it was created from; `None` if its labels do not say.
    pub origin: Option<Origin>,
    pub state: FoundState,
    /// The address and port of the host at which it is published.
    pub published: Option<SocketAddr>,
    /// How many of the ports after that one are its own, too.
    pub other_ports: u8,
    /// The address of the servo itself, for health checks. A proxy of the runtime could accept connections before the
    /// servo does.
    pub probe: Option<SocketAddr>,
    /// Whether its memory limit is enforced.
    pub limits_enforced: bool,
}

/// A running servo with an address of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub servo: ServoId,
    pub app: AppName,
    pub ip: IpAddr,
    /// The internal names in its `/etc/hosts`, in the order of their addresses.
    pub names: Vec<String>,
    /// That of its group or project, if it is not on the cluster's.
    pub own_network: Option<String>,
}

/// The state of a found servo.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FoundState {
    /// Its process is running.
    Running,
    /// Its process has exited, or was never started (no exit code).
    Ended {
        /// Exit code, or 128 + signal.
        code: Option<i32>,
        /// Whether it was killed for exceeding its memory limit.
        out_of_memory: bool,
    },
}

/// Everything that is needed to start a servo.
#[derive(Debug, Clone)]
pub struct Launch {
    pub spec: ServoSpec,
    /// The file with its bundle: a tar.zst whose digest was verified.
    pub bundle: PathBuf,
    /// Its host port, if it listens on one.
    pub port: Option<u16>,
    /// For its layers.
    pub(crate) blobs: Option<Arc<Blobs>>,
}

impl Launch {
    /// The layers of its bundle, lowest first, and then the bundle itself. Not for images.
    pub(crate) fn layers(&self) -> Result<Vec<BlobRef>, String> {
        let below = crate::bundles::layers::of(&self.bundle).map_err(|error| error.to_string())?;
        Ok(below.into_iter().chain([self.spec.bundle]).collect())
    }

    /// The file of one of these, fetched if necessary.
    pub(crate) async fn file_of(&self, layer: BlobRef) -> Result<PathBuf, String> {
        if layer == self.spec.bundle {
            return Ok(self.bundle.clone());
        }
        self.blobs
            .as_ref()
            .ok_or("its layers cannot be fetched")?
            .ensure(layer)
            .await
            .map_err(|error| error.to_string())
    }
}

/// Everything that is needed to run a build.
#[derive(Debug)]
pub struct BuildJob {
    pub spec: BuildSpec,
    /// What it may use besides the memory of its size.
    pub swap: MemoryBytes,
    /// The file with its source: a tar.gz whose digest was verified.
    pub source: PathBuf,
    /// The file to write the bundle to (a tar.zst).
    pub bundle: PathBuf,
    /// An empty folder for its layers.
    pub parts: PathBuf,
    /// Has the layers of earlier builds.
    pub(crate) blobs: Arc<Blobs>,
    /// Receives its output, line by line.
    pub output: mpsc::Sender<LogLine>,
    pub cancel: CancellationToken,
    /// Set by a build whose image comes from a registry.
    pub(crate) tag: Arc<OnceLock<ImageTag>>,
    /// Set by a build that runs a script of ours.
    pub(crate) report: Arc<OnceLock<pontoon_model::ScriptReport>>,
}

/// A command to run beside the processes of a servo, for a terminal session.
#[derive(Debug, Clone)]
pub struct Entry {
    pub servo: ServoId,
    pub command: String,
    /// `None`: the command gets pipes.
    pub terminal: Option<ClientTerminal>,
    /// Whether the servo is a one-off that waits for this command.
    pub ends_servo: bool,
}

/// A script to run in a temporary container from the image of a servo, without its network, volumes and variables.
#[derive(Debug)]
pub struct Trial {
    pub servo: ServoId,
    pub user: &'static str,
    pub script: &'static str,
    pub argument: &'static str,
    /// Mounted read-only at `/trial`.
    pub file: PathBuf,
    pub cancel: CancellationToken,
}

/// The streams of `pontoon-init --session`, which runs the command: frames of `pontoon_terminal`.
pub struct Entered {
    /// When it is closed, the command and all that it has started are ended.
    pub input: Pin<Box<dyn AsyncWrite + Send>>,
    /// The last item is an error if the command could not be run.
    pub output: BoxStream<'static, Result<Bytes, RuntimeError>>,
}

/// What a servo has used since it was started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Used {
    pub servo: ServoId,
    pub cpu: Duration,
    /// What it uses now, without files that the kernel keeps in memory.
    pub memory: MemoryBytes,
    /// Bytes over the network, if the runtime counts them.
    pub received: Option<u64>,
    pub sent: Option<u64>,
    /// `None` if it has none of Pontoon's.
    pub base_image: Option<BaseImageAge>,
}

/// Where a running servo can be observed from its host.
#[derive(Debug, Default)]
pub struct Insides {
    /// The folder in `/proc` of its container's first process.
    pub process: Option<PathBuf>,
    /// A file that changes with its output.
    pub log: Option<PathBuf>,
    /// Its internal names, with their addresses.
    pub names: Vec<(String, std::net::Ipv4Addr)>,
    pub writable: Arc<written::Writable>,
}

/// A change in the runtime, sent so that the agent does not have to poll.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuntimeEvent {
    /// A container or process of this agent has changed: list the servos again.
    Changed,
    /// The runtime has asked a servo to stop, as Docker does with all containers when it shuts down.
    Stopping(ServoId),
    /// The connection to the runtime was lost, and its servos may have gone down with it.
    Disconnected,
    /// The process of a servo has exited. Sent immediately, while the list of servos may still show it as running.
    Ended {
        servo: ServoId,
        /// Exit code, or 128 + signal.
        code: Option<i32>,
        /// Whether it was killed for exceeding its memory limit.
        out_of_memory: bool,
        at: Timestamp,
    },
}

/// An error of a runtime. Users see its text.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The runtime did not answer.
    #[error("the {runtime} runtime is not available: {why}")]
    Unreachable { runtime: RuntimeKind, why: String },
    /// Docker answered a request with an error.
    #[error("Docker returned an error: {0}")]
    Refused(String),
    /// The runtime cannot be used on this host; the text says why and how to fix it.
    #[error("{0}")]
    Unusable(String),
    /// An image is missing.
    #[error("image {image} is not on this host: {why}")]
    ImageMissing {
        image: String,
        /// Why it could not be built, and how to fix it.
        why: String,
    },
    /// The host port is used by another program.
    #[error("port {0} is already in use on this host")]
    PortTaken(u16),
    /// A servo could not be created or started.
    #[error("cannot start servo {servo}: {why}")]
    Start { servo: ServoId, why: String },
    /// Somebody has removed the network of a container that exists, so it must be created again.
    #[error("cannot start servo {servo}: {why}")]
    NetworkGone { servo: ServoId, why: String },
    /// A servo could not be stopped or removed.
    #[error("cannot stop servo {servo}: {why}")]
    Stop { servo: ServoId, why: String },
    /// A bundle could not be prepared for running.
    #[error("cannot prepare bundle {bundle:?}: {why}")]
    Prepare { bundle: Digest, why: String },
    /// A build failed; the text says why.
    #[error("{0}")]
    Build(String),
    #[error("the build ran out of memory")]
    BuildOutOfMemory,
    /// There is no log: the servo does not exist on this host, or is being removed.
    #[error("servo {0} has no log on this host")]
    NoLog(ServoId),
    /// A command could not be run in a servo.
    #[error("cannot run the command in servo {servo}: {why}")]
    Enter { servo: ServoId, why: String },
    /// A log could not be read.
    #[error("cannot read the log of servo {servo}: {why}")]
    Log { servo: ServoId, why: String },
}

/// Runs servos and builds. All calls can be repeated safely.
pub trait Runtime: Send + Sync + 'static {
    /// The kind of this runtime.
    fn kind(&self) -> RuntimeKind;

    /// Lists all servos of this agent, running or not.
    fn list(&self) -> BoxFuture<'_, Result<Vec<Found>, RuntimeError>>;

    /// Whether a servo cannot start before [`provide_base_image`](Self::provide_base_image).
    fn lacks_base_image<'a>(&'a self, _spec: &'a ServoSpec) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Builds the image that apps of this runtime run in, unless it exists. That takes minutes. `logins` is the value
    /// of [`BuildSpec::REGISTRY_LOGINS`].
    fn provide_base_image<'a>(
        &'a self,
        _of: pontoon_model::Runtime,
        _logins: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Renews the base images that are a week old, and removes those that nothing has used for long. The runtimes `in_use` count as
    /// used now. If the disk is nearly full (`is_low`), it renews nothing and removes more.
    fn maintain_base_images(&self, _in_use: RuntimesInUse, _is_low: bool) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Does what can be done before a servo starts and takes long, such as unpacking its files.
    fn prepare(&self, launch: Launch) -> BoxFuture<'_, Result<(), RuntimeError>>;

    /// Does all of [`start`](Self::start) but running the command. Until then the servo is not listed, but it must be removed.
    fn start_early(&self, _launch: Launch) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// What ends with the last process of a running servo, if that is known before [`stop`](Self::stop) returns.
    fn exit_of(&self, _servo: ServoId) -> BoxFuture<'_, Option<BoxFuture<'static, ()>>> {
        Box::pin(std::future::ready(None))
    }

    /// Creates and starts a servo.
    fn start(&self, launch: Launch) -> BoxFuture<'_, Result<Found, RuntimeError>>;

    /// Starts the process of an exited servo again.
    fn restart(&self, launch: Launch) -> BoxFuture<'_, Result<Found, RuntimeError>>;

    /// Stops a servo with SIGTERM, and with SIGKILL after `grace`. Returns once it has exited.
    fn stop(&self, servo: ServoId, grace: Duration) -> BoxFuture<'_, Result<(), RuntimeError>>;

    /// Removes a servo, and stops it first if it is still running. Its data is set aside.
    fn remove(&self, servo: ServoId) -> BoxFuture<'_, Result<(), RuntimeError>>;

    /// Returns the events from now on, until the receiver is dropped.
    fn events(&self) -> mpsc::Receiver<RuntimeEvent>;

    /// Reads the output of a servo: the last `tail` lines or all, only those after `since`; with `follow` also new
    /// lines until it exits.
    fn logs(
        &self,
        servo: ServoId,
        tail: Option<u32>,
        since: Option<Timestamp>,
        follow: bool,
    ) -> BoxStream<'static, Result<LogLine, RuntimeError>>;

    /// Runs a command in a servo.
    fn enter(&self, entry: Entry) -> BoxFuture<'_, Result<Entered, RuntimeError>> {
        let why = "its host runs servos as plain processes, without terminals; use a host with Docker".to_owned();
        Box::pin(std::future::ready(Err(RuntimeError::Enter { servo: entry.servo, why })))
    }

    /// Fails with the end of the script's output unless that succeeds.
    fn run_trial(&self, _trial: Trial) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Err(RuntimeError::Unusable("it needs Docker".to_owned()))))
    }

    /// How much each running servo has written into its own files on the runtime's disk.
    fn written(&self) -> BoxFuture<'_, Vec<(ServoId, MemoryBytes)>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    /// The network interface of this machine that all containers outside groups are connected to.
    fn bridge(&self) -> Option<String> {
        None
    }

    /// The pattern with which iptables matches the interfaces of all groups.
    fn group_bridges(&self) -> Option<String> {
        None
    }

    /// Writes the walls of projects anew. Networks that `openings` does not name keep theirs.
    fn keep_walls(
        &self,
        _openings: Openings,
        _cluster: pontoon_proto::BalancerSources,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// What the image declares that was just built as this bundle.
    fn image_facts(&self, _bundle: Digest) -> BoxFuture<'_, Result<Option<ImageFacts>, RuntimeError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The digest that a tag points to in its registry. `logins` is the value of [`BuildSpec::REGISTRY_LOGINS`].
    fn digest_of_tag<'a>(&'a self, _tag: &'a str, _logins: Option<&'a str>) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(std::future::ready(Err("it needs Docker".to_owned())))
    }

    /// The address of this machine on the bridge.
    fn gateway(&self) -> BoxFuture<'_, Option<IpAddr>> {
        Box::pin(std::future::ready(None))
    }

    /// The running servos as of the last [`list`](Self::list); none if a servo was started since. Each start counts as a change.
    fn endpoints(&self) -> watch::Receiver<Arc<[Endpoint]>> {
        watch::channel(Arc::default()).1
    }

    /// The file of a running servo's network namespace, and its address there. A restart gives it another file.
    fn network_namespace(&self, _servo: ServoId) -> BoxFuture<'_, Option<(PathBuf, IpAddr)>> {
        Box::pin(std::future::ready(None))
    }

    /// The TCP addresses that a running servo listens on; `None` if they cannot be observed.
    fn listeners(&self, _servo: ServoId) -> BoxFuture<'_, Option<Vec<SocketAddr>>> {
        Box::pin(std::future::ready(None))
    }

    /// `None` if the servo cannot be observed.
    fn insides<'a>(&'a self, _spec: &'a ServoSpec) -> BoxFuture<'a, Result<Option<Insides>, RuntimeError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Says that a servo is up, so that its container may have data from now on.
    fn note_up(&self, _servo: ServoId) {}

    /// Gives these volumes the loose files that servos have replaced, before they are read.
    fn complete_volumes<'a>(&'a self, _volumes: &'a [std::path::PathBuf]) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// See [`pontoon_proto::Transfer::FindWritten`].
    fn find_written<'a>(
        &'a self,
        _app: pontoon_model::AppId,
        _disposable: &'a [String],
        _copies: bool,
    ) -> BoxFuture<'a, std::io::Result<pontoon_model::WrittenOnHost>> {
        Box::pin(std::future::ready(Ok(pontoon_model::WrittenOnHost::default())))
    }

    /// Copies the data of a running servo, so that its container can be removed.
    fn copy_written(&self, _servo: ServoId) -> BoxFuture<'_, std::io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Removes the container that has stayed because the copy in this folder could not be made, if there is one.
    fn discard_written<'a>(&'a self, _folder: &'a str) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Where it sets files aside, if it does.
    fn shelf(&self) -> Option<Arc<set_aside::Shelf>> {
        None
    }

    /// Freezes all processes of a servo, or lets them continue.
    fn set_paused(&self, servo: ServoId, _paused: bool) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(std::future::ready(Err(RuntimeError::Unusable(format!(
            "servo {servo} cannot be paused without Docker"
        )))))
    }

    /// The mirrors of volumes, if it can have any.
    fn mirrors(&self) -> Option<Arc<mirrors::Mirrors>> {
        None
    }

    /// Fits the mirror of an app or group to its orders. An error says why it cannot stream.
    fn tend_mirror<'a>(&'a self, _owner: &'a AppName) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The folder with the [`lease`]s of apps.
    fn leases(&self) -> std::io::Result<PathBuf> {
        Err(std::io::Error::other("leases need Docker"))
    }

    /// What the running servos use; without those that cannot be measured.
    fn usage(&self) -> BoxFuture<'_, Vec<Used>>;

    /// Runs a build and writes its bundle to the file given in the job.
    fn build(&self, job: BuildJob) -> BoxFuture<'_, Result<(), RuntimeError>>;

    /// Removes what is left of builds from before a restart of the agent.
    fn clear_builds(&self) -> BoxFuture<'_, Result<(), RuntimeError>>;

    /// Removes prepared bundles that are neither in `keep` nor among the newest, and build caches that have not been
    /// used for some time. Unless there is ample `space`, also the newest, and more caches.
    fn collect_garbage(&self, keep: Vec<Digest>, space: DiskSpace) -> BoxFuture<'_, Result<(), RuntimeError>>;

    /// Removes what this agent shares with other agents of the cluster on this machine, unless they still use it; with
    /// `caches` also the build caches.
    fn leave(&self, caches: bool) -> BoxFuture<'_, Result<(), RuntimeError>>;

    /// The folders where the runtime stores containers and images, besides the data folder of the agent.
    fn storage(&self) -> BoxFuture<'_, Vec<PathBuf>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    /// The memory used by containers that do not belong to Pontoon.
    fn foreign_memory(&self) -> BoxFuture<'_, Result<MemoryBytes, RuntimeError>>;
}
