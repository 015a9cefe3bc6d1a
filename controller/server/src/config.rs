//! Reads and checks a controller's configuration file.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pontoon_core::CERTIFICATE_LIFE;
use pontoon_kit::{IpOrName, Network};
use pontoon_model::{BalancerName, ControllerId, ControllerName, MemoryBytes, SiteName};
use serde::Deserialize;

use crate::rest_tls::TlsFiles;
use pontoon_consensus::{Compaction, Timing};

/// Settings of one controller (TOML). Settings of the whole cluster live in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Its name, which is also in its certificate.
    pub name: ControllerName,
    /// Its Raft id. It belongs to one store: a controller that lost its store gets a new id.
    pub id: ControllerId,
    pub site: SiteName,
    /// Folder of its log, snapshots and blobs.
    pub data_dir: PathBuf,
    /// Address of the REST API.
    pub rest: SocketAddr,
    /// Address at which others reach `rest`, if it differs (e.g. when it listens on 0.0.0.0).
    #[serde(default)]
    pub rest_advertised: Option<SocketAddr>,
    /// TLS for `rest`: `"cluster"`, or a certificate and its key. Without it, the port speaks plain HTTP, which suits
    /// only local clients and proxies that terminate TLS.
    #[serde(default)]
    pub rest_tls: Option<RestTls>,
    /// Address for controllers, agents and balancers.
    pub grpc: SocketAddr,
    /// The public IP address or host name of this machine, such as that of a router that forwards ports to it. It replaces the IP
    /// address of its own entry in `members`.
    #[serde(default)]
    pub advertise: Option<IpOrName>,
    /// Folder with `ca.pem`, `cert.pem` and `key.pem`.
    pub tls_dir: PathBuf,
    /// File with the first API token, or its hash as `sha256:HEX`.
    #[serde(default)]
    pub token_file: Option<PathBuf>,
    /// All controllers of a new cluster, including this one. If it joins a cluster: itself and the controllers to
    /// contact.
    pub members: Vec<MemberConfig>,
    /// Always use the addresses in `members`, whatever the others announce: for tunnels and port forwarding.
    #[serde(default)]
    pub fixed_addresses: bool,
    /// Join an existing cluster instead of founding a new one with `members`.
    #[serde(default)]
    pub join: bool,
    /// Whether it becomes a voter after it has joined; if not, it stays a learner.
    #[serde(default = "default_voter")]
    pub voter: bool,
    /// Raft's heartbeat and election times.
    #[serde(default)]
    pub timing: TimingConfig,
    /// How much room the files of all releases may take. By default a quarter of the disk.
    #[serde(default, deserialize_with = "bytes")]
    pub release_storage: Option<MemoryBytes>,
    /// How much log triggers a snapshot, and how much is kept behind one.
    #[serde(default)]
    pub store: Compaction,
    /// The certificate authority of a new cluster. Without it, certificates must be issued elsewhere, and machines
    /// cannot join with tokens.
    #[serde(default)]
    pub founding: Option<FoundingConfig>,
    /// Default host names are `APP.BASE_DOMAIN`. Without it, the cluster's setting is left unchanged.
    #[serde(default)]
    pub base_domain: Option<String>,
    /// First and last of the balancer ports for processes that do not speak HTTP.
    #[serde(default = "default_tcp_ports")]
    pub tcp_ports: (u16, u16),
    /// The program that adds and removes DNS records for certificate orders. All controllers need it, because any may
    /// become the leader.
    #[serde(default)]
    pub acme_dns_hook: Option<PathBuf>,
    /// Points DNS records to the healthy balancers. All controllers need it, too.
    #[serde(default)]
    pub dns_failover: Option<DnsFailover>,
    /// Private networks from which sources may be downloaded and pulled, for example that of a Gitea server.
    #[serde(default)]
    pub source_networks: Vec<Network>,
    /// The URLs of the catalogues of templates, by name, for as long as no admin has added one.
    #[serde(default = "default_catalogues")]
    pub default_catalogues: BTreeMap<String, String>,
    /// The program `pontoon`, which deploys what is pushed with git. Set by the caller, not in the file.
    #[serde(skip)]
    pub program: Option<PathBuf>,
}

/// The table `[dns_failover]`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsFailover {
    /// Called as `HOOK set ADDRESS…`.
    pub hook: PathBuf,
    /// The balancers that users can reach. If empty: all that other machines can dial.
    #[serde(default)]
    pub balancers: Vec<BalancerName>,
    /// Which of their addresses users can reach. If empty: the public ones.
    #[serde(default)]
    pub networks: Vec<Network>,
}

fn bytes<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<MemoryBytes>, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map(Some).map_err(serde::de::Error::custom)
}

/// Outside the range that agents use for servos (20000 to 29999), and the kernel's ephemeral ports.
fn default_catalogues() -> BTreeMap<String, String> {
    pontoon_api::projects::TemplateSource::PUBLIC.map(|(name, url)| (name.to_owned(), url.to_owned())).into()
}

fn default_tcp_ports() -> (u16, u16) {
    (10_000, 10_999)
}

/// The certificate authority of a new cluster. These files are not read any more once it is in the replicated state.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FoundingConfig {
    /// Folder with `ca.pem` and `ca-key.pem`.
    pub ca_dir: PathBuf,
    pub cluster: String,
    /// Life of certificates in seconds; 90 days by default.
    #[serde(default = "default_certificate_life")]
    pub certificate_life_s: u64,
}

fn default_certificate_life() -> u64 {
    pontoon_kit::pki::LIFE.as_secs()
}

/// The certificate of the REST port.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(untagged, expecting = "rest_tls is \"cluster\" or { cert = \"FILE\", key = \"FILE\" }")]
pub enum RestTls {
    Named(NamedTls),
    Files(FilesTls),
}

/// Certificates that are chosen by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NamedTls {
    /// The one in `tls_dir`, signed by the cluster's authority.
    Cluster,
}

/// A certificate of another authority.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilesTls {
    /// The certificate with its intermediates (PEM).
    pub cert: PathBuf,
    /// Its key (PEM).
    pub key: PathBuf,
}

/// One controller of a new cluster.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    pub id: ControllerId,
    pub name: ControllerName,
    /// Address at which the others reach it.
    pub grpc: SocketAddr,
}

/// Raft's heartbeat and election times: a preset or explicit values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum TimingConfig {
    Preset(TimingPreset),
    /// In milliseconds.
    Explicit(ExplicitTiming),
}

impl Default for TimingConfig {
    fn default() -> Self {
        Self::Preset(TimingPreset::Auto)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TimingPreset {
    /// The leader chooses them for all controllers from measured round trips and flush times; until then, as `lan`.
    Auto,
    /// Heartbeat 100 ms, election 300 to 500 ms.
    Lan,
    /// Heartbeat 250 ms, election 800 to 1,200 ms: for round trips up to about 80 ms.
    Wan,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExplicitTiming {
    /// Interval of heartbeats.
    pub heartbeat_ms: u64,
    /// Shortest election timeout.
    pub election_min_ms: u64,
    /// Longest election timeout.
    pub election_max_ms: u64,
}

impl TimingConfig {
    /// Whether the leader chooses the times.
    pub fn is_auto(self) -> bool {
        self == Self::Preset(TimingPreset::Auto)
    }

    /// The configured times; for `auto`, the initial ones.
    pub fn times(self) -> Timing {
        match self {
            Self::Preset(TimingPreset::Auto | TimingPreset::Lan) => Timing::lan(),
            Self::Preset(TimingPreset::Wan) => Timing::wan(),
            Self::Explicit(explicit) => Timing {
                heartbeat: Duration::from_millis(explicit.heartbeat_ms),
                election_min: Duration::from_millis(explicit.election_min_ms),
                election_max: Duration::from_millis(explicit.election_max_ms),
            },
        }
    }
}

/// Smallest `snapshot_bytes`: with less, there would be a snapshot every few entries.
const SNAPSHOT_BYTES_MIN: u64 = 64 * 1024;

fn default_voter() -> bool {
    true
}

#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read the configuration file {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{} is not a controller's configuration:\n{why}", path.display())]
    Parse {
        path: PathBuf,
        /// The parser's message, with line and column.
        why: String,
    },
    #[error("the configuration of controller {name} is wrong: {why}")]
    Invalid {
        name: ControllerName,
        /// What is wrong and how to fix it.
        why: String,
    },
}

impl Config {
    /// Reads and checks `path`. Relative paths in it are relative to its folder.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = fs::read_to_string(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        let mut config: Self = toml::from_str(&text)
            .map_err(|error| ConfigError::Parse { path: path.to_owned(), why: error.to_string() })?;
        let folder = path.parent().unwrap_or(Path::new("."));
        for given in [&mut config.data_dir, &mut config.tls_dir] {
            *given = folder.join(&*given);
        }
        if let Some(file) = &mut config.token_file {
            *file = folder.join(&*file);
        }
        if let Some(program) = &mut config.acme_dns_hook {
            *program = folder.join(&*program);
        }
        if let Some(DnsFailover { hook, .. }) = &mut config.dns_failover {
            *hook = folder.join(&*hook);
        }
        if let Some(founding) = &mut config.founding {
            founding.ca_dir = folder.join(&founding.ca_dir);
        }
        if let Some(RestTls::Files(files)) = &mut config.rest_tls {
            files.cert = folder.join(&files.cert);
            files.key = folder.join(&files.key);
        }
        config.validate()?;
        Ok(config)
    }

    /// Checks what types cannot express.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let invalid = |why: String| Err(ConfigError::Invalid { name: self.name.clone(), why });
        let Some(own) = self.members.iter().find(|member| member.id == self.id) else {
            return invalid(format!(
                "its own id {} is not among `members`; add it with its name and address",
                self.id.0
            ));
        };
        if own.name != self.name {
            return invalid(format!("`members` calls id {} {:?}; a controller has one name", self.id.0, own.name));
        }
        if own.grpc.ip().is_unspecified() || self.members.iter().any(|member| member.grpc.port() == 0) {
            return invalid("`grpc` of every member must be an address the others can reach".into());
        }
        if self.join && self.members.len() < 2 {
            return invalid("`join` needs another controller to contact: add one of the cluster to `members`".into());
        }
        if !self.voter && !self.join {
            return invalid(
                "`voter = false` is only for controllers that join; the first controllers of a cluster all vote".into(),
            );
        }
        if self.rest == self.grpc {
            return invalid(format!("`rest` and `grpc` are both {}; give each its own port", self.rest));
        }
        if let Some(twice) = duplicate(self.members.iter().map(|member| member.id.0.to_string()))
            .or_else(|| duplicate(self.members.iter().map(|member| member.name.to_string())))
            .or_else(|| duplicate(self.members.iter().map(|member| member.grpc.to_string())))
        {
            return invalid(format!("{twice} is used by two `members`; ids, names and addresses must be unique"));
        }
        let times = self.timing.times();
        // For fewer than 3 heartbeats per election timeout, there is a warning with measured values.
        if times.heartbeat.is_zero() || times.election_min <= times.heartbeat {
            return invalid("`timing` needs heartbeat_ms above 0 and election_min_ms above heartbeat_ms".into());
        }
        if times.election_max <= times.election_min {
            return invalid("`timing` needs election_max_ms above election_min_ms".into());
        }
        if self.store.snapshot_bytes < SNAPSHOT_BYTES_MIN || self.store.kept_bytes < self.store.snapshot_bytes {
            return invalid(format!(
                "`store` needs snapshot_bytes of at least {SNAPSHOT_BYTES_MIN} and kept_bytes of at least snapshot_bytes"
            ));
        }
        if let Some(founding) = &self.founding
            && !CERTIFICATE_LIFE.contains(&founding.certificate_life_s)
        {
            let (least, most) = (CERTIFICATE_LIFE.start(), CERTIFICATE_LIFE.end());
            return invalid(format!("`founding` needs certificate_life_s between {least} and {most}"));
        }
        let (first, last) = self.tcp_ports;
        if first < 1024 || last < first {
            return invalid(format!(
                "`tcp_ports` is [{first}, {last}]; it must be a first port from 1024 on and a last one, as in [10000, 10999]"
            ));
        }
        let failover_hook = self.dns_failover.as_ref().map(|failover| &failover.hook);
        for (key, hook) in [("acme_dns_hook", self.acme_dns_hook.as_ref()), ("dns_failover.hook", failover_hook)] {
            if let Some(program) = hook.filter(|program| !is_program(program)) {
                return invalid(format!("`{key}` {} is not an executable file (`chmod +x`)", program.display()));
            }
        }
        if let Some(domain) = self.base_domain.as_ref().filter(|domain| !is_domain(domain)) {
            return invalid(format!(
                "`base_domain` {domain:?} is not a domain name; write for example apps.example.org"
            ));
        }
        Ok(())
    }

    /// The files of the REST port's certificate, if it has one.
    pub fn rest_tls_files(&self) -> Option<TlsFiles> {
        Some(match self.rest_tls.as_ref()? {
            RestTls::Named(NamedTls::Cluster) => self.cluster_tls_files(),
            RestTls::Files(files) => {
                TlsFiles { certificate: files.cert.clone(), key: files.key.clone(), authority: None }
            }
        })
    }

    /// The certificate that the cluster's authority has given it.
    pub fn cluster_tls_files(&self) -> TlsFiles {
        let file = |name: &str| self.tls_dir.join(name);
        TlsFiles { certificate: file("cert.pem"), key: file("key.pem"), authority: Some(file("ca.pem")) }
    }

    /// The address at which clients reach the REST API.
    pub fn rest_address(&self) -> SocketAddr {
        self.rest_advertised.unwrap_or(self.rest)
    }

    /// The address in `members`, at which the other machines reach it.
    pub fn grpc_address(&self) -> SocketAddr {
        self.members.iter().find(|member| member.id == self.id).map_or(self.grpc, |member| member.grpc)
    }
}

fn duplicate(values: impl Iterator<Item = String>) -> Option<String> {
    let mut seen = BTreeSet::new();
    values.into_iter().find(|value| !seen.insert(value.clone()))
}

fn is_program(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

fn is_domain(text: &str) -> bool {
    let label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    text.len() <= 200 && text.split('.').all(label)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"
        name = "a"
        id = 1
        site = "home.attic"
        data_dir = "data"
        rest = "127.0.0.1:7700"
        grpc = "127.0.0.1:7711"
        tls_dir = "tls"
        token_file = "/etc/pontoon/token"
        members = [
            { id = 1, name = "a", grpc = "127.0.0.1:7711" },
            { id = 2, name = "b", grpc = "127.0.0.1:7712" },
        ]
    "#;

    fn load(text: &str) -> Result<Config, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("controller.toml");
        fs::write(&path, text).unwrap();
        let loaded = Config::load(&path).map_err(|error| error.to_string());
        if let Ok(config) = &loaded {
            assert_eq!(config.data_dir, folder.path().join("data"), "relative to the file");
        }
        loaded
    }

    #[test]
    fn a_small_file_is_enough() {
        let config = load(GOOD).unwrap();
        assert_eq!(config.token_file.as_deref(), Some(Path::new("/etc/pontoon/token")));
        assert_eq!(config.timing.times().heartbeat, Duration::from_millis(100));
        assert_eq!(config.base_domain, None);
        assert_eq!(config.grpc_address(), config.grpc);
        assert_eq!(config.release_storage, None);
        let limited = load(&format!("release_storage = \"20G\"\n{GOOD}")).unwrap();
        assert_eq!(limited.release_storage, Some(MemoryBytes::mib(20 * 1024)));
    }

    #[test]
    fn timing_is_a_name_or_three_values() {
        let wan = load(&format!("timing = \"wan\"\n{GOOD}")).unwrap();
        assert_eq!(wan.timing.times().election_max, Duration::from_millis(1200));
        assert!(!wan.timing.is_auto() && load(GOOD).unwrap().timing.is_auto());
        assert!(load(&format!("timing = \"auto\"\n{GOOD}")).unwrap().timing.is_auto());
        let text = format!("timing = {{ heartbeat_ms = 50, election_min_ms = 150, election_max_ms = 250 }}\n{GOOD}");
        assert_eq!(load(&text).unwrap().timing.times().election_min, Duration::from_millis(150));
    }

    #[test]
    fn tls_of_the_rest_port_is_a_name_or_two_files() {
        assert_eq!(load(GOOD).unwrap().rest_tls_files(), None);
        let cluster = load(&format!("rest_tls = \"cluster\"\n{GOOD}")).unwrap();
        let files = cluster.rest_tls_files().unwrap();
        assert_eq!((files.key, files.authority.is_some()), (cluster.tls_dir.join("key.pem"), true));
        let given = load(&format!("rest_tls = {{ cert = \"c.pem\", key = \"/k.pem\" }}\n{GOOD}")).unwrap();
        let files = given.rest_tls_files().unwrap();
        let folder = given.data_dir.parent().unwrap();
        assert_eq!((files.certificate, files.key), (folder.join("c.pem"), PathBuf::from("/k.pem")));
        for wrong in ["\"public\"", "{ cert = \"c\" }", "true"] {
            let why = load(&format!("rest_tls = {wrong}\n{GOOD}")).unwrap_err().to_string();
            assert!(why.contains("\"cluster\" or {"), "{wrong}: {why}");
        }
    }

    #[test]
    fn one_limit_of_the_log_may_be_given_alone() {
        let store = load(&format!("{GOOD}\n[store]\nsnapshot_bytes = 1000000")).unwrap().store;
        assert_eq!(store, Compaction { snapshot_bytes: 1_000_000, ..Compaction::default() });
    }

    #[test]
    fn what_is_wrong_is_named() {
        let cases = [
            (format!("colour = 1\n{GOOD}"), "colour"),
            (GOOD.replace("id = 1\n", "id = 7\n"), "not among `members`"),
            (GOOD.replace("name = \"a\"\n", "name = \"z\"\n"), "one name"),
            (GOOD.replace("{ id = 2", "{ id = 1"), "used by two"),
            (GOOD.replace("7712", "7711"), "used by two"),
            (GOOD.replace("7700", "7711"), "its own port"),
            (format!("release_storage = \"much\"\n{GOOD}"), "1G"),
            (format!("tcp_ports = [80, 90]\n{GOOD}"), "from 1024 on"),
            (format!("tcp_ports = [2000, 1999]\n{GOOD}"), "tcp_ports"),
            (format!("base_domain = \"no/slash\"\n{GOOD}"), "base_domain"),
            (format!("acme_dns_hook = \"controller.toml\"\n{GOOD}"), "not an executable file"),
            (format!("dns_failover.hook = \"controller.toml\"\n{GOOD}"), "`dns_failover.hook`"),
            (
                format!("timing = {{ heartbeat_ms = 100, election_min_ms = 100, election_max_ms = 400 }}\n{GOOD}"),
                "above heartbeat_ms",
            ),
            (format!("{GOOD}\n[store]\nsnapshot_bytes = 1000"), "at least 65536"),
            (format!("{GOOD}\n[store]\nkept_bytes = 1000000"), "kept_bytes of at least"),
            (
                format!("{GOOD}\n[founding]\nca_dir = \"ca\"\ncluster = \"home\"\ncertificate_life_s = 1"),
                "certificate_life_s between 10",
            ),
            (format!("voter = false\n{GOOD}"), "only for controllers that join"),
            (
                format!("join = true\n{GOOD}").replace("{ id = 2, name = \"b\", grpc = \"127.0.0.1:7712\" },", ""),
                "another controller to contact",
            ),
            (GOOD.replace("site = \"home.attic\"", "site = \"Home!\""), "site name"),
        ];
        for (text, part) in cases {
            let error = load(&text).expect_err(part);
            assert!(error.contains(part), "{part}: {error}");
        }
    }
}
