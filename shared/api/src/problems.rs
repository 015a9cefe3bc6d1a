//! Problems of the cluster and its apps. `pontoon status`, alerts, metrics and the dashboard all show the same list.

use std::fmt;

use pontoon_model::{Advice, AppName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::offer::Offer;

/// Something that needs attention. `kind` and `subject` identify it; the wording may change at any time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    pub kind: ProblemKind,
    /// The name of the affected host, controller, app, pool and so on; `cluster` for the cluster as a whole.
    pub subject: String,
    /// The app that it belongs to, if any.
    pub app: Option<AppName>,
    pub severity: Severity,
    /// What is wrong, and the consequences.
    pub message: String,
    /// What to do about it.
    pub next_step: Option<String>,
    /// The changes in `next_step` that the caller may make, the best first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<Offer>,
    /// When the answering controller first saw it, in Unix milliseconds.
    pub since: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Service continues, but with less redundancy or not for long.
    Warning,
    /// Something is down, or data is at risk.
    Critical,
    /// How a client reads a severity of a later version. Never sent.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// What is wrong. Later versions may add kinds.
// Users' alerting rules and stored alerts contain these names, so they never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    NoLeader,
    MigrationPending,
    EvenVoters,
    ControllerDown,
    ControllerDiskLow,
    ControllerLagging,
    ControllerClockBehind,
    ControllerTiming,
    ControllerDiverged,
    ControllerNotVoting,
    /// The subject is the site.
    SiteRelaysQuorum,
    NoHosts,
    HostSuspect,
    HostLost,
    HostDockerDown,
    HostFirewallFlushed,
    HostDiskLow,
    HostPortsOpen,
    HostCloned,
    HostNeedsReboot,
    NewerVersion,
    BalancerDisconnected,
    /// The subject is the host.
    ServosUnreachable,
    ProjectNetworkOpen,
    ProjectDiskFull,
    /// A host name or a link joins two projects, and nobody has allowed that.
    ProjectsOverlap,
    TwoWriters,
    /// The subject is `APP/VARIABLE`.
    OldPassword,
    AppServosMissing,
    /// The subject is `APP/PROCESS`, for process types other than `web`.
    ProcessServosMissing,
    AppServerErrors,
    AppSlow,
    AppWaiting,
    /// It exposes a private file, fails its first page, or lacks a table or a module.
    SevereFinding,
    /// An app or the cluster would stay down after the loss of a site, although there are three.
    NotProtected,
    /// The subject is the host name.
    NameHasOneSite,
    BaseImageStale,
    RenewalBlocked,
    ImageUpdateFailed,
    /// The subject is `APP/PROCESS`.
    ProcessOutOfMemory,
    /// The subject is `APP/JOB`.
    JobFailed,
    /// The subject is `APP/JOB`.
    JobMissed,
    GitSyncFailing,
    GitDeployFailed,
    /// Somebody who has lost their role has set up a repository, job or link of the app.
    AuthorGone,
    /// The subject is `APP/VOLUME`.
    VolumeFull,
    VolumeHostLost,
    VolumeBlocksDrain,
    AdoptionFailed,
    FilesUndecided,
    SnapshotFailed,
    SnapshotDamaged,
    SnapshotMissing,
    NoRemoteSnapshot,
    ReplicaBehind,
    ReplicaUnusable,
    WritesLost,
    VolumeWentBack,
    OlderVolumeReplaced,
    TestRestoreFailed,
    DumpFailed,
    WalArchiveFailing,
    WalArchiveGap,
    ServiceNotReady,
    FailoverImpossible,
    MembersShareSite,
    StandbyBehind,
    MembersUnreachable,
    MemberOutOfMemory,
    SettingIgnored,
    VersionEndOfLife,
    CollationChanged,
    StateNotInTarget,
    BuildNotInTarget,
    DataNotInTarget,
    BackupOverdue,
    BackupTargetUnusable,
    BackupSecondWriter,
    BackupMissing,
    BackupsNotTakenOver,
    ClusterReplaced,
    ClusterWentBack,
    ClusterIsRehearsal,
    RecoveryKitNotSaved,
    CertificateExpiring,
    CertificateMissing,
    DnsFailoverFailing,
    DelegationBroken,
    LogDrainFailing,
    WebhookFailing,
    PoolProviderFailing,
    PoolCannotProvision,
    /// How a client reads a kind of a later version. Never sent.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

impl ProblemKind {
    /// Only these may offer an action. For each, a test causes it and takes that action.
    pub const WITH_ACTION: &[Self] = &[
        Self::ControllerDown,
        Self::NoHosts,
        Self::HostLost,
        Self::BalancerDisconnected,
        Self::ProjectNetworkOpen,
        Self::ProjectDiskFull,
        Self::NotProtected,
        Self::BaseImageStale,
        Self::RenewalBlocked,
        Self::ProcessOutOfMemory,
        Self::JobFailed,
        Self::JobMissed,
        Self::GitSyncFailing,
        Self::GitDeployFailed,
        Self::VolumeHostLost,
        Self::VolumeBlocksDrain,
        Self::AdoptionFailed,
        Self::FilesUndecided,
        Self::SnapshotFailed,
        Self::SnapshotMissing,
        Self::NoRemoteSnapshot,
        Self::TestRestoreFailed,
        Self::DumpFailed,
        Self::WritesLost,
        Self::VolumeWentBack,
        Self::OlderVolumeReplaced,
        Self::ServiceNotReady,
        Self::StateNotInTarget,
        Self::DataNotInTarget,
        Self::BackupTargetUnusable,
        Self::BackupMissing,
        Self::CertificateMissing,
    ];
}

impl Problem {
    /// The subject of problems of the cluster as a whole.
    pub const CLUSTER: &str = "cluster";

    pub fn new(severity: Severity, kind: ProblemKind, subject: impl ToString, message: impl Into<String>) -> Self {
        let (subject, message) = (subject.to_string(), message.into());
        Self { kind, subject, app: None, severity, message, next_step: None, actions: Vec::new(), since: 0 }
    }

    /// A problem whose subject is an app. The app's name is put before `message`.
    pub fn of_app(severity: Severity, kind: ProblemKind, app: &AppName, message: impl fmt::Display) -> Self {
        Self { app: Some(app.clone()), ..Self::new(severity, kind, app, format!("{app}: {message}")) }
    }

    #[must_use]
    pub fn next_step(mut self, step: impl Into<Advice>) -> Self {
        self.advise(step);
        self
    }

    /// Replaces the next step, with its actions.
    pub fn advise(&mut self, step: impl Into<Advice>) {
        let Advice { text, actions } = step.into();
        debug_assert!(
            actions.is_empty() || ProblemKind::WITH_ACTION.contains(&self.kind),
            "add {} to ProblemKind::WITH_ACTION, and a test that follows its advice",
            self.kind
        );
        (self.next_step, self.actions) = (Some(text), actions.into_iter().map(Offer::from).collect());
    }

    /// What stays the same while the problem lasts.
    pub fn id(&self) -> (ProblemKind, String) {
        (self.kind, self.subject.clone())
    }
}

/// The message and the next step, in one line.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        self.next_step.iter().try_for_each(|step| write!(f, "; {step}"))
    }
}

/// The name that JSON has.
impl fmt::Display for ProblemKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The name that JSON has.
impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_client_reads_a_kind_of_a_later_version() {
        let sent =
            json!({"kind": "moon_too_bright", "subject": "x", "severity": "warning", "message": "m", "since": 1});
        assert_eq!(serde_json::from_value::<Problem>(sent).unwrap().kind, ProblemKind::Unknown);
    }
}
