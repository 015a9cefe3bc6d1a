//! Addresses in configuration files that may be host names, as with dynamic DNS.

use std::fmt;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How often names are resolved again. Dynamic DNS records usually live for 60 s.
pub const RESOLVE_INTERVAL: Duration = Duration::from_secs(10);
/// The system's resolver waits 5 s for each server.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);

/// Text form: `203.0.113.7`, `2001:db8::7` or `home.example.org`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum IpOrName {
    Ip(IpAddr),
    /// In lower case.
    Name(String),
}

/// Text form: `203.0.113.7:7710`, `[2001:db8::7]:7710` or `home.example.org:7710`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HostPort {
    pub host: IpOrName,
    pub port: u16,
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidAddress {
    #[error("{0:?} is not an IP address or host name; write for example 10.0.0.5 or home.example.org")]
    Host(String),
    #[error(
        "{0:?} is not an address with a port; write for example 10.0.0.5:7710, [fd00::5]:7710 or home.example.org:7710"
    )]
    HostPort(String),
}

/// Which of a name's addresses to use: `current` stays if it is among them, and otherwise its family is preferred. The resolver's
/// order does not count, since it may rotate.
pub fn preferred(found: impl IntoIterator<Item = IpAddr>, current: IpAddr) -> Option<IpAddr> {
    found.into_iter().min_by_key(|ip| (*ip != current, ip.is_ipv4() != current.is_ipv4(), *ip))
}

impl IpOrName {
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Ip(_) => None,
            Self::Name(name) => Some(name),
        }
    }

    /// At least one address. Blocks while it asks the resolver.
    pub fn resolve(&self) -> io::Result<Vec<IpAddr>> {
        let name = match self {
            Self::Ip(ip) => return Ok(vec![*ip]),
            Self::Name(name) => name.as_str(),
        };
        let failed = |why: &dyn fmt::Display| io::Error::other(format!("cannot resolve {name} ({why})"));
        let found = (name, 0).to_socket_addrs().map_err(|error| failed(&error))?;
        // Some services answer 0.0.0.0 for a machine that is offline.
        let found: Vec<_> = found.map(|address| address.ip()).filter(|ip| !ip.is_unspecified()).collect();
        if found.is_empty() { Err(failed(&"it has no address")) } else { Ok(found) }
    }
}

impl HostPort {
    /// `None` if it has a name.
    pub fn literal(&self) -> Option<SocketAddr> {
        match self.host {
            IpOrName::Ip(ip) => Some(SocketAddr::new(ip, self.port)),
            IpOrName::Name(_) => None,
        }
    }

    /// Like [`IpOrName::resolve`].
    pub fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        Ok(self.host.resolve()?.into_iter().map(|ip| SocketAddr::new(ip, self.port)).collect())
    }

    /// Like [`Self::resolve`], on another thread.
    pub async fn lookup(&self) -> io::Result<Vec<SocketAddr>> {
        let this = self.clone();
        tokio::time::timeout(RESOLVE_TIMEOUT, crate::spawn_blocking(move || this.resolve())).await??
    }
}

impl FromStr for IpOrName {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        if let Ok(ip) = text.parse() {
            return Ok(Self::Ip(ip));
        }
        let is_label = |label: &str| {
            (1..64).contains(&label.len())
                && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        let labels = || text.strip_suffix('.').unwrap_or(text).split('.');
        // Resolvers read `10.0.5` as an IP address.
        let ends_in_number = labels().next_back().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
        match text.len() <= 254 && labels().all(is_label) && !ends_in_number {
            true => Ok(Self::Name(text.to_ascii_lowercase())),
            false => Err(InvalidAddress::Host(text.to_owned())),
        }
    }
}

impl FromStr for HostPort {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let named = || {
            let (host, port) = text.rsplit_once(':')?;
            Some(Self {
                host: host.parse().ok().filter(|host: &IpOrName| host.name().is_some())?,
                port: port.parse().ok()?,
            })
        };
        text.parse::<SocketAddr>()
            .ok()
            .map(Self::from)
            .or_else(named)
            .ok_or_else(|| InvalidAddress::HostPort(text.to_owned()))
    }
}

impl From<SocketAddr> for HostPort {
    fn from(address: SocketAddr) -> Self {
        Self { host: IpOrName::Ip(address.ip()), port: address.port() }
    }
}

impl fmt::Display for IpOrName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(ip) => ip.fmt(f),
            Self::Name(name) => f.write_str(name),
        }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.literal() {
            Some(address) => address.fmt(f),
            None => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// The conversions that serde uses.
macro_rules! as_text {
    ($($name:ty),*) => {$(
        impl TryFrom<String> for $name {
            type Error = InvalidAddress;

            fn try_from(text: String) -> Result<Self, InvalidAddress> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.to_string()
            }
        }
    )*};
}

as_text!(IpOrName, HostPort);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_current_address_stays_and_otherwise_its_family() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let found = ["fd00::2", "10.0.0.9", "10.0.0.5"].map(ip);
        for (current, wanted) in [("10.0.0.9", "10.0.0.9"), ("10.0.0.7", "10.0.0.5"), ("fd00::1", "fd00::2")] {
            assert_eq!(preferred(found, ip(current)), Some(ip(wanted)));
        }
    }

    #[test]
    fn addresses_and_names_are_read_and_mistyped_addresses_are_no_names() {
        for (written, shown) in
            [("10.0.0.5:7710", None), ("[fd00::5]:1", None), ("Home.Example.org.:80", Some("home.example.org.:80"))]
        {
            assert_eq!(written.parse::<HostPort>().unwrap().to_string(), shown.unwrap_or(written));
        }
        for wrong in [
            "",
            "home",
            "home:",
            "home:70000",
            "10.0.5:1",
            "10.0.0.256:1",
            "fd00::5:1",
            "a b:1",
            "a..b:1",
            "https://a:1",
        ] {
            let error = wrong.parse::<HostPort>().unwrap_err().to_string();
            assert!(error.contains(&format!("{wrong:?}")) && error.contains("for example"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_name_is_resolved() {
        let found = "localhost:7".parse::<HostPort>().unwrap().lookup().await.unwrap();
        assert!(found.iter().all(|address| address.ip().is_loopback() && address.port() == 7), "{found:?}");
    }
}
