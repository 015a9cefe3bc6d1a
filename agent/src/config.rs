//! The agent's configuration file.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use pontoon_kit::{HostPort, Network};
use pontoon_model::{HostName, MemoryBytes, SiteName};
use serde::Deserialize;

/// Where Linux distributions have the certificates that programs trust.
const SYSTEM_CA_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt";

/// The content of the configuration file (TOML).
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The host's name, which must match its certificate.
    pub name: HostName,
    pub site: SiteName,
    /// The cluster's name. It labels containers, so that agents of several clusters can share a Docker engine.
    #[serde(default = "default_cluster")]
    pub cluster: String,
    /// Folder for the journal, blobs, logs and, without Docker, servos.
    pub data_dir: PathBuf,
    /// The folder with `ca.pem`, `cert.pem` and `key.pem`.
    pub tls_dir: PathBuf,
    /// The controllers' gRPC addresses, nearest first.
    pub controllers: Vec<HostPort>,
    #[serde(default)]
    pub runtime: RuntimeChoice,
    /// The address on which servos listen for balancers.
    pub listen_ip: IpAddr,
    /// The range of ports for servos.
    #[serde(default)]
    pub ports: PortRange,
    /// The port for other hosts of the site, which fetch bundles and images from this one. 0: that of the last
    /// run, else 7730, else any free one.
    #[serde(default)]
    pub neighbour_port: u16,
    /// Networks that may connect to servos, in addition to the cluster's balancers.
    #[serde(default)]
    pub allow_from: Vec<Network>,
    /// The range from which each group gets its network.
    #[serde(default)]
    pub group_networks: Subnet,
    /// Whether servos and builds may use the metadata service of the cloud, which has the credentials of the machine.
    #[serde(default)]
    pub allow_metadata: bool,
    /// Memory for servos. By default the machine's memory, minus a reserve and the memory of other containers.
    #[serde(default, deserialize_with = "memory")]
    pub memory: Option<MemoryBytes>,
    /// PEM file with the certificates that builds trust. By default the machine's own, if it has the usual file.
    #[serde(default)]
    pub ca_bundle: Option<PathBuf>,
    /// Whether to stop and remove all servos when the agent stops. By default they keep running.
    #[serde(default)]
    pub stop_servos_on_exit: bool,
    /// Whether base images are built only when a servo or build needs them, and not in advance.
    #[serde(default)]
    pub images_on_demand: bool,
    /// The program that builds missing images. Set by the caller, not in the file.
    #[serde(skip)]
    pub image_builder: Option<PathBuf>,
}

fn default_cluster() -> String {
    "pontoon".to_owned()
}

fn memory<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<MemoryBytes>, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map(Some).map_err(serde::de::Error::custom)
}

/// The runtime of servos.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RuntimeChoice {
    /// Docker if it is available, else processes.
    #[default]
    Auto,
    /// Docker; the agent does not start without it.
    Docker,
    /// Child processes.
    Process,
}

/// A range of TCP ports. Text form: `20000-20999`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct PortRange(pub RangeInclusive<u16>);

impl Default for PortRange {
    /// Below the kernel's ephemeral ports, which begin at 32768.
    fn default() -> Self {
        Self(20_000..=29_999)
    }
}

impl TryFrom<String> for PortRange {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not a port range; write for example \"20000-20999\"");
        let (first, last) = text.split_once('-').ok_or_else(invalid)?;
        let (first, last): (u16, u16) = match (first.trim().parse(), last.trim().parse()) {
            (Ok(first), Ok(last)) => (first, last),
            _ => return Err(invalid()),
        };
        if first < 1024 || first > last {
            return Err(format!(
                "the port range {text:?} must begin at 1024 or above, and must not end before it begins"
            ));
        }
        Ok(Self(first..=last))
    }
}

/// An IPv4 network. Text form: `10.213.0.0/16`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Subnet {
    pub(crate) first: Ipv4Addr,
    pub(crate) prefix: u8,
}

impl Subnet {
    pub(crate) fn overlaps(self, other: Self) -> bool {
        (self.first.to_bits() ^ other.first.to_bits()).leading_zeros() >= self.prefix.min(other.prefix).into()
    }
}

impl Default for Subnet {
    /// Private, as apps that trust their proxy expect, and apart from the ranges of Docker and of the usual routers and clouds.
    fn default() -> Self {
        Self { first: Ipv4Addr::new(10, 213, 0, 0), prefix: 16 }
    }
}

impl TryFrom<String> for Subnet {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let parts = text.split_once('/').and_then(|(first, prefix)| Some((first.parse().ok()?, prefix.parse().ok()?)));
        let is_network = |(first, prefix): &(Ipv4Addr, u8)| {
            *prefix <= 32 && first.to_bits().trailing_zeros() + u32::from(*prefix) >= 32
        };
        let (first, prefix) = parts
            .filter(is_network)
            .ok_or_else(|| format!("{text:?} is not an IPv4 network; write for example \"10.213.0.0/16\""))?;
        Ok(Self { first, prefix })
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.prefix)
    }
}

/// Why a configuration cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read the agent's configuration {}", path.display())]
    Read { path: PathBuf, source: std::io::Error },
    #[error("the agent's configuration {} is not valid", path.display())]
    Parse { path: PathBuf, source: Box<toml::de::Error> },
    /// A value is out of range or contradicts another one.
    #[error("the agent's configuration is not valid: {0}")]
    Invalid(String),
}

impl Config {
    /// Reads and checks the configuration at `path`. Relative paths in it start at its folder.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = fs::read_to_string(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        let mut config: Self = toml::from_str(&text)
            .map_err(|source| ConfigError::Parse { path: path.to_owned(), source: Box::new(source) })?;
        let folder = path.parent().unwrap_or(Path::new("."));
        for given in [&mut config.data_dir, &mut config.tls_dir].into_iter().chain(&mut config.ca_bundle) {
            *given = folder.join(&*given);
        }
        config.check()?;
        Ok(config)
    }

    /// Checks the rules that the types do not express.
    pub fn check(&self) -> Result<(), ConfigError> {
        let invalid = |what: String| Err(ConfigError::Invalid(what));
        if self.controllers.is_empty() {
            return invalid("controllers is empty; name at least one controller's gRPC address".into());
        }
        let label = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if self.cluster.is_empty() || self.cluster.len() > 40 || !self.cluster.chars().all(label) {
            return invalid(format!("cluster {:?} must be 1 to 40 of a-z, 0-9 and -", self.cluster));
        }
        if self.listen_ip.is_unspecified() {
            return invalid(format!(
                "listen_ip {} is not an address that balancers can connect to; use this host's private address",
                self.listen_ip
            ));
        }
        if self.ports.0.contains(&self.neighbour_port) {
            return invalid(format!(
                "neighbour_port {} is one of the `ports` for servos, which only balancers can connect to; choose another",
                self.neighbour_port
            ));
        }
        if !(8..=GROUP_PREFIX).contains(&self.group_networks.prefix) {
            return invalid(format!("group_networks {} must be from /8 to /{GROUP_PREFIX}", self.group_networks));
        }
        match &self.ca_bundle {
            Some(path) if !path.is_file() => invalid(format!("ca_bundle {} is not a file", path.display())),
            _ => Ok(()),
        }
    }

    /// The file with the certificates that builds trust, if there is one.
    pub fn ca_bundle_path(&self) -> Option<PathBuf> {
        self.ca_bundle.clone().or_else(|| Some(PathBuf::from(SYSTEM_CA_BUNDLE)).filter(|path| path.is_file()))
    }
}

/// 61 containers: a group has up to 40 services, and some of them two servos during a deploy.
pub(crate) const GROUP_PREFIX: u8 = 26;

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: &str = r#"
        name = "attic-1"
        site = "home.attic"
        data_dir = "/var/lib/pontoon"
        tls_dir = "/etc/pontoon/tls"
        controllers = ["127.0.0.1:7711"]
        listen_ip = "10.0.0.5"
    "#;

    fn parse(text: &str) -> Result<Config, String> {
        let config: Config = toml::from_str(text).map_err(|error| error.to_string())?;
        config.check().map_err(|error| error.to_string())?;
        Ok(config)
    }

    #[test]
    fn most_settings_have_defaults() {
        let config = parse(SMALL).unwrap();
        assert_eq!((config.runtime, config.cluster.as_str()), (RuntimeChoice::Auto, "pontoon"));
        assert_eq!(config.ports.0, 20_000..=29_999);
    }

    #[test]
    fn a_relative_path_starts_at_the_folder_of_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("agent.toml");
        fs::write(folder.path().join("ca.pem"), "").unwrap();
        let relative = SMALL.replace("/var/lib/pontoon", "data").replace("/etc/pontoon/tls", "tls");
        fs::write(&path, format!("{relative}\nca_bundle = \"ca.pem\"")).unwrap();
        let config = Config::load(&path).unwrap();
        let of_file = |name: &str| folder.path().join(name);
        assert_eq!((config.data_dir, config.tls_dir), (of_file("data"), of_file("tls")));
        assert_eq!(config.ca_bundle, Some(of_file("ca.pem")));
        fs::write(&path, SMALL).unwrap();
        assert_eq!(Config::load(&path).unwrap().data_dir, Path::new("/var/lib/pontoon"));
    }

    #[test]
    fn all_settings_are_read() {
        let config = parse(&format!(
            "{SMALL}\nports = \"20000-20009\"\nallow_from = [\"192.0.2.7\", \"fd00::/8\"]\nmemory = \"2G\"\nruntime = \"process\"\ncluster = \"dev\""
        ))
        .unwrap();
        assert_eq!(config.ports.0, 20_000..=20_009);
        assert_eq!(config.allow_from.iter().map(Network::to_string).collect::<Vec<_>>(), ["192.0.2.7/32", "fd00::/8"]);
        assert_eq!(config.memory, Some(MemoryBytes::mib(2048)));
        assert_eq!(config.runtime, RuntimeChoice::Process);
    }

    #[test]
    fn an_invalid_value_is_refused_with_the_reason() {
        for (line, reason) in [
            ("ports = \"80-90\"", "1024"),
            ("ports = \"30-20\"", "1024"),
            ("ports = \"many\"", "20000-20999"),
            ("memory = \"lots\"", "256M"),
            ("allow_from = [\"10.0.0.0/33\"]", "not an IP address or network"),
            ("allow_from = [\"office\"]", "not an IP address or network"),
            ("cluster = \"My Cluster\"", "a-z"),
            ("neighbour_port = 20000", "ports"),
            ("colour = \"red\"", "colour"),
            ("runtime = \"podman\"", "podman"),
        ] {
            let error = parse(&format!("{SMALL}\n{line}")).unwrap_err();
            assert!(error.contains(reason), "{line}: {error}");
        }
        let error = parse(&SMALL.replace("10.0.0.5", "0.0.0.0")).unwrap_err();
        assert!(error.contains("private address"), "{error}");
        let error = parse(&SMALL.replace("\"127.0.0.1:7711\"", "")).unwrap_err();
        assert!(error.contains("at least one"), "{error}");
    }
}
