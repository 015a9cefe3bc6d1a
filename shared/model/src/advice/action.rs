//! The changes that Pontoon can offer. Their names and fields are part of the API, and of stored refusals.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    AppName, BuildId, HostName, MachineRole, MemberId, MemoryBytes, ProcessName, ProjectName, Quota, RecoveryTarget,
    SettingKey, Takeover, Timestamp, VolumeAction,
};

/// A change that ends a problem, lifts a refusal or undoes an operation. Later versions may add kinds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Action {
    UndrainHost {
        host: HostName,
    },
    /// For a machine whose roles are all down.
    RemoveMachine {
        name: HostName,
        roles: BTreeSet<MachineRole>,
        /// The apps whose files were set aside on it.
        has_files_of: BTreeSet<AppName>,
    },
    Restart {
        app: AppName,
    },
    SetMemory {
        app: AppName,
        process: ProcessName,
        /// Its present number of servos in any site, which the command has to repeat.
        count: u32,
        memory: MemoryBytes,
    },
    SetVariable {
        app: AppName,
        name: String,
        /// Null until a person has supplied it.
        value: Option<String>,
        /// The build of a failed deploy, which is repeated with it.
        retries: Option<BuildId>,
    },
    SetSetting {
        app: AppName,
        #[schemars(with = "String")]
        key: SettingKey,
        /// Null until a person has supplied it.
        value: Option<String>,
    },
    RunJob {
        app: AppName,
        job: ProcessName,
    },
    SyncGit {
        app: AppName,
    },
    UnlockApp {
        app: AppName,
    },
    UnlockProject {
        project: ProjectName,
    },
    CloseNetwork {
        project: ProjectName,
    },
    /// Only `disk` differs from the project's present quota.
    SetDiskQuota {
        project: ProjectName,
        quota: Quota,
    },
    RetryCertificate {
        host: String,
    },
    /// Creates a database, and attaches it to `app`.
    CreateDatabase {
        app: AppName,
        name: AppName,
        engine: String,
        variable: String,
        /// The build of a failed first deploy, which is repeated with it.
        retries: Option<BuildId>,
    },
    Detach {
        app: AppName,
        service: AppName,
        link: String,
    },
    Protect {
        app: AppName,
        by: Safeguard,
        /// What that takes on another host.
        memory: MemoryBytes,
        /// Null if its data has not been measured yet.
        disk: Option<MemoryBytes>,
    },
    /// Moves files outside volumes into volumes.
    Adopt {
        app: AppName,
        /// The copy whose versions of files win.
        prefer: Option<String>,
    },
    Snapshot {
        app: AppName,
        is_database: bool,
    },
    MoveVolumes {
        app: AppName,
    },
    /// Goes on with volumes that have gone back in time.
    KeepVolumes {
        app: AppName,
    },
    /// Deletes the files that were set aside.
    Prune {
        app: AppName,
    },
    Restore {
        app: AppName,
        snapshot: u32,
        to: RestoreTo,
        /// The app is left without the writes after this.
        time: Timestamp,
    },
    /// Continues on the replica of the volumes as it is.
    FailOver {
        app: AppName,
        is_host_up: bool,
        /// Null if the replica has every answered write.
        loses_after: Option<Timestamp>,
    },
    PromoteStandby {
        app: AppName,
        standby: AppName,
    },
    /// Goes on with one member of a replicated database.
    ForceFailover {
        app: AppName,
        member: MemberId,
        host: HostName,
    },
    MakeBackup,
    CheckBackups,
    /// How a client reads a kind of a later version. Never sent.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// What closes a gap that the loss of a site would cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Safeguard {
    /// With the number of servos in any site that it then has.
    SecondServo(u32),
    /// The replica that the cluster makes by itself once second copies are on.
    DefaultReplica,
    /// The same for PostgreSQL.
    DefaultStandby,
    /// The same for files that are in no volume yet.
    VolumeWithReplica,
    Replica,
    /// For a replica that exists.
    AutomaticFailover,
    Standby,
    ValkeyStandby,
}

/// What a restore goes back to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RestoreTo {
    NewestSnapshot,
    /// The same for a database.
    NewestBackup,
    /// The last archived commit.
    EndOfArchive,
    Snapshot,
    /// The files that an operation has replaced.
    ReplacedFiles,
    /// The time before an operation, from the archive.
    ReplacedCommits,
    /// The files from before an upgrade of PostgreSQL.
    FormerVersion,
}

impl Action {
    /// The app whose developers or admins may take it.
    pub fn app(&self) -> Option<&AppName> {
        match self {
            Self::Restart { app }
            | Self::SetMemory { app, .. }
            | Self::SetVariable { app, .. }
            | Self::SetSetting { app, .. }
            | Self::RunJob { app, .. }
            | Self::SyncGit { app }
            | Self::UnlockApp { app }
            | Self::CreateDatabase { app, .. }
            | Self::Detach { app, .. }
            | Self::Protect { app, .. }
            | Self::Adopt { app, .. }
            | Self::Snapshot { app, .. }
            | Self::MoveVolumes { app }
            | Self::KeepVolumes { app }
            | Self::Prune { app }
            | Self::Restore { app, .. }
            | Self::FailOver { app, .. }
            | Self::PromoteStandby { app, .. }
            | Self::ForceFailover { app, .. } => Some(app),
            Self::UndrainHost { .. }
            | Self::RemoveMachine { .. }
            | Self::UnlockProject { .. }
            | Self::CloseNetwork { .. }
            | Self::SetDiskQuota { .. }
            | Self::RetryCertificate { .. }
            | Self::MakeBackup
            | Self::CheckBackups
            | Self::Unknown => None,
        }
    }

    /// For one that changes a project as a whole.
    pub fn project(&self) -> Option<&ProjectName> {
        match self {
            Self::UnlockProject { project } | Self::CloseNetwork { project } | Self::SetDiskQuota { project, .. } => {
                Some(project)
            }
            _ => None,
        }
    }

    /// The failed build that it repeats after its change.
    pub fn retried(&self) -> Option<(&AppName, BuildId)> {
        match self {
            Self::SetVariable { app, retries, .. } | Self::CreateDatabase { app, retries, .. } => {
                Some((app, (*retries)?))
            }
            _ => None,
        }
    }

    /// The task that it starts on the volumes of an app, if it is one.
    pub fn volume_task(&self) -> Option<(&AppName, VolumeAction)> {
        let task = match self {
            Self::Snapshot { .. } => VolumeAction::Snapshot,
            Self::MoveVolumes { .. } => VolumeAction::Move { to: None },
            Self::FailOver { .. } => VolumeAction::UseReplica { how: Takeover::Forced, synced_at: None },
            Self::PromoteStandby { .. } => VolumeAction::Failover { lossless: false },
            Self::Restore { snapshot, to, time, .. } => {
                let until = match to {
                    RestoreTo::EndOfArchive => Some(RecoveryTarget::Latest),
                    RestoreTo::ReplacedCommits => Some(RecoveryTarget::Time(*time)),
                    _ => None,
                };
                VolumeAction::Restore { snapshot: *snapshot, to: None, until, from: None }
            }
            _ => return None,
        };
        Some((self.app()?, task))
    }

    /// What its command has in the place of a value that a person has yet to supply.
    pub fn placeholder(&self) -> Option<&'static str> {
        match self {
            Self::SetVariable { value: None, .. } => Some("VALUE"),
            Self::SetSetting { key, value: None, .. } => Some(match key {
                SettingKey::Start | SettingKey::Build | SettingKey::Release => "COMMAND",
                SettingKey::Port => "PORT",
                SettingKey::Health => "/PATH",
                SettingKey::Volume(_) => "/app/FOLDER",
            }),
            _ => None,
        }
    }

    /// The value of a variable or a setting, or else its placeholder.
    pub fn value(&self) -> &str {
        match self {
            Self::SetVariable { value: Some(value), .. } | Self::SetSetting { value: Some(value), .. } => value,
            _ => self.placeholder().unwrap_or_default(),
        }
    }
}
