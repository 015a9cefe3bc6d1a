//! Signing in, and its settings.

use std::collections::BTreeMap;

use pontoon_model::Digest;
use pontoon_model::accounts::{Email, Pending, ProviderKind, Roles};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The dashboard's page for a link of `pontoon user create`.
pub const INVITATION_PAGE: &str = "/sign-in/invitation";
/// Where the identity provider sends browsers back to.
pub const CALLBACK_PAGE: &str = "/sign-in/callback";
/// Where a person approves a `pontoon login`.
pub const DEVICE_PAGE: &str = "/device";

/// The code that a terminal shows, such as `7K2M-QX9D-04TB`. It is 60 bits of a hash, so nothing is stored until a person approves it,
/// and whoever sees it cannot use it.
pub fn device_code(secret: &str) -> String {
    const CROCKFORD: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
    let group =
        |bytes: &[u8]| bytes.iter().map(|byte| char::from(CROCKFORD[usize::from(byte % 32)])).collect::<String>();
    Vec::from_iter(Digest::of(secret.as_bytes()).0[..12].chunks(4).map(group)).join("-")
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignInMethods {
    /// The dashboard's address, if it has one.
    pub url: Option<String>,
    /// False while there are no accounts, or single sign-on is required.
    pub password: bool,
    /// The host name of the identity provider.
    pub provider: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignIn {
    pub credentials: Credentials,
    /// The browser or machine, for the list of sessions.
    #[serde(default)]
    pub client: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "method", rename_all = "snake_case", deny_unknown_fields)]
pub enum Credentials {
    Password {
        email: Email,
        password: String,
    },
    /// Accepts an invitation, and sets the password.
    Invitation {
        code: String,
        password: String,
    },
    /// `flow` is from `BeginSso`; the provider has given the others to the browser.
    Sso {
        flow: String,
        state: String,
        code: String,
    },
    /// For `pontoon login`: `not_found` until a person has approved the code that belongs to this random text.
    Device {
        secret: String,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NewSession {
    /// A bearer token.
    pub token: String,
    pub user: Email,
    pub pending: Option<Pending>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SsoFlow {
    /// Where to send the browser.
    pub url: String,
    /// A secret that this browser must keep.
    pub flow: String,
}

/// What a balancer has sent a browser to the dashboard with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EnterApp {
    pub url: String,
    pub challenge: Digest,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SignInSettings {
    pub provider: Option<IdentityProvider>,
    /// To register at the provider; null if the dashboard has no address.
    pub redirect_url: Option<String>,
    pub groups: BTreeMap<String, Roles>,
    pub require_sso: bool,
    pub require_totp: bool,
    /// The dashboard and the API answer only these addresses; empty: all.
    #[serde(default)]
    pub allow_from: Vec<pontoon_model::AddressRange>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IdentityProvider {
    pub kind: ProviderKind,
    /// The issuer, or the address of GitHub.
    pub url: String,
    pub client_id: String,
    /// `groups` by default.
    #[serde(default)]
    pub groups_claim: Option<String>,
    /// Ignores `email_verified`. Only for a provider where people cannot choose their address.
    #[serde(default)]
    pub trust_emails: bool,
    /// Requested besides `openid` and `email`. By default `profile` and `groups`, if the provider lists them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scopes: Option<Vec<String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConnectProvider {
    pub provider: IdentityProvider,
    pub client_secret: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeSignIn {
    /// Replaces the roles of these groups. One without roles is removed.
    pub groups: BTreeMap<String, Roles>,
    pub require_sso: Option<bool>,
    pub require_totp: Option<bool>,
    /// Replaces the allowlist. It must admit the sender of this request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_from: Option<Vec<pontoon_model::AddressRange>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Dashboard {
    pub url: String,
    pub has_certificate: bool,
    /// Why ordering one has failed.
    pub certificate_error: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SetDashboard {
    /// `HOST` or `HOST:PORT`; `pontoon.BASE_DOMAIN` by default.
    pub address: Option<String>,
    /// A proxy in front of the balancers has the certificate.
    pub behind_proxy: bool,
}
