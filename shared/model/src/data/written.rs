//! Data that servos write outside their volumes, and its way into volumes (docs/decisions/0072).

use std::collections::BTreeMap;
use std::path::Path;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppId, DeploymentId, HostName, MemoryBytes, ProcessName, ReleaseNumber, ServoId, Timestamp};

/// What a servo has written at one place outside its volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Written {
    /// Inside the servo.
    pub path: String,
    /// It lies among the app's code, so its folder must not become a volume.
    pub is_loose: bool,
    pub files: u64,
    pub size: MemoryBytes,
    /// The path of a database in it.
    pub database: Option<String>,
    /// Whether its name says that it has uploads.
    pub has_uploads: bool,
}

impl Written {
    /// The volume here has the loose files, at their whole paths. Each servo gets links to them.
    pub const LOOSE_FILES: &str = "/.pontoon/files";
    /// The path of the place that stands for all loose files beyond those that are listed.
    pub const ELSEWHERE: &str = "/";
    /// Separated by spaces.
    pub const DATABASE_ENDINGS: &str = "aof db db3 duckdb rdb sqlite sqlite3";

    /// The path of what is certainly data: its database, or its uploads.
    pub fn certain_data(&self) -> Option<&String> {
        self.database.as_ref().or(self.has_uploads.then_some(&self.path))
    }

    pub fn is_below(&self, folder: &str) -> bool {
        Path::new(&self.path).starts_with(folder)
    }
}

/// The copy of a removed servo's data. Its host also stores this beside the files, as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SetAside {
    /// Relative to the host's folder of volumes.
    pub folder: String,
    #[schemars(with = "u64")]
    pub app: AppId,
    pub servo: ServoId,
    pub at: Timestamp,
    pub kept: Vec<Written>,
    /// Version 1.1 did not record it.
    pub release: Option<ReleaseNumber>,
    pub fate: Fate,
    /// Why the files could not be copied. They are then still in the servo's stopped container.
    pub error: Option<String>,
}

/// What a copy waits for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Fate {
    /// The cluster moves it into volumes.
    #[default]
    Waiting,
    /// A person decides, since it is of one servo among several, or of a release that was never live.
    Undecided,
    /// A person decides, since the volumes have other versions of these files.
    Conflicting,
    /// These versions were in the volumes until others took their place.
    Replaced,
}

impl SetAside {
    /// Has them all. It is among the volumes, so that the leader can move them like these. No app has this name.
    pub const PARENT: &str = "_set-aside";

    /// A host must not be able to name the folder of a volume.
    pub fn has_valid_folder(&self) -> bool {
        Path::new(&self.folder).parent() == Some(Self::PARENT.as_ref()) && !self.name().is_empty()
    }

    /// How commands refer to it.
    pub fn name(&self) -> &str {
        Path::new(&self.folder).file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    pub fn size(&self) -> MemoryBytes {
        self.kept.iter().map(|place| place.size).sum()
    }

    /// The first of its paths, for a sentence.
    pub fn describe_paths(&self) -> String {
        list_paths(self.kept.iter().map(|place| &place.path))
    }
}

/// As in `/a, /b, /c and 2 more`.
pub fn list_paths<'a>(paths: impl IntoIterator<Item = &'a String>) -> String {
    const MOST_NAMED: usize = 3;
    let mut paths = paths.into_iter().map(|path| if path == Written::ELSEWHERE { "other files" } else { path });
    let named = Vec::from_iter(paths.by_ref().take(MOST_NAMED)).join(", ");
    match paths.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// The data of one app on one host that is in no volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WrittenOnHost {
    /// Only the servos that have any.
    pub in_servos: BTreeMap<ServoId, Vec<Written>>,
    pub set_aside: Vec<SetAside>,
}

/// Takes a file or folder out of a copy, and puts it into a volume on the same host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// As [`SetAside::folder`].
    pub copy: String,
    /// Inside the servo.
    pub path: String,
    /// The folder of the volume, relative to that of all volumes.
    pub folder: String,
    /// The path in the servo that the top of the volume stands for.
    pub root: String,
    /// Whether it takes the place of another version. Otherwise it then stays in the copy.
    pub wins: bool,
}

/// What the cluster knows of an app's data outside volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AppFiles {
    /// The newest servo of each process type, also after it is gone. Only until that type has several.
    pub last: BTreeMap<ProcessName, (ServoId, HostName)>,
    pub check: Option<FileCheck>,
    /// An adoption has stopped its servos, and balancers hold requests until the next one is up.
    pub is_restarting: bool,
}

/// The hosts of an app were asked for its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileCheck {
    /// The one that was in progress.
    pub deployment: Option<DeploymentId>,
    pub at: Timestamp,
    /// Whether a servo has any.
    pub has_data: bool,
}

/// Moves the data that an app has written outside its volumes into volumes at the same paths.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    pub app: crate::AppName,
    /// The host of the volumes. The cluster sets this.
    pub to: Option<HostName>,
    /// Whether it also takes the copies that wait for a decision.
    pub takes_undecided: bool,
    /// The name of the copy whose versions take the place of others.
    pub prefer: Option<String>,
}

impl Adoption {
    pub fn automatic(app: crate::AppName) -> Self {
        Self { app, to: None, takes_undecided: false, prefer: None }
    }

    pub fn is_preferred(&self, copy: &SetAside) -> bool {
        self.prefer.as_deref() == Some(copy.name())
    }

    pub fn takes(&self, copy: &SetAside) -> bool {
        match copy.fate {
            Fate::Waiting => true,
            Fate::Undecided | Fate::Conflicting => self.takes_undecided,
            Fate::Replaced => self.is_preferred(copy),
        }
    }
}
