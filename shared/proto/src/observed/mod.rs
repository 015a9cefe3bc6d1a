//! What agents see of running apps. Controllers turn it into findings (decision 0066).

mod output;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pontoon_model::{AppId, DeploymentId, MemoryBytes, ServoId, Timestamp};
use serde::{Deserialize, Serialize};

pub use output::ascii_regex;

/// The usual port of each kind of `pontoon db create`.
pub const DATABASE_PORTS: [(u16, &str); 4] =
    [(5432, "postgres"), (3306, "mariadb"), (6379, "valkey"), (27017, "mongodb")];

/// Of one servo.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Observed {
    /// For a servo that has failed and is gone.
    pub deployment: DeploymentId,
    /// When the first look at it has ended.
    pub since: Option<Timestamp>,
    pub symptoms: BTreeSet<Symptom>,
    /// The internal names that it has not connected to. Empty if connections cannot be observed.
    pub unused_names: BTreeSet<String>,
    pub written: Vec<Written>,
    /// What would run the migrations that it has.
    pub migrate_command: Option<String>,
}

/// URLs are without their queries, which may hold tokens.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Symptom {
    /// No request to `port` arrives at any of these.
    ListensElsewhere {
        port: u16,
        addresses: BTreeSet<SocketAddr>,
    },
    PageFails {
        path: String,
        status: u16,
    },
    RedirectLoop {
        path: String,
    },
    /// A redirect, asset, form or link leads to an address that only exists inside the servo.
    LocalUrl {
        url: String,
    },
    /// An asset or form of an HTTPS page has the app's address with `http:`.
    InsecureUrl {
        url: String,
    },
    AssetMissing {
        path: String,
        status: u16,
    },
    AssetOfWrongType {
        path: String,
        content_type: String,
    },
    FileExposed {
        path: String,
    },
    LocalDatabase {
        port: u16,
    },
    MissingModule {
        name: String,
    },
    MissingProgram {
        name: String,
    },
    MissingTable {
        name: String,
    },
    MissingVariable {
        name: String,
    },
    /// It calls a function that Node.js had before version 22.
    RemovedFromNode {
        name: String,
    },
    DatabaseFolderMissing,
    /// Its user may not create this folder.
    FolderRefused {
        path: String,
    },
    /// It sends visitors with HTTP to HTTPS, which is only wrong if it has no such address.
    InsistsOnHttps,
    /// It does not believe that a form comes from its own page.
    OriginRefused,
    /// The volume has a folder [`SetAside::OTHER_VERSIONS`].
    OtherVersions {
        volume: String,
    },
    /// Of a later version.
    #[serde(other)]
    Unknown,
}

/// What a servo has written at one place outside its volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Written {
    /// Inside the servo.
    pub path: String,
    /// It is a single file among the app's code, so its folder must not become a volume.
    pub is_loose: bool,
    pub files: u64,
    pub size: MemoryBytes,
    /// The path of a database in it.
    pub database: Option<String>,
    /// Whether its name says that it has uploads.
    pub has_uploads: bool,
}

impl Written {
    /// The volume at this path takes the loose files. Any other might be served to visitors.
    pub const HOME_OF_LOOSE_FILES: &str = "/data";

    /// Where `file`, which is a part of this, belongs below the volume at `volume`.
    pub fn place_of(&self, file: &Path, volume: &str) -> Option<PathBuf> {
        match file.strip_prefix(volume) {
            Ok(below) => Some(below.to_owned()),
            Err(_) if self.is_loose && volume == Self::HOME_OF_LOOSE_FILES => file.file_name().map(PathBuf::from),
            Err(_) => None,
        }
    }

    /// Whether the volume at this path may take some of it.
    pub fn is_for(&self, volume: &str) -> bool {
        self.place_of(self.path.as_ref(), volume).is_some() || Path::new(volume).starts_with(&self.path)
    }
}

/// The files of a servo that is gone. Its host also stores this beside them, as JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SetAside {
    /// Relative to the host's folder of volumes.
    pub folder: String,
    pub app: AppId,
    pub servo: ServoId,
    pub at: Timestamp,
    pub kept: Vec<Written>,
    /// How many files there was no room for, or could not be copied.
    pub lost: u64,
    /// The servo had more files, or deeper folders, than are searched, or some could not be read.
    pub is_incomplete: bool,
}

impl SetAside {
    pub const KEPT_FOR: Duration = Duration::from_hours(48);
    /// Of one app on one host.
    pub const MOST_BYTES: MemoryBytes = MemoryBytes::mib(2048);
    pub const MOST_FILES: u64 = 100_000;
    /// The folder in a volume for the files whose name was taken by other content.
    pub const OTHER_VERSIONS: &str = ".set-aside";
    /// Has them all. It is among the volumes, so that the leader can move them like these. No app has this name.
    pub const PARENT: &str = "_set-aside";

    pub fn has_loss(&self) -> bool {
        self.lost > 0 || self.is_incomplete
    }

    pub fn has_valid_folder(&self) -> bool {
        Path::new(&self.folder).parent() == Some(Self::PARENT.as_ref())
    }
}
