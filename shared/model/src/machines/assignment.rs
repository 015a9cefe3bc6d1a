//! Assignments: what each host should run.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::wire::WireError;
use crate::{
    AppName, BlobRef, BuildId, DeploymentId, Desired, HealthCheck, HostName, Language, MemberOrders, MemoryBytes,
    ProcessName, ReleaseNumber, Runtime, ServoId, Size, wire,
};

/// Everything that one host should run. The agent removes what is not listed.
#[wire(kind = 9, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    pub host: HostName,
    /// Raft index of the last change. Agents ignore an older assignment than they have.
    pub generation: u64,
    /// Ordered by id.
    pub servos: Vec<ServoSpec>,
    /// Ordered by id.
    pub builds: Vec<BuildSpec>,
    /// The feature level that it was sent at.
    #[since(5)]
    pub level: u32,
    /// For each app or group whose volumes are on this host.
    #[since(8)]
    pub mirrors: BTreeMap<AppName, crate::MirrorOrders>,
}

impl Assignment {
    /// The assignment as it is sent at `level`, without the instructions of later levels.
    pub fn for_level(mut self, level: u32) -> Result<Self, WireError> {
        self.level = level;
        wire::downgrade(self, level)
    }
}

/// Everything an agent needs to run a servo.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServoSpec {
    pub id: ServoId,
    pub app: AppName,
    pub process: ProcessName,
    pub release: ReleaseNumber,
    pub deployment: DeploymentId,
    pub language: Language,
    /// The files of the release, or its image: a tar.zst.
    pub bundle: BlobRef,
    /// As in [`Process`](crate::Process).
    pub command: String,
    /// The app's environment, except PORT, which the agent adds.
    pub env: BTreeMap<String, String>,
    pub size: Size,
    /// Only used if `listens`.
    pub health: HealthCheck,
    /// Whether it listens on PORT. If so, it gets a published port and a health check; other servos are ready once they have
    /// run for [`Self::min_uptime`].
    pub listens: bool,
    /// Runs once and is not restarted.
    pub one_off: bool,
    pub desired: Desired,
    /// Time between SIGTERM and SIGKILL.
    pub grace: Duration,
    /// `None`: that of its language.
    #[since(5)]
    pub runtime: Option<Runtime>,
    /// The host name that an HTTP health check sends. `None`: a TCP connect is enough.
    #[since(5)]
    pub check_host: Option<String>,
    /// `[health] command`.
    #[since(5)]
    pub health_command: Option<String>,
    /// As in [`crate::ReleaseSettings`]. Only for a servo that listens.
    #[since(8)]
    pub image_check: Option<String>,
    /// How long a servo without a health check must run before it is ready.
    #[since(5)]
    pub min_uptime: Option<Duration>,
    /// The signal that asks it to exit, if that is not SIGTERM.
    #[since(5)]
    pub stop_signal: Option<String>,
    /// The servo that must have exited before this one starts, as there is no memory for both.
    #[since(5)]
    pub replaces: Option<ServoId>,
    /// `[limits] tasks`: how many processes and threads it may have.
    #[since(5)]
    pub max_tasks: Option<u32>,
    /// `[limits] disk`: how much it may write into its container.
    #[since(5)]
    pub max_disk: Option<MemoryBytes>,
    /// The contents of the files that it gets in memory, by path.
    #[since(5)]
    pub files: BTreeMap<String, String>,
    /// By the path inside the servo.
    #[since(5)]
    pub volumes: BTreeMap<String, VolumeMount>,
    /// The internal names that it can connect to.
    #[since(5)]
    pub names: Vec<String>,
    /// Ends the name of its container, so that `docker ps` shows whose it is. A released agent would not find such a container, so
    /// there is none while the agent can still be downgraded.
    #[since(5)]
    pub container_suffix: Option<String>,
    /// Set if it is a member of a replicated service. Unlike the other fields, this one changes while the servo runs.
    #[since(5)]
    pub member: Option<MemberOrders>,
    /// It only runs while its host has the lease for the app's volumes.
    #[since(5)]
    pub leased: bool,
    #[since(5)]
    pub container: crate::ContainerSettings,
    #[since(5)]
    pub group: Option<crate::GroupSpec>,
    /// Replaces that of its image, and drops the image's command.
    #[since(5)]
    pub entrypoint: Option<Vec<String>>,
    /// Replace the command of its image.
    #[since(5)]
    pub arguments: Option<Vec<String>>,
    /// `None`: it reaches all that its host does.
    #[since(6)]
    pub wall: Option<crate::Wall>,
    /// If its host has renewed the base image since this time, and still has the bundle on an earlier one, it runs on that.
    #[since(6)]
    pub base_image_of: Option<crate::Timestamp>,
    /// The tag of its image, whose current digest the host reports.
    #[since(6)]
    pub image_tag: Option<String>,
    /// The app for which its host sets aside what it has written outside its volumes. Of a one-off, only
    /// databases and uploads.
    #[since(7)]
    pub keeps_files_for: Option<crate::AppId>,
    /// The cluster moves those files into volumes. Otherwise the agent does, when a servo starts with a volume for them.
    #[since(8)]
    pub files_are_adopted: bool,
    /// The paths below which nothing is set aside. They change while the servo runs.
    #[since(8)]
    pub disposable: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMount {
    /// Relative to the host's folder of volumes.
    pub folder: String,
    /// It has had files. If it is missing, the servo must not start with an empty one.
    pub must_exist: bool,
}

impl ServoSpec {
    /// The variable that tells an app one of its host names, unless `[health] type` is `tcp`.
    pub const DOMAIN: &str = "PONTOON_DOMAIN";

    /// A servo of `web` that listens, with the default size and health check and no further instructions.
    pub fn new(id: ServoId, app: AppName, bundle: BlobRef, command: &str) -> Self {
        Self {
            id,
            app,
            process: ProcessName::web(),
            release: ReleaseNumber(1),
            deployment: DeploymentId(1),
            language: Language::Procfile,
            bundle,
            command: command.to_owned(),
            env: BTreeMap::new(),
            size: Size::default(),
            health: HealthCheck::default(),
            listens: true,
            one_off: false,
            desired: Desired::Run,
            grace: Duration::from_secs(30),
            runtime: None,
            check_host: None,
            health_command: None,
            image_check: None,
            min_uptime: None,
            stop_signal: None,
            replaces: None,
            max_tasks: None,
            max_disk: None,
            files: BTreeMap::new(),
            volumes: BTreeMap::new(),
            names: Vec::new(),
            container_suffix: None,
            member: None,
            leased: false,
            container: crate::ContainerSettings::default(),
            group: None,
            entrypoint: None,
            arguments: None,
            base_image_of: None,
            image_tag: None,
            keeps_files_for: None,
            files_are_adopted: false,
            disposable: Vec::new(),
            wall: None,
        }
    }

    /// Its app or its group: whose volumes it mounts, and whose lease it needs.
    pub fn data_owner(&self) -> &AppName {
        self.group.as_ref().filter(|_| !self.volumes.is_empty()).map_or(&self.app, |group| &group.name)
    }

    /// What it runs in.
    pub fn runtime(&self) -> Runtime {
        self.runtime.clone().unwrap_or_else(|| self.language.into())
    }
}

/// Everything an agent needs to run a build.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BuildSpec {
    pub id: BuildId,
    pub app: AppName,
    /// The source: a tar.gz.
    pub source: BlobRef,
    pub language: Language,
    /// The environment of the app.
    pub env: BTreeMap<String, String>,
    pub size: Size,
    /// The build fails if it takes longer.
    pub timeout: Duration,
    /// `None`: that of its language.
    #[since(5)]
    pub runtime: Option<Runtime>,
    /// The path of its Dockerfile in the source, if it has one.
    #[since(5)]
    pub dockerfile: Option<String>,
    /// Tells the app's build cache from that of a destroyed app with the same name. `None` for apps from before level 5.
    #[since(5)]
    pub cache_id: Option<u64>,
    /// Whether all hosts can run a bundle whose dependencies are layers of their own.
    #[since(5)]
    pub layered: bool,
    /// As in [`ServoSpec::wall`].
    #[since(6)]
    pub wall: Option<crate::Wall>,
    /// Builds share cached steps only if they have the same. `None` for the project `default`.
    #[since(6)]
    pub cache_owner: Option<String>,
    /// Whether all hosts can run an image whose large layers are stored in pieces.
    #[since(6)]
    pub splits_layers: bool,
    /// Whether the controllers can store [`crate::ImageFacts::tag`].
    #[since(6)]
    pub reports_tag: bool,
    /// If the Dockerfile names this tag and the build does not pull, it gets this digest, whichever the host has for the tag.
    #[since(6)]
    pub pinned: Option<crate::ImageTag>,
    /// Whether the controllers can store [`crate::BuildFacts::report`].
    #[since(7)]
    pub wants_report: bool,
    /// The bundle of the live release, whose hashed assets the new one keeps.
    #[since(7)]
    pub previous: Option<BlobRef>,
}

impl BuildSpec {
    /// The environment variable with logins for registries, in the form of Docker's `config.json`. GitLab knows it by this name, too.
    pub const REGISTRY_LOGINS: &str = "DOCKER_AUTH_CONFIG";

    /// A build with the default size and no further instructions.
    pub fn new(id: BuildId, app: AppName, source: BlobRef, language: Language, timeout: Duration) -> Self {
        let (env, size) = (BTreeMap::new(), Size::default());
        Self {
            id,
            app,
            source,
            language,
            env,
            size,
            timeout,
            runtime: None,
            dockerfile: None,
            cache_id: None,
            layered: false,
            cache_owner: None,
            splits_layers: false,
            reports_tag: false,
            pinned: None,
            wants_report: false,
            previous: None,
            wall: None,
        }
    }

    /// What it is built with.
    pub fn runtime(&self) -> Runtime {
        self.runtime.clone().unwrap_or_else(|| self.language.into())
    }
}
