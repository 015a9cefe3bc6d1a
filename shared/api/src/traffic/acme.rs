//! Requests and responses about certificates that the cluster orders from an ACME directory.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::edge::NamedCertificate;

/// Turns ordering on, or changes its settings.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetAcme {
    /// URL of the ACME directory; absent: Let's Encrypt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// Contact address for the certificate authority; may be empty.
    #[serde(default)]
    pub email: String,
    /// Agreement to the authority's terms of service. Without it and `directory`, the present settings stay, and only
    /// the fields that are given change them; `except` adds to its list.
    #[serde(default)]
    pub agree_tos: bool,
    /// Root certificate of the directory's own HTTPS server, PEM; absent: the roots that the controllers' machines trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authority: Option<String>,
    /// Key id of an existing account with the authority (external account binding).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eab_kid: Option<String>,
    /// HMAC key of that account, base64url.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eab_hmac: Option<String>,
    /// Host names for which no certificate is ordered.
    #[serde(default)]
    pub except: Vec<String>,
}

impl fmt::Debug for SetAcme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SetAcme {{ directory: {:?}, email: {:?}, eab_hmac: [hidden] }}", self.directory, self.email)
    }
}

/// Retries failed orders now.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetryOrders {
    /// Only for this host name; absent: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// The ACME settings and the certificate of each host name. It contains no keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Acme {
    /// Whether ordering is turned on. If not, everything except `names` is null or empty.
    pub on: bool,
    pub directory: Option<String>,
    pub email: Option<String>,
    /// Whether a root certificate was configured for the directory.
    pub private_authority: bool,
    /// Key id of the external account.
    pub eab_kid: Option<String>,
    pub except: Vec<String>,
    /// URL of the cluster's ACME account; null until the leader has created it.
    pub account: Option<String>,
    /// Why the directory cannot be used.
    pub error: Option<String>,
    /// All host names of apps.
    pub names: Vec<HostName>,
}

/// A host name and its certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostName {
    pub host: String,
    #[serde(flatten)]
    pub certificate: NamedCertificate,
}
