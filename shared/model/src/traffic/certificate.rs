//! Certificates that balancers serve to browsers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Digest, Secret, Timestamp, wire};

/// A certificate with its chain and key.
#[wire(kind = 52, level = 3)]
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// sha256 of the certificate itself, in DER.
    pub fingerprint: Digest,
    /// The DNS names it is valid for, in lower case; may begin with `*.`.
    pub names: Vec<String>,
    /// The certificate and its intermediates, PEM.
    pub chain: String,
    /// The private key, PEM.
    pub key: Secret,
    /// Start of its validity.
    pub begins: Timestamp,
    /// End of its validity.
    pub ends: Timestamp,
    pub origin: CertificateOrigin,
}

/// How a certificate came into the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CertificateOrigin {
    /// Uploaded by a user, who has to renew it.
    Uploaded,
    /// Ordered by the cluster, which renews it.
    Ordered,
}
