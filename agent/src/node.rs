//! Starts an agent: creates its parts and connects them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use flate2::bufread::GzDecoder;
use futures_util::future::BoxFuture;
use pontoon_enrol::{ASK_EVERY, Renewal, watch_revocations};
use pontoon_kit::{
    CancellationToken, Credentials, FolderLock, HostPort, Identity, LockError, OwnAddress, PkiError, SpawnBoxed, clock,
    file,
};
use pontoon_model::{Capacity, Digest, HostName, Incarnation, MemoryBytes, RuntimeKind};
use pontoon_proto::network::Callee;
use pontoon_proto::{AgentHello, HostUsage};
use pontoon_relay::Relays;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};

use crate::apps::journal::{Journal, JournalError};
use crate::apps::reconcile::{ListenSettings, Outputs, Reconciler};
use crate::apps::writers;
use crate::board::Board;
use crate::builds::{Builds, base_images, image_tags};
use crate::bundles::blobs::Blobs;
use crate::config::{Config, ConfigError, RuntimeChoice};
use crate::controllers::Controllers;
use crate::data::replication;
use crate::data::volumes::{self, Sizes, Volumes};
use crate::host::capacity;
use crate::host::disk::Disks;
use crate::machines::garbage::Garbage;
use crate::machines::instance::Instance;
use crate::machines::upgrade::Upgrader;
use crate::neighbours;
use crate::observability::kept_logs::KeptLogs;
use crate::observability::logs::LogReader;
use crate::observability::usage::Meter;
use crate::retirement::{self, Retirement};
use crate::runtime::docker::{DockerRuntime, DockerSettings};
use crate::runtime::process::ProcessRuntime;
use crate::runtime::set_aside::Shelf;
use crate::runtime::{Runtime, RuntimeError};
use crate::session::Session;
use crate::traffic::firewall::Firewall;
use crate::traffic::internal::Internal;
use crate::traffic::isolation;
use crate::tunnels::Tunnels;

/// The supervisor `pontoon-init`, PID 1 of every container; built with this crate, and compressed.
const INIT: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/pontoon-init.gz"));
/// Assignments and build outcomes that are not processed yet. Small, as a newer assignment replaces older ones.
const QUEUE: usize = 4;
/// Grace period of servos when the agent stops them at its own end. Short, as a person waits for it.
const EXIT_GRACE: Duration = Duration::from_secs(5);
/// Grace period of servos on a revoked host, the same as for replaced servos (`view::STOP_GRACE` of the controllers),
/// so that in-flight requests can finish.
const REVOKED_GRACE: Duration = Duration::from_secs(30);
/// How long the servos of a revoked host keep running, until all balancers have the new route table. That takes about a
/// second.
const ROUTE_UPDATE_TIME: Duration = Duration::from_secs(3);
/// How long the runtime may take to tell what other containers use.
const FOREIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// Why an agent cannot run.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error("cannot use the configuration")]
    Config(#[from] ConfigError),
    #[error(
        "this host's key and certificate (its `tls_dir`) cannot be used. If one of the files is lost or damaged, run `pontoon \
         agent join ADDR --token TOKEN` with the same --data-dir: it gets a new certificate, and keeps the configuration and the \
         running apps"
    )]
    Identity(#[from] PkiError),
    #[error("cannot use the data folder {}", path.display())]
    DataFolder { path: PathBuf, source: io::Error },
    /// Another agent uses the data folder, or the lock cannot be checked.
    #[error("{}", .0.in_words(
        "this agent's data folder is in use: stop the agent that uses it (with `systemctl stop` if it is a service), or give this one \
         its own `data_dir` and name"
    ))]
    Lock(#[from] LockError),
    #[error("no address of a controller is known; check `controllers` in the configuration, and this machine's DNS")]
    NoController(#[source] io::Error),
    #[error("cannot use the journal")]
    Journal(#[from] JournalError),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    /// The cluster has revoked this host's certificate.
    #[error(
        "host {host} was revoked and no longer belongs to its cluster. Its apps run on other hosts now, and their servos here were \
         stopped. To use this machine again, let it join with a new token: `pontoon agent join ADDR --token TOKEN`"
    )]
    Revoked { host: HostName },
    /// A task ended that must run as long as the agent.
    #[error("a task of the agent stopped unexpectedly: {0}")]
    PartEnded(String),
}

/// Checks the files that `config` names, without any side effect.
pub fn check(config: &Config) -> Result<(), AgentError> {
    credentials(config).map(drop)
}

fn credentials(config: &Config) -> Result<Credentials, AgentError> {
    Ok(Credentials::new(Identity::load(&config.tls_dir)?)?)
}

/// Runs an agent until `shutdown`. Its servos keep running, unless the configuration says otherwise.
///
/// In a box, since the code of an `async fn` would be compiled in the crate that awaits it.
pub fn run(
    config: Config,
    retirement: Option<Retirement>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, Result<(), AgentError>> {
    Box::pin(follow_address(config, Ending { shutdown, retirement }))
}

/// The two ways in which an agent is asked to end.
#[derive(Clone)]
struct Ending {
    shutdown: CancellationToken,
    retirement: Option<Retirement>,
}

impl Ending {
    /// Cancels `working` at either.
    async fn stop(&self, working: CancellationToken) -> Infallible {
        let asked = self.retirement.as_ref().map(|retirement| retirement.asked.clone()).unwrap_or_default();
        self.shutdown.run_until_cancelled(asked.cancelled()).await;
        working.cancel();
        std::future::pending().await
    }
}

/// Starts the agent, and starts it again whenever the host's address changes.
async fn follow_address(config: Config, ending: Ending) -> Result<(), AgentError> {
    config.check()?;
    let mut address = start(config.clone(), None, ending.clone()).await?;
    while address.is_some() {
        address = start(config.clone(), address, ending.clone()).await?;
    }
    Ok(())
}

/// Like [`run_on`]. `address` is the host's current one, if an earlier start has returned it.
async fn start(mut config: Config, address: Option<IpAddr>, ending: Ending) -> Result<Option<IpAddr>, AgentError> {
    // Report an unusable Docker engine before anything is created.
    let in_docker = wants_docker(&config).await?;
    let folders = Folders::make(&config.data_dir)?;
    // Before the runtime, which removes leftovers: they could belong to another running agent.
    let lock = FolderLock::take(&folders.data).await?;
    let own = OwnAddress::new(config.listen_ip, &folders.data);
    config.listen_ip = own.find(address, &Vec::from_iter(config.controllers.iter().filter_map(HostPort::literal)));
    let runtime = open_runtime(&config, &folders, in_docker).await?;
    run_on(config, own, folders, lock, runtime, ending).await
}

/// Runs an agent with the given runtime, for tests and simulated hosts. Ends if the host's address changes, as the runtime
/// listens at the old one.
pub fn run_with(
    config: Config,
    runtime: Arc<dyn Runtime>,
    shutdown: CancellationToken,
) -> BoxFuture<'static, Result<(), AgentError>> {
    Box::pin(async move {
        config.check()?;
        let folders = Folders::make(&config.data_dir)?;
        let lock = FolderLock::take(&folders.data).await?;
        let own = OwnAddress::new(config.listen_ip, &folders.data);
        run_on(config, own, folders, lock, runtime, Ending { shutdown, retirement: None }).await.map(drop)
    })
}

/// Runs an agent that has locked its data folder. Returns an address if the agent must start again with it: the host's has changed,
/// or it was refused as a clone. The lock must come before the new incarnation: controllers regard the agent with the highest
/// incarnation on an [`Instance`] as the current one, so a second agent would take over the host just by starting.
async fn run_on(
    config: Config,
    own: OwnAddress,
    folders: Folders,
    lock: FolderLock,
    runtime: Arc<dyn Runtime>,
    ending: Ending,
) -> Result<Option<IpAddr>, AgentError> {
    let credentials = credentials(&config)?;
    let listener = neighbours::listen(&config).await;
    let blobs_at = listener.as_ref().and_then(|listener| listener.local_addr().ok());
    let (relays, callbacks) = Relays::new(&credentials, None);
    let controllers = Arc::new(Controllers::new(&config, relays.clone(), blobs_at).map_err(AgentError::NoController)?);
    controllers.list.follow_own_machine(own.configured(), config.listen_ip);
    let failed = |source| AgentError::DataFolder { path: folders.blobs.clone(), source };
    let blobs = Arc::new(Blobs::new(folders.blobs.clone(), Arc::clone(&controllers)).map_err(failed)?);

    let mut journal = Journal::open(&config.data_dir, &config.tls_dir)?;
    journal.change(|memory| memory.incarnation = next_start(memory.incarnation, clock::unix_millis()))?;
    let incarnation = journal.memory().incarnation;
    let (board, board_feed) = watch::channel(Arc::new(Board::default()));
    let (wanted_builds, wanted_builds_feed) = watch::channel(Arc::new(BTreeMap::new()));
    let (needed, needed_feed) = watch::channel(Arc::new(BTreeSet::new()));
    let (assignment_sender, assignments) = mpsc::channel(QUEUE);
    let (ended_sender, ended_builds) = mpsc::channel(QUEUE);
    let listen = ListenSettings { listen_ip: config.listen_ip, ports: config.ports.clone() };
    let (silent, silence) = watch::channel(false);
    let (observed, observations) = watch::channel(BTreeMap::new());
    let observers = crate::observability::observer::Observers::default();
    let outputs = Outputs { board, builds: wanted_builds, needed, silent, observed, observers: observers.clone() };
    let kept_logs = KeptLogs::new(folders.kept_logs.clone());
    // The other parts stop after the reconciler, so that the controllers still get its last reports.
    let parts_end = CancellationToken::new();
    let volumes = Volumes::new(config.name.clone(), folders.volumes(), Arc::clone(&runtime), parts_end.clone());
    let serials = volumes.serials.clone();
    let mut reconciler =
        Reconciler::new(journal, listen, Arc::clone(&runtime), Arc::clone(&blobs), kept_logs.clone(), serials, outputs);
    reconciler.recover().await?;

    let _guard = parts_end.clone().drop_guard();
    let mut parts = JoinSet::new();
    // Those that carry the connections of servos go on if the agent retires.
    let (carriers_end, mut carriers) = (CancellationToken::new(), JoinSet::new());
    let (_carriers_guard, listening) = (carriers_end.clone().drop_guard(), carriers_end.child_token());
    // Only root can read all files of volumes and change the rules of iptables.
    let (members, lag) = (watch::Sender::default(), watch::Sender::default());
    let tunnels = (runtime.bridge().is_some() && nix::unistd::geteuid().is_root()).then(|| {
        let internal =
            Arc::new(Internal::new(&config, Arc::clone(&runtime), Arc::clone(&controllers), reconciler.in_flight()));
        carriers.spawn_boxed(Arc::clone(&internal).run(carriers_end.clone()));
        let (reports, lag) = (members.clone(), lag.clone());
        let host = replication::Host { runtime: Arc::clone(&runtime), internal: Arc::clone(&internal), reports, lag };
        parts.spawn_boxed(host.run(board_feed.clone(), parts_end.clone()));
        parts.spawn_boxed(volumes.clone().renew_with_replicas(Arc::clone(&internal)));
        parts.spawn_boxed(volumes.clone().keep_mirrors(Arc::clone(&internal)));
        Tunnels { internal, volumes, upgrader: Upgrader { folder: folders.data.join("upgrade") } }
    });
    if tunnels.is_some()
        && let Err(why) = isolation::end().await
    {
        tracing::warn!(why, "cannot remove the rules of a drill; they have no effect once its time is over");
    }
    let serving =
        neighbours::Server::new(config.name.clone(), Arc::clone(&blobs), Arc::clone(&controllers), tunnels.clone());
    carriers.spawn_boxed(serving.run(listener, callbacks, board_feed.clone(), listening.clone()));
    let internal = tunnels.as_ref().map(|tunnels| Arc::clone(&tunnels.internal));
    let (renewal, asked) = watch::channel(0);
    let disks = Disks(std::iter::once(folders.data.clone()).chain(runtime.storage().await).collect());
    let (writers, largest_writers) = mpsc::channel(1);
    let (low_disk, disk_feed) = watch::channel(disks.are_low(false).await);
    parts.spawn_boxed(disks.clone().watch(low_disk, parts_end.clone()));
    parts.spawn_boxed(writers::watch(Arc::clone(&runtime), disk_feed.clone(), writers, parts_end.clone()));
    let (usage, measured) = watch::channel(HostUsage::default());
    let (sizes, volumes) = watch::channel(Sizes::new());
    parts.spawn_boxed(volumes::measure(folders.volumes(), sizes, parts_end.clone()));
    let (assigned_tags, tags) = watch::channel(Arc::default());
    let (checks, tag_checks) = watch::channel(Vec::new());
    parts.spawn_boxed(image_tags::check(Arc::clone(&runtime), tags, checks, parts_end.clone()));
    let (shelf, lag) = (runtime.shelf().unwrap_or_else(|| Arc::new(Shelf::new(folders.volumes()))), lag.subscribe());
    let meter = Meter {
        runtime: Arc::clone(&runtime),
        disks: disks.0.clone(),
        volumes,
        lag,
        tag_checks,
        observations,
        shelf: Arc::clone(&shelf),
    };
    parts.spawn_boxed(meter.run(usage, parts_end.clone()));
    let firewall = Firewall::new(&config).with(Arc::clone(&runtime));
    let (sources, known_sources) = watch::channel(firewall.remembered());
    let (firewall_report, firewall_reports) = watch::channel(None);
    let firewall_flushed = firewall.flushed();
    parts.spawn_boxed(crate::traffic::firewall::walls::keep(
        Arc::clone(&runtime),
        board_feed.clone(),
        known_sources.clone(),
        parts_end.clone(),
    ));
    parts.spawn_boxed(firewall.maintain(known_sources, firewall_report, parts_end.clone()));
    let (runtimes, wanted_images) = watch::channel(Vec::new());
    let (assigned_runtimes, assigned) = watch::channel(None);
    let (wanted, end) = (wanted_images.clone(), parts_end.clone());
    parts.spawn_boxed(base_images::keep_current(Arc::clone(&runtime), wanted, assigned, disk_feed.clone(), end));
    if !config.images_on_demand {
        parts.spawn_boxed(base_images::keep_ready(
            Arc::clone(&runtime),
            wanted_images,
            disk_feed.clone(),
            parts_end.clone(),
        ));
    }
    let instance = Instance::new(&folders.data, config.listen_ip);
    relays.answer_as((!instance.is_clone()).then(|| Callee::Agent(config.name.clone())));
    let known = controllers.list.clone();
    let connecting = futures_util::future::join(known.clone().follow_names(), relays.run(move || known.addresses()));
    let connecting = listening.clone().run_until_cancelled_owned(connecting);
    carriers.spawn_boxed(async { connecting.await.map_or((), drop) });
    let session = Session {
        servo_ip: config.listen_ip,
        host: config.name.clone(),
        instance: instance.clone(),
        credentials: credentials.clone(),
        renewal,
        controllers: Arc::clone(&controllers),
        board: board_feed.clone(),
        assignments: assignment_sender,
        assigned_runtimes,
        assigned_tags,
        introduce: introduce(&config, incarnation, Arc::clone(&runtime), [disk_feed.clone(), silence.clone()]),
        low_disk: disk_feed.clone(),
        silent: silence,
        sources,
        firewall: firewall_reports,
        firewall_flushed,
        runtimes,
        usage: measured,
        members: members.subscribe(),
        tunnels,
        observers,
        logs: LogReader {
            runtime: Arc::clone(&runtime),
            board: board_feed,
            builds: folders.build_logs.clone(),
            kept: kept_logs.clone(),
        },
    };
    parts.spawn_boxed(session.run(parts_end.clone()));
    let known = Arc::clone(&controllers);
    parts.spawn_boxed(watch_revocations(
        credentials.clone(),
        move || known.list.addresses(),
        ASK_EVERY,
        parts_end.clone(),
    ));
    let revoked = credentials.clone();
    let renewing = Renewal { credentials, folder: config.tls_dir.clone(), asked };
    let known = Arc::clone(&controllers);
    parts.spawn_boxed(renewing.keep(move || known.list.addresses(), parts_end.clone()));
    let known = controllers.list.clone();
    let moved = own.changed(config.listen_ip, move || known.addresses());
    let (make_room, next_builds) = mpsc::channel(1);
    let builds = Builds {
        make_room,
        host: config.name.clone(),
        runtime: Arc::clone(&runtime),
        blobs: Arc::clone(&blobs),
        controllers: Arc::clone(&controllers),
        logs: folders.build_logs.clone(),
        temporary: folders.temporary.clone(),
        low_disk: disk_feed.clone(),
    };
    parts.spawn_boxed(builds.run(wanted_builds_feed, ended_sender, parts_end.clone()));
    let garbage = Garbage {
        caches: folders.caches(),
        cluster: config.cluster.clone(),
        build_logs: folders.build_logs,
        kept_logs,
        shelf,
        runtime,
        blobs,
        controllers,
        needed: needed_feed,
        disks,
    };
    parts.spawn_boxed(garbage.collect(disk_feed, next_builds, parts_end.clone()));

    let (mut is_revoked, mut moved_to) = (false, None);
    let (Ending { shutdown, .. }, working) = (&ending, CancellationToken::new());
    tokio::select! {
        () = reconciler.run(assignments, ended_builds, largest_writers, working.clone()) => {}
        never = ending.stop(working.clone()) => match never {},
        () = revoked.until_revoked() => is_revoked = true,
        () = instance.refused.cancelled() => {}
        to = moved => moved_to = Some(to),
        ended = parts.join_next() => return Err(part_ended(ended)),
        ended = carriers.join_next() => return Err(part_ended(ended)),
    }
    let retires = working.is_cancelled() && !shutdown.is_cancelled() && !config.stop_servos_on_exit;
    let retiring = ending.retirement.as_ref().zip(internal).filter(|_| retires);
    retiring.iter().for_each(|(_, internal)| internal.retirement.begun.cancel());
    parts_end.cancel();
    while parts.join_next().await.is_some() {}
    if let Some((retirement, internal)) = retiring {
        drop((reconciler, lock));
        (retirement.on_release)();
        shutdown.run_until_cancelled(retirement::carry_on(&internal, &folders.data, &listening)).await;
        return Ok(None);
    }
    carriers_end.cancel();
    while carriers.join_next().await.is_some() {}
    if let Some(to) = moved_to {
        tracing::warn!(from = %config.listen_ip, %to, "this host's address has changed; its servos start again at the new one");
        return Ok(moved_to);
    }
    if instance.refused.is_cancelled() {
        reconciler.forget_assignment();
        reconciler.stop_all(EXIT_GRACE).await;
        instance.mark_as_clone(&config.name).map_err(|source| AgentError::DataFolder { path: folders.data, source })?;
        return Ok(Some(config.listen_ip));
    }
    if is_revoked {
        return Err(stop_revoked_host(reconciler, &config, shutdown).await);
    }
    if config.stop_servos_on_exit {
        reconciler.stop_all(EXIT_GRACE).await;
        Firewall::new(&config).remove().await;
    }
    Ok(None)
}

fn part_ended(ended: Option<Result<(), JoinError>>) -> AgentError {
    AgentError::PartEnded(
        ended.and_then(Result::err).map_or_else(|| "a task has returned".to_owned(), |error| error.to_string()),
    )
}

/// The incarnation after `last`. Like the generations in Cassandra's gossip, it is at least the current time: a mere
/// counter would start again after the data folder was lost or restored from an old copy, and the controllers would
/// refuse this agent as an outdated one.
fn next_start(last: Incarnation, now: u64) -> Incarnation {
    Incarnation(now.max(last.0 + 1))
}

/// Stops all servos of a revoked host. The controllers have replaced them on other hosts, so these would be duplicates
/// that nobody manages, and that still have the apps' secrets.
async fn stop_revoked_host(mut reconciler: Reconciler, config: &Config, shutdown: &CancellationToken) -> AgentError {
    tracing::error!(
        host = %config.name,
        "this host was revoked; its apps run on other hosts now, and their servos here are being stopped"
    );
    // Otherwise the next start would start the servos of the last assignment again.
    reconciler.forget_assignment();
    let _ = tokio::time::timeout(ROUTE_UPDATE_TIME, shutdown.cancelled()).await;
    reconciler.stop_all(REVOKED_GRACE).await;
    Firewall::new(config).remove().await;
    AgentError::Revoked { host: config.name.clone() }
}

/// Stops and removes all servos of this agent, including those of earlier runs. The last agent of a cluster also
/// removes its network and build caches. For tearing down a cluster.
pub fn remove_everything(config: &Config) -> BoxFuture<'_, Result<(), AgentError>> {
    Box::pin(async move {
        let folders = Folders::make(&config.data_dir)?;
        let runtime = open_runtime(config, &folders, wants_docker(config).await?).await?;
        runtime.clear_builds().await?;
        for found in runtime.list().await? {
            runtime.stop(found.servo, Duration::ZERO).await?;
            runtime.remove(found.servo).await?;
        }
        runtime.leave(true).await?;
        Firewall::new(config).remove().await;
        Ok(())
    })
}

struct Folders {
    blobs: PathBuf,
    build_logs: PathBuf,
    kept_logs: PathBuf,
    servos: PathBuf,
    temporary: PathBuf,
    data: PathBuf,
}

impl Folders {
    fn make(data: &Path) -> Result<Self, AgentError> {
        let failed = |source| AgentError::DataFolder { path: data.to_owned(), source };
        fs::create_dir_all(data).map_err(failed)?;
        // Bind mounts of containers need absolute paths.
        let data = fs::canonicalize(data).map_err(failed)?;
        let folder = |name: &str| {
            let path = data.join(name);
            fs::create_dir_all(&path).map_err(|source| AgentError::DataFolder { path: path.clone(), source })?;
            Ok::<_, AgentError>(path)
        };
        let (blobs, build_logs, kept_logs) = (folder("blobs")?, folder("builds")?, folder("logs")?);
        let (servos, temporary) = (folder("servos")?, folder("tmp")?);
        Ok(Self { blobs, build_logs, kept_logs, servos, temporary, data })
    }

    /// What apps keep. Made when the first volume is.
    fn volumes(&self) -> PathBuf {
        self.data.join("volumes")
    }

    /// Notes about build caches, which Docker keeps.
    fn caches(&self) -> PathBuf {
        self.data.join("caches")
    }

    /// Writes the supervisor to a file that containers can mount. Its name has a hash of the content, so that running
    /// servos keep their version when the agent is upgraded.
    fn write_init(&self) -> Result<PathBuf, AgentError> {
        let path = self.data.join(format!("init-{}", Digest::of(INIT).short()));
        if !path.exists() {
            file::replace_with(&path, 0o755, |file| io::copy(&mut GzDecoder::new(INIT), file).map(drop))
                .map_err(|source| AgentError::DataFolder { path: path.clone(), source })?;
        }
        Ok(path)
    }
}

/// Whether servos run in Docker. An error if the configuration requires Docker and it cannot be used.
async fn wants_docker(config: &Config) -> Result<bool, RuntimeError> {
    if config.runtime == RuntimeChoice::Process {
        return Ok(false);
    }
    match DockerRuntime::check().await {
        Ok(()) => Ok(true),
        Err(why) if config.runtime == RuntimeChoice::Auto => {
            tracing::info!(%why, "Docker cannot be used");
            Ok(false)
        }
        Err(why) => Err(why),
    }
}

async fn open_runtime(config: &Config, folders: &Folders, in_docker: bool) -> Result<Arc<dyn Runtime>, AgentError> {
    if !in_docker {
        tracing::info!("servos run as processes, without isolation, and builds cannot install packages");
        return Ok(Arc::new(ProcessRuntime::open(folders.servos.clone(), config.listen_ip)?));
    }
    let runtime = DockerRuntime::connect(DockerSettings {
        cluster: config.cluster.clone(),
        host: config.name.clone(),
        listen_ip: config.listen_ip,
        temporary: folders.temporary.clone(),
        volumes: folders.volumes(),
        mounts: config.data_dir.join("mounts"),
        caches: folders.caches(),
        init: folders.write_init()?,
        ca_bundle: config.ca_bundle_path(),
        image_builder: config.image_builder.clone(),
        group_networks: config.group_networks,
        blocks_metadata: crate::traffic::firewall::blocks_metadata(config),
    })
    .await?;
    tracing::info!(api = runtime.api_version(), "servos run in Docker");
    Ok(Arc::new(runtime))
}

/// The controllers must hear of this host before they regard it as lost, even if the runtime does not answer.
async fn foreign_memory(runtime: &dyn Runtime) -> MemoryBytes {
    let why = match tokio::time::timeout(FOREIGN_TIMEOUT, runtime.foreign_memory()).await {
        Ok(Ok(foreign)) => return foreign,
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no answer within {} s", FOREIGN_TIMEOUT.as_secs()),
    };
    tracing::warn!(why, "cannot get the memory use of other containers; assuming none");
    MemoryBytes::default()
}

fn introduce(
    config: &Config,
    incarnation: Incarnation,
    runtime: Arc<dyn Runtime>,
    [low_disk, silent]: [watch::Receiver<bool>; 2],
) -> crate::session::Introduce {
    let (host, site, configured) = (config.name.clone(), config.site.clone(), config.memory);
    Arc::new(move || {
        let (host, site, runtime) = (host.clone(), site.clone(), Arc::clone(&runtime));
        let offers_nothing = *low_disk.borrow() || *silent.borrow();
        Box::pin(async move {
            let capacity = if offers_nothing {
                Capacity::default()
            } else {
                let foreign =
                    if configured.is_some() { MemoryBytes::default() } else { foreign_memory(&*runtime).await };
                capacity::detect(configured, foreign)
            };
            let no_memory_limits = runtime.kind() == RuntimeKind::UnlimitedDocker;
            AgentHello {
                host,
                site,
                incarnation,
                capacity,
                runtime: if no_memory_limits { RuntimeKind::Docker } else { runtime.kind() },
                no_memory_limits,
                version: Some(pontoon_model::version::with_commit()),
                // The session knows the rest.
                generation: 0,
                facts: pontoon_model::HostFacts::default(),
                is_clone: false,
            }
        })
    })
}
