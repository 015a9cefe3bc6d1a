//! Where and how people sign in.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU16;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Email, Roles};
use crate::{Domain, Secret, wire};

#[wire(kind = 85, level = 5)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignInSettings {
    pub provider: Option<IdentityProvider>,
    /// The roles of the provider's groups.
    pub groups: BTreeMap<String, Roles>,
    pub require_sso: bool,
    pub require_totp: bool,
    /// People whose groups must not let them in again, with their ids at the provider.
    pub removed: BTreeMap<Email, Option<String>>,
    /// If there are any, the dashboard and the API answer only clients at these addresses.
    #[since(6)]
    pub allow_from: Vec<crate::AddressRange>,
}

#[wire]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityProvider {
    pub kind: ProviderKind,
    /// The issuer, or the address of GitHub.
    pub url: String,
    pub client_id: String,
    pub client_secret: Secret,
    pub groups_claim: String,
    /// Addresses count as verified, whatever the provider says.
    pub trust_emails: bool,
    /// Requested besides `openid` and `email`. `None`: `profile` and `groups`, if the provider lists them.
    #[since(6)]
    pub scopes: Option<Vec<String>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ProviderKind {
    Oidc,
    Github,
}

/// Where balancers serve the dashboard, the API and git. It is displayed as a URL.
#[wire(kind = 86, level = 5)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DashboardAddress {
    pub host: String,
    /// The HTTPS port as browsers see it.
    pub port: u16,
}

impl DashboardAddress {
    const HTTPS_PORT: u16 = 443;
}

impl FromStr for DashboardAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bare = text.strip_prefix("https://").unwrap_or(text).trim_end_matches('/');
        let (host, port) = match bare.split_once(':') {
            Some((host, port)) => (host, port.parse().ok().map(NonZeroU16::get)),
            None => (bare, Some(Self::HTTPS_PORT)),
        };
        let is_name = |domain: &Domain| {
            domain.wildcard().is_none() && domain.path() == "/" && domain.host().parse::<std::net::IpAddr>().is_err()
        };
        match host.parse().ok().filter(is_name).zip(port) {
            Some((domain, port)) => Ok(Self { host: domain.host().to_owned(), port }),
            None => Err(format!(
                "{text:?} is not a host name; write it as pontoon.example.org, or pontoon.example.org:8443"
            )),
        }
    }
}

impl fmt::Display for DashboardAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Self::HTTPS_PORT => write!(f, "https://{}", self.host),
            port => write!(f, "https://{}:{port}", self.host),
        }
    }
}
