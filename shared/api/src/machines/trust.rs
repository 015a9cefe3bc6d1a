//! Requests and responses about join tokens, machines and the certificate authority.

use pontoon_model::{Digest, MachineRole, SiteName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Creates a token with which machines join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateJoinToken {
    pub role: MachineRole,
    #[serde(default)]
    pub site: Option<SiteName>,
    /// How long it is valid, in seconds; absent: a day.
    #[serde(default)]
    pub ttl_s: Option<u64>,
    /// How many machines can join with it; absent: one.
    #[serde(default)]
    pub uses: Option<u32>,
}

/// A token with which machines join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinToken {
    /// Not a part of the secret.
    pub id: String,
    pub role: MachineRole,
    pub site: Option<SiteName>,
    /// Unix milliseconds.
    pub made_at: u64,
    /// Unix milliseconds.
    pub expires_at: u64,
    /// How many more machines can join with it.
    pub uses_left: u32,
    /// The token itself. Only in the response that creates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Machine {
    pub role: MachineRole,
    pub name: String,
    /// Null until it has registered.
    #[serde(default)]
    pub site: Option<SiteName>,
    /// Unix milliseconds.
    pub joined_at: u64,
    /// When its certificate expires, in Unix milliseconds. It renews it long before.
    pub certificate_ends: u64,
    /// sha256 of its public key.
    pub key: Digest,
    /// Fingerprint of the authority that signed its certificate.
    pub signed_by: Digest,
}

/// The cluster's certificate authority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Ca {
    /// All trusted authorities, oldest first. The last one signs.
    pub authorities: Vec<Authority>,
    /// Machines that still have a certificate of an older authority.
    pub behind: Vec<Machine>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Authority {
    /// sha256 of its certificate.
    pub fingerprint: Digest,
    /// PEM.
    pub certificate: String,
    /// Unix milliseconds.
    pub made_at: u64,
    pub signs: bool,
}

/// Stops trusting an authority that no longer signs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RetireAuthority {
    /// Retire it even if that locks out machines.
    #[serde(default)]
    pub force: bool,
}
