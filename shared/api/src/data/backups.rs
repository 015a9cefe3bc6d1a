//! The cluster's own backups.

use pontoon_model::{Readiness, RescuePart, StoredBackup, TargetHistory};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Says where the cluster stores its own backups, and how often it makes one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetBackups {
    /// A folder that every controller has, `s3://BUCKET/FOLDER` or `sftp://USER@HOST/FOLDER`.
    pub url: String,
    /// The URL of an S3-compatible store; AWS by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    /// For an SFTP server, a private key without a passphrase, as OpenSSH writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<String>,
    /// The public key of an SFTP server, as in `ssh-ed25519 AAAA…`. By default the one that it had, or shows now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_key: Option<String>,
    /// Only of temporary keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_token: Option<String>,
    /// Seconds from one backup to the next.
    #[serde(default = "a_day")]
    pub every_s: u64,
    /// Include the built apps. By default a new target does, and a known one stays as it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bundles: Option<bool>,
}

fn a_day() -> u64 {
    24 * 3600
}

/// The response to [`SetBackups`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupsSet {
    /// Opens the backups. It stays the same as long as the cluster makes backups.
    pub passphrase: String,
    /// The bucket keeps the content of deleted files, unless it has a lifecycle rule for noncurrent versions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub versioned: bool,
}

/// All that `pontoon rescue` needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KitFile {
    /// A name for the file.
    pub name: String,
    /// It has the passphrase, and the keys of the backup target.
    pub text: String,
}

/// The settings, and how the last backup went.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Backups {
    pub url: String,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub access_key: Option<String>,
    /// The public key of an SFTP server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_key: Option<String>,
    pub every_s: u64,
    pub bundles: bool,
    /// When someone last asked for a backup at once, in Unix milliseconds.
    pub asked: Option<u64>,
    pub last: Option<StoredBackup>,
    /// Why there is no newer one.
    pub error: Option<String>,
    /// When that happened, in Unix milliseconds.
    pub failed_at: Option<u64>,
    /// Why the latest state cannot be stored between these backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest_error: Option<String>,
    /// The folder in the target to which this cluster writes, if it was restored.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub folder: String,
    /// Whether it deletes nothing that it has inherited from the cluster that it was restored from.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protects_predecessor: bool,
    /// When somebody confirmed that the recovery kit is saved, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kit_saved_at: Option<u64>,
    /// When someone last asked for a check of the target, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_asked: Option<u64>,
    /// When the last check of the stored files began, in Unix milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked_at: Option<u64>,
    /// What the checks have found wrong, in sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<String>,
    /// What a rescue would bring back now, and what not.
    #[serde(default)]
    pub rescue: Vec<RescuePart>,
    /// What stops being restorable if the target is changed or turned off.
    #[serde(default)]
    pub only_here: Vec<TargetHistory>,
}

impl Backups {
    /// What these settings would leave behind.
    pub fn left_behind_by(&self, new: &SetBackups) -> &[TargetHistory] {
        if is_same_url(&self.url, &new.url) && self.endpoint == new.endpoint { &[] } else { &self.only_here }
    }

    /// Whether a rescue would bring everything back, in a few words.
    pub fn rescue_summary(&self) -> &'static str {
        let has = |is_meant: fn(Readiness) -> bool| self.rescue.iter().any(|part| is_meant(part.state));
        if has(Readiness::is_problem) {
            "would not bring everything back"
        } else if has(Readiness::is_under_way) {
            "would bring back all but what is still being copied"
        } else if has(|state| state == Readiness::Excluded) {
            "would bring back all but what is excluded"
        } else {
            "would bring everything back"
        }
    }
}

/// Whether two URLs name the same backup target.
pub fn is_same_url(one: &str, other: &str) -> bool {
    one.trim_end_matches('/') == other.trim_end_matches('/')
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TakeOver {
    /// Proceed although another cluster has just written to the target.
    pub force: bool,
}

/// What a backup target wants to know besides its URL.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub access_key: Option<String>,
    /// For an SFTP server, the private key.
    pub secret_key: Option<String>,
    /// Only of temporary keys.
    pub session_token: Option<String>,
    /// The public key of an SFTP server.
    pub host_key: Option<String>,
}
