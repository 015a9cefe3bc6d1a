//! Commands for volumes and links.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_model::{
    AppName, ArchivePosition, BackupTarget, ChunkHeader, HostName, Incarnation, LastCopy, Layout, Link, Location, Loss,
    MemberId, MemberReport, Place, Repository, Secret, ServoId, StoredBackup, StoredState, TargetFindings, Timestamp,
    Trouble, VolumeAction, VolumeSnapshot, WrittenOnHost, wire,
};
use serde::{Deserialize, Serialize};

/// Sets aside a volume that no servo uses.
#[wire(kind = 222, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveVolume {
    pub app: AppName,
    pub volume: String,
}

/// Chooses the host for the volumes of an app that has none yet.
#[wire(kind = 223, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlaceVolumes {
    pub app: AppName,
    pub host: HostName,
}

/// Asks the leader to do something with the volumes of an app. The task's id is the index of the entry.
#[wire(kind = 224, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartVolumeTask {
    pub app: AppName,
    #[legacy_json]
    pub action: VolumeAction,
    /// See [`pontoon_model::VolumeTask::scheduled`].
    #[since(5)]
    pub scheduled: bool,
    /// See [`pontoon_model::VolumeTask::only`].
    #[since(6)]
    pub only: BTreeSet<String>,
}

impl StartVolumeTask {
    pub fn new(app: AppName, action: VolumeAction) -> Self {
        Self { app, action, scheduled: false, only: BTreeSet::new() }
    }
}

/// Refused unless `attempt` is the current one of the app's task.
#[wire(kind = 225, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvanceVolumeTask {
    pub app: AppName,
    pub attempt: u64,
    #[legacy_json]
    pub step: TaskStep,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TaskStep {
    /// Begins a new attempt, and discards what the last one wrote.
    Begin,
    /// Announces what is about to be written.
    Reserve(Vec<Location>),
    /// Stops the app's servos until the task ends.
    Halt,
    /// Starts the one-off that loads a dump into the attempt's folders on this host.
    Load(HostName),
    /// Ends a snapshot. The state assigns its number.
    Stored(Box<VolumeSnapshot>),
    /// Ends a move or restore: the attempt's folders become these volumes.
    Copied(BTreeSet<String>),
    /// Ends a failover.
    Promoted,
    /// Ends the task, and leaves the volumes as they were.
    Fail(String),
    /// Adds the repository that the next snapshots go to.
    Create(Box<Repository>),
    /// The host that a failover leaves has returned, and the replica now has all its writes.
    CaughtUp,
    /// Ends the rehearsal of an upgrade.
    Rehearsed(pontoon_model::operations::Rehearsal),
    /// Like `Stored`, and records the serial that these folders got for the snapshot. From feature level 8 on.
    StoredWithSerial { snapshot: Box<VolumeSnapshot>, folders: Vec<String>, serial: u64 },
    /// What the hosts of an adoption have. From feature level 8 on, like the following.
    Found(BTreeMap<HostName, WrittenOnHost>),
    /// Adds the volumes for the copies that are on the adoption's host.
    AddVolumes,
    /// Ends an adoption, with what its hosts have left.
    Adopted(BTreeMap<HostName, WrittenOnHost>),
    /// Ends a restart for a mirror.
    Mirrored,
}

/// Records what hosts have of an app's data outside its volumes.
#[wire(kind = 154, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteWrittenFiles {
    pub app: AppName,
    pub id: pontoon_model::AppId,
    /// Whether these are the hosts for which the planner waits. One that has not answered is missing.
    pub is_check: bool,
    /// The one that was in progress when they were asked.
    pub deployment: Option<pontoon_model::DeploymentId>,
    pub hosts: BTreeMap<HostName, WrittenOnHost>,
}

/// Records whether the libraries of a PostgreSQL server sort text differently from those that built its indexes.
#[wire(kind = 295, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteCollations {
    pub app: AppName,
    pub have_changed: bool,
}

/// Records why a repository gets no more snapshots. A snapshot has found that, or something that read one.
#[wire(kind = 239, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteDamaged {
    pub app: AppName,
    pub location: Location,
    pub why: String,
}

/// Records the leader's work on the replica of an app's volumes.
#[wire(kind = 236, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvanceReplica {
    pub app: AppName,
    pub step: ReplicaStep,
}

/// A step with a generation is refused unless that is the replica's.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaStep {
    /// Its generation is the index of the entry.
    Add(HostName),
    /// An update that began `at` this time has been applied.
    Synced {
        generation: u64,
        at: Timestamp,
    },
    Failed {
        generation: u64,
        why: String,
    },
    /// Refused unless that is still what [`super::volume_replica::next_step`] says.
    Remove {
        generation: u64,
    },
    /// Its host says why it takes no more updates.
    Unusable {
        generation: u64,
        why: String,
    },
    /// Like `Synced`, with what the host of the volumes has said of a stream after it. From feature level 8 on, like
    /// the following.
    Updated {
        generation: u64,
        at: Timestamp,
        streaming: pontoon_model::Streaming,
    },
    Stream {
        id: u64,
        event: StreamEvent,
    },
}

/// What the host of the volumes has reported of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamEvent {
    /// The replica is so close behind that answers can wait for it.
    CaughtUp,
    /// Answers wait, and the replica has every change from before this time.
    Confirmed {
        at: Timestamp,
        /// As in [`pontoon_model::Hold`].
        is_strict: bool,
    },
    Failed {
        why: String,
        /// The replica has every write that was answered before this time.
        worked_until: Option<Timestamp>,
    },
}

/// Reserves the folder that an upload for a volume is unpacked into. Its generation is the index of the entry. It is a leftover until a
/// task switches to it.
#[wire(kind = 237, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginImport {
    pub app: AppName,
    pub volume: String,
}

/// Has the leader delete an app's leftovers, and with `snapshots` also its snapshots.
#[wire(kind = 226, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PruneVolumes {
    pub app: AppName,
    pub snapshots: bool,
}

/// Records that a leftover was deleted.
#[wire(kind = 227, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetLeftover {
    pub app: AppName,
    #[legacy_json]
    pub location: Location,
}

/// Records the leader's work on the WAL archive of a service.
#[wire(kind = 235, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdvanceWalArchive {
    pub app: AppName,
    pub step: ArchiveStep,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ArchiveStep {
    /// Begins a history at the position that `server` has reported. `after` is the open one, which that server cannot continue.
    Begin {
        server: ServoId,
        after: Option<u64>,
        position: ArchivePosition,
    },
    /// Begins a series of chunks in the open history. Its id is the index of the entry.
    BeginSeries {
        history: u64,
        place: Place,
    },
    /// Adds a stored chunk. Refused unless it continues the newest series of the open history.
    Append {
        series: u64,
        chunk: ChunkHeader,
    },
    /// The open history has all that the server had written at this time.
    Idle {
        history: u64,
        at: Timestamp,
    },
    Fail(String),
    /// Ends the open history, because archiving is turned off.
    End,
    /// Starts the snapshot that the open history lacks.
    TakeFirstBase,
    /// The chunks of a series before this number were deleted. A number beyond its end removes the series.
    Deleted {
        series: u64,
        before: u64,
    },
}

/// Changes the links of an app together with their variables, and replaces its servos if they need new names or values.
#[wire(kind = 228, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeLinks {
    pub app: AppName,
    #[legacy_json]
    pub set: BTreeMap<String, Link>,
    pub unset: Vec<String>,
    /// The values of the variables of `set`.
    pub env: BTreeMap<String, Secret>,
    /// Leaves the running servos as they are.
    pub stage: bool,
}

/// Gives a PostgreSQL service its members, or makes it a single server again.
#[wire(kind = 231, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetReplicated {
    pub app: AppName,
    pub replicated: bool,
    #[since(6)]
    pub layout: Layout,
}

impl SetReplicated {
    /// `None` makes it a single server.
    pub fn new(app: AppName, layout: Option<Layout>) -> Self {
        Self { app, replicated: layout.is_some(), layout: layout.unwrap_or_default() }
    }
}

/// Gives the volumes of an app a replica whatever its source says, or takes it away until its source asks again. Makes a release.
#[wire(kind = 291, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetVolumeReplica {
    pub app: AppName,
    pub replica: Option<pontoon_model::Failover>,
}

/// Says whether data gets a second copy without asking.
#[wire(kind = 157, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetSecondCopies {
    pub of: ProtectionScope,
    pub is_on: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProtectionScope {
    Cluster,
    Project(pontoon_model::ProjectName),
    /// A group, or one of its services, stands for its project.
    App(AppName),
}

/// Records what the sites allow.
#[wire(kind = 158, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteSites {
    pub sites: pontoon_model::Sites,
}

/// Begins the [change](super::protection::Change) that the data of an app or a group needs.
#[wire(kind = 159, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protect {
    pub owner: AppName,
}

/// Gives up the members that cannot be reached, and goes on with the data of `member`. Commits may be lost.
#[wire(kind = 232, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForcePrimary {
    pub app: AppName,
    pub member: MemberId,
}

/// What an agent reports about the members on its host, by their servos.
#[wire(kind = 233, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportMembers {
    pub host: HostName,
    pub incarnation: Incarnation,
    pub reports: BTreeMap<ServoId, MemberReport>,
}

/// Sets where the cluster stores its own backups.
#[wire(kind = 210, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetBackups {
    /// `None`: it makes none.
    #[legacy_json]
    pub target: Option<BackupTarget>,
}

/// Asks for a backup at once.
#[wire(kind = 211, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskBackup {}

/// Records how a backup went.
#[wire(kind = 212, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteBackup {
    pub stored: Option<StoredBackup>,
    pub trouble: Option<Trouble>,
}

/// Records that the latest state cannot be stored in the backup target, or that it can be again.
#[wire(kind = 238, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteLatestBackup {
    pub error: Option<String>,
}

/// Records what the latest state in the backup target lists. Refused if the target was set again meanwhile.
#[wire(kind = 126, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteStoredState {
    /// The [`pontoon_model::BackupProgress::since`] of the target.
    pub since: Timestamp,
    /// `None`: it has disappeared.
    pub stored: Option<StoredState>,
}

/// Records which scheduled backups the target should have, by their names. Refused unless it still has this URL.
#[wire(kind = 127, level = 8)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteKeptBackups {
    pub url: String,
    pub added: BTreeSet<String>,
    pub removed: BTreeSet<String>,
}

/// Records that all other clusters that wrote to the backup target are gone, so that what this one has inherited may be deleted.
#[wire(kind = 254, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeOverBackups {}

/// Asks for a check of the backup target at once.
#[wire(kind = 255, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AskTargetCheck {}

/// Records a check of the backup target. Refused unless that still has this URL.
#[wire(kind = 256, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteTargetCheck {
    pub url: String,
    /// When it began, if it was to include the stored files.
    pub files_at: Option<Timestamp>,
    pub findings: TargetFindings,
    /// What has changed for snapshots, by their numbers. `None` for one that is whole again.
    pub losses: BTreeMap<AppName, BTreeMap<u32, Option<Loss>>>,
}

/// Records that the recovery kit is saved outside the cluster.
#[wire(kind = 280, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmRecoveryKit {}

/// Records whether a rescue has fenced this cluster off from the backup target at `url`.
#[wire(kind = 281, level = 6)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteFence {
    pub url: String,
    pub is_fenced: bool,
}

/// Takes the next serial for a place, in which the leader has just found no higher one than the state's.
#[wire(kind = 264, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseSerial {
    pub place: Place,
}

/// Records that a place has seen a newer state than this one.
#[wire(kind = 265, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteNewerPlace {
    pub place: Place,
}

/// Records a copy, with the folders whose serial was raised for it.
#[wire(kind = 266, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteCopy {
    pub app: AppName,
    pub folders: Vec<String>,
    pub copy: LastCopy,
}

/// Records that the volumes of an app, their replica or a member have a lower serial than they should.
#[wire(kind = 267, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteOlderFolders {
    pub app: AppName,
    pub folders: Vec<String>,
    pub found: u64,
    /// The serial of the replica, or 0. It is above what the state knows if that has gone back in time, too.
    pub of_replica: u64,
    pub may_have_changed: bool,
}

/// Lets an app go on with volumes that have gone back in time.
#[wire(kind = 268, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepOlderVolumes {
    pub app: AppName,
}

/// Records what a host lacks of snapshots, by app and number.
#[wire(kind = 269, level = 7)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoteLosses {
    pub losses: BTreeMap<AppName, BTreeMap<u32, Option<Loss>>>,
}
