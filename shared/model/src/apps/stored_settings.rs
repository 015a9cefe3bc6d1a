//! Settings that are stored with an app, and fill in what its pontoon.toml leaves open (docs/decisions/0067).

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::VolumeSettings;

/// In bytes. Every build and release has a copy.
const MAX_VALUE: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum SettingKey {
    Start,
    Build,
    Release,
    Port,
    Health,
    Volume(String),
}

impl SettingKey {
    /// All but the volumes.
    pub const FIXED: [Self; 5] = [Self::Start, Self::Build, Self::Release, Self::Port, Self::Health];
    /// The value of `health` for an app that does not speak HTTP.
    pub const TCP: &str = "tcp";

    pub fn check(&self, value: &str) -> Result<(), String> {
        if value.trim().is_empty() {
            return Err(format!("{self} is empty; to remove it, run `pontoon settings unset {self}`"));
        }
        if value.len() > MAX_VALUE || value.contains(char::is_control) {
            return Err(format!("{self} must be one line of at most {MAX_VALUE} bytes; put more into a script"));
        }
        let is_path = value.starts_with('/') && !value.contains(char::is_whitespace);
        match self {
            Self::Port if !value.parse::<NonZeroU16>().is_ok_and(|port| port.to_string() == value) => {
                Err(format!("port is {value:?}; it must be a number from 1 to 65535"))
            }
            Self::Health if !is_path && value != Self::TCP => {
                Err(format!("health is {value:?}; it must be a path without spaces, such as /up, or tcp"))
            }
            Self::Volume(name) => VolumeSettings { path: value.to_owned(), size: None }.check(name),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for SettingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("start"),
            Self::Build => f.write_str("build"),
            Self::Release => f.write_str("release"),
            Self::Port => f.write_str("port"),
            Self::Health => f.write_str("health"),
            Self::Volume(name) => write!(f, "volume.{name}"),
        }
    }
}

impl FromStr for SettingKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(name) = text.strip_prefix("volume.") {
            return Ok(Self::Volume(name.to_owned()));
        }
        Self::FIXED.into_iter().find(|key| key.to_string() == text).ok_or_else(|| {
            format!("there is no setting {text:?}; there are start, build, release, port, health and volume.NAME")
        })
    }
}

impl TryFrom<String> for SettingKey {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<SettingKey> for String {
    fn from(key: SettingKey) -> Self {
        key.to_string()
    }
}

pub type StoredSettings = BTreeMap<SettingKey, String>;

pub fn check_stored_settings(settings: &StoredSettings) -> Result<(), String> {
    settings.iter().try_for_each(|(key, value)| key.check(value))?;
    let mut paths = BTreeMap::new();
    for (key, path) in settings.iter().filter(|(key, _)| matches!(key, SettingKey::Volume(_))) {
        if let Some(other) = paths.insert(path, key) {
            return Err(format!("{other} and {key} have the same path; keep one of them"));
        }
    }
    if paths.len() > VolumeSettings::MOST {
        return Err(format!("an app can have at most {} volumes; use fewer", VolumeSettings::MOST));
    }
    Ok(())
}

/// The value that a deploy uses for a setting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Setting {
    pub value: String,
    pub origin: SettingOrigin,
}

/// Where a value comes from. The first that has one wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SettingOrigin {
    Manifest,
    Stored,
    PlatformFile,
    Procfile,
    Detected,
}

impl fmt::Display for SettingOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Manifest => "pontoon.toml",
            Self::Stored => "stored setting",
            Self::PlatformFile => "another platform's file",
            Self::Procfile => "Procfile",
            Self::Detected => "detected",
        })
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.value, self.origin)
    }
}
