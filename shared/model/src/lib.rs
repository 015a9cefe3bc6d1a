//! The data types that all parts of Pontoon share: ids, names, units and the records that controllers replicate.
//!
//! Nothing here does IO, reads a clock or uses randomness. There is one folder per feature and one file per noun; start
//! with [`App`], [`Release`] and [`Servo`].

// `#[wire]` names this crate as other crates do.
extern crate self as pontoon_model;

mod access;
pub mod accounts;
mod advice;
mod apps;
mod backoff;
mod base;
mod builds;
mod data;
pub mod legacy;
mod machines;
mod observability;
pub mod operations;
mod projects;
mod scaling;
mod traffic;
pub mod version;
pub mod wire;

pub use access::sealed::{BrokenSeal, Sealed, SealingKey, SealingKeyId, SecretPlace};
pub use access::token::{ApiToken, Scope, TokenAccess};
pub use access::trust::{AuthorityRow, Founding, JoinToken, Machine, MachineRole, RevokedKey, Secret};
pub use advice::{Action, Advice, RestoreTo, Safeguard};
pub use apps::app::{App, Authors, Count, Live, Permits, Scale, Size};
pub use apps::container::{Completion, ContainerSettings, ImageMount, VolumeUse};
pub use apps::deployment::{BaseImages, Deployment, Phase};
pub use apps::job::{Job, JobRun, JobsRow};
pub use apps::maintenance::Maintenance;
pub use apps::out_of_memory::OutOfMemory;
pub use apps::release::{HealthCheck, Language, Process, Release, ReleaseReason, check_version_name};
pub use apps::servo::{Desired, Exit, Servo, ServoReport, ServoStatus, WaitsFor};
pub use apps::settings::{CanaryPlan, OtherArchitecture, PlacementRules, PreviewPlan, Priority, ReleaseSettings};
pub use apps::side_release::{SideRelease, SideReleaseOrigin, SideReleasesRow};
pub use apps::stored_settings::{Setting, SettingKey, SettingOrigin, StoredSettings, check_stored_settings};
pub use apps::undo::{Previous, Undo, UndoRow};
pub use backoff::backoff;
pub use base::architecture::Architecture;
pub use base::collect::CollectMap;
pub use base::digest::{BlobRef, Digest};
pub use base::ids::{
    AppId, BuildId, ControllerId, DeletionId, DeploymentId, IdempotencyKey, Incarnation, MemberId, OperationId,
    ProjectId, ReleaseNumber, RouteVersion, ServoId, TokenId,
};
pub use base::names::{
    AppName, BalancerName, ControllerName, HostName, InvalidName, ProcessName, ProjectName, SiteName, slug,
};
pub use base::time::Timestamp;
pub use base::units::{CpuMillis, MemoryBytes};
pub use builds::build::{
    Build, BuildFacts, BuildOutcome, BuildPurpose, BuildState, ImageFacts, ImageTag, ScriptReport,
};
pub use builds::commit::Commit;
pub use builds::git;
pub use builds::runtime::Runtime;
pub use data::archive::{
    ArchivePosition, BaseBackup, BaseReason, ChunkHeader, ChunkSeries, RecoveryTarget, RestorableRange, WalArchive,
    WalHistory, WalStart,
};
pub use data::backups::{
    BackupProgress, BackupTarget, BackupWriter, BackupsRow, StoredBackup, TargetCheck, TargetFindings,
};
pub use data::database_variables::DatabaseVariables;
pub use data::dump::{Database, Dump, DumpState};
pub use data::postgres_version::{Downgrade, PostgresVersion};
pub use data::protection::{ClusterProtection, Sites};
pub use data::readiness::{Readiness, RescuePart, RescuePartKind, StoredData, StoredState, TargetHistory};
pub use data::replaced::{Replaced, SavedAs};
pub use data::replica::{Failover, Hold, MirrorOrders, Replica, StreamOrders, Streaming, Takeover};
pub use data::replication::{
    Engine, Layout, Member, MemberDisk, MemberNotes, MemberOrders, MemberReport, MemberState, Protection,
    ReplicationRow, Stage, Standing, Term, WalPosition,
};
pub use data::serial::{CopyKind, LastCopy, OlderVolumes, PlaceSerial, PlaceSerials};
pub use data::service::{Capability, ServiceSettings, ServiceSetup};
pub use data::snapshot::{
    Copies, CopiesRow, EndedTask, FileType, Leftover, Location, Loss, Place, Repository, Retention, SnapshotFile,
    SnapshotSchedule, VolumeAction, VolumeSnapshot, VolumeTask,
};
pub use data::task_error::TaskError;
pub use data::transfer::{DumpFormat, TransferCommand};
pub use data::trash::{Deleted, DeletedVolume, Deletion};
pub use data::volume::{AdoptedVolume, Volume, VolumeSettings, VolumesRow};
pub use data::written::{Adoption, AppFiles, Fate, FileCheck, Move, SetAside, Written, WrittenOnHost, list_paths};
pub use machines::assignment::{Assignment, BuildSpec, ServoSpec, VolumeMount};
pub use machines::balancer::Balancer;
pub use machines::controller::Controller;
pub use machines::host::{Capacity, Host, HostClone, HostFacts, HostState, MEMORY_CGROUP_OFF, Pressure, RuntimeKind};
pub use machines::sources::{OpenPortsRow, SourcesRow};
pub use machines::timing::ChosenTiming;
pub use machines::upgrade::{InstallKind, Installation, UpgradeState, UpgradeStep};
pub use observability::log_drain::{LogDrain, LogDrainsRow};
pub use observability::webhook::{Notice, Webhook, WebhooksRow};
pub use pontoon_macros::wire;
pub use projects::addresses::{AddressChoices, ComposeSettings, PublicService};
pub use projects::deploy::{Condition, CopySettings, ProjectDeploy, ServiceChange, Step, StepState};
pub use projects::grant::{Confinement, Grant, HostAccess, HostMount, Privilege, UdpPorts};
pub use projects::overrides::Overrides;
pub use projects::project::{
    Deployed, Group, GroupSpec, Project, ProjectService, Quota, TemplateOrigin, TemplateSources,
};
pub use projects::wall::{Destination, InvalidDestination, Wall};
pub use scaling::autoscale::{AutoscaleRow, AutoscaleRules, ForecastMode, Reported, ScaleDecision};
pub use scaling::pool::{
    MachineStage, MachineTemplate, PoolChange, PoolEvent, PoolMachine, PoolRow, PoolSettings, Provider,
};
pub use traffic::access::{Access, AccessRow, Admission, AppLimits, Login, Www};
pub use traffic::acme::{
    AcmeAccount, AcmeRow, AcmeSettings, Challenge, ChallengeKind, ExternalAccount, OrderRow, Trouble,
};
pub use traffic::address_range::{AddressRange, InvalidAddressRange};
pub use traffic::certificate::{Certificate, CertificateOrigin};
pub use traffic::dns_failover::{CloudflareRow, DnsFailoverRow, DnsTrouble};
pub use traffic::domain::{Domain, DomainRow, Forwarding, InvalidDomain, WILDCARD_DNS, is_below_localhost};
pub use traffic::edge::{EdgeEntry, EdgeKey, EdgeKeys, EdgeStamp, EdgeTable};
pub use traffic::link::{InternalRoutes, InternalTable, InternalTarget, Link, LinksRow, MemberUse};
pub use traffic::peer::{PeerRow, Reach};
pub use traffic::port::{NOT_HTTP, PortRow, PortSettings, ProxyHeader};
pub use traffic::route::{NoServo, Route, RouteServo, RouteTable};
pub use traffic::settings::{Traffic, TrafficRow};
pub use traffic::zone::{Zone, ZoneBalancer};
pub use {access::token, apps::side_release, base::labels, machines::epoch};

kinds!(Model);

/// The newest feature level that this version of Pontoon can read and write (docs/decisions/0006).
pub const NEWEST_LEVEL: u32 = if cfg!(feature = "next-level") { 9 } else { 8 };

/// The feature level of the previous version. Machines that know only older ones are refused.
pub const OLDEST_LEVEL: u32 = 7;
