//! Requests and responses about domains, traffic and access settings, and certificates.

use std::collections::BTreeMap;

use pontoon_model::{AppName, CertificateOrigin, Digest, Www};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::changed::Changed;

/// Adds a domain to an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddDomain {
    /// `example.org`, `*.example.org` or `example.org/shop`.
    pub domain: String,
    /// Agrees to the terms of Let's Encrypt, and turns automatic certificates on if they are off. That needs an admin.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub agree_tos: bool,
    /// With `agree_tos`: a contact address for Let's Encrypt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub email: Option<String>,
}

impl AddDomain {
    pub fn of(domain: &impl ToString) -> Self {
        Self { domain: domain.to_string(), agree_tos: false, email: None }
    }
}

/// A domain that an app gets once it is ready.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AwaitDomain {
    pub domain: String,
}

/// Moves a domain to an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveDomain {
    pub domain: String,
    /// The app that has it now.
    pub from: AppName,
}

/// Changes the base domain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetBaseDomain {
    /// In lower case, for example `apps.example.org`.
    pub base_domain: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DomainAdded {
    #[serde(flatten)]
    pub changed: Changed,
    /// The app had the domain already, so nothing has changed.
    #[serde(default)]
    pub already: bool,
    /// It gets no certificate until somebody agrees to the authority's terms, and the caller may do that.
    #[serde(default)]
    pub awaits_consent: bool,
    /// What its DNS needs.
    #[serde(default)]
    pub records: Option<Vec<super::dns::DnsRecord>>,
}

/// A domain of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Domain {
    pub domain: String,
    pub app: AppName,
    /// Unix milliseconds.
    pub added_at: u64,
    /// Set by a compose file.
    #[serde(default)]
    pub forwarding: pontoon_model::Forwarding,
    /// The certificate of its host name.
    #[serde(flatten)]
    pub certificate: NamedCertificate,
}

/// The state of a host name's certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NamedCertificate {
    pub certificate: CertificateState,
    /// Fingerprint of the certificate that balancers serve for it.
    pub fingerprint: Option<Digest>,
    /// When that certificate expires, in Unix milliseconds.
    pub ends: Option<u64>,
    /// When the next one is ordered, in Unix milliseconds; as soon as possible if that has passed. Null: none is ordered.
    pub next: Option<u64>,
    /// Why the last order failed, and what to do about it.
    pub error: Option<String>,
}

/// Whether a host name has a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CertificateState {
    /// It was uploaded.
    Uploaded,
    /// The cluster ordered it.
    Ordered,
    /// There is none yet; it is being ordered or will be retried.
    Waits,
    /// There is none. Certificates for wildcards must be uploaded.
    Wildcard,
    /// There is none, and none will be ordered.
    None,
    /// How a client reads a state of a later version. Never sent.
    #[serde(other)]
    #[schemars(skip)]
    Unknown,
}

/// The traffic settings of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Traffic {
    /// Raft index of the last change; 0 for the defaults.
    pub version: u64,
    #[serde(flatten)]
    pub settings: pontoon_model::Traffic,
}

/// Settings by name with their new values; null means the default. If `version` is given, the change is refused unless the
/// settings still have that version.
pub type ChangeTraffic = BTreeMap<String, serde_json::Value>;

/// The access settings of an app.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Access {
    /// Raft index of the last change; 0 for the defaults.
    pub version: u64,
    /// Which of `example.org` and `www.example.org` redirects to the other; null: neither.
    pub www: Option<Www>,
    /// The user name of the login; null: no login is needed.
    pub user: Option<String>,
    /// Only members of its project get in.
    #[serde(default)]
    pub members: bool,
    /// Only clients at these addresses get in, also at TCP ports; empty: all do.
    #[serde(default)]
    pub allow_from: Vec<pontoon_model::AddressRange>,
    /// Its compose file routes only these paths to it, so no others are served; empty: all are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<String>,
}

/// Changes access settings. Absent fields stay as they are, null removes a setting.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeAccess {
    /// If given, the change is refused unless the settings still have this version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// As in [`Access`].
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub www: Option<Option<Www>>,
    /// `USER:PASSWORD`.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    pub login: Option<Option<String>>,
    /// Whether visitors must sign in, and be members of the app's project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<bool>,
    /// Replaces the allowlist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_from: Option<Vec<pontoon_model::AddressRange>>,
}

impl std::fmt::Debug for ChangeAccess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChangeAccess").field("www", &self.www).finish_non_exhaustive()
    }
}

/// Distinguishes a null field (`Some(None)`) from an absent one (`None`).
fn present<'de, T: Deserialize<'de>, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

/// Uploads a certificate.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PutCertificate {
    /// The certificate, followed by its intermediates, PEM.
    pub chain: String,
    /// The private key, PEM.
    pub key: String,
}

impl std::fmt::Debug for PutCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PutCertificate { key: [hidden] }")
    }
}

/// A certificate that balancers serve. No response contains its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Certificate {
    /// sha256 of the certificate itself, in DER.
    pub fingerprint: Digest,
    /// The DNS names it is valid for.
    pub names: Vec<String>,
    /// Start of its validity, in Unix milliseconds.
    pub begins: u64,
    /// End of its validity, in Unix milliseconds.
    pub ends: u64,
    pub origin: CertificateOrigin,
    /// When it is renewed, in Unix milliseconds; null if it was uploaded.
    pub next: Option<u64>,
    /// Why the last attempt to renew it failed.
    pub error: Option<String>,
    /// A remark about its chain. Only in the response to the upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}
