//! A project and its group.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, Digest, Grant, HostName, ProjectDeploy, ProjectName, Secret, ServoId, Timestamp, wire};

/// It outlives its apps for as long as its volumes are kept, since these need its passwords.
#[wire(kind = 81, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Project {
    pub name: ProjectName,
    pub created_at: Timestamp,
    /// By their names in the compose file.
    pub services: BTreeMap<String, ProjectService>,
    /// The values of `${NAME}` in its compose file, and those that it shares.
    pub variables: BTreeMap<String, Secret>,
    /// The names of those that its last deploy got from a user's shell or `.env`, which a push or the dashboard may lack.
    pub local_variables: BTreeSet<String>,
    /// By service.
    pub grants: BTreeMap<String, Grant>,
    /// `None` before its first deploy, and if its apps had volumes of their own by then.
    pub group: Option<Group>,
    pub template: Option<TemplateOrigin>,
    /// The current or the last one.
    pub deploy: Option<ProjectDeploy>,
    /// The names of the variables that its apps get.
    #[since(5)]
    pub shared: BTreeSet<String>,
    #[since(5)]
    pub quota: Quota,
    /// Destroyed apps whose volumes or snapshots are still the project's.
    #[since(5)]
    pub former_apps: BTreeSet<AppName>,
    /// As in [`crate::Wall::allowed`]. `None` for a project of an earlier level, which reaches all that its hosts do.
    #[since(6)]
    pub network: Option<BTreeSet<crate::Destination>>,
    /// As the leader has last measured it, if there is a quota for that.
    #[since(6)]
    pub disk_used: Option<crate::MemoryBytes>,
    /// Set if the cluster has made it for a pull request, and will destroy it.
    #[since(6)]
    pub preview_of: Option<crate::git::PreviewOf>,
    #[since(7)]
    pub id: crate::ProjectId,
    /// The Raft index of its creation, or its return from the trash. Earlier events may be those of a namesake.
    #[since(7)]
    pub has_name_since: u64,
    /// Nothing may delete it, its apps or their data.
    #[since(7)]
    pub is_locked: bool,
    /// As in [`crate::App::second_copies`]. `None` leaves it to the cluster.
    #[since(8)]
    pub second_copies: Option<bool>,
    #[since(8)]
    pub compose: crate::ComposeSettings,
}

/// Limits of all apps and databases of a project together.
#[wire]
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Quota {
    pub apps: Option<u32>,
    pub servos: Option<u32>,
    pub memory: Option<crate::MemoryBytes>,
    /// Volumes with their copies, snapshots and releases.
    #[since(6)]
    pub disk: Option<crate::MemoryBytes>,
}

impl Project {
    /// Each of its apps has this label, with its name.
    pub const LABEL: &str = "compose.project";

    pub fn new(name: ProjectName, created_at: Timestamp) -> Self {
        let (services, variables, local_variables, grants, shared, quota, former_apps) = Default::default();
        Self {
            name,
            created_at,
            services,
            variables,
            local_variables,
            grants,
            group: None,
            template: None,
            deploy: None,
            shared,
            quota,
            former_apps,
            network: None,
            disk_used: None,
            preview_of: None,
            id: crate::ProjectId::default(),
            has_name_since: 0,
            is_locked: false,
            second_copies: None,
            compose: crate::ComposeSettings::default(),
        }
    }

    /// Those of its compose file or template. Other apps can belong to it as well.
    pub fn apps(&self) -> impl Iterator<Item = &AppName> {
        self.services.values().map(|service| &service.app)
    }

    /// The apps that belong to its group, if it has one.
    pub fn members(&self) -> impl Iterator<Item = &AppName> {
        self.services.values().filter(|service| !service.is_managed).map(|service| &service.app)
    }

    /// The names under which it may have data, apart from those of apps outside its compose file.
    pub fn data_names(&self) -> impl Iterator<Item = &AppName> {
        self.apps().chain(self.group.iter().map(|group| &group.name)).chain(&self.former_apps)
    }

    pub fn service_of(&self, app: &AppName) -> Option<(&String, &ProjectService)> {
        self.services.iter().find(|(_, service)| service.app == *app)
    }

    pub fn grant_of(&self, app: &AppName) -> Option<&Grant> {
        self.grants.get(self.service_of(app)?.0)
    }

    /// The host to which a grant ties its group.
    pub fn pinned_to(&self) -> Option<&HostName> {
        self.grants.values().next().map(|grant| &grant.host)
    }

    /// Whether a grant amounts to root on a host. Its other services can use that through their network and volumes.
    pub fn needs_admin(&self) -> bool {
        let all = || self.grants.values().flat_map(|grant| &grant.privileges);
        all().any(|one| one.is_root() || all().any(|other| one.can_redirect(other)))
    }

    /// What it uses and may use, if that is too much.
    pub fn disk_excess(&self) -> Option<(crate::MemoryBytes, crate::MemoryBytes)> {
        self.disk_used.zip(self.quota.disk).filter(|(used, most)| used > most)
    }

    /// For one that is above its disk quota. It suggests half as much again, in whole gigabytes.
    pub fn how_to_get_room(&self) -> crate::Advice {
        let used = self.disk_used.unwrap_or_default().0;
        let disk = Some(crate::MemoryBytes(used.saturating_add(used / 2).next_multiple_of(1 << 30)));
        let raise = crate::Action::SetDiskQuota { project: self.name.clone(), quota: Quota { disk, ..self.quota } };
        crate::advice!("delete files or apps that the project no longer needs, or raise its quota with {}", raise)
    }

    pub fn running_deploy(&self) -> Option<&ProjectDeploy> {
        self.deploy.as_ref().filter(|deploy| !deploy.is_over())
    }
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectService {
    pub app: AppName,
    /// The names at which the other services find it, in lower case.
    pub aliases: BTreeSet<String>,
    /// It is one of Pontoon's own services, which runs outside the group.
    pub is_managed: bool,
    /// `None` until a deploy of the project has succeeded for it.
    pub deployed: Option<Deployed>,
    /// The services under its `depends_on`, as of the last deploy that changed it.
    #[since(7)]
    pub needs: BTreeSet<String>,
    /// Those of them with `restart: true`, as of the last deploy of the project.
    #[since(8)]
    pub restarts_with: BTreeSet<String>,
}

/// What the next deploy of a service is compared with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployed {
    /// Its image, or what it is built from.
    pub image: String,
    /// The variables that the file has set. Others were set by hand, and deploys keep them.
    pub variables: BTreeSet<String>,
    /// Of its source, and of all else that needs a new release, except its variables and its scale.
    pub fingerprint: Digest,
    /// `None` until it is built.
    pub bundle: Option<Digest>,
}

/// The services of a project run on one host, where they share a Docker network and volumes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Takes the place of an app's name for its volumes, snapshots and lease. No app outside the project can have it.
    pub name: AppName,
    /// `None` until the planner has chosen one.
    pub host: Option<HostName>,
    /// The servos that it has left on its previous host. They look for the other services there, so they are replaced.
    pub left_behind: BTreeSet<ServoId>,
}

/// What a servo of a group needs to know of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupSpec {
    /// [`Group::name`]
    pub name: AppName,
    /// The servo's names in Docker's DNS.
    pub aliases: BTreeSet<String>,
    /// Those of its links' names that Docker's DNS answers on this host.
    pub local_names: BTreeSet<String>,
}

/// The template that a project was made from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TemplateOrigin {
    pub source: String,
    pub name: String,
    /// The host names that were chosen instead of the default ones, by service.
    pub domains: BTreeMap<String, String>,
}

/// The URLs of catalogues of templates, by name.
#[wire(kind = 82, level = 5)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemplateSources {
    pub urls: BTreeMap<String, String>,
}
