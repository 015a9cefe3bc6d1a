//! Which services of a compose file get an address, as far as people have chosen that.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Digest, Domain};

/// What a project keeps about its compose file from one deploy to the next.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ComposeSettings {
    /// Identifies the folder from which `pontoon deploy` has last sent the file.
    pub folder: Option<Digest>,
    /// The name of that file, without its folder.
    pub file: Option<String>,
    /// Whether variables without a value are filled in. The data of a project that 1.1 has deployed may depend on an
    /// empty one.
    pub fills_variables: bool,
    pub addresses: AddressChoices,
}

/// They come before what the file says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AddressChoices {
    pub public: Vec<PublicService>,
    /// The services that get no address.
    pub private: BTreeSet<String>,
}

impl AddressChoices {
    /// Of both lists together.
    pub const MOST: usize = 200;

    pub fn is_empty(&self) -> bool {
        self.public.is_empty() && self.private.is_empty()
    }

    /// A newer choice replaces an older one for the same service and port. It keeps that one's host name if it has
    /// none.
    pub fn merge(&mut self, newer: &Self) {
        self.public.retain(|known| !newer.private.contains(&known.service));
        self.private.extend(newer.private.iter().cloned());
        for choice in &newer.public {
            self.private.remove(&choice.service);
            self.public
                .retain(|known| known.is_for_port_of(choice) || known.host.is_none() || known.host != choice.host);
            match self.public.iter_mut().find(|known| known.is_for_port_of(choice)) {
                Some(known) => known.host = choice.host.clone().or(known.host.take()),
                None => self.public.push(choice.clone()),
            }
        }
    }
}

/// Text form: `SERVICE[:PORT][=HOST]`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(with = "String")]
pub struct PublicService {
    /// Empty for the one that visitors come to first.
    pub service: String,
    /// `None` for its main port.
    pub port: Option<u16>,
    /// `None` for a name in the base domain.
    pub host: Option<String>,
}

impl PublicService {
    pub fn named(service: &str) -> Self {
        Self { service: service.to_owned(), port: None, host: None }
    }

    fn is_for_port_of(&self, other: &Self) -> bool {
        (&self.service, self.port) == (&other.service, other.port)
    }
}

impl FromStr for PublicService {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (target, host) = text.split_once('=').map_or((text, None), |(target, host)| (target, Some(host)));
        let (service, port) = target.split_once(':').map_or((target, None), |(service, port)| (service, Some(port)));
        let is_name = service.len() <= 63 && service.bytes().all(|c| c.is_ascii_alphanumeric() || b"._-".contains(&c));
        if !is_name || service.is_empty() && host.is_none() {
            return Err(format!("{service:?} is not the name of a service; write it as in the compose file"));
        }
        let number = |port: &str| {
            let number = port.parse().ok().filter(|port| *port > 0);
            number.ok_or_else(|| format!("{port:?} is not a port; write it as in api:8000"))
        };
        let (port, host) = (port.map(number).transpose()?, host.map(plain_host).transpose()?);
        Ok(Self { service: service.to_owned(), port, host })
    }
}

fn plain_host(text: &str) -> Result<String, String> {
    let domain: Domain = text.parse().map_err(|error| format!("{error}"))?;
    domain.check_reachable().map_err(|error| error.to_string())?;
    if domain.path() != "/" || domain.wildcard().is_some() {
        return Err(format!("{text:?} is not a plain host name; write one such as wiki.example.org"));
    }
    Ok(domain.host().to_owned())
}

impl fmt::Display for PublicService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.service)?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))?;
        self.host.as_ref().map_or(Ok(()), |host| write!(f, "={host}"))
    }
}

impl TryFrom<String> for PublicService {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<PublicService> for String {
    fn from(choice: PublicService) -> Self {
        choice.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choices(public: &[&str], private: &[&str]) -> AddressChoices {
        let public = public.iter().map(|text| text.parse().unwrap()).collect();
        AddressChoices { public, private: private.iter().map(|name| name.to_string()).collect() }
    }

    #[test]
    fn a_newer_choice_replaces_an_older_one() {
        let mut all = choices(&["web=a.org", "api", "files:9001=b.org", "old=c.org"], &["admin"]);
        all.merge(&choices(&["web", "admin", "files:9001=d.org", "files", "new=c.org"], &["api"]));
        assert_eq!(all, choices(&["web=a.org", "files:9001=d.org", "admin", "files", "new=c.org"], &["api"]));
    }

    #[test]
    fn a_wrong_choice_is_refused_with_its_reason() {
        for (text, says) in [
            ("", "not the name of a service"),
            ("a b", "not the name of a service"),
            ("web:0", "not a port"),
            ("web=a.org/shop", "not a plain host name"),
            ("web=https://a.org", "without http://"),
        ] {
            let error = text.parse::<PublicService>().unwrap_err();
            assert!(error.contains(says), "{text}: {error}");
        }
    }
}
