//! Domains: users' own host names, optionally with a path.

use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{AppName, Timestamp, wire};

/// A host name and a path at which an app is reached. Unique in the cluster.
///
/// `*.example.org` matches any host name with exactly one more label, as in certificates, unless there is a domain with that
/// exact name. `example.org/shop` matches `/shop` and everything below it; the longest path wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Domain {
    host: String,
    path: String,
}

/// A text that is not a valid [`Domain`]. The error is a sentence for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{given:?} is not a valid domain: {rule}")]
pub struct InvalidDomain {
    given: String,
    rule: &'static str,
}

const LABELS: &str = "a host name has labels of letters, digits and -, with dots between, e.g. shop.example.org";
const NO_ADDRESS: &str = "an IP address identifies a balancer, not an app; give a host name that points to a balancer, e.g. \
     shop.example.org";

impl Domain {
    /// In bytes (RFC 1035).
    pub const MAX_HOST: usize = 253;
    /// In bytes: nobody types a longer one.
    pub const MAX_PATH: usize = 200;

    /// Lower case, no port; may begin with `*.`.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Begins with `/`. Only `/` itself also ends with it.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Refuses a domain that public DNS cannot resolve to a balancer. Only checked when a domain is added, not when it is parsed:
    /// existing clusters have such domains, which must still be listed and removed.
    pub fn check_reachable(&self) -> Result<(), InvalidDomain> {
        let invalid = |rule| Err(InvalidDomain { given: self.to_string(), rule });
        let name = self.host.strip_prefix("*.").unwrap_or(&self.host);
        let last = name.rsplit('.').next().unwrap_or_default();
        if name.parse::<Ipv4Addr>().is_ok() {
            return invalid(NO_ADDRESS);
        }
        if last.bytes().all(|c| c.is_ascii_digit()) {
            return invalid(
                "its last label is a number, which is read as an IP address; give one like shop.example.org",
            );
        }
        if name.contains('_') {
            return invalid(LABELS);
        }
        if !name.contains('.') {
            return invalid(
                "it has only one label, which DNS cannot resolve to the balancers; give one like shop.example.org",
            );
        }
        Ok(())
    }

    /// Refuses a base domain below which the names of apps would not be reachable. One label is enough, as in `shop.lan`.
    pub fn check_base(&self) -> Result<(), InvalidDomain> {
        let invalid = |rule| InvalidDomain { given: self.to_string(), rule };
        if self.wildcard().is_some() || self.path != "/" {
            return Err(invalid("a base domain has no wildcard and no path; write for example apps.example.org"));
        }
        if self.host.parse::<Ipv4Addr>().is_ok() {
            return Err(invalid(
                "an IP address has no names below it; without a domain, write 192.0.2.1 as 192-0-2-1.sslip.io",
            ));
        }
        let of_app = Self { host: format!("app.{}", self.host), ..self.clone() };
        of_app.check_reachable().map_err(|error| invalid(error.rule))
    }

    /// The part after the `*`, with its dot, if this is a wildcard.
    pub fn wildcard(&self) -> Option<&str> {
        self.host.strip_prefix('*')
    }
}

impl FromStr for Domain {
    type Err = InvalidDomain;

    fn from_str(text: &str) -> Result<Self, InvalidDomain> {
        let invalid = |rule| InvalidDomain { given: text.chars().take(80).collect(), rule };
        if text.contains("://") {
            return Err(invalid("give the host name without http:// or https://, e.g. shop.example.org"));
        }
        let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        if host.trim_start_matches('[').trim_end_matches(']').parse::<Ipv6Addr>().is_ok() {
            return Err(invalid(NO_ADDRESS));
        }
        if host.contains(':') {
            return Err(invalid("give the host name without a port, e.g. shop.example.org"));
        }
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let name = host.strip_prefix("*.").unwrap_or(&host);
        if name.contains('*') {
            return Err(invalid("a `*` may only be the whole first label, e.g. *.example.org"));
        }
        if !name.is_ascii() {
            return Err(invalid("write the host name in its Punycode form (xn--...), as in DNS"));
        }
        let is_label = |label: &str| {
            let fits = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-' || c == b'_';
            !label.is_empty()
                && label.len() <= 63
                && label.bytes().all(fits)
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        if host.len() > Self::MAX_HOST || !name.split('.').all(is_label) {
            return Err(invalid(LABELS));
        }
        if host.starts_with("*.") && !name.contains('.') {
            return Err(invalid("a wildcard needs two labels after the `*`, e.g. *.example.org"));
        }
        let path = path.trim_end_matches('/');
        let path = if path.is_empty() { "/" } else { path };
        let fits = |c: u8| c.is_ascii_graphic() && !matches!(c, b'?' | b'#' | b'*' | b'\\' | b'"' | b'<' | b'>');
        if path.len() > Self::MAX_PATH || !path.bytes().all(fits) || path.contains("//") {
            return Err(invalid("a path is like /shop or /a/b, without spaces, queries or empty parts"));
        }
        if path.split('/').any(|part| part == "." || part == "..") {
            return Err(invalid("a path may not have . or .. in it"));
        }
        Ok(Self { host, path: path.to_owned() })
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = if self.path == "/" { "" } else { self.path.as_str() };
        f.pad(&format!("{}{path}", self.host))
    }
}

/// A domain that an app has.
#[wire(kind = 50, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainRow {
    pub domain: Domain,
    pub app: AppName,
    pub added_at: Timestamp,
    #[since(8)]
    pub forwarding: Forwarding,
}

/// How the requests for a domain reach its app.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default)]
pub struct Forwarding {
    /// Another port of its servos than the main one.
    pub port: Option<u16>,
    /// The domain's path is removed from the beginning of each request's.
    pub strips_prefix: bool,
}

impl Forwarding {
    /// For people; `None` for the default.
    pub fn shown(&self) -> Option<String> {
        let port = self.port.map(|port| format!("to port {port}"));
        let parts = Vec::from_iter(port.into_iter().chain(self.strips_prefix.then(|| "without the prefix".into())));
        (!parts.is_empty()).then(|| parts.join(", "))
    }
}

/// A public DNS service that resolves `ANY.1-2-3-4.sslip.io` to 1.2.3.4.
pub const WILDCARD_DNS: &str = "sslip.io";

/// Such a name never leaves its machine, so plain HTTP is safe there. No public authority certifies it.
pub fn is_below_localhost(host: &str) -> bool {
    host.ends_with(".localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domains_are_taken_in_one_form() {
        for (given, host, path, shown) in [
            ("Shop.Example.org", "shop.example.org", "/", "shop.example.org"),
            ("example.org.", "example.org", "/", "example.org"),
            ("example.org/", "example.org", "/", "example.org"),
            ("*.example.org/a/b/", "*.example.org", "/a/b", "*.example.org/a/b"),
            ("localhost", "localhost", "/", "localhost"),
        ] {
            let domain: Domain = given.parse().unwrap();
            assert_eq!((domain.host(), domain.path(), domain.to_string().as_str()), (host, path, shown));
        }
        assert_eq!("*.a.b".parse::<Domain>().unwrap().wildcard(), Some(".a.b"));
    }

    #[test]
    fn apps_are_reachable_below_a_base_domain() {
        let check = |given: &str| given.parse::<Domain>().unwrap().check_base();
        for (given, says) in
            [("192.0.2.7", "sslip.io"), ("apps.7", "a number"), ("my_apps.org", "letters"), ("*.a.org", "wildcard")]
        {
            let error = check(given).unwrap_err().to_string();
            assert!(error.contains(says) && error.contains(given), "{given}: {error}");
        }
        assert_eq!(["localhost", "lan", "192-0-2-7.sslip.io"].map(check), [Ok(()), Ok(()), Ok(())]);
    }

    #[test]
    fn unreachable_domains_can_be_parsed_but_not_added() {
        for (given, says) in [
            ("1.2.3.4", "an IP address identifies"),
            ("1.2.3.4/shop", "an IP address identifies"),
            ("*.1.2", "a number"),
            ("shop.7", "a number"),
            ("bad_name.org", "letters, digits and -"),
            ("*._a.org", "letters, digits and -"),
            ("localhost", "one label"),
        ] {
            let domain: Domain = given.parse().unwrap();
            let error = domain.check_reachable().unwrap_err().to_string();
            assert!(error.contains(says) && error.contains(given), "{given}: {error}");
        }
        for given in ["example.org", "*.example.org/a", "7.example", "xn--bcher-kva.example", "a.b7"] {
            assert_eq!(given.parse::<Domain>().unwrap().check_reachable(), Ok(()), "{given}");
        }
    }

    #[test]
    fn what_is_no_domain_is_refused_with_its_reason() {
        for (given, says) in [
            ("https://a.b", "without http://"),
            ("a.b:80", "without a port"),
            ("[::1]", "an IP address identifies"),
            ("2001:db8::1", "an IP address identifies"),
            ("a.*.b", "whole first label"),
            ("*.b", "two labels"),
            ("bücher.example", "Punycode form"),
            ("", "has labels"),
            ("a..b", "has labels"),
            ("-a.b", "has labels"),
            ("a.b/x y", "a path is like"),
            ("a.b//x", "a path is like"),
            ("a.b/x?y", "a path is like"),
            ("a.b/../x", ". or .."),
        ] {
            let error = given.parse::<Domain>().unwrap_err().to_string();
            assert!(error.contains(says), "{given}: {error}");
        }
    }
}
