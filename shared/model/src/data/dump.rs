//! Dumps of the databases that apps run from images of their own, as compose files do.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::AppName;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Database {
    Postgres,
    Mariadb,
}

impl Database {
    /// By where the official images keep their data.
    pub fn with_volume_at(path: &str) -> Option<Self> {
        let is_in = |folder| std::path::Path::new(path).starts_with(folder);
        [("/var/lib/postgresql", Self::Postgres), ("/var/lib/mysql", Self::Mariadb)]
            .into_iter()
            .find_map(|(folder, database)| is_in(folder).then_some(database))
    }
}

/// The file `_dumps/APP.sql` of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Dump {
    pub app: AppName,
    pub state: DumpState,
    pub error: Option<String>,
}

impl Dump {
    /// Takes the place of a volume's name in a snapshot.
    pub const FOLDER: &str = "_dumps";
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DumpState {
    /// A new server has loaded it.
    Verified,
    /// Its test restore has failed.
    Unverified,
    /// There is no file.
    Failed,
    /// There is no file, since the image has neither PostgreSQL nor MariaDB.
    Unsupported,
}

impl fmt::Display for Dump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (app, error) = (&self.app, self.error.as_deref().unwrap_or_default());
        match self.state {
            DumpState::Verified => write!(f, "dump of {app}, test restore passed"),
            DumpState::Unverified => write!(f, "dump of {app}, test restore failed: {error}"),
            DumpState::Failed => write!(f, "no dump of {app}: {error}"),
            DumpState::Unsupported => write!(f, "no dump of {app}, which is neither PostgreSQL nor MariaDB"),
        }
    }
}
