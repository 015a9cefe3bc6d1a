//! Copies of an app's volumes, and the tasks that make them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    AppName, Architecture, BaseBackup, BaseReason, Digest, HostName, LastCopy, OlderVolumes, RecoveryTarget, Replica,
    Secret, ServiceSetup, ServoId, Takeover, Timestamp, WalArchive, WalStart, wire,
};

/// `[snapshots]`
#[wire]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSchedule {
    /// 0: only on request.
    pub every_secs: u32,
    pub keep: u32,
    #[since(5)]
    pub keep_days: Option<u32>,
    /// `dumps = false`
    #[since(6)]
    pub without_dumps: bool,
}

impl SnapshotSchedule {
    /// For how many days some incremental snapshots stay besides the newest. Whoever sets `keep` alone means that number.
    pub fn days(&self) -> u32 {
        self.keep_days.unwrap_or(if self.keep == Self::default().keep { 30 } else { 0 })
    }
}

impl Default for SnapshotSchedule {
    fn default() -> Self {
        Self { every_secs: 24 * 3600, keep: 7, keep_days: None, without_dumps: false }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// Below `volumes/` in the data folder of this host's agent.
    Host(HostName),
    /// In the backup target with this URL.
    Storage(String),
}

impl Place {
    /// Begins no URL of a backup target.
    const LOCKED: &str = "locked:";

    /// Marks files in a backup target whose passphrase the cluster has forgotten. They stay apart from those that it
    /// stores at the same URL later.
    pub fn lock(&mut self) {
        if !self.is_locked()
            && let Self::Storage(url) = self
        {
            url.insert_str(0, Self::LOCKED);
        }
    }

    pub fn is_locked(&self) -> bool {
        matches!(self, Self::Storage(url) if url.starts_with(Self::LOCKED))
    }

    /// For a sentence.
    pub fn describe(&self) -> String {
        match self {
            Self::Host(host) => format!("host {host}"),
            Self::Storage(_) => "the backup target".to_owned(),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(host) => host.fmt(f),
            Self::Storage(url) => f.write_str(url),
        }
    }
}

/// A folder on a host, or a file in the backup target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Location {
    pub place: Place,
    pub path: String,
}

impl Location {
    /// Takes the place of a volume's name in the folder of a snapshot.
    pub const SNAPSHOT: &str = "_snapshot";
    /// The same for a dump that is being restored.
    pub const DUMP: &str = "_dump";
    /// The same for a chunk of the WAL archive.
    pub const WAL: &str = "_wal";
    /// The only file in these folders.
    pub const FILE: &str = "content";
    /// Takes the place of a volume's name in the folder of a [`Repository`], also in the backup target.
    pub const REPOSITORY: &str = "_repository";

    pub fn is_repository(&self) -> bool {
        self.path.rsplit('/').next().is_some_and(|name| name.starts_with(Self::REPOSITORY))
    }

    pub fn on(host: &HostName, path: String) -> Self {
        Self { place: Place::Host(host.clone()), path }
    }
}

/// All volumes of an app at one instant.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeSnapshot {
    /// Counts up for each app.
    pub number: u32,
    /// It has every write from before this time.
    pub at: Timestamp,
    pub location: Location,
    /// In bytes: of the compressed content, or of all files if it is incremental.
    pub size: u64,
    /// Of the compressed content, or restic's id if it is incremental.
    pub digest: Digest,
    pub volumes: BTreeSet<String>,
    /// The kind of service if it is a dump; `None` if it has the files.
    pub dump_of: Option<String>,
    /// Why the test restore of a dump failed, or what is wrong with the repository.
    pub unverified: Option<String>,
    /// Set if the dump is a base backup of PostgreSQL.
    #[since(5)]
    pub base: Option<BaseBackup>,
    /// Set if it is incremental: how many bytes it has added to the restic repository at `location`.
    #[since(5)]
    pub added: Option<u64>,
    /// What the last check did not find in the backup target, or on a host.
    #[since(6)]
    pub loss: Option<Loss>,
    /// Set if it has PostgreSQL's files, some of whose indexes only work on the architecture that wrote them.
    #[since(6)]
    pub architecture: Option<Architecture>,
    /// Of databases that run from an image, if it has the files.
    #[since(6)]
    pub dumps: Vec<crate::Dump>,
    /// Whether somebody has asked for it.
    #[since(6)]
    pub is_requested: bool,
    /// Where the archived WAL ended when a base backup was complete.
    #[since(6)]
    pub archived_lsn: Option<u64>,
    /// Set if it is the backup of a service.
    #[since(7)]
    pub service: Option<ServiceSetup>,
    /// The version of a PostgreSQL service; 17 if it is missing.
    #[since(7)]
    pub postgres: Option<crate::PostgresVersion>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    /// The snapshot itself.
    Files,
    /// Some of the WAL that continues a base backup, which can therefore only be restored up to this time.
    WalAfter(Timestamp),
}

/// Where the incremental snapshots of an app share their chunks (docs/decisions/0039).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub location: Location,
    pub password: Secret,
    /// The epoch of the cluster that writes to it. A restored cluster does not know the newest snapshots there, and would delete them.
    pub epoch: u64,
    pub damaged: bool,
}

/// An entry of a folder in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotFile {
    pub name: String,
    pub kind: FileType,
    /// In bytes; 0 unless it is a file.
    pub size: u64,
    pub modified: Timestamp,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FileType {
    File,
    Folder,
    Symlink,
}

impl VolumeSnapshot {
    /// Of files, and without a number yet.
    pub fn new(at: Timestamp, location: Location, size: u64, digest: Digest, volumes: BTreeSet<String>) -> Self {
        Self {
            number: 0,
            at,
            location,
            size,
            digest,
            volumes,
            dump_of: None,
            unverified: None,
            base: None,
            added: None,
            loss: None,
            architecture: None,
            dumps: Vec::new(),
            is_requested: false,
            archived_lsn: None,
            service: None,
            postgres: None,
        }
    }

    pub fn wal(&self) -> Option<WalStart> {
        self.base?.wal
    }

    pub fn reason(&self) -> BaseReason {
        self.base.map_or(BaseReason::Regular, |base| base.reason)
    }

    pub fn is_missing(&self) -> bool {
        self.loss == Some(Loss::Files)
    }

    /// Whether nothing speaks against restoring it.
    pub fn is_intact(&self) -> bool {
        self.unverified.is_none() && !self.is_missing()
    }

    /// What it is, for people.
    pub fn describe(&self) -> String {
        if self.is_missing() {
            return format!("missing from {}", self.location.place.describe());
        }
        let format = if self.base.is_some() { "base backup" } else { "dump" };
        match (&self.dump_of, &self.unverified) {
            (None, None) => self.dumps.iter().fold("files".to_owned(), |text, dump| format!("{text}; {dump}")),
            (None, Some(why)) => format!("files, may be damaged: {why}"),
            (Some(kind), None) => format!("{kind} {format}, test restore passed"),
            (Some(kind), Some(why)) => format!("{kind} {format}, test restore failed: {why}"),
        }
    }
}

/// Files that are no longer used.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Leftover {
    pub location: Location,
    pub since: Timestamp,
    pub why: String,
    /// `None`: they stay until somebody prunes them.
    pub delete_at: Option<Timestamp>,
    /// Set after a failover: these files have the writes from this time on, which the app has lost.
    #[since(5)]
    pub has_writes_after: Option<Timestamp>,
    /// Set if these files had gone back in time: the app continued on its copy of this time instead.
    #[since(7)]
    pub replaced_by_copy_of: Option<Timestamp>,
    /// Set if these files were a volume until other data replaced it.
    #[since(7)]
    pub saved_as: Option<crate::SavedAs>,
    /// Set if these are files that a servo wrote outside its volumes.
    #[since(8)]
    pub written: Option<crate::SetAside>,
}

impl Leftover {
    pub fn new(location: Location, since: Timestamp, why: &str, delete_at: Option<Timestamp>) -> Self {
        let (why, has_writes_after, replaced_by_copy_of) = (why.to_owned(), None, None);
        Self { location, since, why, delete_at, has_writes_after, replaced_by_copy_of, saved_as: None, written: None }
    }
}

/// What a task does with the volumes of an app.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum VolumeAction {
    Snapshot,
    /// Takes a final snapshot, and destroys the app.
    Destroy,
    /// Without `to`, the cluster chooses a host.
    Move {
        to: Option<HostName>,
    },
    /// Without `to`, the volumes stay on their host if that is up.
    Restore {
        snapshot: u32,
        to: Option<HostName>,
        /// Replays archived WAL after the snapshot, which must be a base backup.
        #[since(5)]
        until: Option<RecoveryTarget>,
        /// The service that the snapshot belongs to, if it is another one. The token must also cover that.
        #[since(5)]
        from: Option<AppName>,
    },
    /// Stops a service, and makes its standby the primary.
    Failover {
        /// The standby is only promoted once it has every write; otherwise the task fails, and the primary goes on. The cluster sets
        /// this whenever the primary is a running PostgreSQL server. If a client sets it, other failovers are refused.
        #[since(5)]
        lossless: bool,
    },
    /// Continues on the replica of the volumes.
    UseReplica {
        #[serde(default)]
        how: Takeover,
        /// The cluster sets this unless it has the last changes of the old host: later writes are lost.
        #[serde(default)]
        synced_at: Option<Timestamp>,
    },
    /// Replaces a volume with what was uploaded. Only the cluster starts this.
    Import {
        volume: String,
        generation: u64,
    },
    /// Takes a PostgreSQL service to a later version. From feature level 7 on. The API shows only its operation.
    #[schemars(skip)]
    Upgrade {
        version: crate::PostgresVersion,
        /// Leaves the service running, and discards the upgraded copy.
        is_rehearsal: bool,
        /// Of the folder that is copied. The cluster sets this.
        generation: u64,
    },
    /// From feature level 8 on. The API shows only its operation.
    #[schemars(skip)]
    Adopt(crate::Adoption),
    /// Stops all servos of the volumes, so that the next ones get a mirror. Otherwise like `Adopt`.
    #[schemars(skip)]
    Mirror,
}

impl VolumeAction {
    /// Restores one of the app's own snapshots as it is.
    pub fn restore(snapshot: u32, to: Option<HostName>) -> Self {
        Self::Restore { snapshot, to, until: None, from: None }
    }
}

impl fmt::Display for VolumeAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Snapshot => f.write_str("taking a snapshot"),
            Self::Destroy => f.write_str("taking a final snapshot"),
            Self::Move { to: Some(host) } => write!(f, "moving to {host}"),
            Self::Move { to: None } => f.write_str("moving to another host"),
            Self::Restore { snapshot, from, until, .. } => {
                let of = from.as_ref().map(|from| format!(" of {from}")).unwrap_or_default();
                write!(
                    f,
                    "restoring snapshot {snapshot}{of}{}",
                    until.map_or("", |_| " and later writes from the archive")
                )
            }
            Self::Failover { .. } => f.write_str("failing over to the standby"),
            Self::UseReplica { .. } => f.write_str("failing over to the replica"),
            Self::Import { volume, .. } => write!(f, "importing the volume {volume}"),
            Self::Upgrade { version, is_rehearsal: true, .. } => write!(f, "trying PostgreSQL {version} on a copy"),
            Self::Upgrade { version, .. } => write!(f, "moving to PostgreSQL {version}"),
            Self::Adopt(_) => f.write_str("moving written files into volumes"),
            Self::Mirror => f.write_str("restarting to get a replica"),
        }
    }
}

/// A task that the leader works on.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeTask {
    /// Raft index of its start.
    pub id: u64,
    pub started_at: Timestamp,
    /// With the host that was chosen.
    pub action: VolumeAction,
    /// Raft index at which the current attempt began, and the generation of the folders that it writes. Each leader makes its own
    /// attempt, so a former one can neither write into its folders nor finish the task.
    pub attempt: u64,
    /// Whether the app's servos are kept from running.
    pub halted: bool,
    /// What the attempt may have written. Whatever it does not keep is deleted.
    pub scratch: Vec<Location>,
    /// The one-off that loads a dump.
    pub loader: Option<ServoId>,
    /// The only volumes that a restore replaces; empty for all.
    #[since(6)]
    pub only: BTreeSet<String>,
    /// Whether it is a snapshot that nobody asked for. That gives way to any command, and is taken later instead.
    #[since(5)]
    pub scheduled: bool,
}

impl VolumeTask {
    /// What it is at, for people.
    pub fn progress(&self) -> String {
        let action = &self.action;
        match (action, self.loader) {
            (VolumeAction::Restore { .. }, Some(_)) => format!("{action}: downloaded, and now loading it"),
            (VolumeAction::Upgrade { .. }, _) | (_, None) => action.to_string(),
            (_, Some(_)) => format!("{action}: stored, and now restoring it as a test"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EndedTask {
    pub id: u64,
    pub action: VolumeAction,
    pub at: Timestamp,
    #[schemars(with = "Option<String>")]
    pub error: Option<crate::TaskError>,
}

/// The copies of an app's volumes. They are kept when the app is destroyed.
#[wire(kind = 74, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopiesRow {
    pub app: AppName,
    #[legacy_json]
    pub copies: Copies,
}

/// Lists have the oldest item first.
#[wire]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Copies {
    pub snapshots_made: u32,
    pub snapshots: Vec<VolumeSnapshot>,
    pub leftovers: Vec<Leftover>,
    pub task: Option<VolumeTask>,
    pub ended: Vec<EndedTask>,
    #[since(5)]
    pub archive: WalArchive,
    #[since(5)]
    pub repositories: Vec<Repository>,
    #[since(5)]
    pub replica: Option<Replica>,
    /// The project that the data belonged to was removed. Only cluster admins reach it, and no new app gets it.
    #[since(6)]
    pub has_no_project: bool,
    /// The removed project, which gets this data back if it returns from the trash.
    #[since(7)]
    pub former_project: Option<crate::ProjectId>,
    #[since(6)]
    pub retention: Option<Retention>,
    /// For each folder of the volumes, their replica and the members.
    #[since(7)]
    pub last_copies: BTreeMap<String, LastCopy>,
    #[since(7)]
    pub older: Option<OlderVolumes>,
    /// By the number of a snapshot: until when its schedule would keep it. Once newer snapshots have pushed it out,
    /// that is at most 48 hours later.
    #[since(7)]
    pub held_until: BTreeMap<u32, Timestamp>,
    /// Whether the PostgreSQL in these volumes has indexes that were built with another version of a collation.
    #[since(7)]
    pub has_changed_collations: bool,
    /// Whether the servos have started with a mirror that the cluster chose, so that a replica needs no restart.
    #[since(8)]
    pub has_default_mirror: bool,
    /// Whether its default standby lacked some of the data, so that it gets a replica of its volume instead.
    #[since(8)]
    pub rules_out_standby: bool,
}

/// How many snapshots are kept, and for how long. Lower numbers take effect only after the time for which the trash keeps things.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub keep: u32,
    pub days: u32,
    /// Since when the app asks for less.
    pub lowered_at: Option<Timestamp>,
}

impl Retention {
    /// What holds now for an app with this schedule.
    pub fn following(before: Option<Self>, schedule: SnapshotSchedule, now: Timestamp) -> Self {
        let wanted = Self { keep: schedule.keep, days: schedule.days(), lowered_at: None };
        let Some(before) = before.filter(|before| before.keep > wanted.keep || before.days > wanted.days) else {
            return wanted;
        };
        let lowered_at = before.lowered_at.unwrap_or(now);
        match now.since(lowered_at) < crate::Deletion::KEPT {
            true => Self {
                keep: before.keep.max(wanted.keep),
                days: before.days.max(wanted.days),
                lowered_at: Some(lowered_at),
            },
            false => wanted,
        }
    }
}

impl Copies {
    pub fn snapshot(&self, number: u32) -> Option<&VolumeSnapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.number == number)
    }

    pub fn repository(&self, location: &Location) -> Option<&Repository> {
        self.repositories.iter().find(|repository| repository.location == *location)
    }

    /// Where a snapshot is, and the WAL that continues it.
    pub fn places_of<'a>(&'a self, snapshot: &'a VolumeSnapshot) -> impl Iterator<Item = &'a Place> {
        let of_wal = snapshot.wal().into_iter().flat_map(|start| {
            let all = self.archive.history(start.history).into_iter().flat_map(|history| &history.series);
            all.filter(move |series| series.end > start.chunk).map(|series| &series.place)
        });
        std::iter::once(&snapshot.location.place).chain(of_wal)
    }

    /// The failures of tasks like `action` since the last one that succeeded, newest first.
    pub fn failures(&self, action: &VolumeAction) -> impl Iterator<Item = &EndedTask> + use<'_> {
        let kind = std::mem::discriminant(action);
        let alike = self.ended.iter().rev().filter(move |task| std::mem::discriminant(&task.action) == kind);
        alike.take_while(|task| task.error.is_some())
    }
}
