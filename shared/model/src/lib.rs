//! The data types that all parts of Pontoon share: ids, names, units and the records that controllers replicate.
//!
//! Nothing here does IO, reads a clock or uses randomness. There is one file per noun; start with
//! [`app`], [`release`] and [`servo`].

pub mod access;
pub mod acme;
pub mod app;
pub mod app_versions;
pub mod architecture;
pub mod assignment;
mod autoscale;
mod backups;
pub mod balancer;
pub mod build;
pub mod certificate;
pub mod controller;
pub mod deployment;
pub mod digest;
pub mod domain;
pub mod edge;
pub mod epoch;
pub mod host;
pub mod host_versions;
pub mod ids;
pub mod job;
pub mod labels;
mod link;
mod log_drain;
pub mod names;
pub mod peer;
mod pool;
pub mod port;
pub mod release;
pub mod release_versions;
pub mod route;
pub mod runtime;
mod schema;
pub mod sealed;
mod service;
pub mod servo;
pub mod settings;
pub mod side_release;
mod snapshot;
pub mod sources;
pub mod time;
pub mod timing;
pub mod token;
pub mod traffic;
pub mod trust;
pub mod trust_versions;
mod undo;
pub mod units;
mod volume;
mod webhook;
pub mod wire;

pub use access::{Access, AccessRow, AppLimits, Login, Www};
pub use acme::{AcmeAccount, AcmeRow, AcmeSettings, Challenge, ChallengeKind, ExternalAccount, OrderRow, Trouble};
pub use app::{App, Count, Live, Scale, Size};
pub use architecture::Architecture;
pub use assignment::{Assignment, BuildSpec, ServoSpec};
pub use autoscale::{AutoscaleRow, AutoscaleRules, ForecastMode, Reported, ScaleDecision};
pub use backups::{BackupProgress, BackupTarget, BackupsRow, StoredBackup};
pub use balancer::Balancer;
pub use build::{Build, BuildFacts, BuildOutcome, BuildState};
pub use certificate::{Certificate, CertificateOrigin};
pub use controller::Controller;
pub use deployment::{Deployment, Phase};
pub use digest::{BlobRef, Digest};
pub use domain::{Domain, DomainRow, InvalidDomain};
pub use edge::{EdgeEntry, EdgeKey, EdgeKeys, EdgeStamp, EdgeTable};
pub use host::{Capacity, Host, HostClone, HostFacts, HostState, MEMORY_CGROUP_OFF, Pressure, RuntimeKind};
pub use ids::{
    BuildId, ControllerId, DeploymentId, IdempotencyKey, Incarnation, ReleaseNumber, RouteVersion, ServoId, TokenId,
};
pub use job::{Job, JobRun, JobsRow};
pub use link::{InternalRoutes, InternalTable, InternalTarget, Link, LinksRow};
pub use log_drain::{LogDrain, LogDrainsRow};
pub use names::{AppName, BalancerName, ControllerName, HostName, InvalidName, ProcessName, SiteName};
pub use peer::{PeerRow, Reach};
pub use pool::{MachineStage, MachineTemplate, PoolChange, PoolEvent, PoolMachine, PoolRow, PoolSettings, Provider};
pub use port::{PortRow, PortSettings, ProxyHeader};
pub use release::{HealthCheck, Language, Process, Release, ReleaseReason, check_version_name};
pub use route::{Route, RouteServo, RouteTable};
pub use runtime::Runtime;
pub use sealed::{BrokenSeal, Sealed, SealingKey, SealingKeyId, SecretPlace};
pub use service::ServiceSettings;
pub use servo::{Desired, Exit, Servo, ServoReport, ServoStatus};
pub use settings::{CanaryPlan, OtherArchitecture, PlacementRules, PreviewPlan, Priority, ReleaseSettings};
pub use side_release::{SideRelease, SideReleaseOrigin, SideReleasesRow};
pub use snapshot::{
    Copies, CopiesRow, EndedTask, Leftover, Location, Place, SnapshotSchedule, VolumeAction, VolumeSnapshot, VolumeTask,
};
pub use sources::{OpenPortsRow, SourcesRow};
pub use time::Timestamp;
pub use timing::ChosenTiming;
pub use token::{ApiToken, Scope};
pub use traffic::{Traffic, TrafficRow};
pub use trust::{AuthorityRow, Founding, JoinToken, Machine, MachineRole, RevokedKey, Secret};
pub use undo::{Previous, Undo, UndoRow};
pub use units::{CpuMillis, MemoryBytes};
pub use volume::{Volume, VolumeSettings, VolumesRow};
pub use webhook::{Notice, Webhook, WebhooksRow};

/// The newest feature level that this version of Pontoon can read and write (docs/decisions/0006).
pub const NEWEST_LEVEL: u32 = if cfg!(feature = "next-level") { 6 } else { 5 };

/// The version of Pontoon that is reported to machines and users. Builds for the upgrade test get a suffix.
pub const VERSION: &str =
    if cfg!(feature = "next-level") { concat!(env!("CARGO_PKG_VERSION"), "-next") } else { env!("CARGO_PKG_VERSION") };
