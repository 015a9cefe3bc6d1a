//! The format of a project's file. The comments of its fields are what editors show.

use std::collections::{BTreeMap, BTreeSet};

use pontoon_api::data::replication::SetReplicas;
use pontoon_model::{
    AddressRange, AppName, CpuMillis, Domain, Failover, MemoryBytes, PostgresVersion, ProcessName, ProjectName,
    SiteName, StoredSettings, Traffic, Www,
};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub const NAME: &str = "pontoon-project.toml";

/// A project's apps, databases and settings. What it leaves out stays as it is.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProjectFile {
    /// The project's name.
    pub project: ProjectName,
    /// The names of the variables that all its apps share.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub databases: BTreeMap<AppName, Database>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub apps: BTreeMap<AppName, App>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Database {
    /// `postgres`, `mariadb`, `valkey` or `mongodb`.
    pub kind: String,
    /// The major version, for PostgreSQL.
    pub version: Option<PostgresVersion>,
    /// Packages of PostgreSQL's extensions, as for `pontoon db create --extension`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub extensions: BTreeSet<String>,
    pub memory: Option<Memory>,
    pub cpu: Option<Cores>,
    /// 2 or 3 for PostgreSQL, 2 for other kinds, or 1 for a single server.
    pub replicas: Option<u32>,
    /// For PostgreSQL with 2 replicas: commits wait while one is away.
    #[serde(default, skip_serializing_if = "is_default")]
    pub strict: bool,
    /// For Valkey with 2 replicas: a standby that gets each write at once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stream: bool,
    /// For other databases with 2 replicas.
    pub failover: Option<Failover>,
    /// Only of what runs: the cluster has given it a second copy by itself.
    #[serde(skip)]
    pub has_default_copy: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct App {
    /// The folder that is deployed if the app has no live release, relative to this file.
    pub source: Option<String>,
    /// The file that is used as the source's pontoon.toml, relative to this file.
    pub manifest: Option<String>,
    /// The names of its own variables.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "is_default", with = "domain_texts")]
    #[schemars(with = "BTreeSet<String>")]
    pub domains: BTreeSet<Domain>,
    /// 2 gives its volumes a replica in another site.
    pub replicas: Option<u32>,
    pub failover: Option<Failover>,
    /// As for a database.
    #[serde(skip)]
    pub has_default_copy: bool,
    /// Databases, by the variable that gets their URL.
    #[serde(default, skip_serializing_if = "is_default")]
    pub attach: BTreeMap<String, Attachment>,
    /// Other apps, by the internal name at which it reaches them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub links: BTreeMap<String, Link>,
    /// Servos, by process type.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scale: BTreeMap<ProcessName, Scale>,
    /// As for `pontoon settings set`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub settings: StoredSettings,
    /// Traffic settings, with the names and units of the REST API.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(schema_with = "traffic_schema")]
    pub http: BTreeMap<String, Value>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub access: Access,
    /// Commands that run on a schedule, by name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub jobs: BTreeMap<ProcessName, Job>,
    pub repository: Option<Repository>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "write the name of a database, or a table with the keys database, read and read_only")]
pub enum Attachment {
    Owner(AppName),
    Table {
        database: AppName,
        /// The URL reads from the nearest standby.
        #[serde(default, skip_serializing_if = "is_default")]
        read: bool,
        /// The URL has an account that can only read.
        #[serde(default, skip_serializing_if = "is_default")]
        read_only: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "write the name of an app, or a table with the keys app and process")]
pub enum Link {
    App(AppName),
    Process { app: AppName, process: ProcessName },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "write a number of servos, or a table such as { count = 2, memory = \"512M\", cpu = 0.5 }; \
                     it may also have sites = { SITE = 1 }")]
pub enum Scale {
    Count(u32),
    Table {
        count: Option<u32>,
        memory: Option<Memory>,
        cpu: Option<Cores>,
        /// Further servos, by site.
        sites: Option<BTreeMap<SiteName, u32>>,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Access {
    pub www: Option<Www>,
    /// The name of the secret that has USER:PASSWORD for basic auth.
    pub login: Option<String>,
    /// Only members of the project get in.
    pub members: Option<bool>,
    /// Only clients at these addresses get in.
    pub allow_from: Option<BTreeSet<AddressRange>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Job {
    /// As in crontab(5).
    pub schedule: String,
    pub command: String,
    /// UTC by default.
    pub timezone: Option<String>,
    /// An hour by default, and at most a day.
    pub timeout_seconds: Option<u32>,
}

/// As for `pontoon git connect`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Repository {
    pub url: String,
    pub branch: Option<String>,
    pub dir: Option<String>,
    pub manifest: Option<String>,
    pub watch: Option<Vec<String>>,
    pub tags: Option<String>,
    pub wait_for_ci: Option<bool>,
    pub poll_seconds: Option<u32>,
    pub forge_url: Option<String>,
    /// The name of the secret that has the access token.
    pub token: Option<String>,
    /// The name of the secret that has the private SSH key.
    pub deploy_key: Option<String>,
}

/// The memory of each servo, such as `512M`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
pub struct Memory(pub MemoryBytes);

/// The processor cores of each servo, such as 0.5.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "f64", into = "f64")]
pub struct Cores(pub CpuMillis);

impl TryFrom<String> for Memory {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse().map(Self)
    }
}

/// Unlike the usual text of a size, it is never rounded.
impl From<Memory> for String {
    fn from(Memory(size): Memory) -> Self {
        let mut rounded = [size.to_string(), format!("{}M", size.0 >> 20)].into_iter();
        rounded.find(|text| text.parse() == Ok(size)).unwrap_or_else(|| size.0.to_string())
    }
}

impl TryFrom<f64> for Cores {
    type Error = String;

    fn try_from(cores: f64) -> Result<Self, String> {
        cores.to_string().parse().map(Self)
    }
}

impl From<Cores> for f64 {
    fn from(Cores(millis): Cores) -> Self {
        Self::from(millis.0) / 1000.0
    }
}

impl Database {
    pub fn wanted_replicas(&self) -> Option<SetReplicas> {
        let Self { replicas, strict, stream, failover, .. } = *self;
        Some(SetReplicas { replicas: replicas?, strict, failover, stream })
    }
}

impl App {
    pub fn wanted_replicas(&self) -> Option<SetReplicas> {
        Some(SetReplicas { replicas: self.replicas?, strict: false, failover: self.failover, stream: false })
    }
}

impl Attachment {
    pub fn of(pontoon_model::Link { app, read, read_only, .. }: pontoon_model::Link) -> Self {
        if read || read_only { Self::Table { database: app, read, read_only } } else { Self::Owner(app) }
    }

    pub fn link(&self, variable: &str) -> pontoon_model::Link {
        let (database, read, read_only) = match self {
            Self::Owner(database) => (database, false, false),
            Self::Table { database, read, read_only } => (database, *read, *read_only),
        };
        let variable = Some(variable.to_owned());
        pontoon_model::Link { variable, read, read_only, ..pontoon_model::Link::to(database.clone()) }
    }

    pub fn target_mut(&mut self) -> &mut AppName {
        let (Self::Owner(database) | Self::Table { database, .. }) = self;
        database
    }
}

impl Link {
    pub fn of(pontoon_model::Link { app, process, .. }: pontoon_model::Link) -> Self {
        match process {
            Some(process) => Self::Process { app, process },
            None => Self::App(app),
        }
    }

    pub fn link(&self) -> pontoon_model::Link {
        match self.clone() {
            Self::App(app) => pontoon_model::Link::to(app),
            Self::Process { app, process } => {
                pontoon_model::Link { process: Some(process), ..pontoon_model::Link::to(app) }
            }
        }
    }

    pub fn target_mut(&mut self) -> &mut AppName {
        let (Self::App(app) | Self::Process { app, .. }) = self;
        app
    }
}

impl Scale {
    pub fn request(&self, process: &ProcessName) -> pontoon_api::SetScale {
        let only_process = pontoon_api::SetScale { process: Some(process.clone()), ..Default::default() };
        match self.clone() {
            Self::Count(count) => pontoon_api::SetScale { count: Some(count), ..only_process },
            Self::Table { count, memory, cpu, sites } => {
                let (memory, cpu) = (memory.map(|memory| memory.0), cpu.map(|cores| cores.0));
                pontoon_api::SetScale { count, sites, memory, cpu, ..only_process }
            }
        }
    }
}

/// A [`Domain`] itself is stored as a host and a path.
mod domain_texts {
    use serde::de::Error;
    use serde::{Deserializer, Serializer};

    use super::{BTreeSet, Deserialize, Domain};

    pub(super) fn serialize<S: Serializer>(domains: &BTreeSet<Domain>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(domains.iter().map(Domain::to_string))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeSet<Domain>, D::Error> {
        Vec::<String>::deserialize(deserializer)?.iter().map(|text| text.parse().map_err(D::Error::custom)).collect()
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Any of the settings, and no others.
fn traffic_schema(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = Traffic::json_schema(generator);
    schema.remove("required");
    schema.insert("additionalProperties".into(), false.into());
    schema
}
