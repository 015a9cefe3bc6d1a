//! The Docker runtime: servos run in containers. Only this module uses bollard.
//!
//! This file has the runtime's state, and passes each call of [`Runtime`] to the folder whose job it is. `servos` and
//! `builds` do the work, on top of `images`, `network`, `containers`, `storage` and `engine`.

mod builds;
mod containers;
mod engine;
mod images;
mod network;
mod servos;
mod storage;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use bollard::Docker;
use bollard::errors::Error as EngineError;
use futures_util::future::BoxFuture;
use futures_util::stream::{BoxStream, StreamExt};
use pontoon_model::{
    Digest, HostName, ImageFacts, MEMORY_CGROUP_OFF, MemoryBytes, RuntimeKind, ServoId, ServoSpec, Timestamp, Written,
};
use pontoon_proto::LogLine;
use tokio::sync::{mpsc, watch};

use super::mirrors::Mirrors;
use super::set_aside::Shelf;
use super::{
    BuildJob, DiskSpace, Endpoint, Entered, Entry, Found, FoundState, Insides, Launch, Runtime, RuntimeError,
    RuntimeEvent, Used,
};
use builds::{bundle, export};
use containers::limits::SupportedLimits;
use containers::{labels, log_gaps, logs};
use engine::connect::{address, open};
use engine::{describe, status};
use images::{base_image, image, image_builder, logins, pulled};
use network::{bridge, own_networks, walls};
use servos::{events, gate, insides, names, pause};
pub(crate) use storage::caches;
use storage::folders;

/// The port that servos listen on in their container, unless their own image exposes another.
const INSIDE_PORT: u16 = 8080;
/// The user that runs servos and builds: neither root nor an existing user of the host. Images of apps have their own.
const USER: &str = "10001:10001";
/// The number of that user and of its group.
pub(crate) const UID: u32 = 10_001;

/// Settings of the Docker runtime.
#[derive(Debug, Clone)]
pub struct DockerSettings {
    /// The cluster name, used in labels and names of containers.
    pub cluster: String,
    pub host: HostName,
    /// The address that servos are published on.
    pub listen_ip: std::net::IpAddr,
    /// The folder for large temporary files.
    pub temporary: PathBuf,
    /// The folder with the volumes of apps.
    pub volumes: PathBuf,
    /// The folder with the files that servos get as mounts.
    pub mounts: PathBuf,
    /// The folder that records when each build cache was last used.
    pub caches: PathBuf,
    /// The path of `pontoon-init` on this machine.
    pub init: PathBuf,
    /// CA certificates that builds trust.
    pub ca_bundle: Option<PathBuf>,
    /// The `pontoon` program, which builds missing images and runs as the mirror of volumes.
    pub image_builder: Option<PathBuf>,
    /// The range from which each group and project gets its network.
    pub group_networks: crate::config::Subnet,
    /// Whether builds must not reach the metadata service of the cloud.
    pub blocks_metadata: bool,
}

impl DockerSettings {
    /// On the disk, since a container needs its gate again after a reboot.
    fn start_gates(&self) -> PathBuf {
        self.init.with_file_name("start-gates")
    }
}

pub struct DockerRuntime {
    engine: Docker,
    settings: Arc<DockerSettings>,
    names: names::ContainerNames,
    images: image::Images,
    image_builder: image_builder::ImageBuilder,
    /// The id of the network, which changes if somebody removes it and it is created again.
    network: Mutex<String>,
    /// Held from the search for such a network to the creation of the container that uses it.
    own_networks: tokio::sync::Mutex<()>,
    walls: walls::Known,
    just_ended: events::JustEnded,
    endpoints: watch::Sender<Arc<[Endpoint]>>,
    pauses: watch::Sender<pause::Pauses>,
    cached_layers: bundle::CachedLayers,
    last_bundles: export::LastBundles,
    waiting: gate::Waiting,
    containers: insides::Containers,
    shelf: Arc<Shelf>,
    mirrors: Arc<Mirrors>,
    limits: SupportedLimits,
}

impl DockerRuntime {
    /// Connects to Docker and creates the network for servos.
    pub async fn connect(settings: DockerSettings) -> Result<Self, RuntimeError> {
        let (engine, info) = open(&address()?).await?;
        let limits = SupportedLimits::of(&info);
        if !limits.memory {
            tracing::warn!("the memory limits of servos are not enforced: {MEMORY_CGROUP_OFF}");
        }
        let network = bridge::ensure(&engine, &settings).await?;
        let image_builder = image_builder::ImageBuilder::new(settings.image_builder.clone());
        let sockets = storage::files::folder(&settings).ok().map(|folder| folder.join("mirrors"));
        let mirrors = Mirrors::new(settings.image_builder.clone(), settings.volumes.clone(), sockets);
        Ok(Self {
            engine,
            mirrors: Arc::new(mirrors),
            names: names::ContainerNames::new(&settings.cluster),
            containers: insides::Containers::default(),
            shelf: Arc::new(Shelf::new(settings.volumes.clone())),
            settings: Arc::new(settings),
            images: image::Images::default(),
            image_builder,
            network: Mutex::new(network),
            own_networks: tokio::sync::Mutex::default(),
            walls: walls::Known::default(),
            just_ended: events::JustEnded::default(),
            endpoints: watch::Sender::default(),
            pauses: watch::Sender::default(),
            cached_layers: bundle::CachedLayers::default(),
            last_bundles: export::LastBundles::default(),
            waiting: gate::Waiting::default(),
            limits,
        })
    }

    /// Checks whether Docker on this machine can run servos, without changing anything. The error says how to fix it.
    pub async fn check() -> Result<(), RuntimeError> {
        open(&address()?).await.map(drop)
    }

    /// The negotiated version of the Docker API.
    pub fn api_version(&self) -> String {
        self.engine.client_version().to_string()
    }

    fn network(&self) -> String {
        self.network.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Creates the network again if somebody has removed it.
    async fn renew_network(&self) -> Result<(), RuntimeError> {
        let network = bridge::ensure(&self.engine, &self.settings).await?;
        *self.network.lock().unwrap_or_else(PoisonError::into_inner) = network;
        Ok(())
    }

    fn label_filter(&self) -> HashMap<&'static str, Vec<String>> {
        labels::filter(&self.settings)
    }

    /// Matches the containers of servos only.
    fn servo_filter(&self) -> HashMap<&'static str, Vec<String>> {
        let mut filter = self.label_filter();
        filter.entry("label").or_default().push(labels::SERVO.into());
        filter
    }
}

impl Runtime for DockerRuntime {
    fn kind(&self) -> RuntimeKind {
        if self.limits.memory { RuntimeKind::Docker } else { RuntimeKind::UnlimitedDocker }
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<Found>, RuntimeError>> {
        Box::pin(async move {
            let all = self.list_servos().await?;
            for ended in all.iter().filter(|found| matches!(found.state, FoundState::Ended { .. })) {
                // Any other one may be started again.
                if self.containers.is_short_lived(ended.servo) {
                    self.write_back_finally(ended.servo).await;
                }
            }
            Ok(all)
        })
    }

    fn lacks_base_image<'a>(&'a self, spec: &'a ServoSpec) -> BoxFuture<'a, bool> {
        // The start reports an error of Docker.
        let is_missing = async || matches!(base_image::find(&self.engine, spec).await, Ok(base_image::Base::Missing));
        Box::pin(async move { !spec.runtime().is_image() && is_missing().await })
    }

    fn provide_base_image<'a>(
        &'a self,
        of: pontoon_model::Runtime,
        logins: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), RuntimeError>> {
        Box::pin(async move { self.ensure_run_image(&of, logins).await.map(drop) })
    }

    fn maintain_base_images(
        &self,
        in_use: super::RuntimesInUse,
        is_low: bool,
    ) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.renew_and_remove_images(in_use, is_low))
    }

    fn prepare(&self, launch: Launch) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(async move { self.program(&launch).await.map(drop) })
    }

    fn start_early(&self, launch: Launch) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(async move { self.start_waiting(&launch).await })
    }

    fn exit_of(&self, servo: ServoId) -> BoxFuture<'_, Option<BoxFuture<'static, ()>>> {
        Box::pin(self.watch_exit(servo))
    }

    fn start(&self, launch: Launch) -> BoxFuture<'_, Result<Found, RuntimeError>> {
        Box::pin(async move {
            let spec = &launch.spec;
            let keeps_files = spec.one_off && spec.keeps_files_for.is_some();
            let searched = (keeps_files || spec.volumes.contains_key(Written::LOOSE_FILES)).then(|| spec.clone());
            let found = self.start_servo(launch).await?;
            if let Some(spec) = searched {
                // Containerd's store names its layer only while it runs, and a one-off may end at once.
                let _ = self.insides_of(&spec).await;
            }
            Ok(found)
        })
    }

    fn restart(&self, launch: Launch) -> BoxFuture<'_, Result<Found, RuntimeError>> {
        Box::pin(self.restart_servo(launch))
    }

    fn stop(&self, servo: ServoId, grace: Duration) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.stop_servo(servo, grace))
    }

    fn remove(&self, servo: ServoId) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.remove_servo(servo))
    }

    fn events(&self) -> mpsc::Receiver<RuntimeEvent> {
        events::watch(self.engine.clone(), self.label_filter(), self.just_ended.clone())
    }

    fn logs(
        &self,
        servo: ServoId,
        tail: Option<u32>,
        since: Option<Timestamp>,
        follow: bool,
    ) -> BoxStream<'static, Result<LogLine, RuntimeError>> {
        let (engine, container) = (self.engine.clone(), self.servo_name(servo));
        let lines = logs::read(&engine, &container, tail, since, follow);
        let open = move |read| match read {
            log_gaps::Read::NewestLine => logs::read(&engine, &container, Some(1), None, false),
            log_gaps::Read::FollowFromOldest => logs::read(&engine, &container, None, None, true),
        };
        let lines = if follow { log_gaps::marked(lines, Box::new(open)) } else { lines };
        let failed = move |error: EngineError| match status(&error) {
            // It does not exist or is being removed.
            Some(404 | 409) => RuntimeError::NoLog(servo),
            _ => RuntimeError::Log { servo, why: describe(&error) },
        };
        lines.map(move |line| line.map_err(failed)).boxed()
    }

    fn enter(&self, entry: Entry) -> BoxFuture<'_, Result<Entered, RuntimeError>> {
        Box::pin(self.enter_behind_gate(entry))
    }

    fn run_trial(&self, trial: super::Trial) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.try_in_container(trial))
    }

    fn written(&self) -> BoxFuture<'_, Vec<(ServoId, MemoryBytes)>> {
        Box::pin(self.written_by_servos())
    }

    fn bridge(&self) -> Option<String> {
        // Docker's own choice, which it makes unless the network has another name for it.
        self.network().get(..12).map(|id| format!("br-{id}"))
    }

    fn group_bridges(&self) -> Option<String> {
        Some(own_networks::bridge_pattern(&self.settings))
    }

    fn keep_walls(
        &self,
        openings: super::Openings,
        cluster: pontoon_proto::BalancerSources,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.renew_walls(openings, cluster))
    }

    fn image_facts(&self, bundle: Digest) -> BoxFuture<'_, Result<Option<ImageFacts>, RuntimeError>> {
        Box::pin(async move { self.facts_of(bundle).await.map(Some) })
    }

    fn digest_of_tag<'a>(&'a self, tag: &'a str, logins: Option<&'a str>) -> BoxFuture<'a, Result<String, String>> {
        Box::pin(async move { self.digest_in_registry(tag, &logins::Logins::parse(logins)?).await })
    }

    fn gateway(&self) -> BoxFuture<'_, Option<std::net::IpAddr>> {
        Box::pin(async { bridge::gateway(&self.engine, &self.network()).await })
    }

    fn endpoints(&self) -> watch::Receiver<Arc<[Endpoint]>> {
        self.endpoints.subscribe()
    }

    fn network_namespace(&self, servo: ServoId) -> BoxFuture<'_, Option<(PathBuf, std::net::IpAddr)>> {
        Box::pin(self.namespace_of(servo))
    }

    fn listeners(&self, servo: ServoId) -> BoxFuture<'_, Option<Vec<std::net::SocketAddr>>> {
        Box::pin(self.listeners_of(servo))
    }

    fn insides<'a>(&'a self, spec: &'a ServoSpec) -> BoxFuture<'a, Result<Option<Insides>, RuntimeError>> {
        Box::pin(self.insides_of(spec))
    }

    fn note_up(&self, servo: ServoId) {
        self.containers.never_up().remove(&servo);
    }

    fn complete_volumes<'a>(&'a self, volumes: &'a [std::path::PathBuf]) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(self.write_back_to(volumes))
    }

    fn find_written<'a>(
        &'a self,
        app: pontoon_model::AppId,
        disposable: &'a [String],
        copies: bool,
    ) -> BoxFuture<'a, std::io::Result<pontoon_model::WrittenOnHost>> {
        Box::pin(self.written_by_app(app, disposable, copies))
    }

    fn copy_written(&self, servo: ServoId) -> BoxFuture<'_, std::io::Result<()>> {
        Box::pin(async move { self.written_by(servo, None, true).await.map(drop) })
    }

    fn discard_written<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(async move { self.give_up_copy(folder).await.map_err(std::io::Error::other) })
    }

    fn shelf(&self) -> Option<Arc<Shelf>> {
        Some(Arc::clone(&self.shelf))
    }

    fn set_paused(&self, servo: ServoId, paused: bool) -> BoxFuture<'_, Result<(), RuntimeError>> {
        if paused { Box::pin(self.pause_servo(servo)) } else { Box::pin(self.resume_servo(servo)) }
    }

    fn mirrors(&self) -> Option<Arc<Mirrors>> {
        Some(Arc::clone(&self.mirrors))
    }

    fn tend_mirror<'a>(&'a self, owner: &'a pontoon_model::AppName) -> BoxFuture<'a, std::io::Result<()>> {
        Box::pin(self.lock_and_fit_mirror(owner))
    }

    fn leases(&self) -> std::io::Result<PathBuf> {
        self.leases_folder()
    }

    fn usage(&self) -> BoxFuture<'_, Vec<Used>> {
        Box::pin(self.used_by_servos())
    }

    fn build(&self, job: BuildJob) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.run_build(job))
    }

    fn clear_builds(&self) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(self.remove_old_builds())
    }

    fn collect_garbage(&self, keep: Vec<Digest>, space: DiskSpace) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(async move {
            let is_low = space != DiskSpace::Ample;
            self.retry_copies(None).await?;
            image::collect_garbage(&self.engine, keep, is_low).await?;
            self.remove_outdated_bundle_images().await?;
            self.collect_mounts().await?;
            self.remove_unused_networks().await?;
            // Links need it, and `docker network prune` removes it while only groups run here.
            self.renew_network().await?;
            caches::collect_garbage(&self.engine, &self.settings, SystemTime::now(), space).await?;
            pulled::collect_garbage(&self.engine, &self.settings, SystemTime::now(), is_low).await
        })
    }

    fn leave(&self, caches: bool) -> BoxFuture<'_, Result<(), RuntimeError>> {
        Box::pin(async move {
            self.stop_mirrors().await;
            self.remove_unused_networks().await?;
            self.remove_walls().await;
            bridge::leave(&self.engine, &self.settings).await?;
            if caches { caches::remove_all(&self.engine, &self.settings).await } else { Ok(()) }
        })
    }

    fn storage(&self) -> BoxFuture<'_, Vec<PathBuf>> {
        Box::pin(async {
            folders::folders(&self.engine.info().await.unwrap_or_default(), folders::CONTAINERD_CONFIG.as_ref())
        })
    }

    fn foreign_memory(&self) -> BoxFuture<'_, Result<MemoryBytes, RuntimeError>> {
        Box::pin(self.used_by_others())
    }
}
