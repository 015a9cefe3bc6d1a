//! What agents see of running apps. Controllers turn it into findings (decision 0066).

mod output;

use std::collections::BTreeSet;
use std::net::SocketAddr;

use pontoon_model::{DeploymentId, Timestamp, Written};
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

/// What one look at a servo shows, for the comparison of two releases (decision 0078).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inspection {
    /// Whether it has answered the request for its first page.
    pub has_answered: bool,
    /// Of that page, of the keys, dumps and databases that it serves, and of what it has printed meanwhile.
    pub symptoms: BTreeSet<Symptom>,
    /// Of what it has printed before.
    pub earlier: BTreeSet<Symptom>,
    pub last_lines: Vec<String>,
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
    /// Its user may not open or create this file. The path may be relative.
    AccessRefused {
        path: String,
    },
    /// It sends visitors with HTTP to HTTPS, which is only wrong if it has no such address.
    InsistsOnHttps,
    /// It does not believe that a form comes from its own page.
    OriginRefused,
    /// The volume has a folder [`OTHER_VERSIONS`].
    OtherVersions {
        volume: String,
    },
    /// Of a later version.
    #[serde(other)]
    Unknown,
}

/// Version 1.1 has put the files whose name was taken by other content into this folder of a volume.
pub const OTHER_VERSIONS: &str = ".set-aside";
