//! Volumes: folders of an app that outlive its servos.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, HostName, MemoryBytes, Timestamp, wire};

/// `[volumes] NAME`
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table such as { path = \"/data\" }, or the key `replicas` or `failover`")]
pub struct VolumeSettings {
    /// Where servos find it.
    pub path: String,
    /// The size that it is expected to stay below, as in `10G`. It is not enforced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
}

impl VolumeSettings {
    pub const MOST: usize = 20;

    /// Folders that belong to the system or to Pontoon; a volume there would hide what programs need.
    pub const RESERVED: [&str; 10] =
        ["/app", "/bin", "/dev", "/etc", "/lib", "/pontoon", "/proc", "/sbin", "/sys", "/usr"];

    /// A name of a volume for any text. The end of a long path says the most.
    pub fn name_for(text: &str) -> String {
        let name = crate::slug(text);
        name[name.len().saturating_sub(40)..].to_owned()
    }

    /// Of a volume that a service of a group does not name, such as a `VOLUME` of its image.
    pub fn anonymous_name(service: &str, path: &str) -> String {
        Self::name_for(&format!("{service} {path}"))
    }

    pub fn size(&self) -> Option<MemoryBytes> {
        self.size.as_ref()?.parse().ok()
    }

    /// The error begins with the volume's name, which is also part of its folder's name on the host.
    pub fn check(&self, name: &str) -> Result<(), String> {
        let is_letter = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
        if name.is_empty() || name.len() > 40 || !name.bytes().all(is_letter) {
            return Err(format!("{name:?} is not a valid volume name; use up to 40 lowercase letters, digits and -"));
        }
        let path = self.path.as_str();
        let is_plain = path.len() > 1
            && path.starts_with('/')
            && path.len() <= 200
            && !path.ends_with('/')
            && path[1..].split('/').all(|part| !matches!(part, "" | "." | ".."))
            && path.chars().all(|c| !c.is_control());
        if !is_plain {
            return Err(format!(
                "{name} has the path {path:?}; write an absolute path without a trailing slash, such as \"/data\""
            ));
        }
        if Self::RESERVED.contains(&path) {
            return Err(format!(
                "{name} has the path {path}, which is reserved in servos; use a folder below it, or \"/data\""
            ));
        }
        if let Some(Err(why)) = self.size.as_ref().map(|size| size.parse::<MemoryBytes>()) {
            return Err(format!("{name} has an invalid size: {why}"));
        }
        Ok(())
    }

    /// Whether an image's `VOLUME` is one of those that it declares for speed, or because an init system needs it.
    pub fn is_temporary(path: &str) -> bool {
        let folders = ["/dev", "/run", "/sys", "/tmp", "/var/cache", "/var/log", "/var/run", "/var/tmp"];
        folders.iter().any(|folder| std::path::Path::new(path).starts_with(folder))
    }
}

/// A volume that exists.
#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Volume {
    pub created_at: Timestamp,
    /// Part of its folder's name, so that a new volume never has the files of a removed one.
    pub generation: u64,
    /// Whether its folder is known to have existed. If that is missing later, the app must not start with an empty one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_files: bool,
    /// Of a PostgreSQL service whose files a task has written. Otherwise they have the version of its release.
    #[since(7)]
    pub postgres: Option<crate::PostgresVersion>,
    /// Recorded when the app that has adopted it is removed, for the next app of that name.
    #[since(8)]
    pub adopted: Option<AdoptedVolume>,
    /// When an adoption, import or restore has last brought files that its newest snapshot lacked.
    #[since(8)]
    pub filled_at: Option<Timestamp>,
}

impl Volume {
    /// A snapshot from before this time lacks more than what the app has written since.
    pub fn changed_at(&self) -> Timestamp {
        self.filled_at.unwrap_or(self.created_at)
    }
}

/// What the live release knew of an adopted volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AdoptedVolume {
    /// The services of a group have their volumes in one row.
    pub app: AppName,
    pub mount: VolumeSettings,
    pub paths: BTreeSet<String>,
}

/// The volumes of an app or a [group](crate::Group), all on one host. They are kept when the app is destroyed.
#[wire(kind = 73, level = 4)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumesRow {
    pub app: AppName,
    pub host: HostName,
    #[legacy_json]
    pub volumes: BTreeMap<String, Volume>,
}

impl VolumesRow {
    /// The folder of a volume, below that of all volumes on the host.
    pub fn folder(&self, name: &str) -> Option<String> {
        Some(Self::folder_of(&self.app, name, self.volumes.get(name)?.generation))
    }

    pub fn folder_of(app: &AppName, name: &str, generation: u64) -> String {
        format!("{app}/{name}.{generation}")
    }

    /// The folders of all volumes, by name.
    pub fn folders(&self) -> BTreeMap<String, String> {
        self.volumes.keys().filter_map(|name| Some((name.clone(), self.folder(name)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_hides_nothing_that_servos_need() {
        let check = |path: &str| VolumeSettings { path: path.into(), ..VolumeSettings::default() }.check("data");
        for path in ["/data", "/var/lib/postgresql/data", "/app/uploads", "/données"] {
            assert_eq!(check(path), Ok(()), "{path}");
        }
        for path in ["", "/", "data", "/data/", "/a/../etc", "/a//b", "/app", "/usr", "/a\nb"] {
            assert!(check(path).is_err(), "{path}");
        }
        let data = VolumeSettings { path: "/data".into(), ..VolumeSettings::default() };
        assert!(["", "../x", "Data", "a.b"].iter().all(|name| data.check(name).is_err()));
    }
}
