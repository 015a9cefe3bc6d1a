//! Accounts, their sessions and second factors. Times are Unix milliseconds.

pub mod sign_in;

use std::collections::BTreeSet;

use pontoon_model::TokenId;
use pontoon_model::accounts::{Email, Method, Pending, Roles};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// In characters.
pub const PASSWORD_LENGTH: std::ops::RangeInclusive<usize> = 12..=256;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct User {
    pub email: Email,
    /// With those of its groups.
    pub roles: Roles,
    /// Its groups at the identity provider that have roles.
    pub groups: BTreeSet<String>,
    /// Null until the invitation is accepted.
    pub method: Option<Method>,
    pub invitation_expires_at: Option<u64>,
    /// How many are unused; null without a second factor.
    pub recovery_codes: Option<u32>,
    pub signed_in_at: Option<u64>,
}

impl User {
    /// How the person signs in, in words.
    pub fn sign_in_text(&self, now: u64) -> String {
        let first = match (self.method, self.invitation_expires_at) {
            (Some(method), _) => method.as_str(),
            (None, Some(ends)) if ends > now => "invited",
            (None, Some(_)) => "invitation expired",
            (None, None) => "needs a reset",
        };
        format!("{first}{}", if self.recovery_codes.is_some() { " + TOTP" } else { "" })
    }
}

/// Who has sent a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Account {
    /// Null for a token of the cluster.
    pub user: Option<User>,
    /// Whether the request may do everything.
    pub admin: bool,
    pub pending: Option<Pending>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InviteUser {
    pub email: Email,
    #[serde(default)]
    pub roles: Roles,
    #[serde(default)]
    pub link: LinkOptions,
    /// Whether an invited or reset person may lose roles. Otherwise such an invitation is refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ResetUser {
    /// Also removes the second factor.
    pub totp: bool,
    pub link: LinkOptions,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LinkOptions {
    /// Three days by default.
    pub ttl_seconds: Option<u64>,
    /// Also sends the link, through the SMTP server of the first webhook that has one.
    pub mail: bool,
}

/// A link that works once, and is shown only now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invitation {
    pub email: Email,
    /// Only a path if the dashboard has no address.
    pub link: String,
    pub ttl_seconds: u64,
    /// What the link's account may do.
    #[serde(default)]
    pub roles: Option<Roles>,
    /// Why the e-mail was not sent. The link works anyway.
    pub mail_error: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeUser {
    /// Of the whole cluster.
    pub admin: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Session {
    pub id: TokenId,
    pub user: Email,
    /// The browser or machine, as it has named itself.
    pub client: String,
    pub method: Method,
    /// The IP address that has signed in.
    pub from: String,
    pub created_at: u64,
    pub expires_at: u64,
    /// Whether it has sent this request.
    pub current: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangePassword {
    pub current: String,
    pub new: String,
}

/// A key for an authenticator app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TotpKey {
    /// In base32.
    pub secret: String,
    /// `otpauth://…`, for a QR code.
    pub url: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EnableTotp {
    pub secret: String,
    /// What the app shows for it now.
    pub code: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OneTimeCode {
    pub code: String,
}
