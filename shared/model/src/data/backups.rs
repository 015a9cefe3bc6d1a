//! The cluster's own backups: where they are stored, how often, and how the last one went.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ControllerName, Secret, StoredState, Timestamp, Trouble, wire};

/// Where the cluster stores its backups, and how often it makes one.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupTarget {
    /// A folder on the controllers, `s3://BUCKET/FOLDER` or `sftp://USER@HOST/FOLDER`.
    pub url: String,
    /// The URL of an S3-compatible store; AWS by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<Secret>,
    /// What the backups are encrypted with.
    pub passphrase: Secret,
    pub every_s: u64,
    /// Whether they include the built apps.
    pub bundles: bool,
    /// The public key of an SFTP server. `secret_key` then is our private one.
    #[since(6)]
    pub host_key: Option<String>,
}

impl BackupTarget {
    /// Whether a recovery kit for one opens the other. A secret key belongs to its access key, which an SFTP server does not have.
    pub fn has_kit_of(&self, other: &Self) -> bool {
        let named = |target: &Self| [&target.endpoint, &target.region, &target.access_key].map(Clone::clone);
        self.url == other.url && named(self) == named(other) && self.host_key.is_none()
    }

    pub fn secrets(&self) -> impl Iterator<Item = &Secret> {
        self.secret_key.iter().chain([&self.passphrase])
    }

    pub fn secrets_mut(&mut self) -> impl Iterator<Item = &mut Secret> {
        self.secret_key.iter_mut().chain([&mut self.passphrase])
    }
}

/// A cluster as a writer to backup targets. A restored cluster is a new one, since its predecessor may still run
/// (docs/decisions/0048).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupWriter {
    /// When the cluster reached feature level 6, or was restored. It tells writers apart.
    pub since: Timestamp,
    /// Where it writes in the target. Empty, for the target itself, unless the cluster was restored.
    pub folder: String,
    /// When an admin last said that all other writers are gone.
    pub took_over_at: Option<Timestamp>,
}

impl BackupWriter {
    /// How the folders of restored clusters begin.
    pub const RESTORED: &str = "restored-";

    pub fn restored(now: Timestamp) -> Self {
        Self { since: now, folder: format!("{}{}", Self::RESTORED, now.0), took_over_at: None }
    }

    /// Whether the files that it has inherited may still be in use by the cluster that it was restored from.
    pub fn protects_predecessor(&self) -> bool {
        !self.folder.is_empty() && self.took_over_at.is_none()
    }

    /// `path` is relative to the target.
    pub fn may_delete(&self, path: &str) -> bool {
        !self.protects_predecessor() || path.split('/').next() == Some(self.folder.as_str())
    }
}

/// A backup that was stored, read back and found whole.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredBackup {
    pub name: String,
    pub at: Timestamp,
    /// In bytes.
    pub size: u64,
}

/// The cluster's own backups. JSON, so that it can have more fields later.
#[wire(kind = 69, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupsRow {
    #[legacy_json]
    pub target: BackupTarget,
    #[legacy_json]
    pub progress: BackupProgress,
    /// Why the latest state cannot be stored between the scheduled backups.
    #[since(5)]
    pub latest_error: Option<String>,
    #[since(6)]
    pub check: TargetCheck,
    /// Whether volumes without a schedule of their own are copied there every hour. Targets of earlier levels keep to a day.
    #[since(6)]
    pub is_hourly: bool,
    /// When somebody confirmed that the recovery kit for these keys is saved.
    #[since(6)]
    pub kit_saved_at: Option<Timestamp>,
    /// A rescue has replaced this cluster, which therefore leaves the target alone.
    #[since(6)]
    pub is_fenced: bool,
    /// `None` until the leader has stored the latest state with these settings.
    #[since(8)]
    pub stored: Option<StoredState>,
    /// The names of the scheduled backups that the target should have.
    #[since(8)]
    pub kept: BTreeSet<String>,
}

/// The leader's checks of the backup target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetCheck {
    /// When someone last asked for a check at once.
    pub asked: Option<Timestamp>,
    /// When the last check of the stored files began.
    pub files_at: Option<Timestamp>,
    pub findings: TargetFindings,
}

impl TargetCheck {
    const FILES_EVERY: Duration = Duration::from_secs(24 * 3600);

    /// Whether the stored files should be checked now.
    pub fn is_due(&self, now: Timestamp) -> bool {
        self.files_at.is_none_or(|at| self.asked > Some(at) || now.since(at) >= Self::FILES_EVERY)
    }
}

/// What is wrong with the backup target. Missing snapshots and WAL are noted in [`crate::VolumeSnapshot::loss`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetFindings {
    /// Why the leader could not finish the check.
    pub error: Option<String>,
    /// The controllers that cannot use the target as the leader does, and why.
    pub unshared: BTreeMap<ControllerName, String>,
    /// The [`BackupWriter::folder`] of each other cluster that writes there.
    pub other_writers: BTreeSet<String>,
    /// The backups of the cluster and the builds that have disappeared, as a list for people.
    pub missing_backup: Option<String>,
}

impl TargetFindings {
    const SEPARATOR: &str = ", ";

    pub fn set_missing(&mut self, names: &[String]) {
        self.missing_backup = (!names.is_empty()).then(|| names.join(Self::SEPARATOR));
    }

    pub fn lacks(&self, backup: &str) -> bool {
        self.missing_backup.iter().flat_map(|names| names.split(Self::SEPARATOR)).any(|name| name == backup)
    }
}

/// How backups went.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupProgress {
    /// When the target was set.
    pub since: Timestamp,
    /// When someone last asked for a backup at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<StoredBackup>,
    /// Why there is no newer one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<Trouble>,
}

/// The pause after the first failure; it doubles with each.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
const LONGEST_PAUSE: Duration = Duration::from_secs(3600);

impl BackupsRow {
    pub fn new(target: BackupTarget, progress: BackupProgress) -> Self {
        Self {
            target,
            progress,
            latest_error: None,
            check: TargetCheck::default(),
            is_hourly: false,
            kit_saved_at: None,
            is_fenced: false,
            stored: None,
            kept: BTreeSet::new(),
        }
    }

    /// Whether a backup should be made now.
    pub fn is_due(&self, now: Timestamp) -> bool {
        let BackupProgress { asked, last, trouble, .. } = &self.progress;
        let begun = |at: Timestamp| asked.is_some_and(|asked| asked > at);
        if let Some(trouble) = trouble {
            let pause = crate::backoff(trouble.failures, FIRST_PAUSE, LONGEST_PAUSE);
            return begun(trouble.at) || now.since(trouble.at) >= pause;
        }
        last.as_ref().is_none_or(|last| begun(last.at) || now.since(last.at).as_secs() >= self.target.every_s)
    }

    /// How old the newest backup is, if it is too old: one was missed, and an hour has passed for another try.
    pub fn is_late(&self, now: Timestamp) -> Option<Duration> {
        let newest = self.progress.last.as_ref().map_or(self.progress.since, |last| last.at);
        let age = now.since(newest);
        (age.as_secs() > self.target.every_s + LONGEST_PAUSE.as_secs()).then_some(age)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_due_by_schedule_when_someone_asks_and_again_after_a_failure() {
        let target = BackupTarget {
            host_key: None,
            url: "/mnt/nas".into(),
            endpoint: None,
            region: None,
            access_key: None,
            secret_key: None,
            passphrase: "".into(),
            every_s: 3_600 * 24,
            bundles: false,
        };
        let at = |hours: u64| Timestamp(hours * 3_600_000);
        let mut row = BackupsRow::new(target, BackupProgress { since: at(0), ..Default::default() });
        assert!(row.is_due(at(0)), "the first one comes at once");
        assert_eq!((row.is_late(at(25)), row.is_late(at(26))), (None, Some(Duration::from_secs(26 * 3600))));

        row.progress.last = Some(StoredBackup { name: "a".into(), at: at(1), size: 1 });
        assert!(!row.is_due(at(24)) && row.is_due(at(25)));
        row.progress.asked = Some(at(2));
        assert!(row.is_due(at(2)));
        row.progress.last.as_mut().unwrap().at = at(3);
        assert!(!row.is_due(at(3)));

        let failed = |failures| Some(Trouble { failures, error: "why".into(), at: at(30) });
        let due_after = |row: &BackupsRow, minutes: u64| row.is_due(Timestamp(at(30).0 + minutes * 60_000));
        row.progress.trouble = failed(1);
        assert!(!due_after(&row, 0) && due_after(&row, 1));
        row.progress.trouble = failed(100);
        assert!(!due_after(&row, 59) && due_after(&row, 60));
    }
}
