//! A balancer's configuration file, validated before anything is changed.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use pontoon_kit::{HostPort, IpOrName};
use pontoon_model::{BalancerName, SiteName};
use serde::Deserialize;

use crate::access_log::AccessLogConfig;
use crate::proxy::client::trusted::TrustedProxies;

/// Upper limit of `workers`; more is probably a typing error, since each is a thread with its own listeners.
const MAX_WORKERS: usize = 256;

/// Settings of a balancer (TOML). Its routes come from the controllers.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Unique in the cluster, and the same as in its certificate.
    pub name: BalancerName,
    /// Servos of this site are preferred.
    pub site: SiteName,
    /// Folder for the last known tables.
    pub data_dir: PathBuf,
    /// Folder with `ca.pem`, `cert.pem` and `key.pem`.
    pub tls_dir: PathBuf,
    /// gRPC addresses of the controllers, nearest first.
    pub controllers: Vec<HostPort>,
    /// Address for HTTP; port 0 selects a free one.
    pub listen: SocketAddr,
    /// Address at which users reach `listen`, if different (e.g. because that is 0.0.0.0).
    #[serde(default)]
    pub listen_advertised: Option<SocketAddr>,
    /// The public IP address or host name of this machine, such as that of a router that forwards ports to it. It replaces the
    /// IP address of `listen_advertised`, and that of `peer_advertised` if it is the same.
    #[serde(default)]
    pub advertise: Option<IpOrName>,
    /// Address for HTTPS; off if not given. Certificates come from the controllers.
    #[serde(default)]
    pub listen_tls: Option<SocketAddr>,
    /// Address for the balancers of other sites, which forward requests to this site's servos. Should be in a private
    /// network. Only balancers of the cluster are accepted, by their certificate.
    #[serde(default)]
    pub peer_listen: Option<SocketAddr>,
    /// Address at which other balancers reach `peer_listen`, if different (because that is 0.0.0.0, or behind NAT with
    /// a forwarded port).
    #[serde(default)]
    pub peer_advertised: Option<SocketAddr>,
    /// Whether to open connections to the other balancers, because they cannot reach this one; they then send requests
    /// on them. Default: to all of them without `peer_listen`, and with it to those that reach this one only through a relay.
    #[serde(default)]
    pub dial_out: Option<bool>,
    /// Whether to connect to the servos of other sites without TLS, when no balancer there takes the request. For sites that share
    /// an encrypted network; otherwise such connections are tunnels through the servo's agent.
    #[serde(default)]
    pub plain_between_sites: bool,
    /// Whether users' connections begin with a PROXY protocol header (version 1 or 2) from a load balancer in front.
    /// Connections without one are closed: a client that may omit the header could also forge it.
    #[serde(default)]
    pub proxy_protocol: bool,
    /// Networks of proxies in front whose headers about the client are trusted (`X-Forwarded-*`, `Forwarded`). With
    /// `proxy_protocol`, only their connections begin with such a header.
    #[serde(default)]
    pub trusted_proxies: TrustedProxies,
    /// Transport for HTTP/1.1.
    #[serde(default)]
    pub http1: Http1,
    /// Threads that carry requests; default: one per core.
    #[serde(default)]
    pub workers: Option<usize>,
    /// Where and how to log requests; off if not given.
    #[serde(default)]
    pub access_log: Option<AccessLogConfig>,
    /// Address for `/healthz` and `/metrics`; off if not given.
    #[serde(default)]
    pub admin_listen: Option<SocketAddr>,
}

/// Transport for HTTP/1.1. Both follow the same rules; anything but plain requests always goes through hyper.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Http1 {
    /// Plain requests go directly from socket to socket.
    #[default]
    Fast,
    /// Everything goes through the library hyper.
    Hyper,
}

/// Why a configuration file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("cannot read the configuration file {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// It is not valid TOML, or has unknown or missing settings.
    #[error("the configuration file {} does not parse", path.display())]
    Parse { path: PathBuf, source: Box<toml::de::Error> },
    /// A value is invalid.
    #[error("the configuration of balancer {name} cannot be used: {problem}")]
    Invalid { name: BalancerName, problem: String },
}

impl Config {
    /// Reads and checks the file at `path`. Relative paths in it are relative to its folder.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = fs::read_to_string(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
        let mut config: Self = toml::from_str(&text)
            .map_err(|source| ConfigError::Parse { path: path.to_owned(), source: Box::new(source) })?;
        let folder = path.parent().unwrap_or(Path::new("."));
        // `-` is not a file.
        let log = config.access_log.as_mut().map(|log| &mut log.path).filter(|path| **path != Path::new("-"));
        for given in [&mut config.data_dir, &mut config.tls_dir].into_iter().chain(log) {
            *given = folder.join(&*given);
        }
        config.validate()?;
        Ok(config)
    }

    /// Checks what the types cannot express.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let invalid = |problem: String| Err(ConfigError::Invalid { name: self.name.clone(), problem });
        if self.controllers.is_empty() {
            return invalid("controllers is empty; name at least one controller's gRPC address".into());
        }
        if self.controllers.iter().collect::<BTreeSet<_>>().len() != self.controllers.len() {
            return invalid("controllers names the same address twice".into());
        }
        if let Some(address) = self.controllers.iter().find(|address| address.port == 0) {
            return invalid(format!("the controller address {address} has no port"));
        }
        if let Some(workers) = self.workers.filter(|&workers| workers == 0 || workers > MAX_WORKERS) {
            return invalid(format!("workers is {workers}; use 1 to {MAX_WORKERS}"));
        }
        if let Some(sample) = self.access_log.as_ref().map(|log| log.sample).filter(|s| !(*s > 0.0 && *s <= 1.0)) {
            return invalid(format!("the sample of access_log is {sample}; it must be above 0 and at most 1"));
        }
        match (self.peer_listen, self.peer_advertised) {
            (None, Some(_)) => {
                return invalid("peer_advertised is set without peer_listen; set both or neither".into());
            }
            (Some(listen), None) if listen.ip().is_unspecified() => {
                return invalid(format!(
                    "peer_listen is {listen}; set peer_advertised to the address at which the other balancers reach it"
                ));
            }
            (Some(_), Some(advertised)) if advertised.ip().is_unspecified() || advertised.port() == 0 => {
                return invalid(format!("peer_advertised is {advertised}, which other balancers cannot connect to"));
            }
            (Some(_), _) if self.dial_out == Some(true) => {
                return invalid(
                    "dial_out is for a balancer that accepts no peer connections; remove either peer_listen or \
                     dial_out"
                        .into(),
                );
            }
            _ => {}
        }
        let listens = [
            ("listen", Some(self.listen)),
            ("listen_tls", self.listen_tls),
            ("peer_listen", self.peer_listen),
            ("admin_listen", self.admin_listen),
        ];
        let listens: Vec<_> = listens.iter().filter_map(|(name, address)| Some((name, (*address)?))).collect();
        for (at, (name, address)) in listens.iter().enumerate().filter(|(_, (_, address))| address.port() != 0) {
            if let Some((other, _)) = listens[..at].iter().find(|(_, other)| other == address) {
                return invalid(format!("{other} and {name} are both {address}"));
            }
        }
        Ok(())
    }

    /// Whether to open connections to other sites' balancers because they cannot connect to this one.
    pub(crate) fn dials_out(&self) -> bool {
        self.dial_out.unwrap_or(self.peer_listen.is_none())
    }

    pub(crate) fn worker_count(&self) -> usize {
        self.workers.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, |cores| cores.get()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"
        name = "b1"
        site = "home.attic"
        data_dir = "/var/lib/pontoon/balancer"
        tls_dir = "/etc/pontoon/tls"
        controllers = ["10.0.0.1:7711", "10.0.0.2:7711"]
        listen = "0.0.0.0:80"
    "#;

    fn load(text: &str) -> Result<Config, ConfigError> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("balancer.toml");
        fs::write(&path, text).unwrap();
        Config::load(&path)
    }

    #[test]
    fn the_required_settings_are_enough() {
        let config = load(GOOD).unwrap();
        assert_eq!(config.controllers.len(), 2);
        assert!(config.worker_count() >= 1);
        assert_eq!(config.admin_listen, None);
    }

    #[test]
    fn relative_paths_are_relative_to_the_files_folder() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("balancer.toml");
        let relative = GOOD.replace("/var/lib/pontoon/balancer", "data").replace("/etc/pontoon/tls", "tls");
        let load = |text: String| {
            fs::write(&path, text).unwrap();
            Config::load(&path).unwrap()
        };
        let of_file = |name: &str| folder.path().join(name);
        let config = load(format!("{relative}\n[access_log]\npath = \"log\""));
        assert_eq!((config.data_dir, config.tls_dir), (of_file("data"), of_file("tls")));
        assert_eq!(config.access_log.unwrap().path, of_file("log"));
        let config = load(format!("{GOOD}\n[access_log]\npath = \"-\""));
        assert_eq!(config.data_dir, Path::new("/var/lib/pontoon/balancer"));
        assert_eq!(config.access_log.unwrap().path, Path::new("-"), "standard output");
    }

    #[test]
    fn invalid_settings_are_reported() {
        for (from, to, says) in [
            (r#"["10.0.0.1:7711", "10.0.0.2:7711"]"#, "[]", "at least one controller"),
            ("10.0.0.2:7711", "10.0.0.1:7711", "twice"),
            ("10.0.0.2:7711", "10.0.0.2:0", "no port"),
            ("listen = ", "workers = 0\nlisten = ", "use 1 to 256"),
            ("listen = ", "admin_listen = \"0.0.0.0:80\"\nlisten = ", "listen and admin_listen are both 0.0.0.0:80"),
            (
                "listen = \"0.0.0.0:80\"",
                "listen = \"0.0.0.0:80\"\n[access_log]\npath = \"-\"\nsample = 0.0",
                "above 0 and at most 1",
            ),
            ("listen = ", "listen_tls = \"0.0.0.0:80\"\nlisten = ", "listen and listen_tls are both"),
            ("listen = ", "peer_advertised = \"10.0.0.1:7720\"\nlisten = ", "set without peer_listen"),
            ("listen = ", "peer_listen = \"0.0.0.0:7720\"\nlisten = ", "set peer_advertised"),
            (
                "listen = ",
                "peer_listen = \"0.0.0.0:7720\"\npeer_advertised = \"10.0.0.1:0\"\nlisten = ",
                "other balancers cannot connect to",
            ),
            ("listen = ", "peer_listen = \"10.0.0.1:7720\"\ndial_out = true\nlisten = ", "remove either peer_listen"),
        ] {
            let error = load(&GOOD.replacen(from, to, 1)).unwrap_err().to_string();
            assert!(error.contains(says), "{to}: {error}");
        }
        assert!(matches!(load(&format!("{GOOD}\ntypo = 1")), Err(ConfigError::Parse { .. })));
        assert!(matches!(load("name = \"No Name\""), Err(ConfigError::Parse { .. })));
    }
}
