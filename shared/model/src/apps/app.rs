//! Apps: their environment, scale and releases.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::accounts::Email;
use crate::labels::Labels;
use crate::{
    AppName, CpuMillis, DeploymentId, MemoryBytes, ProcessName, ReleaseNumber, Secret, SiteName, Timestamp, wire,
};

/// An app, with its configuration and its wanted number of servos.
#[wire(kind = 1, level = 1)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct App {
    /// Unique in the cluster.
    pub name: AppName,
    pub created_at: Timestamp,
    /// Raft index of the last change of this row.
    pub version: u64,
    /// The environment of the next release.
    pub env: BTreeMap<String, Secret>,
    /// Wanted number and size of servos, by process type.
    pub scale: BTreeMap<ProcessName, Scale>,
    /// Releases that were live at some time and are still kept: a rollback can go back to these.
    pub been_live: BTreeSet<ReleaseNumber>,
    /// How many releases were ever made. The next one gets the next number.
    pub releases_made: u32,
    /// The live release, if any.
    pub live: Option<Live>,
    /// The deployment in progress, if any.
    pub deployment: Option<DeploymentId>,
    /// Notes of users and programs. Pontoon itself does not use them.
    #[since(2)]
    pub labels: Labels,
    /// `None` in the project `default`.
    #[since(5)]
    pub project: Option<crate::ProjectName>,
    /// Set if the cluster made it for a pull request, and will destroy it.
    #[since(5)]
    pub preview_of: Option<crate::git::PreviewOf>,
    /// The variables of `env` that follow those of its project.
    #[since(5)]
    pub shared_env: BTreeSet<String>,
    /// Cron jobs besides those of the live release, and when each was set. They take precedence.
    #[since(5)]
    pub jobs: BTreeMap<String, (crate::Job, Timestamp)>,
    #[since(6)]
    pub authors: Authors,
    /// The last sources that were uploaded for it, oldest first. Knowing a digest is no right to build it.
    #[since(6)]
    pub uploads: Vec<crate::Digest>,
    /// Neither it nor its data can be deleted.
    #[since(6)]
    pub is_protected: bool,
    /// Gives its volumes a replica in releases whose source asks for none.
    #[since(6)]
    pub replica: Option<crate::Failover>,
    /// It gets newer images of its tag in the maintenance window.
    #[since(6)]
    pub updates_image: bool,
    /// It stays the same in the trash.
    #[since(7)]
    pub id: crate::AppId,
    #[since(7)]
    pub permits: Permits,
    /// Variables that Pontoon has set or removed: URLs of services, shared variables, and generated secrets.
    /// Each has the last release from before that, up to which a rollback leaves the variable as it is.
    #[since(7)]
    pub managed_env: BTreeMap<String, ReleaseNumber>,
    #[since(7)]
    pub settings: crate::StoredSettings,
    /// The host name of a domain that it gets once it is ready. Until then, its builds and servos take that for theirs.
    #[since(8)]
    pub awaited_host: Option<String>,
    /// The ids of the findings that people do not want to see.
    #[since(7)]
    pub dismissed: BTreeSet<String>,
    #[since(8)]
    pub files: crate::AppFiles,
    /// Whether its data gets a second copy without asking. `None` leaves that to its project.
    #[since(8)]
    pub second_copies: Option<bool>,
    /// Stands in for a field of a later Pontoon version; exists only in test builds.
    #[cfg(feature = "next-level")]
    #[since(9)]
    pub note: String,
}

impl App {
    /// A new app without settings.
    pub fn new(name: AppName, created_at: Timestamp) -> Self {
        Self {
            name,
            created_at,
            version: 0,
            env: BTreeMap::new(),
            scale: BTreeMap::new(),
            been_live: BTreeSet::new(),
            releases_made: 0,
            live: None,
            deployment: None,
            labels: Labels::default(),
            project: None,
            preview_of: None,
            shared_env: BTreeSet::new(),
            jobs: BTreeMap::new(),
            authors: Authors::default(),
            uploads: Vec::new(),
            is_protected: false,
            replica: None,
            updates_image: false,
            id: crate::AppId::default(),
            permits: Permits::default(),
            managed_env: BTreeMap::new(),
            dismissed: BTreeSet::new(),
            files: crate::AppFiles::default(),
            settings: BTreeMap::new(),
            awaited_host: None,
            second_copies: None,
            #[cfg(feature = "next-level")]
            note: String::new(),
        }
    }

    /// Whether another row with this name is of the same app. Rows from before feature level 7 have only a time.
    pub fn is_same_as(&self, other: &Self) -> bool {
        let have_ids = ![self.id, other.id].contains(&crate::AppId::default());
        if have_ids { self.id == other.id } else { self.created_at == other.created_at }
    }

    pub fn project_name(&self) -> crate::ProjectName {
        self.project.clone().unwrap_or_else(crate::ProjectName::of_other_apps)
    }

    /// The default target of a rollback: the newest release before the live one that was live itself.
    pub fn rolls_back_to(&self) -> Option<ReleaseNumber> {
        self.been_live.range(..self.live?.release).next_back().copied()
    }

    /// Wanted number and size of the servos of a process type.
    pub fn scale_of(&self, process: &ProcessName) -> Scale {
        self.scale.get(process).cloned().unwrap_or_else(|| Scale::default_of(process))
    }
}

/// The people on whose authority parts of an app work. Such a part is paused while its author lacks the role that it needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Authors {
    pub repository: Option<Email>,
    /// By the name of a job in [`App::jobs`].
    pub jobs: BTreeMap<String, Email>,
    /// By the app of another project that it has a link to. Links of cluster admins are the cluster's, as grants are.
    pub links: BTreeMap<AppName, Email>,
}

/// What an app has been allowed to share with others. The rules of the state refuse everything else.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Permits {
    /// Volumes, each with another service that a compose file has mounted it into.
    pub volumes: BTreeSet<(String, AppName)>,
    /// The other projects that it may have links to.
    pub links: BTreeSet<crate::ProjectId>,
    /// Its host names, each with another project that may have the same name, or one above or below it.
    pub hosts: BTreeSet<(String, crate::ProjectId)>,
}

/// The live release, and the deployment that made it live.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Live {
    pub release: ReleaseNumber,
    /// Only servos of this deployment are live; scaling adds servos to it.
    pub deployment: DeploymentId,
}

/// Wanted number and size of the servos of one process type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scale {
    pub count: Count,
    pub size: Size,
}

impl Scale {
    /// One `web` and none of the others, as in Heroku.
    pub fn default_of(process: &ProcessName) -> Self {
        Self { count: Count::anywhere(u32::from(*process == ProcessName::web())), size: Size::default() }
    }
}

/// The wanted number of servos.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// Servos that may run in any site; they are spread.
    pub anywhere: u32,
    /// Servos that must run in a certain site, in addition.
    pub in_site: BTreeMap<SiteName, u32>,
}

impl Count {
    /// `n` servos in any sites.
    pub fn anywhere(n: u32) -> Self {
        Self { anywhere: n, in_site: BTreeMap::new() }
    }

    pub fn total(&self) -> u32 {
        self.in_site.values().fold(self.anywhere, |sum, n| sum.saturating_add(*n))
    }
}

/// The size of one servo.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// A hard limit, which is also reserved on the host.
    pub memory: MemoryBytes,
    /// A hard limit, which is not reserved on the host.
    pub cpu: CpuMillis,
}

impl Size {
    /// The least memory of a servo: no language runtime starts with less.
    pub const MIN_MEMORY: MemoryBytes = MemoryBytes::mib(16);
}

impl Default for Size {
    /// 256 MiB and one core: enough for a small web app, and four of them fit on a machine with 1 GiB.
    fn default() -> Self {
        Self { memory: MemoryBytes::mib(256), cpu: CpuMillis(1000) }
    }
}
