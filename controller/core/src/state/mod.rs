//! The replicated state: tables of immutable rows, which versions of the state share, and indexes derived from them.

mod accounts;
mod acme;
mod answers;
mod authority;
mod changes;
mod data;
pub(crate) mod difference;
mod edge;
mod firewall;
mod first_ids;
pub(crate) mod groups;
pub mod host_names;
mod interner;
mod latest_deploy;
mod next_epoch;
mod operations;
mod owners;
pub mod progress;
mod projects;
mod read;
mod recent;
mod records;
mod rescue;
pub(crate) mod retention;
mod sealing;
mod tables;
mod trash;
mod trust;
mod unsettled;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use pontoon_model::DeletionId;
use pontoon_model::accounts::{Email, SignInSettings, User};
use pontoon_model::git::GitRow;
use pontoon_model::operations::Operation;
use pontoon_model::operations::rescue::Rescue;
use pontoon_model::{
    ApiToken, App, AppName, AutoscaleRow, BackupWriter, BackupsRow, Balancer, BalancerName, Build, BuildId,
    ChosenTiming, CloudflareRow, Controller, ControllerId, CopiesRow, Deployment, DeploymentId, Digest, DnsFailoverRow,
    Host, HostName, JobsRow, LinksRow, LogDrainsRow, Maintenance, OperationId, PlaceSerials, PoolRow, Project,
    ProjectName, Release, ReleaseNumber, ReplicationRow, RouteVersion, Servo, ServoId, TemplateSources, Timestamp,
    TokenId, UndoRow, VolumesRow, WebhooksRow, wire,
};
use serde::{Deserialize, Serialize};

use crate::level;

pub use acme::Acme;
pub(crate) use answers::{Answers, KeyStatus};
pub use answers::{CLIENT_KEPT, CLIENT_KEPT_FOR, KEPT};
pub use authority::Work;
pub(crate) use changes::Touched;
pub use changes::{Change, Row, RowKey};
pub use edge::Edge;
pub use firewall::Firewall;
pub use first_ids::FirstIdRow;
pub use records::Records;
pub use trash::{Trashed, TrashedRow};
pub use trust::Trust;

/// Everything the controllers agree on. `clone` is O(1): maps are structurally shared, rows are in `Arc`s.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct State {
    pub(crate) header: Header,
    pub(crate) apps: OrdMap<AppName, Arc<App>>,
    pub(crate) releases: OrdMap<(AppName, ReleaseNumber), Arc<Release>>,
    pub(crate) builds: OrdMap<BuildId, Arc<Build>>,
    pub(crate) deployments: OrdMap<DeploymentId, Arc<Deployment>>,
    pub(crate) servos: OrdMap<ServoId, Arc<Servo>>,
    pub(crate) hosts: OrdMap<HostName, Arc<Host>>,
    pub(crate) balancers: OrdMap<BalancerName, Arc<Balancer>>,
    pub(crate) controllers: OrdMap<ControllerId, Arc<Controller>>,
    pub(crate) api_tokens: OrdMap<TokenId, Arc<ApiToken>>,
    pub(crate) users: OrdMap<Email, Arc<User>>,
    pub(crate) sign_in: Arc<SignInSettings>,
    pub(crate) answers: Answers,
    pub(crate) trust: Arc<Trust>,
    pub(crate) edge: Arc<Edge>,
    pub(crate) acme: Arc<Acme>,
    pub(crate) firewall: Arc<Firewall>,
    pub(crate) timing: Option<ChosenTiming>,
    pub(crate) jobs: OrdMap<AppName, Arc<JobsRow>>,
    /// `None` without webhooks.
    pub(crate) webhooks: Option<Arc<WebhooksRow>>,
    pub(crate) autoscale: OrdMap<AppName, Arc<AutoscaleRow>>,
    pub(crate) git: OrdMap<AppName, Arc<GitRow>>,
    pub(crate) pools: OrdMap<String, Arc<PoolRow>>,
    pub(crate) volumes: OrdMap<AppName, Arc<VolumesRow>>,
    pub(crate) copies: OrdMap<AppName, Arc<CopiesRow>>,
    pub(crate) replication: OrdMap<AppName, Arc<ReplicationRow>>,
    pub(crate) first_ids: OrdMap<AppName, Arc<FirstIdRow>>,
    pub(crate) links: OrdMap<AppName, Arc<LinksRow>>,
    pub(crate) undo: OrdMap<DeploymentId, Arc<UndoRow>>,
    pub(crate) projects: OrdMap<ProjectName, Arc<Project>>,
    pub(crate) operations: OrdMap<OperationId, Arc<Operation>>,
    pub(crate) trash: OrdMap<DeletionId, Arc<Trashed>>,
    /// `None` without any.
    pub(crate) template_sources: Option<Arc<TemplateSources>>,
    pub(crate) dns_failover: Option<Arc<DnsFailoverRow>>,
    pub(crate) cloudflare: Option<Arc<CloudflareRow>>,
    /// `None` without log drains.
    pub(crate) log_drains: Option<Arc<LogDrainsRow>>,
    /// `None` if the cluster makes no backups.
    pub(crate) backups: Option<Arc<BackupsRow>>,
    // Indexes: updated with each row and never serialized. `check::violations` compares them with a full recomputation.
    pub(crate) servos_by_app: OrdSet<(AppName, ServoId)>,
    pub(crate) servos_by_host: OrdSet<(HostName, ServoId)>,
    pub(crate) tokens_by_hash: OrdMap<Digest, Arc<ApiToken>>,
    pub(crate) unsettled: unsettled::Unsettled,
    pub(crate) touched: Touched,
    /// The person whose command is being applied; `None` between commands.
    pub(crate) actor: Option<Email>,
}

/// The scalar part of the state.
#[wire(kind = 190, level = 1, legacy_duplicate)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    /// Raft index of the last applied entry.
    pub index: u64,
    pub time: Timestamp,
    /// The last id assigned to a servo, build, deployment or API token.
    pub last_id: u64,
    /// Raft index of the last change of any route.
    pub route_version: RouteVersion,
    pub settings: Settings,
    /// See [`crate::level`].
    pub feature_level: u32,
    /// Index of the newest entry with a forgotten answer. Only set in snapshots: see `State::to_records`.
    pub answers_forgotten_upto: u64,
    #[since(6)]
    pub backup_writer: BackupWriter,
    #[since(6)]
    pub rescue: Option<Rescue>,
    #[since(6)]
    pub deletions_made: u64,
    #[since(6)]
    pub maintenance: Maintenance,
    #[since(7)]
    pub serials: PlaceSerials,
    /// The last id assigned to a project or an app.
    #[since(7)]
    pub last_owner_id: u64,
    /// As in [`pontoon_model::Project::network`], for `default`, which has no row.
    #[since(8)]
    pub default_network: Option<std::collections::BTreeSet<pontoon_model::Destination>>,
    #[since(8)]
    pub protection: pontoon_model::ClusterProtection,
}

impl Default for Header {
    fn default() -> Self {
        Self {
            index: 0,
            time: Timestamp::default(),
            last_id: 0,
            route_version: RouteVersion::default(),
            settings: Settings::default(),
            feature_level: level::FIRST,
            answers_forgotten_upto: 0,
            backup_writer: BackupWriter::default(),
            rescue: None,
            deletions_made: 0,
            maintenance: Maintenance::default(),
            serials: PlaceSerials::default(),
            last_owner_id: 0,
            default_network: None,
            protection: pontoon_model::ClusterProtection::default(),
        }
    }
}

/// Cluster-wide settings, changed by command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Default host names are `APP.BASE_DOMAIN`.
    pub base_domain: String,
}

impl Default for Settings {
    /// `localhost`: browsers and curl resolve every name below it to the local machine.
    fn default() -> Self {
        Self { base_domain: "localhost".into() }
    }
}
